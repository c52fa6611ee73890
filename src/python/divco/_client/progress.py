"""Shows a running sweep: as a table and a picture in a notebook, and as the program's lines anywhere else."""

import base64
import html
import math
import sys
import time
from collections.abc import Callable
from typing import Any

from divco._core import arguments
from divco._program import Json, Message, write_notice

_MOST_ROWS = 20
_MOST_OWN_COLUMNS = 8
_TABLE_PAUSE = 1  # seconds between two updates
_PICTURE_PAUSE = 5
_ENDED = ("stopped", "succeeded", "failed", "interrupted")


class Progress:
    def __init__(self, is_shown: bool, fetch_picture: Callable[[Json], bytes | None]):
        self._is_drawn = is_shown and _is_notebook()
        self._shows_events = is_shown and not self._is_drawn
        self._fetch_picture = fetch_picture
        self._outputs: dict[str, Any] = {}
        self._table_at = self._picture_at = -math.inf
        self._sample = ""

    def notice(self, message: Message) -> None:
        if self._shows_events or message.kind != "progress":
            write_notice(message)

    def update(self, sweep: Json) -> None:
        if not self._is_drawn or "status" not in sweep:
            return
        status = sweep["status"]
        now = time.monotonic()
        has_ended = read_state(status) in _ENDED
        if has_ended or now > self._table_at + _TABLE_PAUSE:
            self._table_at = now
            self._draw(
                "table",
                {
                    "text/html": render_table(sweep),
                    "text/plain": f"{sweep['id']} {read_state(status)}: {status['reason']}",
                },
            )

        trial = min((trial for trial in status["trials"] if trial["sample"]), key=_order, default=None)
        if trial and trial["sample"] != self._sample and (has_ended or now > self._picture_at + _PICTURE_PAUSE):
            self._picture_at = now
            if png := self._fetch_picture(trial):
                self._sample = trial["sample"]
                self._draw(
                    "caption",
                    {
                        "text/plain": f"trial {read_index(trial)}, "
                        f"{trial['sample'].rpartition('/')[2].removesuffix('.png')}"
                    },
                )
                self._draw("picture", {"image/png": base64.b64encode(png).decode()})

    def _draw(self, name: str, content: Json) -> None:
        if name in self._outputs:
            self._outputs[name].update(content, raw=True)
        else:
            from IPython.display import display

            self._outputs[name] = display(content, raw=True, display_id=True)


def render_table(sweep: Json) -> str:
    """Returns HTML with the state of a sweep, its running trials and its best ones."""
    status = sweep["status"]
    searched = sorted(sweep["spec"]["parameters"])
    names = [arguments.shorten_path(path, searched) for path in searched]
    columns = [*_choose_parts(sweep), *_choose_losses(sweep)]
    rows = [
        _render_row(
            "th",
            ["trial", "state", "step", "", *map(_format, [*names, sweep["spec"]["goal"][0]["name"], *columns]), ""],
        )
    ]
    for trial in sorted(status["trials"], key=_order)[:_MOST_ROWS]:
        parameters = _show_parameters(trial)
        metrics = trial["metrics"]
        values = [*map(parameters.get, searched), trial.get("value"), *map(metrics.get, columns)]
        notice = trial["waiting"] or trial["warning"] or trial.get("collapse", {}).get("reason") or trial["reason"]
        bar = f'<progress value="{trial["step"]:d}" max="{trial["steps"]:d}"></progress>'
        rows.append(
            _render_row(
                "td",
                [
                    str(read_index(trial)),
                    read_state(trial) + (", inexact" if trial.get("inexact") else ""),
                    f"{trial['step']}/{trial['steps']}",
                    bar,
                    *map(_format, values),
                    _format(notice),
                ],
            )
        )
    return (
        f"<p><b>{_format(sweep['id'])}</b> {read_state(status)}: "
        f"{_format(status['reason'])}</p><table>{''.join(rows)}</table>"
        f"<p>{_format(status.get('verdict', ''))}</p>"
    )


def index_means(status: Json) -> dict[int, Json]:
    """Returns the mean over seeds for each trial whose settings have one."""
    return {index: mean for mean in status.get("means", []) for index in mean["trials"]}


def _choose_parts(sweep: Json) -> list[str]:
    """Returns the parts of the default metric, the diversity and the skips, if trials have reported them."""
    reported = {name for trial in sweep["status"]["trials"] for name in trial["metrics"]} - {
        sweep["spec"]["goal"][0]["name"]
    }
    parts = ("realism_gap", "fit_gap", "spread_ratio", "diversity", "skipped_updates")
    return [name for name in parts if name in reported]


def _choose_losses(sweep: Json) -> list[str]:
    """A loop may log hundreds of values. Those of its validation come first."""
    if "module" not in sweep["spec"]["trial"] | sweep["spec"]["parameters"]:
        return ["loss_d", "loss_g"]
    trials = sweep["status"]["trials"]
    validated = {name for trial in trials for name in trial.get("validation_metrics", [])}
    reported = {name for trial in trials for name in trial["metrics"]}
    shown = {sweep["spec"]["goal"][0]["name"], "recent_loss", "samples_per_s", *_choose_parts(sweep)}
    return sorted(reported - shown, key=lambda name: (name not in validated, name))[:_MOST_OWN_COLUMNS]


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


def _show_parameters(trial: Json) -> Json:
    """Returns the cells for a trial's parameters. Those of arguments tell 2 from 2.0 and "2", and show None."""
    cells = _read_by_path(trial)
    for path, value in cells.items():
        is_fraction = isinstance(value, float) and not value.is_integer()
        if path.startswith(arguments.PREFIX) and not is_fraction:
            cells[path] = repr(value)
    return cells


def _order(trial: Json) -> tuple[bool, float]:
    return read_state(trial) != "running", trial.get("rank", math.inf)


def _format(value: object) -> str:
    if value is None:
        return ""
    return f"{value:.4g}" if isinstance(value, float) else html.escape(str(value))


def _render_row(tag: str, cells: list[str]) -> str:
    return f"<tr>{''.join(f'<{tag}>{cell}</{tag}>' for cell in cells)}</tr>"


def _is_notebook() -> bool:
    return "IPython" in sys.modules and hasattr(sys.modules["IPython"].get_ipython(), "kernel")
