"""Pictures of samples."""

import dataclasses
import pathlib

from divco._program import AnyPath


@dataclasses.dataclass(frozen=True)
class Picture:
    """A PNG file in memory. Notebooks display it."""

    png: bytes = dataclasses.field(repr=False)

    def save(self, path: AnyPath) -> None:
        """Writes the picture as a PNG file."""
        pathlib.Path(path).write_bytes(self.png)

    def _repr_png_(self) -> bytes:
        return self.png
