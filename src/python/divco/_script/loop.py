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
from torch.utils.data import DataLoader

from divco._core.errors import StepError, format_traceback, summarize
from divco._core.keywords import suggest
from divco._script.variables import find_variables
from divco._state import objects
from divco.data import Data

_STEP_ATTRIBUTES = frozenset(
    {"load_data", "measure", "per_shard", "reduce_measures", "sample"}
    | {"fps", "goal", "named_batches", "ranges", "sample_rate", "tiling"}
)
"""divco reads these of any step, so no variable may stand in for them."""

_UNRESTORED = (
    "load() restores no optimizer and no scheduler. To train on with their state, call divco.run again with more "
    "steps and resume=True; see docs/reuse.md"
)

loaded_loops: weakref.WeakSet[nn.Module] = weakref.WeakSet()
"""The results of `Trial.load`."""


@suggest(measure="validate", validation="validation_data", val_loader="validation_data", epochs="divco.run(epochs=)")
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
        data: A DataLoader, a Dataset or a `divco.Data`. None if `divco.run` gets the data.
        validate: Gets a batch of `validation_data`, in `eval()` and without gradients. It returns a dictionary with the
            batch's mean of each metric.
        validation_data: A DataLoader or a Dataset. By default, `validate` and `sample` get training examples.
        sample: Gets a batch like `validate`, and returns a dictionary of tensors [examples, ...] for the pictures.
        per_shard: The names of the networks of which each shard has its own weights.

    Raises:
        TypeError: A function isn't callable, or `validation_data` comes without plain `data`.
    """

    divco_body = "train_step"
    """The name of the attribute that trains one step. A worker trains any module that has this name."""

    def __init__(
        self,
        train_step: Callable[..., Any],
        data: Any = None,
        *,
        validate: Callable[..., Any] | None = None,
        validation_data: Any = None,
        sample: Callable[..., Any] | None = None,
        per_shard: str | Sequence[str] = (),
    ):
        super().__init__()
        optional = {"validate": validate, "sample": sample}
        functions = {"train_step": train_step} | {name: one for name, one in optional.items() if one is not None}
        for name, function in functions.items():
            if not callable(function):
                raise TypeError(f"{name}: expected a function that takes a batch, found {function!r:.60}")

        self.per_shard = per_shard
        own = vars(self)
        methods = {"measure": validate, "sample": sample, "load_data": _create_loading(data, validation_data)}
        own.update({name: method for name, method in methods.items() if method is not None})
        own[objects.CELLS] = {}
        own[objects.LOADERS] = _list_loaders(data, validation_data)
        self.divco_body = self._find_free_name(_name_function(train_step))
        own[self.divco_body] = functools.partial(train_step)
        self._add_variables(list(functions.values()))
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
            names[name, id(objects.read_cell(cell))] = free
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


def _create_loading(data: Any, validation_data: Any) -> Callable[[], Any] | None:
    """Returns the method `load_data`. The data stay inside it, so that they don't count as state."""
    if validation_data is not None and (data is None or isinstance(data, Data)):
        raise TypeError(
            f"validation_data needs a DataLoader or a Dataset as data, found {data!r:.60}; "
            "give the validation set where you give the training set, as in divco.Data(train, validation=...)"
        )
    if data is None:
        return None
    both = data if validation_data is None else Data(data, validation=validation_data)
    return lambda: both


def _list_loaders(*sources: Any) -> list[object]:
    """Returns the DataLoaders and their samplers. The functions may still use them, as in `len(loader)`."""
    found: list[object] = []
    for source in sources:
        if isinstance(source, Data):
            found += _list_loaders(source.train, source.validation)
        elif isinstance(source, DataLoader):
            found += [source, source.sampler, source.batch_sampler]
    return found


def _name_function(function: Callable[..., Any]) -> str:
    """Returns the name that messages give the loop's body."""
    name = getattr(function, "__name__", "")
    return name if name.isidentifier() and name.isascii() else "train_step"
