"""Turns `divco.run(folder, generator=G, discriminator=D)` into the recipe for the folder's task.

The step that the workers get is a `RecipeBuilder`. Each trial calls it with its arguments.
"""

from __future__ import annotations

import dataclasses
import functools
import json
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from divco import models, recipes
from divco._client.borrowing import borrow
from divco._client.calls import (
    CLASSES,
    DISCRIMINATOR_ROLES,
    DOMAINS,
    IMAGES,
    LABELS,
    PAIRS,
    Call,
    Sizes,
    Verdict,
    find_discriminator_call,
    find_generator_call,
    get_usual_latent_dim,
    inspect_discriminator,
    takes_condition_first,
)
from divco._program import InputError, Json, Message, to_json, write_remark
from divco.losses import Contrastive
from divco.recipes.arguments import logits_of, watch_input

_ARGUMENTS = (
    "objective",
    "adversarial",
    "negatives",
    "contrast_every",
    "feature_norm",
    "encoder_head",
    "lambda_l1",
    "lambda_ms",
    "lambda_z",
    "discriminator_updates",
    "r1",
    "augment",
    "model.feature_dim",
    "model.latent_dim",
    "model.width",
)
"""Fields of the built-in tasks that become arguments of `RecipeBuilder`."""

_REFUSED = {
    "shards.negatives": "only the built-in networks spread an image's negatives over devices; use shards.data",
    "resources.cuda_graphs": "only the built-in networks are replayed as CUDA graphs; remove it",
}
_SIZES = ("task", "model.image_size", "model.channels", "model.input_channels", "arguments.latent_dim")
_OF_CONTRAST = (
    "lambda_contra",
    "tau",
    "radius",
    "arguments.negatives",
    "arguments.contrast_every",
    "arguments.feature_norm",
    "arguments.encoder_head",
    "arguments.feature_dim",
)
_CHOICES = {
    "objective": ("divco", "mode_seeking", "latent_regression", "none"),
    "adversarial": ("bce", "hinge", "lsgan"),
    "encoder_head": ("none", "projection"),
}
_LEAST_COUNTS = {
    "negatives": 1,
    "contrast_every": 1,
    "discriminator_updates": 1,
    "feature_dim": 1,
    "width": 1,
    "pool_size": 0,
}
_RECIPES = {CLASSES: recipes.Classes, PAIRS: recipes.Pairs, DOMAINS: recipes.Cycle}


@dataclasses.dataclass(frozen=True)
class Settings:
    """The fields that the call of `divco.run` sets and searches, by their paths."""

    fixed: Json
    searched: Json

    @staticmethod
    def translate(settings: Mapping[str, Any], parameters: Mapping[str, Any]) -> Settings:
        """Moves the recipe's settings below `arguments`. Raises InputError for those that no recipe has."""
        given = Settings(_rename(_to_plain(_flatten(settings))), _rename(_to_plain(parameters)))
        errors = {path: advice for path, advice in _REFUSED.items() if any(given.list_values(path))}
        for path in given.searched.keys() & _SIZES:
            errors[path] = "can't be searched, because your networks take one size; give it one value"
        _raise_if_any(errors)
        return given

    def list_values(self, path: str) -> list[Any]:
        """Returns a field's value, or the listed values of its search, or the ends of its range."""
        search = self.searched.get(path)
        if search is None:
            return [] if self.fixed.get(path) is None else [self.fixed[path]]
        if isinstance(search, Mapping):
            search = search.get("values", [search.get("min"), search.get("max")])
        return search if isinstance(search, list) else [search]  # the program refuses a search of another form

    def draws_fractions(self, path: str) -> bool:
        """Returns True if a field is searched in a range that has other numbers than whole ones."""
        search = self.searched.get(path)
        if not isinstance(search, Mapping) or search.get("distribution") not in ("uniform", "log_uniform"):
            return False
        return not _is_count(search.get("step"), least=1)


@dataclasses.dataclass(eq=False)
class RecipeBuilder:
    """Creates the recipe with the user's networks. Its defaults are those of the built-in tasks, but `encoder_head`.

    Attributes:
        networks: By their names in the recipe, such as G or D.a. The others come from `divco.models`.
        calls, verdicts: For each of `networks`, and for each discriminator among them.
        features: The layer whose input is the features of an image. None for the discriminator's second result.
        adds_contrast: True if the sweep has `lambda_contra`, which adds the term to the other objectives.
        has_dials: True if any trial has the contrastive term. Then all accept `tau` and `radius`.
    """

    sizes: Sizes
    networks: dict[str, nn.Module]
    calls: dict[str, Call]
    verdicts: dict[str, Verdict]
    encoder: nn.Module | None
    features: str | None = None
    adds_contrast: bool = False
    has_dials: bool = False

    @property
    def __name__(self) -> str:
        return _RECIPES[self.sizes.task].__name__

    def __call__(
        self,
        objective: str | None = None,
        adversarial: str | None = None,
        negatives: int = 10,
        contrast_every: int = 8,
        feature_norm: bool = True,
        encoder_head: str = "none",
        feature_dim: int = 128,
        lambda_l1: float = 10.0,
        lambda_ms: float | None = None,
        lambda_z: float | None = None,
        discriminator_updates: int = 1,
        r1: float = 0.0,
        augment: bool = False,
        width: int = 32,
        pool_size: int = 50,
        latent_dim: int | None = None,  # `sizes` has it already, like `classes`
        classes: int | None = None,
    ) -> recipes.Gan:
        task = self.sizes.task
        objective = objective or self.get_default_objective()
        adversarial = adversarial or self.get_default_adversarial()
        options: Json = {
            "latent_dim": self.sizes.latent_dim,
            "adversarial": adversarial,
            "mode_seeking": _has_term("mode_seeking", objective, is_weighted=lambda_ms is not None),
            "discriminator_updates": discriminator_updates,
            "r1": r1,
            "augment": augment,
            "calls": self._choose_calls(adversarial),
        }
        weights = {}
        if self.has_dials:
            tau, radius = (1.0, 0.001) if task == CLASSES else (0.03, 0.01)
            contrastive = Contrastive(tau, radius, negatives, contrast_every, feature_norm)
            if self.has_contrast(objective):
                options |= {"contrastive": contrastive, "features": self.features, "encoder": self.encoder}
                if encoder_head == "projection":
                    options["projection"] = nn.LazyLinear(feature_dim)

        # A trial may only set weights that its step names, and lambda_contra is also set in those without an objective.
        if self.has_contrast(objective) or self.adds_contrast:
            weights["contra"] = 0.3 if task == PAIRS else 1.0
        if options["mode_seeking"]:
            usual = 0.01 if task == PAIRS else 1.0
            weights["ms"] = usual if lambda_ms is None else lambda_ms
        if _has_term("latent_regression", objective, is_weighted=lambda_z is not None):
            options |= {"latent_head": self._create_latent_head(), "features": self.features, "encoder": self.encoder}
            usual = 10.0 if task == DOMAINS else 0.5
            weights["latent"] = usual if lambda_z is None else lambda_z

        networks = [self._get_network(name, width) for name in _RECIPES[task].network_names]
        if task == CLASSES:
            recipe = recipes.Classes(*networks, self.sizes.classes, **options)
        elif task == PAIRS:
            recipe = recipes.Pairs(*networks, **options)
            recipe.measure = None  # its psnr would take that name from metrics=
            weights["l1"] = lambda_l1
        else:
            shape = (self.sizes.channels, *self.sizes.size)
            recipe = recipes.Cycle(*networks, shape, pool_size=pool_size, **options)
            weights["cycle"] = lambda_l1
        recipe.weights = recipe.weights | weights
        self._shape_heads(recipe)
        return recipe

    def get_default_objective(self) -> str:
        return "divco" if self.sizes.latent_dim else "none"

    def get_default_adversarial(self) -> str:
        return "bce" if self.sizes.task == CLASSES else "lsgan"

    def has_contrast(self, objective: str) -> bool:
        return _has_term("divco", objective, is_weighted=self.adds_contrast)

    def list_modules(self) -> list[nn.Module]:
        return [module for module in (*self.networks.values(), self.encoder) if module is not None]

    def _choose_calls(self, adversarial: str) -> dict[str, Call]:
        calls = dict(self.calls)
        for name, verdict in self.verdicts.items():
            if verdict.ends_in_sigmoid and adversarial == "bce":
                calls[name] = dataclasses.replace(calls[name], drops_sigmoid=True)
        return calls

    def _create_latent_head(self) -> nn.Module | list[nn.Module]:
        if self.sizes.task == DOMAINS:
            return [nn.LazyLinear(self.sizes.latent_dim) for _ in "ab"]
        return nn.LazyLinear(self.sizes.latent_dim)

    def _shape_heads(self, recipe: recipes.Gan) -> None:
        """Calls the lazy layers that take features. They then draw their weights, with the trial's seed."""
        if recipe.E is None and recipe.projection is None:
            return
        for name in _list_names(self.sizes.task, "D"):
            example = map(self.sizes.create_example, DISCRIMINATOR_ROLES[self.sizes.task])
            with borrow(recipe.get_submodule(name) if recipe.encoder is None else recipe.encoder), torch.no_grad():
                features = recipe.encode(name, *example).flatten(1)
            if recipe.E is not None:
                recipe.get_latent_head(name)(features)
            if recipe.projection is not None:
                recipe.projection(features)

    def _get_network(self, name: str, width: int) -> nn.Module:
        if name in self.networks:
            return self.networks[name]
        sizes = self.sizes
        if sizes.task == CLASSES and name == "G":
            return models.ResidualGenerator(sizes.classes, sizes.size, sizes.channels, width, sizes.latent_dim)
        if sizes.task == CLASSES:
            return models.ProjectionDiscriminator(sizes.classes, sizes.size, sizes.channels, width)
        if name.startswith("G"):
            return models.ModulatedUNet(sizes.size, sizes.channels, sizes.input_channels, width, sizes.latent_dim)
        return models.PatchDiscriminator(sizes.channels, sizes.input_channels if sizes.task == PAIRS else 0, width)


def prepare(
    modules: Mapping[str, Any], inputs: Mapping[str, Any], features: str | None, shapes: Json, settings: Settings
) -> tuple[RecipeBuilder, Json]:
    """Tries the networks, and prints how it will call them.

    Args:
        modules: The arguments generator, discriminator and encoder of `divco.run`, without those that are None.
        shapes: The result of `divco shapes`.

    Returns:
        The step, and the fields in which the generator's images differ from `shapes`.

    Raises:
        InputError: A setting doesn't fit the networks.
        TypeError, ValueError: A network can't be used.
    """
    if unknown := inputs.keys() - (modules.keys() - {"encoder"}):
        raise ValueError(f"inputs: expected examples for your generator or discriminator, found {sorted(unknown)}")
    first = {f"arguments.{name}": value for name, value in shapes["step"]["arguments"].items()}
    settings = Settings(first | settings.fixed, settings.searched)
    original = _read_sizes(shapes, settings)
    generators = _name_networks("generator", modules.get("generator"), original.task)
    discriminators = _name_networks("discriminator", modules.get("discriminator"), original.task)

    sizes = original
    calls = {}
    for name, network in generators.items():
        is_size_given = "model.image_size" in shapes["given"] or bool(calls)
        call, shape = find_generator_call("generator", network, sizes, inputs.get("generator"), is_size_given)
        sizes = _fit(call.sizes, shape, shapes["given"])
        calls[name] = call
        _report("generator", network, call)
    if sizes.latent_dim is None:
        sizes = dataclasses.replace(sizes, latent_dim=get_usual_latent_dim(sizes.task))

    verdicts = {}
    for name, network in discriminators.items():
        call, outputs = find_discriminator_call("discriminator", network, sizes, inputs.get("discriminator"))
        logits_of(outputs)
        calls[name] = call
        verdicts[name] = inspect_discriminator(network, call)
        _report("discriminator", network, call)
    for role in sorted({"generator", "discriminator"} - modules.keys()):
        write_remark(f"{role}: you gave none, so it comes from divco.models; model={{'width': 32}} sets its size")

    builder = RecipeBuilder(sizes, generators | discriminators, calls, verdicts, modules.get("encoder"))
    builder.adds_contrast = bool(settings.list_values("lambda_contra"))
    objectives = settings.list_values("arguments.objective") or [builder.get_default_objective()]
    builder.has_dials = any(map(builder.has_contrast, objectives))
    _raise_if_any(dict(_check_values(settings)) | dict(_check_use(builder, settings, objectives, features)))
    if builder.encoder is not None:
        _check_encoder(builder.encoder, sizes)
    elif _needs_features(builder, settings, objectives):
        builder.features = _choose_features(builder, features)
    if any(count > 1 for count in settings.list_values("arguments.discriminator_updates")):
        write_remark(
            "discriminator_updates: with your own networks, each of them is a step. "
            "To train as long as a built-in task, multiply steps by their number"
        )
    return builder, _list_changed_sizes(original, sizes)


def _has_term(name: str, objective: str, is_weighted: bool) -> bool:
    """Returns True if a trial has the term of the objective `name`. Its weight adds it to any objective but none."""
    return objective == name or (is_weighted and objective != "none")


def _needs_features(builder: RecipeBuilder, settings: Settings, objectives: Sequence[str]) -> bool:
    is_weighted = bool(settings.list_values("arguments.lambda_z"))
    return builder.has_dials or any(_has_term("latent_regression", one, is_weighted) for one in objectives)


def _flatten(settings: Mapping[str, Any]) -> Json:
    """Returns the fields of those sections by their paths, in which some are renamed or refused."""
    flat = {}
    for name, value in settings.items():
        if name in ("model", "shards", "resources", "arguments") and isinstance(value, Mapping):
            flat |= {f"{name}.{key}": inner for key, inner in value.items()}
        else:
            flat[name] = value
    return flat


def _to_plain(fields: Mapping[str, Any]) -> Json:
    """Returns the values as the program gets them, without the types of NumPy and PyTorch."""
    return {path: json.loads(to_json(value, path)) for path, value in fields.items()}


def _rename(fields: Mapping[str, Any]) -> Json:
    names = {path: f"arguments.{path.removeprefix('model.')}" for path in _ARGUMENTS}
    return {names.get(path, path): value for path, value in fields.items()}


def _raise_if_any(errors: Mapping[str, str]) -> None:
    messages = [Message("error", text, field) for field, text in errors.items()]
    if messages:
        raise InputError("\n".join(map(str, messages)), messages)


def _read_sizes(shapes: Json, settings: Settings) -> Sizes:
    task = shapes.get("task")
    if task not in _RECIPES:
        raise ValueError(
            "generator= and discriminator= need images, such as a folder or dataset={'name': 'fashion-mnist'}; "
            "for other data, give a recipe: step=divco.recipes.Classes(G, D, classes)"
        )
    classes = shapes.get("labels") or settings.fixed.get("arguments.classes")
    if task == CLASSES and not classes:
        raise ValueError(
            "only the servers have the images, so the number of their classes is unknown; give arguments={'classes': N}"
        )
    tensors = {tensor["name"]: tensor for tensor in shapes.get("tensors") or ()}
    height, width = shapes["image_size"]
    latent_dim = settings.fixed.get("arguments.latent_dim")
    return Sizes(
        task,
        (height, width),
        shapes["channels"],
        shapes["input_channels"],
        scale=height // tensors["input"]["shape"][1] if "input" in tensors else 1,
        classes=int(classes or 1),
        has_attributes="label" in tensors and not tensors["label"]["is_integer"],
        latent_dim=None if latent_dim is None else int(latent_dim),
    )


def _list_names(task: str, network: str) -> list[str]:
    return [name for name in _RECIPES[task].network_names if name.startswith(network)]


def _name_networks(role: str, given: Any, task: str) -> dict[str, nn.Module]:
    if given is None:
        return {}
    names = _list_names(task, role[0].upper())
    networks = given if isinstance(given, (tuple, list)) else [given]
    for network in networks:
        if not isinstance(network, nn.Module):
            raise TypeError(f"{role}: expected an instance of torch.nn.Module, found {network!r}")
    if len(networks) != len(names):
        pair = "(a_to_b, b_to_a)" if role == "generator" else "(for_a, for_b)"
        expected = f"two networks, as {role}={pair}" if task == DOMAINS else "one network"
        raise ValueError(f"{role}: task {task} needs {expected}; found {len(networks)}")
    return dict(zip(names, networks))


def _fit(sizes: Sizes, generated: Sequence[int], given: Sequence[str]) -> Sizes:
    """Returns the sizes for a generator's images. Raises InputError if the user has set others."""
    channels, height, width = generated
    input_channels = sizes.input_channels if sizes.task == PAIRS else channels
    fitted = dataclasses.replace(sizes, size=(height, width), channels=channels, input_channels=input_channels)
    has_other_size = sizes.task != CLASSES and fitted.size != sizes.size
    has_other_channels = sizes.task == DOMAINS and channels != sizes.channels
    if has_other_size or has_other_channels:
        raise ValueError(
            f"generator: it turns images of {[sizes.input_channels, *sizes.input_size]} into {list(generated)}, "
            f"but the data have {[sizes.channels, *sizes.size]}; change the generator, or model.image_size"
        )
    changed = _list_changed_sizes(sizes, fitted)
    fixed = [path for path in ("model.image_size", "model.channels") if path in changed and path in given]
    _raise_if_any({path: f"the generator's images have {changed[path]}; set that, or leave it out" for path in fixed})
    return fitted


def _list_changed_sizes(before: Sizes, after: Sizes) -> Json:
    fields: Json = {}
    if after.size != before.size:
        fields["model.image_size"] = list(after.size)
    if after.channels != before.channels:
        fields["model.channels"] = after.channels
        if after.task == PAIRS:
            fields["model.input_channels"] = after.input_channels
    return fields


def _report(role: str, network: nn.Module, call: Call) -> None:
    write_remark(f"{role}: {call.describe(network)}")
    if call.sizes.classes > 1 and not call.takes(LABELS):
        write_remark(f"warning: {role}: it takes no labels, so it ignores the {call.sizes.classes} classes")
    takes_pair = role == "discriminator" and call.sizes.task == PAIRS and len(call.arguments) == 2
    if takes_pair and takes_condition_first(network) is None:
        write_remark(f"{role}: that order is a guess; for the other one, name its arguments (condition, image)")


def _is_number(value: Any, least: int) -> bool:
    return isinstance(value, (int, float)) and not isinstance(value, bool) and value >= least


def _is_count(value: Any, least: int) -> bool:
    return _is_number(value, least) and value % 1 == 0


def _check_values(settings: Settings) -> Iterator[tuple[str, str]]:
    """Yields the field and the error of each wrong argument. The program takes any value for them."""
    rules = {name: (f"one of {', '.join(choices)}", choices.__contains__) for name, choices in _CHOICES.items()}
    for name, least in _LEAST_COUNTS.items():
        rules[name] = (f"a whole number from {least}", functools.partial(_is_count, least=least))
        if settings.draws_fractions(f"arguments.{name}"):
            yield name, "expected whole numbers, but this range has fractions; use int_uniform or int_log_uniform"
    for name in ("lambda_l1", "lambda_ms", "lambda_z", "r1"):
        rules[name] = ("a number from 0", functools.partial(_is_number, least=0))
    for name in ("feature_norm", "augment"):
        rules[name] = ("True or False", lambda value: isinstance(value, bool))

    for name, (expected, is_allowed) in rules.items():
        if wrong := [value for value in settings.list_values(f"arguments.{name}") if not is_allowed(value)]:
            yield name, f"expected {expected} with your own networks, found {wrong[0]!r}"


def _check_use(
    builder: RecipeBuilder, settings: Settings, objectives: Sequence[str], features: str | None
) -> Iterator[tuple[str, str]]:
    """Yields the field and the error of each setting that would do nothing, or that doesn't fit the networks."""
    sizes = builder.sizes
    given = {path for path in settings.fixed | settings.searched if settings.list_values(path)}
    given |= {name for name, value in (("features", features), ("encoder", builder.encoder)) if value is not None}
    is_plain = all(objective == "none" for objective in objectives)
    cause = "choose objective='divco'" if sizes.latent_dim else "the generator takes no latents"

    unused = {}
    if not builder.has_dials:
        unused |= dict.fromkeys(_OF_CONTRAST, f"no trial has the contrastive term: {cause}")
    elif "projection" not in settings.list_values("arguments.encoder_head"):
        unused["arguments.feature_dim"] = "the features aren't projected: choose encoder_head='projection'"
    if not _needs_features(builder, settings, objectives):
        unused |= dict.fromkeys(["features", "encoder"], f"no trial has a term that needs features: {cause}")
    elif builder.encoder is not None:
        unused["features"] = "the features are the results of your encoder"
    elif not builder.verdicts:
        unused["features"] = "it names a layer of your own discriminator"
    if is_plain:
        unused |= dict.fromkeys(["arguments.lambda_ms", "arguments.lambda_z"], "the objective is none")
    if sizes.task == CLASSES:
        unused["arguments.lambda_l1"] = "images of classes have no target"
    if sizes.task != DOMAINS:
        unused["arguments.pool_size"] = "only two domains have a pool of earlier images"
    if len(builder.networks) == len(_RECIPES[sizes.task].network_names):
        unused["arguments.width"] = "all networks are your own"
    for path in sorted(unused.keys() & given):
        yield path.removeprefix("arguments."), f"would do nothing, because {unused[path]}"

    if not is_plain and not sizes.latent_dim:
        yield "objective", "needs latents, but the generator takes none; use 'none'"
    if sizes.task != CLASSES and "projection" in settings.list_values("arguments.encoder_head"):
        yield "encoder_head", "'projection' is only for images of classes, as in the built-in tasks; remove it"
    for adversarial in settings.list_values("arguments.adversarial") or [builder.get_default_adversarial()]:
        for verdict in builder.verdicts.values():
            takes_it = adversarial == "lsgan" or (adversarial == "bce" and verdict.ends_in_sigmoid)
            if verdict.is_probability and not takes_it:
                advice = "remove its last sigmoid or softmax, or use 'lsgan'"
                yield (
                    "adversarial",
                    f"{adversarial} needs logits, but the discriminator returns probabilities; {advice}",
                )


def _check_encoder(encoder: Any, sizes: Sizes) -> None:
    if not isinstance(encoder, nn.Module):
        raise TypeError(f"encoder: expected an instance of torch.nn.Module, found {encoder!r}")
    images = sizes.create_example(IMAGES)
    with borrow(encoder), torch.enable_grad():
        images = images.clone().requires_grad_()
        features = encoder.eval()(images.clone())
        if not isinstance(features, Tensor) or features.dim() < 2 or len(features) != len(images):
            raise ValueError(f"encoder: expected features [rows, ...] for images {list(images.shape)}")
        if not features.requires_grad or torch.autograd.grad(features.sum(), images, allow_unused=True)[0] is None:
            raise ValueError("encoder: no gradient reaches its images; remove no_grad and detach from its forward")


def _choose_features(builder: RecipeBuilder, layer: str | None) -> str | None:
    """Returns the layer whose input is the features of an image. None if the discriminators return features."""
    verdicts = builder.verdicts.values()
    if layer is None and all(verdict.has_features for verdict in verdicts):
        return None
    if layer is None:
        layer, *others = {verdict.last_layer for verdict in verdicts}
        if layer is None or others:
            raise ValueError(
                "discriminator: the objective needs features; return (logits, features), "
                "or name a layer in features=, or give encoder="
            )
        write_remark(f"discriminator: its features are the inputs of its layer {layer!r}; features= names another")

    for name in builder.verdicts:
        network = builder.networks[name]
        with borrow(network), torch.no_grad(), watch_input(network, layer):
            builder.calls[name](network, *builder.calls[name].create_example())
    return layer
