"""The step that the function `main` of a script returns."""

import functools
import inspect
import sys
import traceback
import types
import warnings
import weakref
from collections.abc import Callable, Sequence
from typing import Any, NoReturn

from torch import nn
from torch.optim import Optimizer
from torch.optim.lr_scheduler import LRScheduler

from divco._core.errors import StepError, format_names, format_traceback, summarize
from divco._core.keywords import suggest
from divco._script.refusals import list_ending_blocks, list_hidden_variables
from divco._script.variables import find_iterators, find_validation_loaders, find_variables
from divco._state import objects
from divco.data import Data

_STEP_ATTRIBUTES = frozenset({"load_data", "per_shard", "validate", "validate_every"})
"""divco reads these of any step, so no variable may stand in for them."""

_UNRESTORED = (
    "load() restores no optimizer and no scheduler. To train on with their state, call divco.run again with more "
    "steps and resume=True; see docs/reuse.md"
)

_OWN_VALIDATION = "validate=, a function without a batch that reads its own loader and returns numbers and images"

VALIDATION_LOADERS_ERROR = f"divco.Data(validation=) is only for a LightningModule; give divco.Loop {_OWN_VALIDATION}"

_VALIDATION_PARAMETERS = ("step", "epoch")

loaded_loops: weakref.WeakSet[nn.Module] = weakref.WeakSet()
"""The results of `Trial.load`."""


@suggest(
    validation=_OWN_VALIDATION,
    val_loader=_OWN_VALIDATION,
    val_check_interval="validate_every",
    epochs="divco.run(epochs=)",
)
class Loop(nn.Module):
    """A training loop, made of inner functions of your `main`. Return it there, and give `main` to `divco.run`.

    docs/loops.md is the guide. Checkpoints hold the variables that the functions use, also through other inner
    functions, and those that they assign with `nonlocal`. Each is an attribute of the loop, as in `trial.load().ema`.
    If a module has that attribute already, such as `train` or `parameters`, the name ends with an underscore.
    The functions may also be methods of your own object. Its networks are then attributes of the loop, and so is the
    object itself, as `trial.load().self`.

    Args:
        train_step: The loop's body, with its own `zero_grad()`, `backward()` and `step()`. It gets a batch, and any of
            the parameters `step`, `epoch`, `batch_idx` and `is_last_batch`. It returns its loss, a dictionary of
            values for the curves, or None.
        data: What your script's `for` has taken: a DataLoader, or any other iterable that can start again. Or a
            Dataset, or a `divco.Data`. None if `divco.run` gets the data.
        validate: Your script's validation, with its own loader, `eval()` and `no_grad()`. It gets no batch, but may
            have the parameters `step` (the completed steps) and `epoch` (that of the last step, from 0). It runs in
            every shard, and is part of the training, so it may step a scheduler. It returns a dictionary, of which
            that of shard 0 counts: numbers are metrics, and images are pictures, as tensors or from PIL.
            docs/loops.md is the guide.
        validate_every: The steps between two validations. By default, each epoch ends with one. If the data have no
            length, the default is 1,000.
        per_shard: The names of the networks of which each shard has its own weights.
        takes_turns: True if your code knows that a step takes one batch for each shard. With several shards and no
            `DistributedSampler`, it may only then use `len(loader)`, or the number of the loader's batches.

    Raises:
        TypeError: A function isn't callable, `validate` needs a batch or keeps an iterator, or `data` has a
            validation set.
        ValueError: `validate_every` isn't a positive whole number, or comes without `validate`.
        StepError: A function hides a variable that another one reads, or the loop is inside a `with` block.
    """

    divco_body = "train_step"
    """The name of the attribute that trains one step. A worker trains any module that has this name."""

    divco_takes_turns = False
    """The value of `takes_turns`."""

    def __init__(
        self,
        train_step: Callable[..., Any],
        data: Any = None,
        *,
        validate: Callable[..., Any] | None = None,
        validate_every: int | None = None,
        per_shard: str | Sequence[str] = (),
        takes_turns: bool = False,
    ):
        super().__init__()
        if not callable(train_step):
            raise TypeError(f"train_step: expected a function that takes a batch, found {train_step!r:.60}")
        _check_validation(validate, validate_every)
        if isinstance(data, Data) and data.validation is not None:
            raise TypeError(VALIDATION_LOADERS_ERROR)
        if refusals := [*list_ending_blocks(train_step), *list_hidden_variables(train_step, validate, data)]:
            raise StepError("\n".join(refusals))

        self.per_shard = per_shard
        if takes_turns:  # load() compares the attributes with those that a sweep has stored
            self.divco_takes_turns = True
        self.validate_every = validate_every
        training_data = data.train if isinstance(data, Data) else data
        own = vars(self)
        own[objects.CELLS] = {}
        own[objects.LOADERS] = _list_loaders(data, train_step)
        if data is not None:
            own["load_data"] = lambda: data  # inside a function, the data don't count as state
        if validate is not None:
            own["validate"] = validate
            own[objects.VALIDATION_LOADERS] = find_validation_loaders(validate, train_step, training_data)
        self.divco_body = self._find_free_name(_name_function(train_step))
        own[self.divco_body] = functools.partial(train_step)
        self._add_variables([train_step] if validate is None else [train_step, validate])
        self._replace_running_trains()

    def __getattr__(self, name: str) -> Any:
        cells = objects.find_cells(self)
        if name in cells:
            try:
                value = cells[name].cell_contents
            except ValueError:
                raise AttributeError(f"the variable {name} has no value in this process") from None
            if self in loaded_loops and isinstance(value, (Optimizer, LRScheduler)):
                warnings.warn(f"{name} is as main has created it: {_UNRESTORED}", stacklevel=2)
            return value
        try:
            return super().__getattr__(name)
        except AttributeError:
            names = ", ".join(sorted({*cells, *self._modules, *self._parameters}))
            raise AttributeError(f"the loop's functions use no variable {name!r}; they use {names}") from None

    def __setattr__(self, name: str, value: Any) -> None:
        """Assigns a variable, so that the loop's functions see the value."""
        if (cell := objects.find_cells(self).get(name)) is not None:
            cell.cell_contents = value
        if cell is None or name in self._modules or name in self._parameters:
            super().__setattr__(name, value)

    def __dir__(self) -> list[str]:
        inherited: Callable[[], list[str]] = super().__dir__
        return sorted({*inherited(), *objects.find_cells(self)})

    def __reduce_ex__(self, protocol: object) -> NoReturn:
        raise TypeError(
            "a divco.Loop can't be copied or pickled, because its functions would no longer share their variables; "
            "give divco.run the function main instead of its result, and save or copy single networks"
        )

    def train(self, mode: bool = True) -> "Loop":
        """Sets the mode of all networks. Raises StepError if the method `train` of one can't take a flag."""
        try:
            return super().train(mode)
        except (TypeError, AttributeError) as error:
            raise StepError(
                f"train({mode}) of one of the loop's networks has failed with {summarize(error)}. PyTorch calls that "
                f"method to set the mode; if yours does something else, rename it\n{format_traceback(error)}"
            ) from error

    def _replace_running_trains(self) -> None:
        """A method `train` that is creating this loop is a script's main. `eval()` must not run it again."""
        running = {frame.f_code for frame, _ in traceback.walk_stack(sys._getframe())}
        for layer in self.modules():
            if getattr(inspect.unwrap(type(layer).train), "__code__", None) in running:
                vars(layer)["train"] = types.MethodType(nn.Module.train, layer)

    def _add_variables(self, functions: list[Callable[..., Any]]) -> None:
        """The variables stay in their cells, where the user's code reads and writes them."""
        found = find_variables(functions)
        cells = objects.find_cells(self)
        names: dict[tuple[str, int], str] = {}
        for name, cell in found.cells:
            free = self._find_free_name(name)
            cells[free] = cell
            names.setdefault((name, id(objects.read_cell(cell))), free)
        for name, network in found.networks:
            self._modules[names.get((name, id(network))) or self._find_free_name(name)] = network
        parameters: dict[str, Any] = self._parameters  # an optimizer also takes plain tensors
        for name, weight in found.weights:
            parameters[names.get((name, id(weight))) or self._find_free_name(name)] = weight

    def _find_free_name(self, name: str) -> str:
        tables = (_STEP_ATTRIBUTES, vars(self), objects.find_cells(self), self._modules, self._parameters)
        while hasattr(type(self), name) or any(name in table for table in tables):
            name += "_"
        return name


def _check_validation(validate: object, every: object) -> None:
    if every is not None and (type(every) is not int or every < 1):
        raise ValueError(f"validate_every: expected a number of steps from 1 up, found {every!r:.60}")
    if validate is None:
        if every is not None:
            raise ValueError("validate_every needs a function to call; add validate=, or remove validate_every")
        return
    if not callable(validate):
        raise TypeError(f"validate: expected a function without arguments, found {validate!r:.60}")
    for one in inspect.signature(validate).parameters.values():
        is_needed = one.default is one.empty and one.kind not in (one.VAR_POSITIONAL, one.VAR_KEYWORD)
        if is_needed and one.name not in _VALIDATION_PARAMETERS:
            raise TypeError(
                f"validate has the parameter {one.name}, but divco only passes step and epoch. It reads its own "
                "loader; to pass it arguments, write validate=lambda: evaluate(model, val_loader)"
            )
    if iterators := find_iterators(validate):
        raise TypeError(
            f"validate uses the iterator {format_names(iterators)}, whose position no checkpoint holds, so a resumed "
            "trial would validate on other batches. Create it inside validate, as in next(iter(val_loader))"
        )


def _list_loaders(data: object, train_step: Callable[..., Any]) -> list[object]:
    """Returns the loaders and samplers in the data. The functions may still use them, as in `len(loader)`."""
    given = [data.train, data.batch_sampler] if isinstance(data, Data) else [data]
    owner = getattr(train_step, "__self__", None)
    return [part for one in given for part in objects.list_data_parts(one) if part is not owner]


def _name_function(function: Callable[..., Any]) -> str:
    """Returns the name that messages give the loop's body."""
    name = getattr(function, "__name__", "")
    return name if name.isidentifier() and name.isascii() else "train_step"
