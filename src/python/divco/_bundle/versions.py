"""The versions of a step that differ only in the files of its Dataset.

A mended file changes the step's identity. But if a sweep has failed at that file, the same call must continue it. Only
the program knows the sweeps, so it decides. This module leaves it the versions to choose from, beside the bundle.
"""

from __future__ import annotations

import contextlib
import dataclasses
import json
import os
import pathlib
from collections.abc import Mapping

_MOST_VERSIONS = 100
_MOST_CHANGED_FILES = 100


@dataclasses.dataclass(frozen=True)
class Version:
    """A bundle, and the state of its data when it was last packed.

    Attributes:
        changed_at: The time of the last change of any file, in nanoseconds.
        rows: The digests of a few fixed rows. None for one that couldn't be read.
    """

    sha256: str
    changed_at: int
    rows: list[str | None]

    def has_rows_of(self, other: Version) -> bool:
        """Returns True if the rows that both could read are equal, except for one that may be the mended one."""
        different = [pair for pair in zip(self.rows, other.rows) if None not in pair and pair[0] != pair[1]]
        return len(different) <= 1


def note_version(
    store: pathlib.Path,
    key: str,
    identity: str,
    sha256: str,
    rows: list[str | None],
    files: Mapping[str, os.stat_result],
) -> None:
    """Adds a version, and writes SHA256.earlier with those whose files it may have mended, the newest first.

    Args:
        key: Stands for the step without the files and the rows of its data.
    """
    now = Version(sha256, max((stamp.st_ctime_ns for stamp in files.values()), default=0), rows)
    history = store / f"{key}.versions"
    others = []
    with contextlib.suppress(OSError, ValueError, TypeError):
        others = [Version(**fields) for fields in json.loads(history.read_bytes()) if fields["sha256"] != sha256]

    earlier = []
    for other in filter(now.has_rows_of, others):
        changed = [file for file, stamp in files.items() if stamp.st_ctime_ns > other.changed_at]
        if len(changed) <= _MOST_CHANGED_FILES:
            earlier.append({"sha256": other.sha256, "files": [os.path.relpath(file) for file in changed]})

    with contextlib.suppress(OSError):  # without them, a mended file starts a new sweep
        history.write_text(json.dumps([dataclasses.asdict(one) for one in [now, *others][:_MOST_VERSIONS]]))
        (store / f"{sha256}.earlier").write_text(json.dumps({"identity": identity, "versions": earlier}))
