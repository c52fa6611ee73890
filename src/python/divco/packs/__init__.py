"""Writes arrays into a pack, on which divco trains. This is how TIFF, NumPy, DICOM and all other formats come in.

    import divco, tifffile

    divco.write_pack("scans/train.pack", map(tifffile.imread, files))

Needs only NumPy. docs/images.md is the guide, and docs/pack-format.md defines the format.
"""

import collections
import itertools
import math
import numbers
import os
import pathlib
import re
from collections.abc import Hashable, Iterable, Iterator, Mapping
from typing import SupportsInt

import numpy as np
from numpy.typing import ArrayLike, NDArray

from divco.packs._file import PackFile, check_floats, check_range
from divco.packs._rows import BadRows, Indexed, Rows, check_readable

__all__ = ["write_pack"]

_TYPES = ("uint8", "uint16", "int16", "float32")
_MAX_CHANNELS = 256
_MAX_SIDE = 16_384
_MAX_VECTOR_VALUES = 10_000_000
_MISSING = object()


def write_pack(
    path: str | os.PathLike[str],
    images: Iterable[ArrayLike] | Indexed,
    *,
    inputs: Iterable[ArrayLike] | Indexed | None = None,
    classes: Iterable[object] | None = None,
    attributes: Iterable[ArrayLike] | Indexed | None = None,
    domains: Iterable[object] | None = None,
    names: Iterable[object] | None = None,
    row_names: Iterable[object] | None = None,
    range: ArrayLike | None = None,
    label_map: Iterable[SupportsInt] | None = None,
    input_range: ArrayLike | None = None,
    input_label_map: Iterable[SupportsInt] | None = None,
    channels_last: bool = False,
) -> str:
    """Writes a pack of images, and returns its SHA-256. Only one sample is in memory at a time.

    If anything fails, an existing pack stays as it was.

    Args:
        path: File to write or replace. Its name ends with .pack.
        images: The images that a model should generate: any iterable of arrays or CPU tensors, [height, width] or
            [channels, height, width].
            Their sizes may differ. They all have the same type: uint8, uint16, int16 or float32.
            Other floats are rounded to float32.
        inputs: For pairs, the input of each image. It has that image's height and width, and any channels and type.
        classes: The class of each image, as a name or a whole number.
            Without inputs, classes, attributes and domains, all images are one class.
        attributes: A vector of numbers for each image, which the networks get as it is, instead of a class.
        domains: For translation without pairs, the domain of each image: one of two names.
        names: All classes or domains, in the model's order. By default, those that occur, sorted.
            Give it if a test pack lacks some classes.
            With attributes, their names; by default a0, a1 and so on.
        row_names: The name of each image for messages and pictures, such as its file.
            By default, those that a Dataset lists.
        range: The two values of images that become -1 and 1. dataset.range in a sweep file overrides it.
        label_map: Makes images label maps, and lists the values that they can have, such as [0, 1, 7].
        input_range, input_label_map: The same for inputs.
        channels_last: True if the arrays are [height, width, channels].

    Raises:
        ValueError: An argument or some arrays can't be used. The message names them all, and says what to do.
    """
    path = pathlib.Path(path)
    given = {
        name: values
        for name, values in (("inputs", inputs), ("classes", classes), ("attributes", attributes), ("domains", domains))
        if values is not None
    }
    source = Rows(images)
    if source.have_names():
        raise ValueError("images has rows of several or named tensors; give arrays, or pass the Dataset to divco.run")
    if len(given) > 1:
        raise ValueError(f"{' and '.join(given)} can't be combined; give one of them")
    if inputs is None and (input_range is not None or input_label_map is not None):
        raise ValueError("input_range and input_label_map describe inputs; give inputs, or use range and label_map")
    if names is not None and classes is None and attributes is None and domains is None:
        raise ValueError("names lists classes, attributes or domains; give one of them, or remove names")

    parts = [] if inputs is None else [_Part("inputs", "input_", input_range, input_label_map, channels_last)]
    parts.append(_Part("images", "", range, label_map, channels_last))
    with PackFile(path) as pack:
        sizes = []
        labels: list[str] = []
        vectors: list[bytes] = []
        titles = [] if row_names is None else list(map(str, row_names))
        bad_rows = BadRows()
        for number, (image, other) in enumerate(_zip(source, given)):
            if row_names is None:
                titles.append(source.find_name(number) or "")
            title = titles[number] if number < len(titles) else None
            place = f"[{number}] ({title})" if title else f"[{number}]"
            with bad_rows.collect():
                check_readable(f"images{place}", image)
                sizes.append(_write_sample(pack, place, parts, [image] if inputs is None else [other, image]))
            if attributes is not None:
                vectors.append(np.asarray(other, np.float32).tobytes())
            elif inputs is None:
                labels.append(_name_of(other))
        bad_rows.raise_if_any()
        if not sizes:
            raise ValueError("images has 0 arrays; give at least one")
        if len(titles) != len(sizes):
            raise ValueError(f"row_names has {len(titles)} names, but there are {len(sizes)} images; give one for each")

        kind = {"inputs": "pairs", "domains": "domains"}.get(next(iter(given), ""), "classes")
        if attributes is not None:
            distinct = [vector for vector, _ in collections.Counter(vectors).most_common()]
            meaning = _describe_vectors(distinct, names)
            positions = _find_positions(vectors, distinct)
        elif kind == "pairs":
            meaning = {"names": []}
            positions = [0] * len(sizes)
        else:
            listed = _list_names(kind, labels, names)
            meaning = {"names": listed}
            positions = _find_positions(labels, listed)
        rows = [(*size, position) for size, position in zip(sizes, positions)]
        description = {"kind": kind, **meaning, "parts": [part.description for part in parts]}
        return pack.finish(rows, description, titles if all(titles) else None)


class _Part:
    """The images or the inputs of a pack. The first array decides the channels and the type of all."""

    def __init__(
        self,
        name: str,
        prefix: str,
        limits: ArrayLike | None,
        labels: Iterable[SupportsInt] | None,
        channels_last: bool,
    ) -> None:
        self.name = name
        self.prefix = prefix
        self.channels_last = channels_last
        self.description: dict[str, object] = {}
        self.labels: list[SupportsInt] = []
        if limits is not None and labels is not None:
            raise ValueError(f"a label map has no range; remove {prefix}range or {prefix}label_map")
        if limits is not None:
            self.description["range"] = check_range(f"{prefix}range", limits)
        if labels is not None:
            self.labels = list(labels)
            are_whole = all(isinstance(label, numbers.Integral) and 0 <= int(label) <= 65_535 for label in self.labels)
            if not are_whole or not 2 <= len(set(self.labels)) == len(self.labels) <= _MAX_CHANNELS:
                raise ValueError(
                    f"{prefix}label_map is {self.labels}; "
                    f"list 2 to {_MAX_CHANNELS} different whole numbers from 0 to 65535"
                )
            self.description["labels"] = [str(int(label)) for label in self.labels]

    def convert(self, place: str, image: object) -> NDArray[np.generic]:
        """Returns an image as the pack stores it, [channels, height, width]."""
        name = f"{self.name}{place}"
        array = np.asarray(image)
        shape = list(array.shape)
        if array.ndim not in (2, 3):
            raise ValueError(f"{name} has shape {shape}; give [height, width] or [channels, height, width]")
        if array.ndim == 2:
            array = array[None]
        elif self.channels_last:
            array = array.transpose(2, 0, 1)
        elif shape[2] <= 4 < shape[0]:
            raise ValueError(
                f"{name} has shape {shape}, which looks like [height, width, channels]; pass channels_last=True"
            )
        if array.size == 0 or len(array) > _MAX_CHANNELS or max(array.shape[1:]) > _MAX_SIDE:
            raise ValueError(
                f"{name} has shape {shape}; use 1 to {_MAX_CHANNELS} channels, and sides of 1 to {_MAX_SIDE} pixels"
            )

        array = self._find_labels(name, array) if self.labels else self._check_numbers(name, array)
        for key, found in (("channels", len(array)), ("type", array.dtype.name)):
            if self.description.setdefault(key, found) != found:
                raise ValueError(
                    f"{name} has {key} {found}, but the first has {self.description[key]}; convert all to the same"
                )
        return array

    def _check_numbers(self, name: str, array: NDArray[np.generic]) -> NDArray[np.generic]:
        if array.dtype.kind == "f":
            array = check_floats(name, array.astype(np.float32, copy=False))
        if array.dtype.name not in _TYPES:
            raise ValueError(
                f"{name} has type {array.dtype}; convert it to one of {', '.join(_TYPES)}, "
                f"or list its labels in {self.prefix}label_map"
            )
        return array

    def _find_labels(self, name: str, array: NDArray[np.generic]) -> NDArray[np.generic]:
        if len(array) != 1:
            raise ValueError(f"{name} has {len(array)} channels, but a label map has one, with the label of each pixel")
        values, places = np.unique(array, return_inverse=True)
        unknown = [value for value in values.tolist() if value not in self.labels]
        if unknown:
            raise ValueError(f"{name} has the values {unknown[:10]}, which aren't in {self.prefix}label_map; add them")
        positions = np.array([self.labels.index(value) for value in values.tolist()], np.uint8)
        return positions[places].reshape(array.shape)


def _zip(images: Rows, given: Mapping[str, Iterable[object] | Indexed]) -> Iterator[tuple[object, object]]:
    """Yields each image with its input, class or domain."""
    if not given:
        yield from zip(images, itertools.repeat("images"))
        return
    [(name, others)] = given.items()
    for number, (image, other) in enumerate(itertools.zip_longest(images, iter(others), fillvalue=_MISSING)):
        if image is _MISSING or other is _MISSING:
            shorter = "images" if image is _MISSING else name
            raise ValueError(f"images and {name} must have the same length, but {shorter} ends after {number}")
        yield image, other


def _write_sample(pack: PackFile, place: str, parts: list[_Part], images: list[object]) -> list[int]:
    """Writes a sample, and returns its height and width."""
    arrays = [part.convert(place, image) for part, image in zip(parts, images)]
    first = list(arrays[0].shape[1:])
    last = list(arrays[-1].shape[1:])
    if first != last:
        raise ValueError(
            f"inputs{place} has height and width {first}, but images{place} has {last}; resize one of them, "
            "or give your own step a Dataset"
        )
    pack.append(f"images{place}", arrays)
    return first


def _find_positions(labels: Iterable[Hashable], distinct: Iterable[Hashable]) -> list[int]:
    positions = {label: position for position, label in enumerate(distinct)}
    return [positions[label] for label in labels]


def _name_of(label: object) -> str:
    """Returns the name of a class or domain. NumPy's and PyTorch's scalars are named by their values."""
    return str(label.item() if hasattr(label, "item") else label)


def _describe_vectors(packed: list[bytes], given: Iterable[object] | None) -> dict[str, object]:
    """Returns the keys of a description for different vectors of attributes, each given as bytes."""
    vectors = [np.frombuffer(vector, np.float32) for vector in packed]
    names = (
        [f"a{number}" for number, _ in enumerate(vectors[0])] if given is None else [_name_of(name) for name in given]
    )
    if not names or any(len(vector) != len(names) or not np.isfinite(vector).all() for vector in vectors):
        raise ValueError(
            f"attributes must have {len(names) or 'some'} finite numbers for each image, one for each name"
        )
    if len(vectors) * len(names) > _MAX_VECTOR_VALUES:
        raise ValueError(
            f"attributes has {len(vectors)} different vectors of {len(names)} numbers; "
            f"use at most {_MAX_VECTOR_VALUES} numbers"
        )
    if any("," in name or "=" in name for name in names):
        raise ValueError(
            "names has a name with ',' or '=', which separate attributes in divco generate --condition; rename it"
        )
    return {
        "names": [],
        "attributes": _list_names("attributes", [], names),
        "vectors": [vector.tolist() for vector in vectors],
    }


def _list_names(kind: str, labels: list[str], given: Iterable[object] | None) -> list[str]:
    if given is None:
        names = sorted(
            set(labels),
            key=lambda name: (
                float(name) if re.fullmatch(r"[-+]?([0-9]+\.?[0-9]*|\.[0-9]+)", name) else math.inf,
                name,
            ),
        )
    else:
        names = [_name_of(name) for name in given]
    for name in names:
        if not 0 < len(name) <= 255 or not name.isprintable():
            raise ValueError(f"{kind} has the name {name!r}; use 1 to 255 printable characters")
    unknown = sorted(set(labels) - set(names))
    if unknown:
        raise ValueError(f"{kind} has {unknown[:10]}, which aren't in names; add them")
    if len(set(names)) < len(names):
        raise ValueError("names has a name twice; list each once")
    if kind == "domains" and len(names) != 2:
        raise ValueError(f"domains has the names {names[:10]}; use exactly two")
    return names
