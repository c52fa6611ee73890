"""Writes packs of named tensors, for `write_tensor_pack`. Needs only NumPy."""

import contextlib
import heapq
import itertools
import math
import numbers
import os
import re
import warnings
from collections.abc import Iterable, Mapping

import numpy as np

from divco._core.errors import format_names
from divco._core.row_names import describe_row, find_batch_names, find_name_key
from divco.packs._file import PackFile, check_floats, check_range
from divco.packs._rows import BadRows, check_readable, is_tuple

_TYPES = ("uint8", "int8", "uint16", "int16", "int32", "int64", "float16", "float32")
_STORED_AS = {"bool": "uint8", "uint32": "int64", "float64": "float32"}
_MAX_TENSORS = 64
_MAX_RANK = 8
_MAX_VALUES = 1 << 27
_FILES = ("train.pack", "test.pack")


def write_tensors(path, sources, *, names=None, crop=None, mirror=None, ranges=None, held_out=None):
    """Writes a stream for each `Rows` in `sources`, and returns the hashes of the packs. See `write_tensor_pack`."""
    if held_out is not None and path.suffix == ".pack":
        raise ValueError(f"path is {path}, but held_out writes {' and '.join(_FILES)}; give a folder")
    _check_first_rows(sources)
    keys = _name_streams(sources, names)
    values = [_to_values("the first row", rows.first[0], own) for rows, own in zip(sources, keys)]
    firsts = [_to_arrays("the first row", first) for first in values]
    known = [name for first in firsts for name in first]
    kept = [*known, *(find_name_key(_to_batch(first), 1) for first in values)]
    if texts := [name for name in itertools.chain(*keys) if name not in kept]:
        warnings.warn(f"the pack leaves out {texts}, because a step can't get text", stacklevel=3)
    _check_names(firsts)
    options = [_check_option(*option, known) for option in (("crop", crop), ("mirror", mirror), ("range", ranges))]
    streams = [_Stream(first, *options) for first in firsts]

    with contextlib.ExitStack() as stack:
        paths = [path] if held_out is None else [path / name for name in _FILES]
        splits = [_Split(stack.enter_context(PackFile(one)), streams) for one in paths]
        bad_rows = BadRows()
        for position, rows in enumerate(sources):
            is_held_out = _choose_held_out(held_out, rows.count)
            for number, row in enumerate(rows):
                split = splits[1] if is_held_out(number) else splits[0]
                with bad_rows.collect():
                    name = rows.find_name(number)
                    named = _to_values(describe_row(number, name), row, keys[position])
                    split.append(number, name or _find_name(named), position, named)
        bad_rows.raise_if_any()
        if held_out is not None:
            _warn_of_repeats(*splits)
        return [split.finish(keeps_numbers=held_out is not None) for split in splits]


class _Split:
    """The training or the held-out rows of all streams."""

    def __init__(self, file, streams):
        self._file = file
        self._streams = streams
        self._sizes = [{} for _ in streams]
        self._rows = []
        self._names = []
        self._has_names = False

    def append(self, number, name, stream, values):
        place = describe_row(number, name)
        size, stored = self._streams[stream].align(place, _to_arrays(place, values))
        self._file.append(place, stored)
        sizes = self._sizes[stream]
        self._rows.append((sizes.setdefault(size, len(sizes)), 0, stream))
        self._names.append(name or place)
        self._has_names |= bool(name)

    def list_contents(self):
        """Returns each row's name, and a value that only equal rows share."""
        streams = (stream for _, _, stream in self._rows)
        return zip(self._names, zip(streams, self._file.list_hashes()))

    def finish(self, keeps_numbers):
        """`keeps_numbers` names rows without a name by their numbers in the source, which a split has changed."""
        if not all(self._sizes):
            raise ValueError("all rows of a data set are held out; lower held_out, or add rows")
        streams = [
            {"tensors": [tensor.describe() for tensor in stream.tensors], "crop": stream.crop, "sizes": list(sizes)}
            for stream, sizes in zip(self._streams, self._sizes)
        ]
        description = {"kind": "tensors", "names": [], "parts": [], "streams": streams}
        return self._file.finish(self._rows, description, self._names if self._has_names or keeps_numbers else None)


class _Stream:
    """The tensors of one data set. Crops are measured in cells: one cell is one value of the coarsest tensor."""

    def __init__(self, first, crop, mirror, ranges):
        # Sorted, so that the order of a dictionary's keys doesn't change the pack.
        self.tensors = [
            _Tensor(name, first[name], crop.get(name, ()), mirror.get(name, ()), ranges.get(name))
            for name in sorted(first)
        ]
        self._cropped = [tensor for tensor in self.tensors if tensor.cropped]
        if len({len(tensor.cropped) for tensor in self._cropped}) > 1:
            raise ValueError(f"crop is {crop}; give the tensors of a row the same number of sizes")
        if len({len(tensor.mirrored) for tensor in self.tensors if tensor.mirrored}) > 1:
            raise ValueError(f"mirror is {mirror}; give the tensors of a row the same number of axes")
        axes = list(zip(*([tensor.shape[axis] for axis in tensor.cropped] for tensor in self._cropped)))
        if any(side % min(sides) for sides in axes for side in sides):
            raise ValueError(f"crop is {crop}; along each axis, use whole multiples of the smallest size")
        self.crop = [min(sides) for sides in axes]

    def align(self, place, arrays):
        """Returns a row's size in cells, and its arrays without the ends that only some of them have."""
        if sorted(arrays) != [tensor.name for tensor in self.tensors]:
            raise ValueError(
                f"{place} has numbers in {sorted(arrays)}, unlike the first row; give all rows the same tensors"
            )
        for tensor in self.tensors:
            tensor.check(place, arrays[tensor.name])

        # A rounded size, or the last frame of a centred spectrogram, differs by up to one cell.
        axes = list(zip(*(tensor.count_cells(arrays[tensor.name], self.crop) for tensor in self._cropped)))
        if any(max(cells) - min(cells) > 1 for cells in axes):
            found = {tensor.name: list(arrays[tensor.name].shape) for tensor in self._cropped}
            crops = {tensor.name: tensor.shape for tensor in self._cropped}
            raise ValueError(
                f"{place} has the shapes {found}, which aren't in the proportion of the crops {crops}; "
                "change crop, which counts from the last axis, or cut the tensors so that they show the same"
            )
        size = tuple(int(min(cells)) for cells in axes)
        return size, [tensor.trim(arrays[tensor.name], self.crop, size) for tensor in self.tensors]


class _Tensor:
    """A named tensor. The first row decides its type, and the sizes of the axes that aren't cropped."""

    def __init__(self, name, first, crop, mirror, limits):
        self.name = name
        self._type = first.dtype.name
        self._first_shape = list(first.shape)
        self._range = None if limits is None else check_range(f"range[{name!r}]", limits)
        rank = first.ndim

        sides = _to_list(crop)
        if len(sides) > rank or not all(side is None or _is_between(side, 1, _MAX_VALUES) for side in sides):
            raise ValueError(f"crop[{name!r}] is {crop}; give up to {rank} whole numbers above 0, or None for an axis")
        sides = [None] * (rank - len(sides)) + sides
        self.cropped = [axis for axis, side in enumerate(sides) if side]
        self.shape = [int(side or whole) for side, whole in zip(sides, first.shape)]
        if rank > _MAX_RANK or not 0 < math.prod(self.shape) <= _MAX_VALUES:
            raise ValueError(f"{name} has shape {self.shape}; use up to {_MAX_RANK} axes and 1 to {_MAX_VALUES} values")

        axes = _to_list(mirror)
        self.mirrored = [int(axis) % rank for axis in axes if _is_between(axis, -rank, rank - 1)]
        if len(set(self.mirrored)) != len(axes):
            raise ValueError(f"mirror[{name!r}] is {mirror}; give different axes of the shape {self.shape}")

    def describe(self):
        fields = dict(name=self.name, type=self._type, shape=self.shape, cropped=self.cropped, mirrored=self.mirrored)
        return fields if self._range is None else fields | {"range": self._range}

    def check(self, place, array):
        name = f"{self.name} of {place}"
        shape = list(array.shape)
        if array.dtype.name != self._type:
            raise ValueError(
                f"{name} has type {array.dtype.name}, but the first row has {self._type}; convert all to the same"
            )
        whole = set(range(array.ndim)) - set(self.cropped)
        if array.ndim != len(self.shape) or any(shape[axis] != self.shape[axis] for axis in whole):
            raise ValueError(
                f"{name} has shape {shape}, but the first row has {self._first_shape}; "
                "pad it, or use divco.write_tensor_pack with crop= for the axes that differ"
            )
        if any(shape[axis] < self.shape[axis] for axis in self.cropped):
            raise ValueError(f"{name} has shape {shape}, less than its crop {self.shape}; pad it, or leave the row out")
        check_floats(name, array)

    def count_cells(self, array, crop):
        return [array.shape[axis] * cells / self.shape[axis] for axis, cells in zip(self.cropped, crop)]

    def trim(self, array, crop, size):
        ends = {axis: self.shape[axis] // cells * count for axis, cells, count in zip(self.cropped, crop, size)}
        return array[(..., *(slice(ends.get(axis)) for axis in range(array.ndim)))]


def _check_first_rows(sources):
    """Raises ValueError unless each source has a row that can be read."""
    for rows in sources:
        if not rows.first:
            bad_rows = BadRows()
            for number, row in enumerate(rows):
                with bad_rows.collect():
                    check_readable(describe_row(number, rows.find_name(number)), row)
            bad_rows.raise_if_any()
            raise ValueError("a data set has 0 rows; give at least one")


def _warn_of_repeats(training, held_out):
    trained = {content for _, content in training.list_contents()}
    if repeated := [name for name, content in held_out.list_contents() if content in trained]:
        warnings.warn(
            f"held_out has put equal rows on both sides, so metrics will look too good: {format_names(repeated)}; "
            "remove the repeats, or write train.pack and test.pack with two calls",
            stacklevel=4,
        )


def _name_streams(sources, names):
    """Returns the names of the values in each source's rows. Plain tuples take the next ones of `names`."""
    unused = iter(names or ())
    keys = []
    for rows in sources:
        [row] = rows.first
        if isinstance(row, Mapping) or hasattr(row, "_fields"):
            keys.append(list(getattr(row, "_fields", row)))
        elif names is None:
            keys.append(_choose_names(_list_values(row)))
        else:
            keys.append(list(itertools.islice(unused, len(_list_values(row)))))
    if list(unused) or any(len(set(own)) < len(own) for own in keys):
        raise ValueError(f"names is {names}; give a different name for each element of the tuples, and no more")
    return keys


def _choose_names(values):
    if len(values) == 1:
        return ["image"]
    if len(values) == 2:
        is_label = np.ndim(values[1]) <= 1 and np.ndim(values[1]) < np.ndim(values[0])
        return ["image", "label"] if is_label else ["input", "target"]
    raise ValueError(
        f"the first row is a tuple of {len(values)}; return dictionaries, or use divco.write_tensor_pack with names="
    )


def _check_names(firsts):
    names = [name for first in firsts for name in first]
    for name in names:
        if not isinstance(name, str) or not re.fullmatch(r"[A-Za-z][A-Za-z0-9_]{0,63}", name) or name == "step":
            raise ValueError(
                f"a tensor is named {name!r}; use a letter and up to 63 letters, digits and underscores, except 'step'"
            )
    if not all(firsts) or not len(set(names)) == len(names) <= _MAX_TENSORS:
        raise ValueError(
            f"the tensors are {names}; use up to {_MAX_TENSORS} different names, and some in each data set"
        )


def _check_option(name, option, tensors):
    if option is not None and not (isinstance(option, Mapping) and set(option) <= set(tensors)):
        raise ValueError(f"{name} is {option}; give a dictionary whose keys are among the tensors {tensors}")
    return option or {}


def _choose_held_out(held_out, count):
    """Returns a function that is true for the numbers of the held-out rows."""

    # Multiples of the golden ratio spread evenly over classes, whether the rows are sorted by class or take turns.
    def rank(number):
        return number * 0x9E3779B97F4A7C15 % 2**64 / 2**64

    if held_out is None:
        return lambda number: False
    if isinstance(held_out, numbers.Real) and 0 < held_out < 1:
        return lambda number: rank(number) < held_out
    if count is None or not _is_between(held_out, 1, math.inf):
        raise ValueError(
            f"held_out is {held_out}; give a share between 0 and 1, or a number of rows if the data set has a len()"
        )
    chosen = set(heapq.nsmallest(held_out, range(count), key=rank))
    return lambda number: number in chosen


def _to_values(place, row, names):
    """Returns the values of a row by name."""
    check_readable(place, row)
    if isinstance(row, Mapping):
        return row
    if isinstance(row, list) and any(isinstance(part, Mapping) for part in row):
        raise ValueError(
            f"{place} is a list of {len(row)} rows; give each as a row of its own, for example with "
            "itertools.chain.from_iterable, or give the whole array and let crop= take its parts"
        )
    values = _list_values(row)
    if len(values) != len(names):
        raise ValueError(f"{place} has {len(values)} values, but the names are {names}; give one for each name")
    return dict(zip(names, values))


def _to_batch(values):
    return {name: [value] for name, value in values.items()}


def _find_name(values):
    """Returns the text that names a row, such as its file. None if it has none."""
    [name] = find_batch_names(_to_batch(values), 1) or [None]
    return name


def _to_arrays(place, values):
    """Returns the tensors of a row by name, in the types that a pack stores. Leaves out text."""
    return {
        name: _to_array(f"{name} of {place}", value)
        for name, value in values.items()
        if not isinstance(value, (str, os.PathLike))
    }


def _to_array(name, value):
    if hasattr(value, "getbands"):
        raise ValueError(
            f"{name} is a PIL image; convert it with torchvision's pil_to_tensor, and give it the range (0, 255)"
        )
    if isinstance(value, Mapping):
        raise ValueError(f"{name} is a dictionary with {list(value)}; move the arrays that you need up into the row")
    if hasattr(value, "detach"):
        value = value.detach().cpu()
        value = value.float() if str(value.dtype) == "torch.bfloat16" else value
    try:
        array = np.asarray(value)
    except ValueError as error:
        raise ValueError(f"{name} isn't one array; give each of its parts a name") from error
    stored = _STORED_AS.get(array.dtype.name, array.dtype.name)
    if stored not in _TYPES:
        raise ValueError(f"{name} has type {array.dtype}; remove it, or convert it to one of {', '.join(_TYPES)}")
    return array.astype(stored, copy=False)


def _list_values(row):
    return list(row) if is_tuple(row) else [row]


def _to_list(value):
    return list(value) if isinstance(value, Iterable) else [value]


def _is_between(value, least, most):
    return isinstance(value, numbers.Integral) and least <= value <= most
