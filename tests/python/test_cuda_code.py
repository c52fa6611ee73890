"""Code for CUDA trains as written: with its switches, its tensors and its choice of a GPU."""

import ast
import contextlib
import copy
import ctypes
import io
import json
import os
import pathlib
import subprocess
import sys

import cuda_steps
import divco
import pytest
import torch
from cuda_steps import Fit
from divco._bundle import bundle, packing
from divco._core import placement, switches
from divco._core.errors import StepError
from observed_project import read_bundle
from plain_training import find_trainer
from stand_in import Trial
from torch.backends import cuda, cudnn

PATIENCE_SECONDS = 600
LINES = [
    "torch.set_float32_matmul_precision('medium')",
    "cuda.matmul.allow_tf32 = True",
    "cuda.matmul.fp32_precision = 'tf32'",
    "torch.set_float32_matmul_precision('medium'); cuda.matmul.allow_tf32 = True",
    "torch.backends.fp32_precision = 'tf32'; cudnn.conv.fp32_precision = 'ieee'",
    "cudnn.allow_tf32 = False",
    "cudnn.enabled = False",
    "cuda.matmul.allow_bf16_reduced_precision_reduction = False",
    "cuda.matmul.allow_fp16_reduced_precision_reduction = (False, False)",
    "cuda.matmul.allow_fp16_accumulation = True",
    "cuda.enable_flash_sdp(False)",
    "cuda.allow_fp16_bf16_reduction_math_sdp(True)",
    "torch.use_deterministic_algorithms(True, warn_only=True)",
    "torch.set_default_dtype(torch.float64)",
    "torch.set_default_device('cuda')",
]

SCRIPT = """
import json, os, pathlib, divco, torch
from torch import nn

def main():
    os.environ.update(CUDA_DEVICE_ORDER="PCI_BUS_ID", CUDA_VISIBLE_DEVICES="0")
    torch.backends.cudnn.allow_tf32 = False
    torch.cuda.set_device(5)
    net = nn.DataParallel(nn.Conv2d(3, 3, 1).cuda(), [5])
    optimizer = torch.optim.Adam(net.parameters())
    alphas = torch.linspace(0, 1, 8)
    images = torch.rand(32, 3, 8, 8) * 2 - 1
    def train_step(batch):
        torch.cuda.synchronize(5)
        torch.cuda.max_memory_allocated("cuda:5")
        loss = generate(batch).square().mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss
    def generate(batch):
        return net(batch * alphas + torch.randn(8)).tanh()
    def validate():
        return {"tf32": torch.get_float32_matmul_precision() == "high", "samples": generate(images[16:])}
    return divco.Loop(train_step, images[:16], validate=validate)

def list_contexts():
    lines = [line for file in pathlib.Path("log").iterdir() for line in file.read_text().splitlines()]
    return {event["gpu"] for event in map(json.loads, lines) if event["kind"] == "context"}

if __name__ == "__main__":
    torch.manual_seed(7)
    torch.set_default_device("cuda")
    torch.set_float32_matmul_precision("high")
    common = {"steps": 3, "batch_size": 4, "shards": {"data": 2}, "progress": False}
    best = divco.run(main, devices="cuda:1,2", resources={"workers": 2}, **common).best
    alone = divco.run("script.py:main", devices="cuda:3", results="alone", **common).best
    assert best.metrics["tf32"] == alone.metrics["tf32"] == 1
    assert best.weights_sha256 == alone.weights_sha256

    assert best.load(device="cpu").alphas.is_cpu
    assert best.load(device="cpu").net(torch.ones(1, 3, 8, 8, device="cpu")).is_cpu
    assert not torch.cuda.is_initialized()
    assert best.load(device="cuda:4").alphas.device.index == 4
    assert list_contexts() == {1, 2, 3, 4}, list_contexts()
    assert best.batch(1, inexact=True)["image"].is_cpu  # its recomputation takes a GPU
    assert torch.cuda.initial_seed() == 7 and torch.backends.cudnn.allow_tf32 and torch.ones(1).is_cuda
    assert best.load().validate()["samples"].is_cuda
"""


def pack(main, data=None):
    """Returns a bundle that uses the modules of this process, and gives that the switches of a new child."""
    source = bundle.load(io.BytesIO(read_bundle(packing.pack(packing.Request(main, data)))))
    source._is_installed = True
    switches.write(switches.DEFAULTS)
    return source


def read_identity(source):
    return json.loads(source._archive.read(bundle.DESCRIPTION))["identity"]


def assert_resumes(create, device):
    with switches.preserve():
        first = Trial(create, device=device).train(1, audits=[0])
        checkpoint = first.save()
        expected = first.train(2, audits=[1]).hash(), first.validate()
    second = Trial(create, device=device).load(1, checkpoint).train(2)
    assert (second.hash(), second.validate()) == expected


class TestSwitches:
    @pytest.mark.parametrize("line", LINES)
    def test_a_switch_can_be_copied_and_undone(self, line):
        before = switches.read()
        assert not switches.list_chosen()
        with switches.preserve():
            exec(line)
            values = json.loads(json.dumps(switches.read()))
        assert switches.read() == before
        switches.write(values)
        assert switches.read() == values
        assert switches.list_chosen()

    def test_those_of_the_script_are_printed_and_reach_the_validation(self):
        torch.set_float32_matmul_precision("high")
        torch.set_default_dtype(torch.float64)
        cudnn.benchmark = True
        trial = Trial(pack(Fit.main), precision="tf32").train(1, audits=[0])
        kept, overruled = trial.probed["summary"][-2:]
        assert "cuda.matmul.fp32_precision=tf32" in kept
        assert "cudnn.benchmark" in overruled
        assert trial.validate()["tf32"]
        assert trial.worker.step.module.net[0].weight.dtype == torch.float64

    def test_only_their_effect_belongs_to_the_identity(self):
        plain = read_identity(pack(Fit.main))
        cuda.matmul.allow_tf32 = True
        assert read_identity(pack(Fit.main)) != plain
        torch.set_float32_matmul_precision("highest")
        assert read_identity(pack(Fit.main)) == plain

    def test_the_main_of_a_script_may_set_one(self):
        class Step(Fit):
            def setup(self):
                torch.backends.cuda.matmul.allow_tf32 = cudnn.allow_tf32

        assert Trial(pack(Step.main), precision="tf32").validate()["tf32"]

    def test_float32_overrules_an_inherited_precision(self):
        torch.backends.fp32_precision = "tf32"
        trial = Trial(pack(Fit.main), precision="float32")
        assert cudnn.conv.fp32_precision == cuda.matmul.fp32_precision == "ieee"
        assert "precision: float32" in trial.probed["summary"][-1]

    def test_a_step_may_not_change_one(self):
        class Step(Fit):
            def prepare(self, x):
                cuda.enable_flash_sdp(False)
                return x

        with pytest.raises(StepError, match="enable_flash_sdp from True to False"):
            Trial(Step.main)

    def test_the_import_of_a_file_leaves_the_caller_alone(self, monkeypatch):
        monkeypatch.setattr(packing, "_STARTED", float("inf"))
        file = pathlib.Path("greedy.py").absolute()
        file.write_text(
            "import os, torch\nfrom cuda_steps import Fit\nos.environ['CUDA_VISIBLE_DEVICES'] = '5'\n"
            "torch.manual_seed(5)\ntorch.set_default_device('cuda')\nTABLE = torch.ones(4)\n"
        )
        before = switches.read(), dict(os.environ), torch.initial_seed()
        packing.pack(packing.Request(f"{file}:Fit.main", [1]))
        assert (switches.read(), dict(os.environ), torch.initial_seed()) == before
        assert "greedy" not in sys.modules


class TestWithoutGpu:
    @pytest.mark.parametrize("kind", cuda_steps.ON_ANY_DEVICE)
    def test_the_cpu_stands_in_and_says_so(self, kind):
        assert "worker's CPU" in Trial(kind.main).train(1).probed["summary"][-1]

    def test_it_also_stands_in_for_the_default_device_of_the_script(self):
        trainer = Fit()
        torch.set_default_device("cuda")
        assert "worker's CPU" in Trial(pack(trainer.create_loop)).train(1).probed["summary"][-1]

    def test_other_loops_train_without_a_mode(self):
        Trial(Fit.main)
        assert not torch.overrides._get_current_function_mode_stack()

    @pytest.mark.parametrize("line", ["os.environ[name] = '0'", "os.putenv(name, '0')", "os.environ.clear()"])
    def test_the_driver_sees_no_change_of_the_visible_gpus(self, line):
        name = placement.VISIBLE_GPUS
        getenv = ctypes.CDLL(None).getenv
        getenv.restype = ctypes.c_char_p
        os.environ[name] = "leased"
        with placement.keep_visible_gpus():
            exec(line)
            assert getenv(name.encode()) == b"leased"
            assert os.environ.get(name) != "0"

    @pytest.mark.slow
    def test_our_own_tensors_name_their_device(self):
        """The user may have set a default device."""
        factories = {f"torch.{factory.__name__}" for factory in placement._FACTORIES}
        files = list(pathlib.Path(divco.__path__[0]).glob("_*/**/*.py"))
        files = [file for file in files if file.parent.name != "_generators"]  # exported networks follow that default
        calls = [(file, node) for file in files for node in ast.walk(ast.parse(file.read_text()))]
        assert not [
            f"{file}:{call.lineno}"
            for file, call in calls
            if isinstance(call, ast.Call) and ast.unparse(call.func) in factories
            if not any(keyword.arg == "device" for keyword in call.keywords)
        ]


@pytest.mark.long
@pytest.mark.null_gpu
@pytest.mark.filterwarnings("ignore:torch.set_default_tensor_type")
class TestOnGpu:
    @pytest.fixture(autouse=True)
    def own_operators(self, monkeypatch):
        """Only one worker of a process can replace them."""
        monkeypatch.setattr("divco._child.patches.deterministic_operators.register", contextlib.nullcontext)

    @pytest.mark.parametrize("kind", cuda_steps.ON_ANY_DEVICE + cuda_steps.ONLY_ON_GPUS)
    def test_a_loop_trains_and_resumes(self, kind):
        assert_resumes(kind.main, "cuda")

    @pytest.mark.parametrize("kind", [cuda_steps.PlainTensors, cuda_steps.NamedByString, cuda_steps.OwnGenerator])
    @pytest.mark.parametrize("device", ["cuda", "cpu"])
    def test_objects_from_outside_main_train_on_after_a_plain_loop(self, kind, device):
        trainer = kind()
        rows = torch.ones(16, 4, device=trainer.net[0].weight.device)
        trainer.train_step({"x": rows})
        trainer.load_data = lambda: None
        source = pack(trainer.create_loop, torch.utils.data.StackDataset(x=rows))
        assert_resumes(source, device)
        assert source.data[0]["x"].is_cpu

    def test_data_parallel_on_several_gpus_is_sent_to_shards(self):
        with pytest.raises(StepError, match="shards.data: 2"), placement.Redirection("cuda").applying():
            torch.nn.DataParallel(torch.nn.Linear(1, 1), [0, 1])

    @pytest.mark.parametrize("device", ["cuda", "cpu"])
    def test_a_packed_network_leaves_the_gpus_of_its_data_parallel_behind(self, device):
        trainer = Fit().cuda()
        trainer.net = torch.nn.DataParallel(trainer.net)
        trial = Trial(pack(trainer.create_loop), device=device).train(1)
        assert trial.worker.step.module.net.device_ids == ([0] if device == "cuda" else [])

    def test_a_tensor_that_has_moved_is_packed_again(self):
        trainer = Fit()
        trainer.alphas = torch.ones(4)
        moved = copy.deepcopy(trainer)
        moved.alphas = trainer.alphas.cuda()
        loops = [pack(one.create_loop).create({}, "cuda") for one in (trainer, moved)]
        assert [loop.self.alphas.is_cuda for loop in loops] == [False, True]

    def test_the_seed_chooses_all_that_main_draws(self):
        class Step(cuda_steps.PlainTensors, cuda_steps.RowsOnGpu):
            pass

        first, same, other = (Trial(Step.main, device="cuda", seed=seed) for seed in (1, 1, 2))
        assert first.hash() == same.hash()
        assert not find_trainer(first).alphas.equal(find_trainer(other).alphas)
        assert first.rows == same.rows != other.rows

    def test_compiled_code_is_redirected_too(self):
        class Step(cuda_steps.NamedByString):
            @torch.compile(backend="eager", fullgraph=True)
            def prepare(self, x):
                return x.to(self.device) + torch.ones(4, device=self.device)

        assert_resumes(Step.main, "cuda")

    def test_a_script_trains_on_its_leased_gpus_and_takes_none_itself(self):
        os.mkdir("log")
        pathlib.Path("script.py").write_text(SCRIPT)
        variables = os.environ | {"NULLGPU_LOG": os.path.abspath("log")}
        subprocess.run([sys.executable, "script.py"], env=variables, check=True, timeout=PATIENCE_SECONDS)
