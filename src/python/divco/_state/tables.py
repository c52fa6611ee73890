"""The DataFrames and Series of pandas as plain data. Only a state that has one imports that library."""

import contextlib
import importlib
import re
import sys
from typing import Any

import numpy

MANAGER = "_mgr"
"""The attribute with the content of a table."""

_DTYPES = re.compile(r"object|str|string|bool|boolean|(u?int|U?Int|[fF]loat)\d+|(datetime|timedelta)64\[\w+\]")


def is_table(value: object) -> bool:
    pandas = sys.modules.get("pandas")
    return type(value) in (getattr(pandas, "DataFrame", ()), getattr(pandas, "Series", ()))


def copy(table: Any) -> Any:
    """Returns a table that shares the arrays of another. Returns the placeholder of one that a checkpoint has lost."""
    return table.copy(deep=False) if type(table._mgr).__module__.startswith("pandas.") else table._mgr


def are_equal(old: Any, new: Any) -> bool:
    with contextlib.suppress(RuntimeError, ValueError):  # its cells may be tensors or arrays
        return is_table(new) and old.equals(new) and all(one.identical(other) for one, other in zip(old.axes, new.axes))
    return False


def is_storable(value: object) -> bool:
    """Returns True for a table without special types, such as categories."""
    return is_table(value) and all(_DTYPES.fullmatch(str(one.dtype)) for group in _split(value) for one in group)


def to_data(table: Any) -> list[Any]:
    """Returns the columns, and then the levels of each axis. Each has its name, its type and its values."""
    return [[(one.name, str(one.dtype), _read_values(one)) for one in group] for group in _split(table)]


def from_data(data: list[Any]) -> Any:
    pandas = importlib.import_module("pandas")
    if not all(_DTYPES.fullmatch(dtype) for group in data for _, dtype, _ in group):
        raise ValueError("it has a table with an unknown type")
    columns, *levels = [[pandas.Series(values, None, dtype, name) for name, dtype, values in group] for group in data]
    axes = [
        pandas.MultiIndex.from_arrays(one) if len(one) > 1 else pandas.Index(one[0], one[0].dtype) for one in levels
    ]
    table = columns[0] if len(axes) == 1 else pandas.DataFrame(dict(enumerate(columns)), range(len(axes[0])))
    for number, labels in enumerate(axes):
        table = table.set_axis(labels, axis=number)
    return table


def _split(table: Any) -> list[list[Any]]:
    columns = [table] if table.ndim == 1 else [column for _, column in table.items()]
    return [columns, *([axis.get_level_values(level) for level in range(axis.nlevels)] for axis in table.axes)]


def _read_values(column: Any) -> Any:
    if not isinstance(column.dtype, numpy.dtype):
        return column.to_numpy(object, na_value=None).tolist()
    values = column.to_numpy()
    if values.dtype == object:
        return values.tolist()
    return values.view("int64") if values.dtype.kind in "mM" else values
