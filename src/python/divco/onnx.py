"""Converts networks to ONNX, with PyTorch's exporter. Needs torch, onnx, onnxscript and onnxruntime.

For a built-in task, convert the folder from `divco export`:

    python -m divco.onnx FOLDER

For your own module, pass it too:

    sweep.export("exported")
    divco.onnx.export("exported", sweep.best.load())

For any other network, load the trained weights and give example inputs:

    divco.load_export("exported", G)
    divco.onnx.export_network(G, (latents, labels), "generator.onnx")
"""

import argparse
import contextlib
import copy
import dataclasses
import filecmp
import functools
import inspect
import json
import os
import pathlib
import runpy
import warnings
from collections.abc import Callable, Iterable, Mapping

import onnx
import onnxruntime
import torch
from torch import Tensor, nn
from torch.utils._pytree import tree_leaves

from divco._client.restoring_modules import borrow
from divco._client.weights import FACTS, Export, read_facts
from divco._core import messages, switches
from divco._core.batch import create_batch, read_form
from divco._core.tensors import TYPES
from divco._program import Json
from divco._state import descriptions

__all__ = ["export", "export_network"]

_TOLERANCE = 1e-3  # an eighth of the step between two 8-bit values in [-1, 1]
_AXES = {1: ["length"], 2: ["height", "width"], 3: ["depth", "height", "width"]}
_LARGER = (2, 3, 4)  # a factor for each axis; they differ, so that the exporter doesn't assume squares


@switches.default_to_host()
def export(
    folder: str | os.PathLike[str], module: nn.Module | None = None, *, trust_code: bool = False
) -> list[pathlib.Path]:
    """Writes ONNX files into a folder from `divco export`, and returns their paths.

    A built-in task gives generator.onnx, or a_to_b.onnx and b_to_a.onnx. The batch size is free. So are height and
    width, if the network takes an image.

    Args:
        module: For a trial with your own module, one like the trained one. It stays as it was. Each network that
            its method `sample` calls gives a file such as G.onnx, with the folder's weights and state, as `sample`
            uses them. See `export_network`.
        trust_code: As for `divco.load_export`.

    Raises ValueError if the folder isn't such an export, and RuntimeError if ONNX Runtime computes other images than
    PyTorch.
    """
    folder = pathlib.Path(folder)
    has_step = (folder / FACTS).exists()
    if not has_step and not (folder / "generator.py").exists():
        raise ValueError(f"{folder} has no generator.py and no {FACTS}; expected a folder that `divco export` wrote")
    if has_step:
        if module is None:
            raise ValueError(
                f"{folder} has the weights of your own module, but not its code; "
                f"in Python, call divco.onnx.export({str(folder)!r}, module)"
            )
        return _export_step(folder, module, trust_code)
    if module is not None:
        raise ValueError(f"{folder} is the export of a built-in task; remove the argument module")

    facts = read_facts(folder / "model.json")
    about = {"task": facts["task"], "class_names": json.dumps(facts["class_names"] or [])}

    networks = _load_built_in(folder, facts)
    for name, (network, inputs) in networks.items():
        model = _convert(network, inputs, "images")
        onnx.helper.set_model_props(model, about)
        onnx.save(model, _clear(folder / name))
    return [folder / name for name in networks]


def export_network(network: nn.Module, inputs: Tensor | Iterable[Tensor], file: str | os.PathLike[str]) -> None:
    """Writes a network to the path `file`, as it is after eval(). The module stays as it was.

    The batch size is free, unless a warning says that it's 1. The axes after the channels, such as height and width,
    are free if the network accepts larger inputs. A network that draws noise can't be compared with ONNX Runtime's
    results, and gets a warning.

    Args:
        network: A module that returns one tensor, named output in the file, or several: output_0, output_1 and so on.
        inputs: An example [N, ...] for each argument of its forward. The file's inputs have the arguments' names.

    Raises:
        torch.onnx.OnnxExporterError: ONNX can't express the network.
        RuntimeError: ONNX Runtime computes other results than PyTorch.
    """
    inputs = [inputs] if isinstance(inputs, Tensor) else list(inputs)
    names = list(inspect.signature(network.forward).parameters)
    if len(names) < len(inputs):
        names = [f"input_{number}" for number in range(len(inputs))]
    examples = [tensor.detach().to("cpu", torch.float32 if tensor.is_floating_point() else None) for tensor in inputs]
    with borrow(network):
        onnx.save(_convert(network.eval(), dict(zip(names, examples)), "output"), file)


class _Call(nn.Module):
    """A network with some of its arguments fixed. `call` gets the network and the remaining inputs."""

    def __init__(self, network: nn.Module, call: Callable[..., object]) -> None:
        super().__init__()
        self.network = network
        self.call = call
        self.training = False

    def forward(self, *inputs: Tensor) -> object:
        return self.call(self.network, *inputs)


@dataclasses.dataclass
class _Use:
    """A network as `sample` has called it. That method may swap an average in, so the weights belong to the call."""

    network: nn.Module
    inputs: list[Tensor]
    weights: dict[str, Tensor]


def _export_step(folder: pathlib.Path, step: nn.Module, trust_code: bool) -> list[pathlib.Path]:
    export = Export(folder, str(folder), trust_code)
    with borrow(step), export.load([step], networks={}):
        with borrow(step):
            uses = _watch_sample(step.eval(), export.facts["row"], export.facts.get("form"))
        for name, use in uses.items():
            with borrow(use.network):
                use.network.eval().load_state_dict(use.weights)
                export_network(use.network, use.inputs, _clear(folder / f"{name}.onnx"))
    return [folder / f"{name}.onnx" for name in uses]


def _watch_sample(step: nn.Module, row: list[Json], form: messages.BatchForm | None) -> dict[str, _Use]:
    """Returns the first call from `sample` of each outermost module with weights, by the module's path."""
    advice = "call divco.onnx.export_network(network, inputs, file) after divco.load_export"
    calls = {}
    running: list[str] = []

    def enter(name: str, module: nn.Module, args: tuple[object, ...], kwargs: dict[str, object]) -> None:
        if not running and name not in calls and list(module.parameters()):
            bound = inspect.signature(module.forward).bind(*args, **kwargs)
            if bound.kwargs or not all(isinstance(value, Tensor) for value in bound.args):
                raise ValueError(f"sample gives {name} other arguments than its first tensors; wrap it, and {advice}")
            calls[name] = _Use(module, [tensor.clone() for tensor in bound.args], copy.deepcopy(module.state_dict()))
        running.append(name)

    def leave(*_: object) -> None:
        running.pop()

    with contextlib.ExitStack() as hooks, torch.no_grad(), torch.compiler.set_stance("force_eager"):
        for name, module in descriptions.walk(step):
            if name and isinstance(module, nn.Module):
                hooks.enter_context(module.register_forward_pre_hook(functools.partial(enter, name), with_kwargs=True))
                hooks.enter_context(module.register_forward_hook(leave))
        if (sample := getattr(step, "sample", None)) is not None:
            examples = {entry["name"]: _create_example(entry) for entry in row}
            sample(create_batch({**examples, **read_form(form)}))
    if not calls:
        raise ValueError(f"{type(step).__name__} has no method sample that calls a network; {advice}")
    return calls


def _create_example(entry: Json) -> Tensor:
    """Returns two rows: random numbers from -1 to 1, or zeros for other types."""
    zeros = torch.zeros(2, *entry["shape"], dtype=TYPES[entry["dtype"]])
    return zeros.float().uniform_(-1, 1) if zeros.is_floating_point() else zeros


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
        "export the trial again, or load the network yourself and call divco.onnx.export_network"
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


def _convert(network: nn.Module, inputs: Mapping[str, Tensor], output: str) -> onnx.ModelProto:
    """Returns the ONNX model of a network, after comparing its results with PyTorch's."""
    try:
        return _convert_rows(network, inputs, output, has_free_rows=True)
    except torch.onnx.OnnxExporterError:
        # StyleGAN2's convolutions may have a group for each row, but ONNX needs a fixed number of groups.
        model = _convert_rows(network, inputs, output, has_free_rows=False)
    warnings.warn("the file takes exactly one example, because ONNX can't express this network for more", stacklevel=3)
    return model


def _convert_rows(
    network: nn.Module, inputs: Mapping[str, Tensor], output: str, has_free_rows: bool
) -> onnx.ModelProto:
    examples = list(inputs.values())
    count = len(_run(network, _create_batch(examples, 2)))
    has_free_sizes = _takes_larger_inputs(network, examples)
    shapes = _name_size_axes(inputs) if has_free_sizes else [{} for _ in inputs]
    if has_free_rows:
        shapes = [axes | {0: "batch"} for axes in shapes]
    with warnings.catch_warnings():
        warnings.filterwarnings("ignore", ".*The axis name")  # inputs share the axis "batch" on purpose
        program = torch.onnx.export(
            _Call(network, lambda generate, *given: generate(*given)),
            _create_batch(examples, 2 if has_free_rows else 1, _LARGER if has_free_sizes else None),
            input_names=list(inputs),
            output_names=[output] if count == 1 else [f"{output}_{number}" for number in range(count)],
            dynamic_shapes=(tuple(shapes),),
            dynamo=True,
            verbose=False,
        )
    assert program is not None  # only the exporter without dynamo returns None

    other = _create_batch(examples, 3 if has_free_rows else 1, (3, 2, 2) if has_free_sizes else None)
    batches = [dict(zip(inputs, batch)) for batch in (_create_batch(examples, 1), other)]
    _compare(program.model_proto, network, batches)
    return program.model_proto


def _compare(model: onnx.ModelProto, network: nn.Module, batches: list[dict[str, Tensor]]) -> None:
    session = onnxruntime.InferenceSession(model.SerializeToString(), providers=["CPUExecutionProvider"])
    draws_noise = any(node.op_type.startswith(("Random", "Bernoulli")) for node in model.graph.node)
    if draws_noise:
        warnings.warn(
            "the network draws noise, so only the shapes of ONNX Runtime's results were checked", stacklevel=5
        )
    for batch in batches:
        results = session.run(None, {name: tensor.numpy() for name, tensor in batch.items()})
        for found, expected in zip(map(torch.from_numpy, results), _run(network, batch.values()), strict=True):
            if found.shape != expected.shape:
                raise RuntimeError(f"ONNX Runtime returns {list(found.shape)}, but PyTorch {list(expected.shape)}")
            error = (found.double() - expected.double()).abs().max().item()
            limit = _TOLERANCE * max(1, expected.double().abs().max().item())
            if not draws_noise and not error <= limit:
                raise RuntimeError(
                    f"the results of ONNX Runtime and PyTorch differ by {error:.2g}, expected at most {limit:.2g}; "
                    "use the PyTorch model instead"
                )


def _takes_larger_inputs(network: nn.Module, examples: list[Tensor]) -> bool:
    """Returns False for a network that fails on them, or whose reshape turns them into more rows."""
    try:
        results = _run(network, _create_batch(examples, 2, _LARGER))
    except (RuntimeError, ValueError, AssertionError):
        return False
    usual = _run(network, _create_batch(examples, 2))
    return [one.shape[:1] for one in results] == [one.shape[:1] for one in usual]


def _name_size_axes(inputs: Mapping[str, Tensor]) -> list[dict[int, str]]:
    """Returns the names of each input's axes after the channels. Inputs of one size share them."""
    sizes = {example.shape[2:] for example in inputs.values() if _has_size(example)}
    shapes = []
    for name, example in inputs.items():
        prefix = f"{name}_" if len(sizes) > 1 else ""
        axes = _AXES[example.dim() - 2] if _has_size(example) else []
        shapes.append({number: prefix + axis for number, axis in enumerate(axes, 2)})
    return shapes


def _has_size(example: Tensor) -> bool:
    """Returns True for sound, images and volumes. Maps of one pixel are vectors."""
    return example.dim() - 2 in _AXES and example.shape[2:].numel() > 1


def _create_batch(examples: list[Tensor], rows: int, factors: tuple[int, ...] | None = None) -> tuple[Tensor, ...]:
    """Repeats the examples' rows. With `factors`, also repeats them along the axes after the channels."""
    batch = []
    for example in examples:
        chosen = example[torch.arange(rows) % len(example)]
        batch.append(chosen.repeat(1, 1, *factors[: example.dim() - 2]) if factors and _has_size(example) else chosen)
    return tuple(batch)


def _run(network: nn.Module, batch: Iterable[Tensor]) -> list[Tensor]:
    """Returns a list of the network's results. It gets copies of its inputs, because it may change them."""
    with torch.no_grad():
        return tree_leaves(network(*(tensor.clone() for tensor in batch)))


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
