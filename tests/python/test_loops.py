"""Runs the four trainings of docs/from-a-loop.md, and compares their weights."""

import os
import pathlib
import re
import runpy
import subprocess
import sys
import tempfile

import pytest
import torch
from conftest import KERNEL_VARIABLES
from torch.nn.utils import parameters_to_vector

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
EXAMPLES = REPOSITORY / "examples/python/loops"
TORCHRUN = ("-m", "torch.distributed.run", "--standalone", "--nproc-per-node", "2")
PATIENCE_SECONDS = 600


def train(*arguments):
    """Runs Python in an empty folder, and returns the weights that it saves, as one vector."""
    # Unlike subprocess.run, timeout sends SIGTERM first, so that torchrun ends its processes.
    command = ["timeout", "--verbose", "--kill-after=60", str(PATIENCE_SECONDS), sys.executable, *arguments]
    variables = os.environ | KERNEL_VARIABLES | {"CUDA_VISIBLE_DEVICES": "-1"}  # on a GPU, the port would use TF32
    with tempfile.TemporaryDirectory() as folder:
        end = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True)
        assert end.returncode == 0, f"{arguments[-1]}\n{end.stdout}{end.stderr}"
        return parameters_to_vector(torch.load(f"{folder}/model.pt").values())


@pytest.mark.long
@pytest.mark.needs("lightning", "accelerate")
class TestWeights:
    """Each original script ends with the weights of the port to divco. Only the order of the sums differs."""

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def trained_port(cls, shared_folder):
        create_model = runpy.run_path(str(EXAMPLES / "stripes.py"))["create_model"]
        torch.manual_seed(0)
        cls.initial = parameters_to_vector(create_model().state_dict().values())
        cls.trained = train(EXAMPLES / "with_divco.py")

    def compare(self, script):
        expected = train(*TORCHRUN, EXAMPLES / script)
        error = torch.dist(self.trained, expected) / torch.dist(self.initial, expected)
        print(f"{script}: {error:.1e} of the distance that the weights have moved")
        assert error < 1e-5

    def test_plain_pytorch(self):
        self.compare("with_ddp.py")

    def test_lightning(self):
        self.compare("with_lightning.py")

    def test_accelerate(self):
        self.compare("with_accelerate.py")


class TestGuide:
    text = (REPOSITORY / "docs/from-a-loop.md").read_text()

    def test_its_original_code_is_that_of_the_files(self):
        printed = re.findall(r"^```python\n(.*?)\n```", self.text, re.MULTILINE | re.DOTALL)
        definitions = re.compile(r"^((?:class|def) .*?)\n+if __name__", re.MULTILINE | re.DOTALL)
        originals = [EXAMPLES / f"with_{name}.py" for name in ("ddp", "accelerate", "lightning")]
        assert printed == [definitions.search(file.read_text())[1] for file in originals]

    def test_its_port_of_plain_pytorch_is_that_of_the_file(self):
        diff = re.search(r"^```diff\n(.*?)^```", self.text, re.MULTILINE | re.DOTALL)[1]
        printed = [line[1:] for line in diff.splitlines() if not line.startswith("-")]
        file = (EXAMPLES / "with_divco.py").read_text().splitlines()
        in_file = {line.partition("#")[0].strip() for line in file}
        assert [line for line in printed if line.partition("#")[0].strip() not in in_file] == []
