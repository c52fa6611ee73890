"""The file in which a trial's processes note which steps have ended, and which paths these have created or removed."""

import contextlib
import hashlib
import os

_NUMBER_BYTES = 8
_PLACES = 4095
"""A change may take the place of an earlier one. A repeated step then gets the error of that one."""


class StepRecord:
    """One shard's part of the file: its number of steps, and then a hash table of changes."""

    def __init__(self, file: int, shard: int):
        self._file = os.dup(file)
        self._start = shard * (1 + _PLACES) * _NUMBER_BYTES

    def count_steps(self) -> int:
        return self._read(0)

    def add_step(self, step: int, paths: list[str]) -> None:
        with contextlib.suppress(OSError):  # a lower count only repeats some lines
            for key in (_hash(step, path) for path in paths):
                self._write(1 + key % _PLACES, key)
            self._write(0, step + 1)

    def has_changed(self, step: int, path: str) -> bool:
        key = _hash(step, path)
        return self._read(1 + key % _PLACES) == key

    def _read(self, place: int) -> int:
        return int.from_bytes(os.pread(self._file, _NUMBER_BYTES, self._start + place * _NUMBER_BYTES), "little")

    def _write(self, place: int, number: int) -> None:
        os.pwrite(self._file, number.to_bytes(_NUMBER_BYTES, "little"), self._start + place * _NUMBER_BYTES)


def _hash(step: int, path: str) -> int:
    return int.from_bytes(hashlib.blake2b(os.fsencode(f"{step} {path}"), digest_size=_NUMBER_BYTES).digest(), "little")
