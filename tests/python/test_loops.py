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
    variables = os.environ | KERNEL_VARIABLES | {"CUDA_VISIBLE_DEVICES": "-1"}  # on a GPU, the step would use TF32
    with tempfile.TemporaryDirectory() as folder:
        end = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True)
        assert end.returncode == 0, f"{arguments[-1]}\n{end.stdout}{end.stderr}"
        return parameters_to_vector(torch.load(f"{folder}/model.pt").values())


@pytest.mark.long
@pytest.mark.needs("lightning", "accelerate")
class TestWeights:
    """On the same rows, each loop ends with the step's weights. Only the order of the sums differs."""

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def trained_step(cls, shared_folder):
        create_model = runpy.run_path(str(EXAMPLES / "stripes.py"))["create_model"]
        torch.manual_seed(0)
        cls.initial = parameters_to_vector(create_model().state_dict().values())
        cls.trained = train(EXAMPLES / "with_divco.py")

    def compare(self, script):
        expected = train(*TORCHRUN, REPOSITORY / "tests/python/same_rows.py", EXAMPLES / script)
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
    def test_its_code_is_that_of_the_files(self):
        text = (REPOSITORY / "docs/from-a-loop.md").read_text()
        printed = re.findall(r"^```python\n(.*?)\n```", text, re.MULTILINE | re.DOTALL)
        definitions = re.compile(r"^((?:class|def) .*?)\n+if __name__", re.MULTILINE | re.DOTALL)
        expected = [definitions.search(file.read_text())[1] for file in EXAMPLES.glob("with_*.py")]
        assert sorted(printed) == sorted(expected)
