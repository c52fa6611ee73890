"""Finds calls of `len(loader)` where it isn't the number of steps in an epoch, because a step takes several batches."""

import ast
import contextlib
import dataclasses
import linecache
import sys
import types
from collections.abc import Iterator
from typing import Any
from unittest import mock

from torch.utils.data import DataLoader

from divco._bundle.own_modules import parse
from divco._bundle.sources import is_own
from divco._core.errors import PRIVATE_FILES

_SHOWING = frozenset({"critical", "debug", "error", "format", "info", "log", "print", "tqdm", "trange", "warning"})


@dataclasses.dataclass(frozen=True)
class _Call:
    """A line that has asked for a loader's length. `numbers` has the whole numbers among its variables."""

    loader: object
    length: int
    file: str
    line: int
    numbers: dict[str, int]


class LengthCalls:
    """The calls of `len` on DataLoaders. Only later does a step show which loader has its training data."""

    def __init__(self) -> None:
        self._calls: dict[tuple[int, str, int], _Call] = {}

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        count = DataLoader.__len__

        def count_and_note(loader: DataLoader[Any]) -> int:
            length = count(loader)
            caller = sys._getframe(1)
            while caller.f_code.co_name == "__len__" and caller.f_back:  # an object around the loader
                caller = caller.f_back
            key = (id(loader), caller.f_code.co_filename, caller.f_lineno)
            if key not in self._calls and not key[1].startswith(PRIVATE_FILES):
                self._calls[key] = _Call(loader, length, key[1], key[2], _list_numbers(caller))
            return length

        with mock.patch.object(DataLoader, "__len__", count_and_note):
            yield

    def list_refusals(self, trained: list[DataLoader[Any]], batches: int) -> list[str]:
        """Returns an error if the user's code computes with a training loader's length, and a step takes `batches`."""
        calls = [call for call in self._select(trained, batches) if is_own(call.file) and _computes(call, batches)]
        return [_explain(call, batches) for call in calls[:1]]

    def list_warnings(self, trained: list[DataLoader[Any]], batches: int) -> list[str]:
        """Like `list_refusals`, for the calls of libraries, which may mean the batches."""
        return [_explain(call, batches) for call in self._select(trained, batches) if _computes(call, batches)][:1]

    def _select(self, trained: list[DataLoader[Any]], batches: int) -> list[_Call]:
        return [call for call in self._calls.values() if batches > 1 and any(call.loader is one for one in trained)]


def _list_numbers(frame: types.FrameType) -> dict[str, int]:
    return {name: value for name, value in {**frame.f_globals, **frame.f_locals}.items() if type(value) is int}


def _computes(call: _Call, batches: int) -> bool:
    """Returns False if a line only shows or tests the length, or divides it by the number of shards."""
    tree = parse("".join(linecache.getlines(call.file)).encode())
    nodes = list(ast.walk(tree)) if tree else []
    lengths = {node for node in nodes if _name_called(node) == "len" and getattr(node, "lineno", None) == call.line}
    excused = {part for node in nodes for root in _list_excused(node, call, batches) for part in ast.walk(root)}
    return not lengths or not lengths <= excused


def _list_excused(node: ast.AST, call: _Call, batches: int) -> list[ast.AST]:
    match node:
        case ast.BinOp(left, ast.Div() | ast.FloorDiv(), right):
            texts = [ast.unparse(part) for part in ast.walk(right) if isinstance(part, ast.expr)]
            names_shards = any(word in text.lower() for text in texts for word in ("shards", "world_size"))
            is_count = ast.unparse(right) == str(batches) or call.numbers.get(ast.unparse(right)) == batches
            return [left] if names_shards or (is_count and "accum" not in texts[0].lower()) else []
        case ast.Assert() | ast.JoinedStr():
            return [node]
        case ast.If(test) if not _awaits_last_batch(test):
            return [test]
    return [node] if _name_called(node) in _SHOWING and not ast.unparse(node).startswith(("math.", "np.")) else []


def _awaits_last_batch(test: ast.expr) -> bool:
    """Returns True for a test such as `batch_idx + 1 == len(loader)`, which no step would pass."""
    comparisons = [node for node in ast.walk(test) if isinstance(node, ast.Compare)]
    texts = [ast.unparse(node) for node in comparisons]
    return any("batch_idx" in text and "len(" in text and "%" not in text for text in texts)


def _name_called(node: ast.AST) -> str | None:
    match node:
        case ast.Call(ast.Name(name) | ast.Attribute(_, name)):
            return name
    return None


def _explain(call: _Call, batches: int) -> str:
    return (
        f"len(loader) at {call.file}:{call.line} is {call.length}, but each step takes {batches} of those batches, so "
        f"an epoch has {call.length / batches:g} steps, and a schedule or a mean from that length would be wrong. "
        f"Give the DataLoader a DistributedSampler, as under torchrun, or write math.ceil(len(loader) / {batches})"
    )
