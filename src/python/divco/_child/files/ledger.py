"""What a trial has done to the user's files, so that a repeated setup can find what the first one has found.

It lies in the trial's folder, and only has paths, numbers and digests: never a content, a command or its output.
"""

import collections
import contextlib
import fcntl
import json
import os
from typing import Any

from divco._child.files import paths

_PROJECT = "\\u0000"
"""Stands for the project's folder, which may move."""


class Ledger:
    """Lines of a kind, a key and a value. The last line of a key counts.

    Attributes:
        facts: By their kinds:
            origin: The files of the script.
            setup: An outermost path that the first setup has created, and the shard that has.
            cache: One of those that the setup only fills if it's missing.
            beside: One of those, and the paths with other numbers in their names that were there already.
            order: A shard, and all paths that its setup has created.
            program: A place in the setup that has started one, its exit code, and the paths that it has created.
            name: A variable of the loop, its first value, and an output that has this value in its path.
            step: A path that a step has changed, and that step if the path was new.
            content: A path, and its fingerprint when a checkpoint began.
            time: A step, and the time at which its checkpoint began.
            undone: A path that a resume has brought back, and the most steps that any shard had ended by then.
            journals: "from", and the first step that they can undo.
    """

    def __init__(self, project: str, text: str = ""):
        self.facts: dict[str, dict[str, Any]] = collections.defaultdict(dict)
        self._project = json.dumps(project)[1:-1]
        self._file: int | None = None
        self._read_bytes = 0
        self._parse(text)

    def attach(self, file: int) -> None:
        """Reads the trial's file, and appends all further facts to it."""
        self._file = os.dup(file)
        fcntl.fcntl(self._file, fcntl.F_SETFL, os.O_APPEND)
        self.facts.clear()
        self.refresh()

    def refresh(self) -> None:
        """Reads the lines of the other shards."""
        if self._file is not None:
            new = os.pread(self._file, os.fstat(self._file).st_size - self._read_bytes, self._read_bytes)
            self._read_bytes += new.rfind(b"\n") + 1
            self._parse(new.decode(errors="replace"))

    def add(self, kind: str, facts: dict[str, Any]) -> None:
        known = self.facts[kind]
        new = {key: value for key, value in facts.items() if key not in known or known[key] != value}
        known |= new
        if new and self._file is not None:
            text = "".join(f"\n{json.dumps([kind, key, value])}" for key, value in new.items())
            with contextlib.suppress(OSError):  # the training waits for a full or lost disk by itself
                os.write(self._file, f"{text}\n".replace(f'"{self._project}/', f'"{_PROJECT}/').encode())

    def has_written(self, path: str) -> bool:
        return path in self.facts["step"] or any(self.is_new_in_step(one) for one in paths.list_upwards(path))

    def is_new_in_step(self, path: str) -> bool:
        return self.facts["step"].get(path) is not None

    def list_step_outputs(self, start: int) -> list[str]:
        """Returns the paths that the steps have created after `start` completed ones."""
        return [path for path, step in self.facts["step"].items() if step is not None and step >= start]

    def _parse(self, text: str) -> None:
        for line in text.replace(f'"{_PROJECT}/', f'"{self._project}/').splitlines():
            if line == "edited":  # SuccessorFolder.cs adds it, and the new code may choose other names
                for kind in ("order", "program", "name"):
                    self.facts[kind].clear()
            with contextlib.suppress(ValueError, TypeError):  # a kill has cut it short
                kind, key, value = json.loads(line)
                self.facts[kind][key] = value
