"""Gives a user's callback the reports of a sweep. The program chooses and orders them: see CallbackFeed.cs."""

from __future__ import annotations

import base64
import dataclasses
import os
import pathlib
from collections.abc import Callable
from typing import Any

from divco._client.picture import Picture
from divco._client.progress import read_index, read_metrics, read_parameters, read_state
from divco._core.errors import format_traceback, summarize
from divco._program import Json, Message, write_notice


@dataclasses.dataclass(frozen=True)
class Report:
    """All results of one step of a trial, as a `callback` gets them.

    Attributes:
        sweep: The sweep's id.
        trial: The trial's index in its sweep.
        step: The number of completed steps. With `start_from`, the first report has no losses.
        metrics: The losses, and at a checkpoint also its metrics, as in a row of `Trial.history`. A value that isn't
            finite is NaN.
        picture: The images of a validation, or the samples of a built-in task. None in other steps.
        state: "running", except in the last report before the trial halts: there, it's "succeeded", "failed",
            "stopped", "paused" or "cut short". No such report comes if the trial halts while it repeats lost steps.
        parameters: The searched values by name, as in `Trial.parameters`.
        settings: All arguments and settings of the trial, such as "lr" and "steps". Lists and dictionaries are strings.
        run_id: 16 hexadecimal digits for the run of a logger. They stay the same when the trial continues after an
            interruption. A trial that's trained anew, or continues with other code or settings, gets new ones.
    """

    sweep: str
    trial: int
    step: int
    metrics: dict[str, float]
    picture: Picture | None
    state: str
    parameters: dict[str, Any]
    settings: dict[str, Any] = dataclasses.field(repr=False)
    run_id: str


Callback = Callable[[Report], object]


def check_callback(callback: object) -> None:
    if callback is not None and not callable(callback):
        raise TypeError(
            f"callback: expected a function that takes a divco.Report, found {callback!r:.60}; "
            "to use several loggers, call them from one function"
        )


class Delivery:
    """Calls a callback during one command, and notes in the bookmark of each trial how far it has come.

    Attributes:
        name: Selects the bookmarks. Empty without a callback.
    """

    def __init__(self, callback: Callback | None):
        self.name: str = "" if callback is None else getattr(callback, "__name__", type(callback).__name__)
        self._callback = callback
        self._failure: str | None = None
        self._has_lost_bookmark = False

    def take(self, line: Json) -> None:
        """Passes on a line of the program if it's a report. After an exception, later reports wait for a new call."""
        if "report" not in line or self._callback is None or self._failure:
            return
        report = _read_report(line)
        try:
            self._callback(report)
        except Exception as error:
            self._failure = (
                f"the callback has failed at step {report.step} of trial {report.trial} with {summarize(error)}. "
                "That doesn't stop the training. To get this report and all later ones, call sweep.wait(callback=...)"
            )
            write_notice(Message("warning", f"{self._failure}\n{format_traceback(error)}"))
        finally:
            if not self._failure:  # also after KeyboardInterrupt, because the next report follows
                self._write_bookmark(pathlib.Path(line["bookmark"]), report.step)

    def repeat_failure(self) -> None:
        """Warns again at the end of a command, because its progress has buried the first warning."""
        if self._failure:
            write_notice(Message("warning", self._failure))

    def _write_bookmark(self, bookmark: pathlib.Path, step: int) -> None:
        draft = bookmark.with_suffix(f".{os.getpid()}")
        try:
            bookmark.parent.mkdir(parents=True, exist_ok=True)
            draft.write_text(str(step))
            draft.replace(bookmark)
        except OSError as error:
            if not self._has_lost_bookmark:
                text = f"a later call will repeat the callback's reports: {error}; set DIVCO_CACHE to a writable folder"
                write_notice(Message("warning", text))
            self._has_lost_bookmark = True


def _read_report(line: Json) -> Report:
    trial = line["trial"]
    settings = line["settings"]
    if "seed" in settings:
        settings["seed"] = int(settings["seed"])  # protobuf writes numbers of 64 bits as strings
    return Report(
        sweep=trial["id"].rpartition("/")[0],
        trial=read_index(trial),
        step=line["report"]["step"],
        metrics=read_metrics(line["report"]),
        picture=Picture(base64.b64decode(line["picture"])) if line["picture"] else None,
        state=read_state(trial),
        parameters=read_parameters(trial),
        settings=settings,
        run_id=line["run_id"],
    )
