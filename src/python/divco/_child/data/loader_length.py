"""Refuses a loop that may count the loader's batches as steps, although its shards take them in turns."""

import contextlib
import sys
import types
from collections.abc import Iterable, Iterator
from typing import Any

from torch import Tensor, nn
from torch.utils.data import DataLoader

from divco._bundle.sources import is_own
from divco._child.data.cursor import Plan
from divco._child.data.feed import Feed
from divco._core.errors import StepError
from divco._core.replacing import NOTHING, Replacing
from divco._state import object_graph, objects

_METHODS_OF_DATA = ("__getitem__", "__getitems__", "__iter__")
_FEWEST_BATCHES = 10
"""Code has too many other uses for smaller numbers."""

_MOST_VARIABLES = 200
"""A larger dictionary holds data, such as a vocabulary."""


class LengthCalls:
    """The calls of `len` in the user's own code. Only the end of the setup shows which loader has the training data."""

    def __init__(self) -> None:
        self._asked: dict[int, tuple[object, str]] = {}
        self._forbidden: list[Any] = []
        self._turns = 1

    @contextlib.contextmanager
    def watching(self, kinds: Iterable[Any] = (DataLoader,)) -> Iterator[None]:
        """Notes the calls for the instances of some classes."""
        with contextlib.ExitStack() as stack:
            for kind in kinds:
                with contextlib.suppress(TypeError):  # a list or an array can't get another method
                    stack.enter_context(Replacing(kind, __len__=self._wrap(kind.__len__)))
            yield

    def forbid(self, feed: Feed, module: nn.Module) -> list[str]:
        """Returns the refusal of the setup, if it has one. From now on, `refusing` checks the steps."""
        self._turns = feed.plan.turns
        if self._turns == 1 or feed.source.is_shuffled_by_divco or getattr(module, "divco_takes_turns", True):
            return []
        loaders = feed.source.list_loaders()
        parts = [part for loader in loaders for part in objects.list_loader_parts(loader) if hasattr(part, "__len__")]
        if feed.objects.reachable or any(id(part) not in feed.objects.unshared for part in parts):
            self._forbidden = parts  # otherwise, no step can reach them
        reasons = [*self._list_calls(loaders), *_list_counts(module, feed.plan)]
        return [self._explain(reason) for reason in reasons[:1]]

    def refusing(self) -> contextlib.AbstractContextManager[None]:
        """Surrounds the body and the validation. Raises StepError if they ask for a length of the training data."""
        return self._refusing() if self._forbidden else NOTHING

    @contextlib.contextmanager
    def _refusing(self) -> Iterator[None]:
        with self.watching(set(map(type, self._forbidden))):
            yield
        if calls := self._list_calls(self._forbidden):
            raise StepError(self._explain(calls[0]))
        self._asked.clear()
        self._forbidden = [part for part in self._forbidden if type(part) is not Tensor]  # that would slow each step

    def _wrap(self, count: Any) -> Any:
        def count_and_note(data: object) -> Any:
            caller = sys._getframe(1)
            while caller.f_code.co_name == "__len__" and caller.f_back:  # an object around the data
                caller = caller.f_back
            if is_own(caller.f_code.co_filename) and caller.f_code.co_name not in _METHODS_OF_DATA:
                self._asked.setdefault(id(data), (data, f"{caller.f_code.co_filename}:{caller.f_lineno}"))
            return count(data)

        return count_and_note

    def _list_calls(self, parts: Iterable[object]) -> list[str]:
        calls = [self._asked[id(part)] for part in parts if id(part) in self._asked]
        return [f"{line} asks for the length of the training's {type(data).__name__}" for data, line in calls]

    def _explain(self, reason: str) -> str:
        return (
            f"{reason}, but each step takes {self._turns} batches, so an epoch has len(loader) / {self._turns} steps. "
            "Give the DataLoader a DistributedSampler, as under torchrun. Or divide each number of steps by "
            f"{self._turns}, and confirm that with divco.Loop(..., takes_turns=True)"
        )


def _list_counts(module: nn.Module, plan: Plan) -> Iterator[str]:
    """Yields the variables that count the batches of an epoch or of all, with or without the partial ones."""
    length = plan.length or 0
    if length - 1 <= (plan.epoch_steps or 0):
        return
    epochs = [plan.epochs] if plan.epochs else []
    if length >= _FEWEST_BATCHES:
        epochs.append(1)

    spans = [(count * (length - 1), count * length) for count in epochs]
    for name, value in _list_variables(module) if spans else ():
        if type(value) in (int, float) and any(least <= value <= most for least, most in spans):
            yield f"{name} is {value}, which is about the number of batches in an epoch or in the training"


def _list_variables(module: nn.Module) -> Iterator[tuple[str, Any]]:
    """Yields the variables and attributes that a step can reach, except for those of libraries' layers."""
    layers = {id(vars(layer)) for layer in module.modules() if not object_graph.is_own_class(type(layer))}
    for path, holder in object_graph.walk({"": module}):
        if type(holder) is types.CellType:
            yield path.rpartition(".")[2], objects.read_cell(holder)
        elif type(holder) is dict and len(holder) <= _MOST_VARIABLES and id(holder) not in layers:
            yield from holder.items()
