"""Tests that a stranger's export gives a module only tensors, and that no state creates an object of the user's."""

import json
import pathlib
import sys

import divco
import pytest
import quantized_steps
import safetensors.torch
import torch
from assertions import assert_equal
from divco._core.errors import ChangedError, StepError
from divco._state.captured import format_tree, parse_tree
from divco._state.found import ROOT, Saved
from ordinary_steps import Base
from stand_in import Trial

pytestmark = pytest.mark.usefixtures("no_generators_of_libraries")

CALLS = []


def trip(*arguments):
    CALLS.append(arguments)
    return 0


class Tripwire:
    __new__ = __init__ = __call__ = __setattr__ = __setstate__ = trip


class Wired(torch.nn.Linear):
    computed = property(trip, trip)


def main():
    G = Wired(2, 2)
    notes = None
    hooks = [trip, Tripwire]
    return divco.Loop(lambda batch: (G, notes, hooks))


@pytest.fixture(autouse=True)
def no_calls():
    CALLS.clear()
    yield
    assert len(CALLS) == 0


def pack(tree):
    return {"state.json": torch.frombuffer(bytearray(json.dumps(tree).encode()), dtype=torch.uint8)}


def write_export(nodes, tensors=None):
    """`nodes` has the values of the loop's variables."""
    safetensors.torch.save_file(main().G.state_dict(), "G.safetensors")
    places = {f"{ROOT}.{name}": [f"{ROOT}.{name} cell", "", node] for name, node in nodes.items()}
    found = Saved(places, {}, [], {})
    tree = pack({"declared": {}})
    safetensors.torch.save_file(tree | found.list_file_tensors() | (tensors or {}), "module.state.safetensors")
    pathlib.Path("module.json").write_text('{"changed": ["G"], "attributes": {}}')


class TestExports:
    def test_without_trust_only_the_tensors_are_loaded(self):
        write_export({"notes": 7})
        trained = safetensors.torch.load_file("G.safetensors")
        loop = main()
        with pytest.warns(UserWarning, match="only the weights.*trust_code=True"):
            divco.load_export(".", loop)
        assert loop.notes is None
        assert_equal(dict(loop.G.state_dict()), trained)

        divco.load_export(".", loop, trust_code=True)
        assert loop.notes == 7

    @pytest.mark.parametrize(
        "node",
        [
            *({"origin": None, "class": name, "items": []} for name in ("Tripwire", "test_forged_state.Tripwire")),
            {"origin": None, "class": "this.Zen"},
            {"origin": None, "class": "subprocess.Popen"},
            {"origin": None, "class": "Wired", "new": "class Wired"},
            {"origin": None, "class": "function", "new": "self.hooks.0 function"},
            {"value": "eval", "content": "1"},
            {"generator": "NumPy", "content": "seed"},
            {"origin": None, "tensor": "x", "is_on_device": True, "strides": [1 << 40]},
            {"same": 1},
            [1],
        ],
    )
    def test_even_with_trust_a_state_creates_only_data(self, node):
        write_export({"hooks": 0, "notes": node}, {"x": torch.zeros(2)})
        loop = main()
        with pytest.warns(UserWarning, match="notes"):
            divco.load_export(".", loop, trust_code=True)
        assert (loop.hooks, loop.notes) == ([trip, Tripwire], None)
        assert "this" not in sys.modules

    def test_an_object_is_created_without_its_code(self):
        write_export({"notes": {"origin": None, "class": "Tripwire", "new": "class Tripwire", ".count": 3}})
        loop = main()
        divco.load_export(".", loop, trust_code=True)
        assert type(loop.notes) is Tripwire
        assert vars(loop.notes) == {"count": 3}

    def test_names_of_files_and_tensors_reach_no_property(self):
        write_export({}, {"buffer.G.computed": torch.ones(1)})
        safetensors.torch.save_file({}, "computed.safetensors")
        with pytest.raises(RuntimeError, match="computed"):
            divco.load_export(".", main())

    @pytest.mark.long
    @pytest.mark.needs("onnx", "onnxruntime")
    def test_onnx_runs_no_script_of_the_folder(self):
        from divco import onnx

        pathlib.Path("generator.py").write_text("raise SystemError")
        pathlib.Path("model.json").write_text('{"task": "paired", "class_names": null}')
        with pytest.raises(ValueError, match="generator.py"):
            onnx.export(".")


class Fused(Base):
    """Its kernel would write beyond the end of a tensor that's too small."""

    def create_optimizer(self):
        return torch.optim.Adam(self.parameters(), fused=True)


def forge(kind, old, replacement):
    """Returns a checkpoint that has another piece of JSON."""
    weights, optimizer = Trial(kind.main).train(1).save()
    text = json.dumps(json.loads(optimizer["state.json"].numpy().tobytes()))
    assert old in text
    return [weights, optimizer | pack(json.loads(text.replace(old, replacement))) | {"small": torch.ones(1)}]


class TestCheckpoints:
    @pytest.mark.parametrize(
        ("kind", "old", "replacement"),
        [
            (Fused, '"G.0.weight.exp_avg"', '"small"'),
            (quantized_steps.Lora, '["momentum", ', '["elsewhere", '),
            (quantized_steps.Lora, '"G.up.weight.momentum.codes"', '"small"'),
        ],
    )
    def test_resuming_takes_no_tensors_that_do_not_fit(self, kind, old, replacement):
        checkpoint = forge(kind, old, replacement)
        with pytest.raises(ChangedError):
            Trial(kind.main).load(1, checkpoint)

    def test_a_deep_tree_is_neither_written_nor_read(self):
        with pytest.raises(StepError, match="levels"):
            format_tree({"x": json.loads("[" * 200 + "]" * 200)})
        for depth in (200, 100_000):
            with pytest.raises(ChangedError):
                parse_tree(b'{"x":' + b"[" * depth + b"]" * depth + b"}")
