"""The callback for Weights & Biases."""

import importlib
import io
from typing import Any

from divco._client.callbacks import Report

_open_runs: dict[tuple[str, str], Any] = {}
"""By the logger's name and the run's id. A notebook's cell creates a new logger when it continues a sweep."""


class WandbLogger:
    """A callback that logs each trial as a run of Weights & Biases, with its settings, its metrics and its pictures.

        divco.run(main, epochs=10, callback=divco.WandbLogger(project="gans"))

    The runs of a sweep form a group. A trial that continues after an interruption resumes its run.

    Args:
        options: For `wandb.init`, such as `project`, `entity`, `tags` or `mode="offline"`. A `config` is added to the
            trial's settings, and a `name` gets the trial's index.

    Raises:
        ModuleNotFoundError: wandb or Pillow is missing.
        TypeError: An option would give all trials the same run.
    """

    def __init__(self, **options: Any):
        if taken := sorted(options.keys() & {"id", "resume", "reinit"}):
            raise TypeError(f"{taken[0]}: WandbLogger sets this option for each trial; leave it out")
        self._wandb = importlib.import_module("wandb")
        self._images = importlib.import_module("PIL.Image")
        self._options = options

        # Another project is another callback, so it gets a sweep's reports from their start.
        self.__name__ = f"WandbLogger({options.get('entity', '')}/{options.get('project', '')})"

    def __call__(self, report: Report) -> None:
        key = (self.__name__, report.run_id)
        if key not in _open_runs:
            _open_runs[key] = self._start_run(report)
        values: dict[str, Any] = dict(report.metrics)
        if report.picture:
            name = "samples/picture" if "samples" in values else "samples"
            values[name] = self._wandb.Image(self._images.open(io.BytesIO(report.picture.png)))
        _open_runs[key].log(values, step=report.step, commit=True)
        if report.state != "running":
            _open_runs.pop(key).finish(exit_code=int(report.state == "failed"))

    def _start_run(self, report: Report) -> Any:
        options: dict[str, Any] = {"group": report.sweep} | self._options
        options["name"] = f"{options.get('name') or report.sweep}/{report.trial}"
        own = options.get("config") or {}
        options["config"] = report.settings | dict(own if hasattr(own, "keys") else vars(own))
        return self._wandb.init(id=report.run_id, resume="allow", reinit="create_new", **options)
