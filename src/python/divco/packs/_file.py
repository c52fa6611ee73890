"""The file of a pack, and the checks of its numbers. docs/pack-format.md defines it."""

import hashlib
import json
import math
import os
import pathlib
import struct
import uuid
import warnings
import zlib
from collections.abc import Iterable, Sequence

import numpy as np
from numpy.typing import ArrayLike, NDArray

_MAX_SAMPLE_BYTES = 1 << 30
_MAX_SAMPLES = 30_000_000
_MAX_DESCRIPTION_BYTES = 256 << 20


class PackFile:
    """A pack that is being written. It replaces `path` when its `with` block ends without an error."""

    def __init__(self, path: pathlib.Path) -> None:
        if path.suffix != ".pack":
            raise ValueError(f"path is {path}; use a name that ends with .pack")
        self._path = path
        self._unfinished = path.with_name(f".{path.name}.{uuid.uuid4().hex}")
        self._samples: list[tuple[int, int, bytes]] = []

    def __enter__(self) -> "PackFile":
        self._path.parent.mkdir(parents=True, exist_ok=True)
        self._file = open(self._unfinished, "xb")
        return self

    def __exit__(self, error: type[BaseException] | None, *_: object) -> None:
        try:
            self._file.close()
            if error is None:
                os.replace(self._unfinished, self._path)
        finally:
            self._unfinished.unlink(missing_ok=True)

    def append(self, name: str, arrays: Sequence[NDArray[np.generic]]) -> None:
        """Writes the arrays of a sample. `name` is for errors."""
        size = sum(array.nbytes for array in arrays)
        if size > _MAX_SAMPLE_BYTES:
            raise ValueError(f"{name} has {size} bytes; cut it into pieces of at most {_MAX_SAMPLE_BYTES}")
        if len(self._samples) == _MAX_SAMPLES:
            raise ValueError(f"{name} is one too many; a pack has at most {_MAX_SAMPLES} samples")
        sample = b"".join(array.astype(array.dtype.newbyteorder("<"), copy=False).tobytes() for array in arrays)
        self._samples.append((self._file.tell(), zlib.crc32(sample), hashlib.sha256(sample).digest()))
        self._file.write(sample)

    def finish(
        self, rows: Sequence[tuple[int, ...]], description: dict[str, object], names: Iterable[str] | None
    ) -> str:
        """Writes the index, and returns the pack's hash.

        Args:
            rows: The height, width and label of each sample.
            names: The name of each sample. None if they have only their numbers.
        """
        index = b"".join(
            struct.pack("<qiiiI32s", offset, *row, *hashes) for (offset, *hashes), row in zip(self._samples, rows)
        )
        text = json.dumps(description).encode()
        if names is not None:
            named = json.dumps(description | {"row_names": list(map(_to_printable, names))}).encode()
            if len(named) <= _MAX_DESCRIPTION_BYTES:
                text = named
            else:
                warnings.warn(f"{self._path} leaves out the names of its rows, which need over 256 MiB", stacklevel=2)
        identity = hashlib.sha256(index + text).digest()
        self._file.write(index + text + struct.pack("<qq", len(rows), len(text)) + identity + b"DIVCOPK1")
        self._file.flush()
        os.fsync(self._file.fileno())
        return identity.hex()


def _to_printable(name: str) -> str:
    return name if name.isprintable() else ascii(name)[1:-1]


def check_range(name: str, limits: ArrayLike) -> list[float]:
    """Returns the two values that become -1 and 1, as floats."""
    limits = [float(limit) for limit in np.ravel(limits)]
    if len(limits) != 2 or not -math.inf < limits[0] < limits[1] < math.inf:
        raise ValueError(f"{name} is {limits}; give two finite numbers, the lower one first")
    return limits


def check_floats(name: str, array: NDArray[np.float32]) -> NDArray[np.float32]:
    """Returns the array if all its values are finite."""
    if not np.isfinite(array).all():
        raise ValueError(f"{name} has values that are NaN or infinite; replace them, for example with numpy.nan_to_num")
    return array
