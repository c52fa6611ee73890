"""Exports a module for batches of any size, or for whole groups of rows if it compares the rows of a group, as minibatch deviation does."""
import logging

import torch
from torch._subclasses import FakeTensorMode
from torch.export import Dim
from torch.utils._pytree import tree_map_only
from torch.utils.weak import WeakTensorKeyDictionary

from . import _parity

LARGEST_GROUP = 64
PRIME = 67                                              # no group divides it, so PRIME * n rows fill whole groups only if n rows do


def export(module, arguments, file, roles):
    """Like _parity.export. Returns the program, and the arguments with which to compare it with the module."""
    try:
        return _parity.export(module, arguments, _shapes(arguments, Dim("rows", min=1)), file, roles), [arguments]
    except (RuntimeError, AssertionError):
        group = _find_group(module, arguments)
        if group is None:
            raise

    # With these dimensions, torch.export accepts conditions on the number of rows. So compare with the fewest rows too, and with more.
    rows = group * Dim("groups", min=1) if group > 1 else Dim.DYNAMIC
    example = _with_rows(arguments, 2 * group)
    with _SymbolicMinimum():
        program = _parity.export(module, example, _shapes(example, rows), file, roles)
    return program, [_with_rows(arguments, count) for count in (max(group, 2), 3 * group)]


def _shapes(arguments, rows):
    return tree_map_only(torch.Tensor, lambda _: {0: rows}, arguments[0])


def _with_rows(arguments, count):
    return tree_map_only(torch.Tensor, lambda tensor: tensor[torch.arange(count) % len(tensor)], arguments)


def _find_group(module, arguments):
    """Returns the number that a large batch must be a multiple of. None if there is none. The calls compute only shapes."""
    log = logging.getLogger(FakeTensorMode.__module__)  # it logs each shape that doesn't fit
    was_disabled, log.disabled = log.disabled, True
    try:
        return next((group for group in range(1, LARGEST_GROUP + 1) if _takes(module, arguments, PRIME * group)), None)
    finally:
        log.disabled = was_disabled


def _takes(module, arguments, count):
    arguments = _parity._copied(arguments)
    with _parity._borrowed(module), FakeTensorMode(allow_non_fake_inputs=True):
        given = tree_map_only(torch.Tensor, lambda tensor: torch.zeros(count, *tensor.shape[1:], dtype=tensor.dtype), arguments)
        try:
            module(*given[0], **given[1])
            return True
        except Exception:
            return False


class _SymbolicMinimum(torch.overrides.TorchFunctionMode):
    """Exports torch.min(torch.as_tensor(4), torch.as_tensor(rows)) as min(4, rows). As a tensor, the number of rows would become a constant."""
    def __init__(self):
        super().__init__()
        self.numbers = WeakTensorKeyDictionary()

    def __torch_function__(self, function, types, args=(), kwargs=None):
        if function is torch.as_tensor and not kwargs and len(args) == 1 and type(args[0]) in (int, torch.SymInt):
            tensor = torch.full([], args[0], dtype=torch.int64)
            self.numbers[tensor] = args[0]
            return tensor
        if function is torch.min and len(args) == 2 and all(isinstance(one, torch.Tensor) and one in self.numbers for one in args):
            return torch.sym_min(*(self.numbers[one] for one in args))
        return function(*args, **(kwargs or {}))
