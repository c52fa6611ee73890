"""The placeholder for an object that no checkpoint can hold."""

import sys
from typing import Any, NoReturn

from torch import nn

from divco._core.errors import StepError

_OPERATORS = "add and floordiv lshift matmul mod mul or pow rshift sub truediv xor"
_USES = (
    "abs array bool bytes call contains delitem enter eq exit float format fspath ge getitem gt index int invert iter "
    "le len lt ne neg next pos round setitem str"
)


class LostError(StepError):
    """A use of a placeholder."""


class Lost:
    """Stands in a variable after a checkpoint was loaded. Code may assign or pass it, but any other use fails.

    Args:
        place: The variable, as the user's code spells it.
        kind: What the variable had, such as "a Popen".
    """

    __slots__ = ("_divco_facts",)

    def __init__(self, place: str, kind: str):
        object.__setattr__(self, "_divco_facts", (place, kind))

    def __getattr__(self, name: str) -> NoReturn:
        if name.startswith("_"):  # libraries and divco probe objects for such names
            raise AttributeError(_explain(self))
        _refuse(self)

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        """`isinstance` asks for it, and would silently give another answer than for the lost object."""
        package = str(sys._getframe(1).f_globals.get("__name__")).partition(".")[0]
        if "isinstance" in sys._getframe(1).f_code.co_names and not _is_library(package):
            _refuse(self)
        return Lost

    def __setattr__(self, name: str, value: object) -> NoReturn:
        _refuse(self)

    def __reduce__(self) -> tuple[type, tuple[str, str]]:
        return Lost, describe(self)

    def __repr__(self) -> str:
        place, kind = describe(self)
        return f"<{place} was {kind}, which no checkpoint holds>"


class LostLayer(nn.Module):
    """Like `Lost`, for a layer of a network, which PyTorch must still be able to list."""

    def __init__(self, placeholder: Lost):
        super().__init__()
        self._divco_facts = describe(placeholder)

    def forward(self, *_: Any, **__: Any) -> NoReturn:
        _refuse(Lost(*self._divco_facts))


def describe(placeholder: Lost | LostLayer) -> tuple[str, str]:
    """Returns the arguments of a placeholder."""
    facts: tuple[str, str] = placeholder._divco_facts
    return facts


def _is_library(package: str) -> bool:
    file = getattr(sys.modules.get(package), "__file__", None) or ""
    return package == "divco" or package in sys.stdlib_module_names or "-packages/" in file


def _explain(placeholder: Lost) -> str:
    place, kind = describe(placeholder)
    return (
        f"the loop uses {place}, but that was {kind}, which no checkpoint holds, so it's lost after a resume or "
        "load(). Create it in main, or anew before each use, and keep what changes as numbers, tensors or containers "
        "of those"
    )


def _refuse(placeholder: Lost, *_: Any, **__: Any) -> NoReturn:
    raise LostError(_explain(placeholder))


for _name in [*_USES.split(), *_OPERATORS.split(), *(f"r{name}" for name in _OPERATORS.split())]:
    setattr(Lost, f"__{_name}__", _refuse)
