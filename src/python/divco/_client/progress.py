"""Shows a running sweep: on a screen if a person is watching, and otherwise as the program's lines."""

import contextlib
import math
import time
from collections.abc import Callable, Iterator

from divco._client.screens import Notebook, Terminal, find_screen
from divco._core import arguments
from divco._program import Json, Message, write_notice

_PICTURE_PAUSE = 5  # seconds between two updates
_ENDED = ("stopped", "succeeded", "failed", "interrupted")


class Progress:
    """Passes the program's messages and results on to the screen, if there is one."""

    def __init__(self, is_shown: bool, fetch_picture: Callable[[Json], bytes | None]):
        self._is_shown = is_shown
        self._screen = find_screen() if is_shown else None
        self._fetch_picture = fetch_picture
        self._picture_at = -math.inf
        self._sample = ""

    def describe_screen(self) -> str:
        """Returns the screen for the program. Empty if nobody watches."""
        return self._screen.describe() if self._screen else ""

    def notice(self, message: Message) -> None:
        if self._screen and message.kind == "table":
            self._screen.show_table(message.message)
        elif self._screen and message.kind == "login":
            self._screen.show_login(message.message)
        elif self._is_shown or message.kind != "progress":
            with self.make_room():
                write_notice(message)

    def update(self, line: Json) -> None:
        if not isinstance(self._screen, Notebook):
            return
        if "curves" in line:
            self._screen.show_curves(line["curves"])
        elif "status" in line:
            self._update_picture(self._screen, line["status"])

    @contextlib.contextmanager
    def make_room(self) -> Iterator[None]:
        """Takes a terminal's table away while other code prints."""
        if not isinstance(self._screen, Terminal):
            yield
            return
        self._screen.hide()
        yield
        self._screen.redraw()

    def close(self) -> None:
        if self._screen:
            self._screen.close()

    def _update_picture(self, notebook: Notebook, status: Json) -> None:
        trial = min((trial for trial in status["trials"] if trial["sample"]), key=_order, default=None)
        is_due = read_state(status) in _ENDED or time.monotonic() > self._picture_at + _PICTURE_PAUSE
        if trial and trial["sample"] != self._sample and is_due:
            self._picture_at = time.monotonic()
            if png := self._fetch_picture(trial):
                self._sample = trial["sample"]
                name = trial["sample"].rpartition("/")[2].removesuffix(".png")
                notebook.show_picture(f"trial {read_index(trial)}, {name}", png)


def index_means(status: Json) -> dict[int, Json]:
    """Returns the mean over seeds for each trial whose settings have one."""
    return {index: mean for mean in status.get("means", []) for index in mean["trials"]}


def read_state(status: Json) -> str:
    return str(status["state"]).removeprefix("STATE_").lower().replace("_", " ")


def read_index(trial: Json) -> int:
    return int(trial["id"].rpartition("/")[2])


def read_metrics(message: Json) -> dict[str, float]:
    """Returns the metrics of a trial or a report. JSON has null for a value that isn't finite."""
    return {name: math.nan if value is None else float(value) for name, value in sorted(message["metrics"].items())}


def read_parameters(trial: Json) -> Json:
    """Returns the searched values of a trial by their usual names. Uploaded files have no hashes."""
    values = _read_by_path(trial)
    return {arguments.shorten_path(path, values): value for path, value in values.items()}


def read_arguments(trial: Json) -> Json:
    """Returns the searched arguments of a trial's module, by their names."""
    values = _read_by_path(trial).items()
    return {path.removeprefix(arguments.PREFIX): value for path, value in values if path.startswith(arguments.PREFIX)}


def _read_by_path(trial: Json) -> Json:
    return {path: _read_parameter(path, value) for path, value in sorted(trial["parameters"].items())}


def _read_parameter(path: str, value: object) -> object:
    if path.startswith(arguments.PREFIX):
        return arguments.decode(value)
    return value.partition("@sha256:")[0] if isinstance(value, str) else value


def _order(trial: Json) -> tuple[bool, float]:
    return read_state(trial) != "running", trial.get("rank", math.inf)
