"""Finds out how to call a user's networks: it tries each form in which a recipe can give them their inputs."""

from __future__ import annotations

import dataclasses
import enum
import inspect
import itertools
import math
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from divco._client.borrowing import borrow

CLASSES = "class_conditional"
PAIRS = "paired"
DOMAINS = "unpaired"

LATENTS = "latents"
LABELS = "labels"
INPUTS = "input images"
IMAGES = "images"

DISCRIMINATOR_ROLES = {CLASSES: (IMAGES, LABELS), PAIRS: (IMAGES, INPUTS), DOMAINS: (IMAGES,)}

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

# Names of nodes in autograd's graph.
_PROBABILITY = re.compile(r"Sigmoid|Softmax")
_KEEPS_RANGE = re.compile(r"View|Reshape|queeze|Select|Slice|Permute|Transpose|Clone|Mean|AvgPool")
_SIGMOIDS = ("sigmoid", "sigmoid_", "special_expit")


@dataclasses.dataclass(frozen=True)
class Sizes:
    """The sizes of a trial's tensors.

    Attributes:
        size: Height and width of the generated images.
        scale: The factor by which the inputs of pairs are smaller than that.
        classes: The number of classes or attributes.
        latent_dim: None until the user or the generator has decided it.
    """

    task: str
    size: tuple[int, int]
    channels: int
    input_channels: int
    scale: int = 1
    classes: int = 1
    has_attributes: bool = False
    latent_dim: int | None = None

    @property
    def input_size(self) -> tuple[int, int]:
        return self.size[0] // self.scale, self.size[1] // self.scale

    def create_example(self, role: str) -> Tensor:
        """Returns rows as a recipe has them, without using the global random state."""
        if role == LABELS:
            return torch.eye(self.classes, device="cpu")[torch.arange(_ROWS) % self.classes]
        shapes = {
            LATENTS: [self.latent_dim],
            INPUTS: [self.input_channels, *self.input_size],
            IMAGES: [self.channels, *self.size],
        }
        return torch.rand(_ROWS, *shapes[role], generator=torch.Generator().manual_seed(0), device="cpu") * 2 - 1


class Layout(enum.Enum):
    AS_GIVEN = enum.auto()
    RESHAPED = enum.auto()
    CLASS_NUMBERS = enum.auto()
    MAPS = enum.auto()


@dataclasses.dataclass(frozen=True)
class Form:
    """One of a recipe's tensors, as a network takes it. `shape` is that of a reshaped row, or of a class number."""

    role: str
    layout: Layout = Layout.AS_GIVEN
    shape: tuple[int, ...] = ()

    def __str__(self) -> str:
        return "class numbers" if self.layout is Layout.CLASS_NUMBERS else self.role

    def convert(self, rows: Tensor, size: Sequence[int]) -> Tensor:
        match self.layout:
            case Layout.RESHAPED:
                return rows.reshape(len(rows), *self.shape)
            case Layout.CLASS_NUMBERS:
                return rows.argmax(1).reshape(len(rows), *self.shape)
            case Layout.MAPS:
                return rows[:, :, None, None].repeat(1, 1, *size)
        return rows


@dataclasses.dataclass(frozen=True)
class Call:
    """A way to call a network. A recipe takes it in `calls`.

    Attributes:
        roles: The tensors that the recipe gives, in their order.
        arguments: The forms in each argument of the network. Several are joined along axis 1.
        drops_sigmoid: True to return the logits before the network's last sigmoid.
    """

    sizes: Sizes
    roles: tuple[str, ...]
    arguments: tuple[tuple[Form, ...], ...]
    drops_sigmoid: bool = False

    def __call__(self, network: nn.Module, *given: Tensor) -> Any:
        arguments = self.arrange(given)
        if not self.drops_sigmoid:
            return network(*arguments)
        with _LastSigmoid() as sigmoid:
            outputs = network(*arguments)
        logits = sigmoid.logits.reshape(get_first(outputs).shape)
        return logits if isinstance(outputs, Tensor) else (logits, *outputs[1:])

    def takes(self, role: str) -> bool:
        return any(form.role == role for forms in self.arguments for form in forms)

    def arrange(self, given: Sequence[Tensor]) -> list[Tensor]:
        """Returns the network's arguments. Maps get the size of the given image, if there is one."""
        by_role = dict(zip(self.roles, given, strict=True))
        size = next((rows.shape[2:] for rows in given if rows.dim() == 4), self.sizes.size)
        converted = [[form.convert(by_role[form.role], size) for form in forms] for forms in self.arguments]
        return [parts[0] if len(parts) == 1 else torch.cat(parts, 1) for parts in converted]

    def create_example(self) -> list[Tensor]:
        return [self.sizes.create_example(role) for role in self.roles]

    def describe(self, network: nn.Module) -> str:
        names = itertools.chain(_list_arguments(network), itertools.repeat("_"))
        inputs = []
        for name, forms, tensor in zip(names, self.arguments, self.arrange(self.create_example())):
            shape = ", ".join(["rows", *map(str, tensor.shape[1:])])
            inputs.append(f"{name}: {' and '.join(map(str, forms))} [{shape}]")
        return f"{type(network).__name__}({', '.join(inputs)})"


class _LastSigmoid(torch.overrides.TorchFunctionMode):
    """Keeps the input of the last sigmoid. Inverting its result would lose the gradient wherever that rounds to 1."""

    logits: Tensor | None = None

    def __torch_function__(self, function, types, args=(), kwargs=None):
        if args and getattr(function, "__name__", None) in _SIGMOIDS:
            self.logits = args[0].clone()  # the sigmoid may work in place
        return function(*args, **kwargs or {})


@dataclasses.dataclass(frozen=True)
class Verdict:
    """The facts about a discriminator's result.

    Attributes:
        is_probability: True if it comes from a sigmoid or a softmax.
        ends_in_sigmoid: True if only reshapes follow the last sigmoid.
        last_layer: The last linear layer or convolution that gets activations, and not only labels. None without one.
    """

    has_features: bool
    is_probability: bool
    ends_in_sigmoid: bool
    last_layer: str | None


def get_first(outputs: Any) -> Tensor:
    return outputs if isinstance(outputs, Tensor) else outputs[0]


def find_generator_call(
    name: str, network: nn.Module, sizes: Sizes, example: Sequence[Tensor] | None, is_size_given: bool
) -> tuple[Call, torch.Size]:
    """Returns the first call that generates images, and the shape of one. Raises ValueError if none does."""
    dims = _guess_latent_dims(network, sizes, example or ()) if sizes.latent_dim is None else [sizes.latent_dim]
    shapes = [tuple(tensor.shape[1:]) for tensor in example or ()]
    if sizes.task == CLASSES:
        calls = _list_class_generator_calls(network, sizes, dims, shapes)
    else:
        others = [] if is_size_given else _list_other_sizes(sizes, shapes)
        candidates = [dataclasses.replace(sizes, size=size) for size in (sizes.size, *others)]
        calls = (call for one in candidates for call in _list_translator_calls(network, one, dims, shapes))
    call, images = _find(name, network, calls, example, returns_images=True)
    return call, images.shape[1:]


def find_discriminator_call(
    name: str, network: nn.Module, sizes: Sizes, example: Sequence[Tensor] | None
) -> tuple[Call, Any]:
    """Returns the first call that works, and its result. Raises ValueError if none does."""
    return _find(name, network, _list_discriminator_calls(network, sizes), example, returns_images=False)


def inspect_discriminator(network: nn.Module, call: Call) -> Verdict:
    called = []

    def note(name: str, inputs: tuple[Any, ...]) -> None:
        if inputs and inputs[0].requires_grad:
            called.append(name)

    images, *conditions = call.create_example()
    with borrow(network), torch.enable_grad():
        for name, layer in network.named_modules():
            if name and isinstance(layer, _WEIGHTED):
                layer.register_forward_pre_hook(lambda _, inputs, name=name: note(name, inputs))

        # With frozen weights, only what depends on the images has a gradient.
        weights = {name: weight.detach() for name, weight in network.named_parameters()}
        arguments = tuple(call.arrange([images.requires_grad_().clone(), *conditions]))
        with _LastSigmoid() as sigmoid:
            outputs = torch.func.functional_call(network, weights, arguments)

    first = get_first(outputs)
    node = first.grad_fn
    while node is not None and _KEEPS_RANGE.search(node.name()):
        node = node.next_functions[0][0]
    return Verdict(
        has_features=not isinstance(outputs, Tensor),
        is_probability=node is not None and bool(_PROBABILITY.match(node.name())),
        ends_in_sigmoid=sigmoid.logits is not None and sigmoid.logits.sigmoid().flatten().equal(first.flatten()),
        last_layer=called[-1] if called else None,
    )


def takes_condition_first(network: nn.Module) -> bool | None:
    """Returns True if a discriminator of pairs takes the input image before the judged one.

    None if the names of its arguments don't say.
    """
    scores = [
        next((score for words, score in _PAIR_NAMES.items() if re.search(words, name.lower())), 0)
        for name in _list_arguments(network)[:2]
    ]
    return scores[0] > scores[1] if len(scores) == 2 and abs(scores[0] - scores[1]) >= 2 else None


def _find(
    name: str, network: nn.Module, calls: Iterable[Call], example: Sequence[Tensor] | None, returns_images: bool
) -> tuple[Call, Any]:
    failures: list[tuple[Call, Exception]] = []
    with borrow(network), torch.no_grad():
        for call in calls if example is None else _select_like(example, calls):
            try:
                outputs = call(network, *call.create_example())
                if returns_images and not (isinstance(outputs, Tensor) and outputs.dim() == 4):
                    raise ValueError("it doesn't return images [rows, channels, height, width]")
                if get_first(outputs).shape[:1] != (_ROWS,):
                    raise ValueError(f"it doesn't return one row for each of {_ROWS} rows")
                return call, outputs
            except Exception as error:
                failures.append((call, error))

    check = "check model={'image_size': ..., 'channels': ..., 'latent_dim': ...} and the number of classes"
    if not failures:
        shapes = " and ".join(str(list(tensor.shape)) for tensor in example or ())
        raise ValueError(
            f"{name}: divco can't give it inputs like {shapes or 'those of this trial'}; {check}. "
            "For other inputs, give a recipe your own calls=, as docs/recipes.md shows"
        )

    # A wrong number of inputs explains nothing.
    call, cause = next((one for one in failures if not isinstance(one[1], TypeError)), failures[0])
    advice = "" if example else f"; if it takes other inputs, give an example: inputs={{{name!r}: (tensor, ...)}}"
    raise ValueError(
        f"{name}: found no inputs that work, such as {call.describe(network)}: {cause}\n{check}{advice}"
    ) from cause


def _select_like(example: Sequence[Tensor], calls: Iterable[Call]) -> Iterator[Call]:
    """Yields the calls whose arguments have the shapes of the example, in either order."""

    def describe(tensors: Sequence[Tensor]) -> list[object]:
        return [(tensor.shape[1:], tensor.is_floating_point()) for tensor in tensors]

    for call in calls:
        found = describe(call.arrange(call.create_example()))
        if found == describe(example):
            yield call
        elif found[::-1] == describe(example):
            yield dataclasses.replace(call, arguments=call.arguments[::-1])


def _list_class_generator_calls(
    network: nn.Module, sizes: Sizes, dims: Sequence[int], shapes: Sequence[tuple[int, ...]]
) -> Iterator[Call]:
    is_reversed = _has_first_argument(network, _LABEL_NAME)
    for is_single, dim in itertools.product((False, True), filter(None, dims)):
        own = dataclasses.replace(sizes, latent_dim=dim)
        latents = _list_latent_forms(dim, shapes)
        if is_single:
            yield from (Call(own, (LATENTS, LABELS), ((form,),)) for form in latents)
        yield from _combine(own, (LATENTS, LABELS), latents, _list_label_forms(own), is_reversed, is_single)


def _list_translator_calls(
    network: nn.Module, sizes: Sizes, dims: Sequence[int], shapes: Sequence[tuple[int, ...]]
) -> Iterator[Call]:
    if not sizes.latent_dim:
        yield Call(dataclasses.replace(sizes, latent_dim=0), (INPUTS,), ((Form(INPUTS),),))
    is_reversed = _has_first_argument(network, _LATENT_NAME)
    for is_joined, dim in itertools.product((False, True), filter(None, dims)):
        own = dataclasses.replace(sizes, latent_dim=dim)
        latents = [*_list_latent_forms(dim, shapes), Form(LATENTS, Layout.MAPS)]
        yield from _combine(own, (INPUTS, LATENTS), [Form(INPUTS)], latents, is_reversed, is_joined)


def _list_discriminator_calls(network: nn.Module, sizes: Sizes) -> Iterator[Call]:
    images = [Form(IMAGES), Form(IMAGES, Layout.RESHAPED, (sizes.channels * math.prod(sizes.size),))]
    roles = DISCRIMINATOR_ROLES[sizes.task]
    if sizes.task == PAIRS:
        inputs = [Form(INPUTS)]
        yield from _combine(sizes, roles, images, inputs, bool(takes_condition_first(network)), is_joined=False)
        yield from _combine(sizes, roles, inputs, images, is_reversed=False, is_joined=True)  # as in pix2pix
    elif sizes.task == CLASSES:
        is_reversed = _has_first_argument(network, _LABEL_NAME)
        for is_joined in (False, True):
            yield from _combine(sizes, roles, images, _list_label_forms(sizes), is_reversed, is_joined)
    yield from (Call(sizes, roles, ((form,),)) for form in images)


def _combine(
    sizes: Sizes, roles: tuple[str, ...], firsts: list[Form], seconds: list[Form], is_reversed: bool, is_joined: bool
) -> Iterator[Call]:
    """Yields a call for each pair of forms, as two arguments or joined into one.

    A network that joins its inputs accepts them in either order, so only the names of its arguments can show that they
    are reversed.
    """
    for first, second in itertools.product(firsts, seconds):
        apart = Call(sizes, roles, ((first,), (second,)))
        if not is_joined:
            yield dataclasses.replace(apart, arguments=apart.arguments[::-1]) if is_reversed else apart
            continue
        left, right = apart.arrange(apart.create_example())
        if right.is_floating_point() and left.shape[2:] == right.shape[2:]:
            yield dataclasses.replace(apart, arguments=((first, second),))


def _list_latent_forms(dim: int, shapes: Sequence[tuple[int, ...]]) -> list[Form]:
    """Returns vectors, maps of one pixel, and the shapes of an example that have as many numbers."""
    others = [(dim, 1, 1), *(shape for shape in shapes if len(shape) > 1 and math.prod(shape) == dim)]
    return [Form(LATENTS), *(Form(LATENTS, Layout.RESHAPED, shape) for shape in others)]


def _list_label_forms(sizes: Sizes) -> list[Form]:
    numbers = [] if sizes.has_attributes else [Form(LABELS, Layout.CLASS_NUMBERS, shape) for shape in ((), (1,))]
    return [Form(LABELS), *numbers, Form(LABELS, Layout.RESHAPED, (sizes.classes, 1, 1)), Form(LABELS, Layout.MAPS)]


def _list_other_sizes(sizes: Sizes, shapes: Sequence[tuple[int, ...]]) -> list[tuple[int, int]]:
    of_example = [(shape[1] * sizes.scale, shape[2] * sizes.scale) for shape in shapes if len(shape) == 3]
    return of_example or [(side, side) for side in _LARGER_SIDES if side > min(sizes.size)]


def _guess_latent_dims(network: nn.Module, sizes: Sizes, example: Sequence[Tensor]) -> list[int]:
    """Returns likely numbers of latents: an attribute with a usual name, or the inputs of an early layer, with or
    without the condition's.
    """
    layers = [layer for layer in network.modules() if isinstance(layer, _WEIGHTED)][:_FIRST_LAYERS]
    widths = [layer.in_features if isinstance(layer, nn.Linear) else layer.in_channels for layer in layers]
    for tensor in example:
        widths += [*tensor.shape[1:2], tensor[0].numel()]
    conditions = [0, sizes.classes if sizes.task == CLASSES else sizes.input_channels]
    conditions += [layer.embedding_dim for layer in network.modules() if isinstance(layer, nn.Embedding)][:1]
    conditions += [
        layer.out_features for layer in layers if isinstance(layer, nn.Linear) and layer.in_features == sizes.classes
    ]
    guesses = [getattr(network, name, None) for name in _LATENT_ATTRIBUTES]
    guesses += [width - taken for width in widths for taken in conditions]
    guesses.append(get_usual_latent_dim(sizes.task))
    return list(dict.fromkeys(dim for dim in guesses if isinstance(dim, int) and dim > 0))


def get_usual_latent_dim(task: str) -> int:
    return 100 if task == CLASSES else 8


def _has_first_argument(network: nn.Module, name: re.Pattern[str]) -> bool:
    return any(map(name.search, _list_arguments(network)[:1]))


def _list_arguments(network: nn.Module) -> list[str]:
    return list(inspect.signature(network.forward).parameters)
