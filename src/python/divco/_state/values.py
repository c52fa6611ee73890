"""The immutable types that a state may hold, beside those of JSON."""

import datetime
import decimal
import fractions
import pathlib
from collections.abc import Callable
from typing import Any

import numpy
import torch

DTYPES = {str(one): one for one in vars(torch).values() if type(one) is torch.dtype}

CONVERTERS: dict[type, tuple[Callable[[Any], Any], Callable[[Any], Any]]] = {
    bytes: (bytes.hex, bytes.fromhex),
    complex: (repr, complex),
    range: (lambda one: [one.start, one.stop, one.step], lambda bounds: range(*bounds)),
    datetime.datetime: (datetime.datetime.isoformat, datetime.datetime.fromisoformat),
    datetime.timedelta: (
        lambda one: [one.days, one.seconds, one.microseconds],
        lambda parts: datetime.timedelta(*parts),
    ),
    pathlib.PosixPath: (str, pathlib.Path),
    decimal.Decimal: (str, decimal.Decimal),
    fractions.Fraction: (lambda one: [*one.as_integer_ratio()], lambda ratio: fractions.Fraction(*ratio)),
    torch.device: (str, torch.device),
    torch.dtype: (str, DTYPES.__getitem__),
}
"""The functions that convert each type to JSON and back."""

NUMBERS = {numpy.dtype(code).name: numpy.dtype(code).type for code in "?bhilBHILefd"}
TYPES = frozenset({*CONVERTERS, *NUMBERS.values()})
