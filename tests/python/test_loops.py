"""Runs the four trainings of docs/from-a-loop.md, and compares their weights."""

import os
import pathlib
import re
import runpy
import shutil
import subprocess
import sys
import tempfile

import pytest
import torch
from conftest import KERNEL_VARIABLES
from torch.nn.utils import parameters_to_vector

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
EXAMPLES = REPOSITORY / "examples/python/loops"
PATIENCE_SECONDS = 600

# This is torchrun, whose ranks inherit its imports.
TORCHRUN = """
import sys, torch._dynamo, {library}
from torch.distributed import run
run.main(["--standalone", "--nproc-per-node=2", "--start-method=fork", "--run-path", sys.argv[1]])
"""

IMPORTS = """
import divco, torch
from stripes import Stripes, create_model
from torch.nn import functional as F
from torch.utils.data import DataLoader
"""

TINY_GPT = """
from transformers import GPT2Config, GPT2LMHeadModel, Trainer, TrainingArguments
examples = [{"input_ids": tokens, "labels": tokens} for tokens in torch.arange(256).view(32, 8) % 13]
def create_model():
    return GPT2LMHeadModel(GPT2Config(vocab_size=13, n_positions=8, n_embd=8, n_layer=1, n_head=1))
"""


def train(*arguments, **variables):
    """Runs Python in an empty folder, and returns the weights that it saves, as one vector."""
    # Unlike subprocess.run, timeout sends SIGTERM first, so that torchrun ends its processes.
    command = ["timeout", "--verbose", "--kill-after=60", str(PATIENCE_SECONDS), sys.executable, *arguments]
    if shutil.which("nvidia-smi"):
        variables["CUDA_VISIBLE_DEVICES"] = "-1"  # on a GPU, the port would use TF32
    with tempfile.TemporaryDirectory() as folder:
        end = subprocess.run(command, cwd=folder, env=os.environ | variables, capture_output=True, text=True)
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

    def compare(self, script, library):
        launcher = TORCHRUN.format(library=library)
        expected = train("-c", launcher, EXAMPLES / script, PYTHONPATH=str(EXAMPLES), **KERNEL_VARIABLES)
        error = torch.dist(self.trained, expected) / torch.dist(self.initial, expected)
        print(f"{script}: {error:.1e} of the distance that the weights have moved")
        assert error < 1e-5

    def test_plain_pytorch(self):
        self.compare("with_ddp.py", "torch")

    def test_lightning(self):
        self.compare("with_lightning.py", "lightning")

    def test_accelerate(self):
        self.compare("with_accelerate.py", "accelerate")


class TestGuide:
    text = (REPOSITORY / "docs/from-a-loop.md").read_text().partition("\n## Examples to copy\n")[0]

    def test_its_original_code_is_that_of_the_files(self):
        printed = re.findall(r"^```python\n(?!def main)(.*?)\n```", self.text, re.MULTILINE | re.DOTALL)
        definitions = re.compile(r"^((?:class|def) .*?)\n+if __name__", re.MULTILINE | re.DOTALL)
        originals = [EXAMPLES / f"with_{name}.py" for name in ("ddp", "accelerate", "lightning")]
        assert printed == [definitions.search(file.read_text())[1] for file in originals]

    def train_section(self, title, start, monkeypatch):
        """Runs the first code below a title, whose trial must be exact."""
        code = re.search(rf"^## {title}\n.*?^```python\n(.*?)^```", self.text, re.MULTILINE | re.DOTALL)[1]
        port = pathlib.Path("port.py").absolute()
        port.write_text(f"{IMPORTS}{start}\n{code}")
        monkeypatch.syspath_prepend(EXAMPLES)
        best = runpy.run_path(str(port), run_name="__main__")["sweep"].best
        assert (best.state, best.inexact) == ("succeeded", False)

    @pytest.mark.long
    @pytest.mark.needs("lightning")
    def test_its_port_of_fabric_trains(self, monkeypatch):
        self.train_section("Fabric", "import lightning as L", monkeypatch)

    @pytest.mark.long
    @pytest.mark.needs("transformers", "accelerate")
    def test_its_step_around_the_trainer_of_hugging_face_trains(self, monkeypatch):
        self.train_section("Hugging Face's Trainer", TINY_GPT, monkeypatch)

    def test_its_port_of_plain_pytorch_is_that_of_the_file(self):
        diff = re.search(r"^```diff\n(.*?)^```", self.text, re.MULTILINE | re.DOTALL)[1]
        printed = [line[1:] for line in diff.splitlines() if not line.startswith("-")]
        file = (EXAMPLES / "with_divco.py").read_text().splitlines()
        in_file = {line.partition("#")[0].strip() for line in file}
        assert [line for line in printed if line.partition("#")[0].strip() not in in_file] == []
