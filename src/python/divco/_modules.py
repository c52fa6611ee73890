"""Exports the modules that `divco.run` gets.

It finds example inputs by calling each network with the forms that divco can give it.
"""

import contextlib
import dataclasses
import hashlib
import inspect
import itertools
import json
import pathlib
import re
import tempfile
import zipfile
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from . import _parity
from ._program import Json, write_remark
from .metrics import save_metric
from .networks import save_network

_ROWS = 4
_FIRST_LAYERS = 4
_LARGER_SIDES = (64, 128, 256, 512)  # for generators that halve an image too often for the suggested size
_LATENT_ATTRIBUTES = ("latent_dim", "z_dim", "dim_z", "nz")
_LABEL_NAME = re.compile(r"label|class|cond|^(c|y)$")
_LATENT_NAME = re.compile(r"latent|noise|^z$")
# How strongly the name of an argument suggests the input image of a pair, or else the judged image.
# The first match counts.
_PAIR_NAMES = {
    r"cond|source|src|label|seg|semantic|mask|sketch|edge|^c$": 2,
    r"target|tgt|output|fake|generated": -2,
    r"^inp": 1,
    r"image|img": -1,
}
_WEIGHTED = (nn.Linear, nn.Conv2d, nn.ConvTranspose2d)


class _Input(NamedTuple):
    role: str
    tensor: Tensor


class _Call(NamedTuple):
    """Inputs that a network may take. `latent_dim` is None if they don't show it."""

    inputs: tuple[_Input, ...]
    latent_dim: int | None = None

    @property
    def tensors(self) -> tuple[Tensor, ...]:
        return tuple(one.tensor for one in self.inputs)


class Exporter:
    """Holds the modules by the path of their field, such as model.generator, and the user's example inputs by name,
    such as generator.
    """

    def __init__(self, modules: Mapping[str, nn.Module], inputs: Mapping[str, Any]):
        self._modules = modules
        self._given = inputs
        self._calls: dict[str, _Call] = {}
        for field, module in modules.items():
            if not isinstance(module, nn.Module):
                raise TypeError(f"{_name(field)}: expected an instance of torch.nn.Module, found {module!r}")
        if unknown := inputs.keys() - set(map(_name, modules)):
            raise ValueError(
                f"inputs: there is no module {', '.join(sorted(unknown))}; expected {', '.join(map(_name, modules))}"
            )

    def fit(self, shapes: Json) -> Json:
        """Takes the result of `divco shapes`.

        Returns the fields in which the generator differs from it, unless the user has set them.
        """
        data = self._data = _Data.read(shapes)
        if "model.generator" not in self._modules:
            return {}
        calls = _list_generator_calls(
            self._modules["model.generator"],
            data,
            "model.latent_dim" in shapes["given"],
            "model.image_size" in shapes["given"],
        )
        call, images = self._find("model.generator", calls, returns_images=True)
        channels, *size = images.shape[1:]
        found: Json = {"model.latent_dim": call.latent_dim} if call.latent_dim not in (None, data.latent_dim) else {}
        if size != data.size:
            found["model.image_size"] = size
        if channels != data.channels:
            found["model.channels"] = channels
            found |= {"model.input_channels": data.input_channels} if data.task == "paired" else {}
        found = {path: value for path, value in found.items() if path not in shapes["given"]}
        self._data = data.change(found)
        return found

    def save(self, store: pathlib.Path, features: str | None) -> dict[str, str]:
        """Exports all modules into `store`, and returns the paths of their files by field. Call `fit` first."""
        data = self._data
        files = {}
        examples = {
            "generated": data.images(),
            "real": -data.images(),
            "latents": _random(data.latent_dim),
            "condition": data.conditions()[0].tensor,
        }
        store.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryDirectory(dir=store) as folder:
            for field, module in self._modules.items():  # networks come first
                file = pathlib.Path(folder, f"{_name(field)}.pt2")
                if field.endswith("generator"):
                    save_network(module, self._calls[field].tensors, file)
                elif field.endswith("discriminator"):
                    call, outputs = self._find(field, _list_discriminator_calls(module, data))
                    needs_features = data.compares_features and isinstance(outputs, Tensor)
                    layer = features or (_find_last_layer(module, call) if needs_features else None)
                    is_reversed = (
                        data.task == "paired" and len(call.inputs) == 2 and _choose_pair_order(_name(field), module)
                    )
                    with _reversing_inputs(module) if is_reversed else contextlib.nullcontext():
                        save_network(module, call.tensors[::-1] if is_reversed else call.tensors, file, features=layer)
                else:
                    numbers = [
                        one.tensor
                        for call in self._calls.values()
                        for one in call.inputs
                        if one.role == "class numbers"
                    ]
                    given = (
                        examples | ({"condition": numbers[0]} if numbers else {}) | self._given.get(_name(field), {})
                    )
                    save_metric(module, file, **given)
                files[field] = str(_keep(file, store))
        return files

    def _find(self, field: str, calls: Iterable[_Call], returns_images: bool = False) -> tuple[_Call, Any]:
        """Returns the first of the calls that works, and its outputs.

        Shows the call, because the user didn't choose it.
        """
        name = _name(field)
        module = self._modules[field]
        if name in self._given:
            calls = [_Call(tuple(_Input("given", tensor) for tensor in _parity._copied(tuple(self._given[name]))))]
        failures: list[tuple[_Call, Exception]] = []
        with _parity._borrowed(module), torch.no_grad():
            for call in calls:
                try:
                    outputs = module(*_parity._copied(call.tensors))
                    if returns_images and not (
                        isinstance(outputs, Tensor) and outputs.dim() == 4 and len(outputs) == len(call.tensors[0])
                    ):
                        raise ValueError("it doesn't return images [rows, channels, height, width]")
                except Exception as error:
                    if not failures or isinstance(
                        failures[0][1], TypeError
                    ):  # a wrong number of inputs explains nothing
                        failures = [(call, error)]
                    continue
                if name not in self._given:
                    write_remark(f"{name}: {_describe(module, call)}")
                self._calls[field] = call
                return call, outputs
        call, cause = failures[0]
        if _parity.mixes_types(cause):
            raise ValueError(f"{name}: {cause}\n{_parity.OWN_TYPES}") from cause
        advice = (
            ""
            if name in self._given
            else f"; if it takes other inputs, give an example: inputs={{{name!r}: (tensor, ...)}}"
        )
        raise ValueError(
            f"{name}: found no inputs that work, such as {_describe(module, call)}: {cause}\n"
            f"check model={{'image_size': ..., 'channels': ..., 'latent_dim': ...}} and the number of classes{advice}"
        ) from cause


@dataclasses.dataclass(frozen=True)
class _Data:
    """The sizes of a trial's tensors."""

    task: str
    size: list[int]
    channels: int
    input_channels: int
    latent_dim: int
    classes: int
    compares_features: bool

    @staticmethod
    def read(shapes: Json) -> "_Data":
        return _Data(
            task=shapes["task"],
            size=shapes["image_size"],
            channels=shapes["channels"],
            input_channels=shapes["input_channels"],
            latent_dim=shapes["latent_dim"],
            classes=shapes["labels"] or 1,  # unknown if only the servers have the images
            compares_features=shapes["compares_features"],
        )

    def change(self, fields: Json) -> "_Data":
        """Returns a copy with the sizes that `Exporter.fit` has found."""
        channels = fields.get("model.channels", self.channels)
        latent_dim = fields.get("model.latent_dim", self.latent_dim)
        return dataclasses.replace(
            self,
            size=fields.get("model.image_size", self.size),
            channels=channels,
            input_channels=self.input_channels if self.task == "paired" else channels,
            latent_dim=latent_dim,
            compares_features=self.compares_features and latent_dim > 0,
        )

    def images(self) -> Tensor:
        return _random(self.channels, *self.size)

    def conditions(self, size: list[int] | None = None) -> list[_Input]:
        """Returns the forms in which a network may take the condition, the usual one first."""
        if self.task != "class_conditional":
            return [_Input("input images", _random(self.input_channels, *size or self.size))]
        numbers = torch.arange(_ROWS) % self.classes
        vector, *maps = _list_forms("labels", torch.eye(self.classes)[numbers], self.size)
        return [vector, _Input("class numbers", numbers), *maps]


def _list_generator_calls(
    module: nn.Module, data: _Data, is_latent_given: bool, is_size_given: bool
) -> Iterator[_Call]:
    names = _list_arguments(module)
    dims = [data.latent_dim] if is_latent_given else _guess_latent_dims(module, data)
    if data.task == "class_conditional":
        is_reversed = bool(names and _LABEL_NAME.search(names[0]))
        for is_single, dim in itertools.product((False, True), dims):
            latents = _list_forms("latents", _random(dim), None)
            yield from (_Call((one,), dim) for one in latents if is_single)
            yield from (
                _Call(inputs, dim) for inputs in _arrange(latents, data.conditions(), is_reversed, is_joined=is_single)
            )
        return

    is_reversed = bool(names and _LATENT_NAME.search(names[0]))
    for size in [data.size, *([side, side] for side in _LARGER_SIDES if side > min(data.size) and not is_size_given)]:
        images = data.conditions(size)
        if not is_latent_given or data.latent_dim == 0:
            yield _Call((images[0],), 0)
        for is_joined, dim in itertools.product((False, True), filter(None, dims)):
            yield from (
                _Call(inputs, dim)
                for inputs in _arrange(images, _list_forms("latents", _random(dim), size), is_reversed, is_joined)
            )


def _list_discriminator_calls(module: nn.Module, data: _Data) -> Iterator[_Call]:
    images = [_Input("images", data.images()), _Input("images", data.images().flatten(1))]
    if data.task == "paired":
        yield from map(
            _Call, _arrange(images, data.conditions(), bool(_takes_condition_first(module)), is_joined=False)
        )
        yield from map(
            _Call, _arrange(data.conditions(), images, is_reversed=False, is_joined=True)
        )  # as the trainer joins them
    elif data.task == "class_conditional":
        names = _list_arguments(module)
        for is_joined in (False, True):
            yield from map(
                _Call, _arrange(images, data.conditions(), bool(names and _LABEL_NAME.search(names[0])), is_joined)
            )
    yield from (_Call((one,)) for one in images)


def _takes_condition_first(module: nn.Module) -> bool | None:
    """Returns True if a discriminator of pairs takes the input image before the judged one.

    None if the names of its arguments don't say.
    """
    scores = [
        next((score for words, score in _PAIR_NAMES.items() if re.search(words, name.lower())), 0)
        for name in _list_arguments(module)[:2]
    ]
    return scores[0] > scores[1] if len(scores) == 2 and abs(scores[0] - scores[1]) >= 2 else None


def _choose_pair_order(name: str, module: nn.Module) -> bool:
    """Like `_takes_condition_first`, but tells the user if it has to assume the order."""
    is_reversed = _takes_condition_first(module)
    if is_reversed is None:
        write_remark(
            f"{name}: it gets the generated or real image first, and the input image second; for the other order, "
            "name its arguments (condition, image)"
        )
    return bool(is_reversed)


@contextlib.contextmanager
def _reversing_inputs(module: nn.Module) -> Iterator[None]:
    """Makes the module take its two inputs in the other order. A wrapper would change the names of its weights."""
    forward = module.forward
    with _parity._restored(module):
        module.forward = lambda images, condition: forward(condition, images)
        yield


def _arrange(
    firsts: list[_Input], seconds: list[_Input], is_reversed: bool, is_joined: bool
) -> Iterator[tuple[_Input, ...]]:
    """Yields each pair of forms, as two inputs or joined into one.

    A network that joins its inputs accepts them in either order, so only the names of its arguments can show that they
    are reversed.
    """
    for first, second in itertools.product(firsts, seconds):
        if not is_joined:
            yield (second, first) if is_reversed else (first, second)
        elif second.tensor.dim() > 1 and first.tensor.shape[2:] == second.tensor.shape[2:]:
            yield (_Input(f"{first.role} and {second.role}", torch.cat([first.tensor, second.tensor], 1)),)


def _list_forms(role: str, vectors: Tensor, size: list[int] | None) -> list[_Input]:
    """Returns vectors as they are, as maps of one pixel, and as maps of the size of an image."""
    pixels = vectors[:, :, None, None]
    return [_Input(role, form) for form in (vectors, pixels, *([pixels.repeat(1, 1, *size)] if size else []))]


def _guess_latent_dims(module: nn.Module, data: _Data) -> list[int]:
    """Returns likely numbers of latents: an attribute with a usual name, or the inputs of an early layer, with or
    without the condition's.
    """
    layers = [layer for layer in module.modules() if isinstance(layer, _WEIGHTED)][:_FIRST_LAYERS]
    widths = [layer.in_features if isinstance(layer, nn.Linear) else layer.in_channels for layer in layers]
    conditions = [0, data.classes if data.task == "class_conditional" else data.input_channels]
    conditions += [layer.embedding_dim for layer in module.modules() if isinstance(layer, nn.Embedding)][:1]
    conditions += [
        layer.out_features for layer in layers if isinstance(layer, nn.Linear) and layer.in_features == data.classes
    ]
    guesses = [getattr(module, name, None) for name in _LATENT_ATTRIBUTES] + [
        width - taken for width in widths for taken in conditions
    ]
    return [dim for dim in dict.fromkeys(dim for dim in [*guesses, data.latent_dim] if isinstance(dim, int)) if dim > 0]


def _find_last_layer(module: nn.Module, call: _Call) -> str | None:
    """Returns the name of the last linear layer or convolution that gets activations, and not only labels."""
    called = []
    with _parity._borrowed(module), torch.inference_mode(False), torch.enable_grad():
        for name, layer in module.named_modules():
            if name and isinstance(layer, _WEIGHTED):
                layer.register_forward_pre_hook(
                    lambda _, inputs, name=name: called.append(name) if inputs[0].requires_grad else None
                )
        module(*_parity._copied(call.tensors))
    if called:
        write_remark(
            f"the features of {type(module).__name__} are the inputs of its layer {called[-1]!r}; "
            "to use another layer, name it in features="
        )
    return called[-1] if called else None


def _keep(file: pathlib.Path, store: pathlib.Path) -> pathlib.Path:
    """Moves an exported file into the store, unless an earlier export of the same graph and weights is there.

    Returns its path there.

    Two exports of one module differ in their bytes, because they mention addresses and files. divco would take them for
    different networks.
    """
    digest = _hash_export(file)
    kept = store / digest[:32] / file.name
    with contextlib.suppress(Exception):  # it's missing, or damaged in any way
        if _hash_export(kept) == digest:
            return kept
    kept.parent.mkdir(exist_ok=True)
    return file.replace(kept)


def _hash_export(file: pathlib.Path) -> str:
    """Returns a hash of the graph and the weights in an exported file."""
    digest = hashlib.sha256()
    with zipfile.ZipFile(file) as archive:
        for name in sorted(archive.namelist()):
            if not name.endswith("serialization_id") and "/sample_inputs/" not in name:
                content = archive.read(name)
                if name.endswith("/models/model.json"):
                    content = json.dumps(
                        json.loads(content, object_hook=lambda fields: fields | {"metadata": None})
                    ).encode()
                digest.update(name.encode() + hashlib.sha256(content).digest())
    return digest.hexdigest()


def _name(field: str) -> str:
    """Returns generator for model.generator, and psnr for metrics.psnr.file."""
    return field.split(".")[1]


def _list_arguments(module: nn.Module) -> list[str]:
    return list(inspect.signature(module.forward).parameters)


def _describe(module: nn.Module, call: _Call) -> str:
    names = itertools.chain(_list_arguments(module), itertools.repeat("_"))
    shapes = (", ".join(["rows", *map(str, one.tensor.shape[1:])]) for one in call.inputs)
    inputs = (f"{name}: {one.role} [{shape}]" for one, shape, name in zip(call.inputs, shapes, names))
    return f"{type(module).__name__}({', '.join(inputs)})"


def _random(*shape: int) -> Tensor:
    """Returns rows of numbers in [-1, 1], without using the global random state."""
    return torch.rand(_ROWS, *shape, generator=torch.Generator().manual_seed(0)) * 2 - 1
