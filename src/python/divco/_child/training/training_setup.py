"""Stops a `main` that trains by itself. Otherwise the check would wait for its whole training, only to refuse it."""

import contextlib
import inspect
import types
from collections.abc import Iterator
from typing import Any

from torch.optim.optimizer import register_optimizer_step_post_hook

from divco._core.errors import StepError
from divco._state import object_graph

_MOST_STEPS = 20
"""Only then does divco look at the code. A setup may well fit something before it creates its loop."""


class _Stop(BaseException):
    """Passes the `except Exception` of a training loop."""


class TrainingSetup:
    """Counts the steps of optimizers during the setup.

    Attributes:
        target: The class or the function that creates the step, once that's known.
    """

    def __init__(self) -> None:
        self.target: object = None
        self._steps = 0

    @contextlib.contextmanager
    def refusing(self, name: str) -> Iterator[None]:
        handle = register_optimizer_step_post_hook(self._count)
        try:
            yield
        except _Stop:
            raise StepError(
                f"{name} trains by itself: it has made {_MOST_STEPS} steps of an optimizer, and its code creates no "
                "divco.Loop. It must only set the training up. Move the body of your for into a function "
                "train_step(batch), and end with `return divco.Loop(train_step, loader)`. For a LightningModule, "
                "return that instead of calling fit; see docs/from-a-loop.md"
            ) from None
        finally:
            handle.remove()

    def _count(self, *_: Any) -> None:
        self._steps += 1
        if self._steps == _MOST_STEPS and not _may_return_step(getattr(self.target, "main", self.target)):
            raise _Stop


def _may_return_step(main: Any) -> bool:
    """Returns False for a function that can't create a loop, and that can't return a LightningModule either."""
    function = inspect.unwrap(main) if callable(main) else None
    if not isinstance(function, types.FunctionType):
        return True
    reached = [value for _, value in object_graph.walk({"main": function})]
    codes = [value.__code__ for value in reached if type(value) is types.FunctionType]
    names = {name for code in codes for name in object_graph.list_names(code)}
    classes = [value for value in reached if isinstance(value, type)]
    if "Loop" in names or any(hasattr(kind, "divco_body") for kind in classes):
        return True
    return any(hasattr(kind, "configure_optimizers") for kind in classes) and "fit" not in names
