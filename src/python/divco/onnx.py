"""Converts the generator of a built-in task to ONNX. Needs torch, onnx, onnxscript and onnxruntime.

    python -m divco.onnx FOLDER

FOLDER comes from `divco export`. For the networks of your own loop, call torch.onnx.export.
"""

import argparse
import filecmp
import json
import os
import pathlib
import runpy
import warnings
from collections.abc import Callable, Mapping

import onnx
import onnxruntime
import torch
from torch import Tensor, nn

from divco._client.weights import FACTS, read_facts
from divco._core import switches
from divco._program import Json

__all__ = ["export"]

_TOLERANCE = 1e-3  # an eighth of the step between two 8-bit values in [-1, 1]
_LARGER = (2, 3)  # factors for the height and the width; they differ, so that the exporter doesn't assume squares


@switches.default_to_host()
def export(folder: str | os.PathLike[str]) -> list[pathlib.Path]:
    """Writes ONNX files into a folder from `divco export`, and returns their paths.

    A built-in task gives generator.onnx, or a_to_b.onnx and b_to_a.onnx. The batch size is free. So are height and
    width, if the network takes an image.

    Raises ValueError if the folder isn't such an export, and RuntimeError if ONNX Runtime computes other images than
    PyTorch.
    """
    folder = pathlib.Path(folder)
    if (folder / FACTS).exists():
        raise ValueError(
            f"{folder} has the weights of your own loop, but divco.onnx is only for the built-in tasks; "
            "get your network from trial.load(), and call torch.onnx.export(network.eval(), example_inputs, file)"
        )
    if not (folder / "generator.py").exists():
        raise ValueError(f"{folder} has no generator.py; expected a folder that `divco export` wrote")

    facts = read_facts(folder / "model.json")
    about = {"task": facts["task"], "class_names": json.dumps(facts["class_names"] or [])}

    networks = _load_built_in(folder, facts)
    for name, (network, inputs) in networks.items():
        model = _convert(network, inputs)
        onnx.helper.set_model_props(model, about)
        onnx.save(model, _clear(folder / name))
    return [folder / name for name in networks]


class _Call(nn.Module):
    """A network with some of its arguments fixed. `call` gets the network and the remaining inputs."""

    def __init__(self, network: nn.Module, call: Callable[..., object]) -> None:
        super().__init__()
        self.network = network
        self.call = call
        self.training = False

    def forward(self, *inputs: Tensor) -> object:
        return self.call(self.network, *inputs)


def _clear(file: pathlib.Path) -> pathlib.Path:
    """Frees a name in an export. A stranger may have put a link to one of the user's files there."""
    file.unlink(missing_ok=True)
    return file


def _find_own_copy(script: pathlib.Path) -> pathlib.Path:
    """Returns the package's file with the same code. The export's own may be a stranger's, and never runs."""
    for own in pathlib.Path(__file__).with_name("_generators").glob("*.py"):
        if filecmp.cmp(own, script, shallow=False):
            return own
    raise ValueError(
        f"{script} isn't what this version of divco writes, so divco won't run it; "
        "export the trial again, or load the network yourself and call torch.onnx.export"
    )


def _load_built_in(folder: pathlib.Path, facts: Json) -> dict[str, tuple[nn.Module, dict[str, Tensor]]]:
    """Returns {name of the file: (network, {name of an input: an example})}."""
    network = runpy.run_path(str(_find_own_copy(folder / "generator.py")))["load"](folder)
    random = torch.Generator().manual_seed(0)

    def draw(*shape: int) -> Tensor:
        return torch.rand(3, *shape, generator=random) * 2 - 1

    latents = draw(facts["latent_dim"])
    if facts["task"] == "class_conditional":
        labels = torch.arange(3) % facts["classes"]
        return {"generator.onnx": (network, {"latents": latents, "labels": labels})}

    image = draw(facts["input_channels"], *facts["image_size"])
    inputs = {"image": image, "latents": latents}
    if facts["task"] == "unpaired":
        return {
            "a_to_b.onnx": (_Call(network, lambda translate, *given: translate(*given, to="b")), inputs),
            "b_to_a.onnx": (_Call(network, lambda translate, *given: translate(*given, to="a")), inputs),
        }
    if facts["latent_dim"] == 0:
        without_latents = _Call(network, lambda generate, given: generate(given, given.new_zeros(given.shape[0], 0)))
        return {"generator.onnx": (without_latents, {"image": image})}
    return {"generator.onnx": (network, inputs)}


def _convert(network: nn.Module, inputs: Mapping[str, Tensor]) -> onnx.ModelProto:
    """Returns the ONNX model of a network, after comparing its results with PyTorch's."""
    sizes = {2: "height", 3: "width"}
    shapes = tuple({0: "batch"} | (sizes if name == "image" else {}) for name in inputs)
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".*The axis name")  # inputs share the axis "batch" on purpose
        program = torch.onnx.export(
            _Call(network, lambda generate, *given: generate(*given)),
            tuple(_create_batch(inputs, 2, _LARGER).values()),
            input_names=list(inputs),
            output_names=["images"],
            dynamic_shapes=(shapes,),
            dynamo=True,
            verbose=False,
        )
    assert program is not None  # only the exporter without dynamo returns None

    _compare(program.model_proto, network, [_create_batch(inputs, 1, (1, 1)), _create_batch(inputs, 3, (3, 2))])
    return program.model_proto


def _compare(model: onnx.ModelProto, network: nn.Module, batches: list[dict[str, Tensor]]) -> None:
    session = onnxruntime.InferenceSession(model.SerializeToString(), providers=["CPUExecutionProvider"])
    for batch in batches:
        (result,) = session.run(None, {name: tensor.numpy() for name, tensor in batch.items()})
        found = torch.from_numpy(result)
        with torch.no_grad():
            expected = network(*batch.values())
        if found.shape != expected.shape:
            raise RuntimeError(f"ONNX Runtime returns {list(found.shape)}, but PyTorch {list(expected.shape)}")
        error = (found - expected).abs().max().item()
        if not error <= _TOLERANCE:
            raise RuntimeError(
                f"the results of ONNX Runtime and PyTorch differ by {error:.2g}, expected at most {_TOLERANCE:.2g}; "
                "use the PyTorch model instead"
            )


def _create_batch(examples: Mapping[str, Tensor], rows: int, factors: tuple[int, int]) -> dict[str, Tensor]:
    """Returns the examples' first rows. An image is repeated along its height and its width."""
    return {
        name: example[:rows].repeat(1, 1, *factors) if name == "image" else example[:rows]
        for name, example in examples.items()
    }


def _describe(value: onnx.ValueInfoProto) -> str:
    return (
        f"{value.name} "
        f"[{', '.join(axis.dim_param or str(axis.dim_value) for axis in value.type.tensor_type.shape.dim)}]"
    )


def main() -> None:
    parser = argparse.ArgumentParser(prog="python -m divco.onnx", description=__doc__.splitlines()[0])
    parser.add_argument("folder", help="a folder that `divco export` wrote")
    try:
        paths = export(parser.parse_args().folder)
    except ValueError as error:
        parser.error(str(error))
    for path in paths:
        print(f"{path} takes {', '.join(map(_describe, onnx.load(path).graph.input))}")


if __name__ == "__main__":
    main()
