"""Exports a module for batches of any size."""

import logging

import torch
from torch._subclasses import FakeTensorMode
from torch.export import Dim
from torch.utils._pytree import tree_map_only

from . import _parity

PRIME_ROWS = 67
ROUND_ROWS = 960  # the usual sizes of groups divide it


def export(module, arguments, file, roles):
    """Like _parity.export. Returns the program, and the arguments with which to compare it with the module."""
    try:
        return _parity.export(module, arguments, _shapes(arguments, Dim("rows", min=1)), file, roles), [arguments]
    except (RuntimeError, AssertionError) as error:
        if not _takes(module, arguments, ROUND_ROWS):
            raise
        if not _takes(module, arguments, PRIME_ROWS):
            raise ValueError(
                f"{type(module).__name__} takes rows only in groups, as minibatch deviation does; "
                "make it take any number of rows, or write a step, as docs/steps.md shows"
            ) from error

    # With this dimension, torch.export accepts conditions on the number of rows. So compare with another number too.
    example = _with_rows(arguments, 2)
    program = _parity.export(module, example, _shapes(example, Dim.DYNAMIC), file, roles)
    return program, [example, _with_rows(arguments, 3)]


def _shapes(arguments, rows):
    return tree_map_only(torch.Tensor, lambda _: {0: rows}, arguments[0])


def _with_rows(arguments, count):
    return tree_map_only(torch.Tensor, lambda tensor: tensor[torch.arange(count) % len(tensor)], arguments)


def _takes(module, arguments, count):
    """Returns True if the module takes a number of rows. The call computes only shapes."""
    log = logging.getLogger(FakeTensorMode.__module__)  # it logs each shape that doesn't fit
    arguments = _parity._copied(arguments)
    with _parity._borrowed(module), FakeTensorMode(allow_non_fake_inputs=True):
        given = tree_map_only(
            torch.Tensor, lambda tensor: torch.zeros(count, *tensor.shape[1:], dtype=tensor.dtype), arguments
        )
        was_disabled = log.disabled
        log.disabled = True
        try:
            module(*given[0], **given[1])
            return True
        except Exception:
            return False
        finally:
            log.disabled = was_disabled
