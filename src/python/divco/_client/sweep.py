"""Sweeps and their trials. Each method runs a command of the program."""

from __future__ import annotations

import contextlib
import math
import os
import pathlib
import tempfile
import warnings
from collections import defaultdict
from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from divco._client.batch_and_replay import Batch, Replay, read_batch
from divco._client.callbacks import Callback, Delivery, check_callback
from divco._client.picture import Picture
from divco._client.progress import (
    Progress,
    index_means,
    read_arguments,
    read_index,
    read_metrics,
    read_parameters,
    read_state,
)
from divco._core.keywords import suggest
from divco._program import AnyPath, Json, call, execute, to_options, write_notice

if TYPE_CHECKING:
    import torch
    from pandas import DataFrame
    from torch.nn import Module


class Sweep:
    """A sweep in a folder of results, or on a cluster. `sweep[3]` is one of its trials.

    Its methods raise the program's messages: as InputError, a ValueError, for wrong arguments, as LookupError for
    something that doesn't exist,
    as ConnectionError if the cluster doesn't answer, and otherwise as RuntimeError.
    """

    _end: tuple[list[int], Json] | None

    def __init__(self, sweep: AnyPath, *, server: str | None = None, devices: str | None = None, progress: bool = True):
        """Opens a sweep by its folder, such as "results/photos-3fa9c1", or with `server` by its id.

        `devices` and `progress` are as for `run`.
        """
        self._locate(sweep, server, devices, progress)
        if server is None:
            (self._folder / "spec.yaml").stat()
        else:
            self._get()

    @classmethod
    def _of_started(cls, sweep: AnyPath, server: str | None, devices: str | None, progress: bool) -> Sweep:
        """Opens a sweep that the program has just reported, without asking it again."""
        opened = cls.__new__(cls)
        opened._locate(sweep, server, devices, progress)
        return opened

    def _note_end(self, reported: Json) -> Sweep:
        """Takes the last line of the command that has trained this sweep on this machine."""
        if reported.get("status", {}).get("state") == "STATE_SUCCEEDED":
            self._end = (self._list_write_times(), reported)
        return self

    def _locate(self, sweep: AnyPath, server: str | None, devices: str | None, progress: bool) -> None:
        self._folder = pathlib.Path(os.path.abspath(os.path.expanduser(sweep)))
        self._server = server
        self._devices = devices
        self._progress = progress
        self._callback: Callback | None = None
        self._end = None
        self._place = to_options(server=server) or to_options(results=self._folder.parent)
        self.id = self._folder.name

    def __repr__(self) -> str:
        status = self._get()["status"]
        return f"<{self.id} {read_state(status)}: {status['reason']}>"

    def __getitem__(self, index: int) -> Trial:
        return Trial(self, self._call("get", f"{self.id}/{index}"))

    __iter__ = None  # otherwise, Python would count up until __getitem__ fails; use trials().index

    @property
    def state(self) -> str:
        """One of queued, running, stopping, stopped, succeeded and failed, or interrupted if its run was killed."""
        return read_state(self._get()["status"])

    @property
    def verdict(self) -> str:
        """In words, whether the winner beats the baseline or the runner-up with new seeds. Empty while trials train.

        It takes `confirm=True`, in `run` or in `extend`.
        """
        return str(self._get()["status"].get("verdict", ""))

    @property
    def best(self) -> Trial:
        """The best trial so far. Raises LookupError if no trial has a value yet."""
        status = self._get()["status"]
        for trial in status["trials"]:
            if trial["id"] == status["best"]:
                return Trial(self, trial)
        reasons = [f"{trial['id']}: {trial['warning']}" for trial in status["trials"] if trial["warning"]]
        summary = f"no trial of {self.id} has a finite value yet: {status['reason']}"
        raise LookupError("\n".join([summary, *reasons[:3]]))

    def trials(self) -> DataFrame:
        """Returns a row for each trial: the goal as value, then the hyperparameters as params.*, and the latest metrics
        as metrics.*. Columns such as mean, warning and inexact only exist if a trial has one.

        To find the best trials, sort by rank (1 is the best). Settings with several seeds are ranked by their mean,
        which has the standard error mean_error. Only `verdict` says whether a lead is real.
        The value is that of best_step. Unfinished trials rank after finished ones, whatever their values.
        The weights of an inexact trial can't be reproduced bit for bit.
        changed_at lists the steps after which `resume="ID"` gave a trial other code or data.
        """
        import pandas

        status = self._get()["status"]
        trials = [Trial(self, trial) for trial in status["trials"]]
        means = defaultdict(dict, index_means(status))
        searched = dict.fromkeys(name for trial in trials for name in trial.parameters)
        rows = [
            {
                "value": trial.value,
                **{f"params.{name}": trial.parameters.get(name, math.nan) for name in searched},
                "baseline": trial.is_baseline,
                "rank": trial.rank,
                "state": trial.state,
                "mean": means[trial.index].get("mean", math.nan),
                "mean_error": means[trial.index].get("error", math.nan),
                "step": trial.step,
                "best_step": trial.best_step,
                **{f"metrics.{name}": value for name, value in trial.metrics.items()},
                "reason": trial.reason,
                "warning": trial.warning,
                "inexact": trial.inexact,
                "changed_at": trial.changed_at,
            }
            for trial in trials
        ]
        table = pandas.DataFrame(rows, index=pandas.Index([trial.index for trial in trials], name="trial"))
        arguments = {name for trial in trials for name in trial._arguments}
        for name in searched.keys() & {*arguments, "seed"}:
            values = [trial.parameters.get(name, math.nan) for trial in trials]
            if len(set(map(type, values))) > 1:  # pandas would turn None into NaN, and 2 into 2.0
                table[f"params.{name}"] = pandas.Series(values, index=table.index, dtype=object)
        if any(trial.skipped_updates for trial in trials):
            table["metrics.skipped_updates"] = [trial.skipped_updates for trial in trials]
        optional = ("baseline", "best_step", "reason", "warning", "inexact", "changed_at")
        empty = [name for name in optional if not any(row[name] for row in rows)]
        if not status.get("means"):
            empty += ["mean", "mean_error"]
        return table.drop(columns=empty, errors="ignore")

    def generate(self, folder: AnyPath | None = None, **options: Any) -> Picture:
        """Generates images with the best trial; see `Trial.generate`."""
        return self.best.generate(folder, **options)

    def export(self, folder: AnyPath, **options: Any) -> list[pathlib.Path]:
        """Exports the networks of the best trial; see `Trial.export`."""
        return self.best.export(folder, **options)

    def wait(self, *, callback: Callback | None = None) -> Sweep:
        """Shows the progress of a sweep that trains elsewhere, until it has ended.

        If you interrupt this call, the sweep trains on.

        `callback` is as for `run`. It gets all reports that it hasn't got yet, also if the sweep has ended.
        This object keeps its last callback, also that of `run`, for later calls of `wait`, `resume` and `extend`.
        """
        self._keep_callback(callback)
        follow(self._server, self._progress, "watch", self.id, *self._place, callback=self._callback)
        return self

    def stop(self) -> Sweep:
        """Stops a sweep that trains elsewhere, and waits until its trials have saved checkpoints."""
        self._call("stop", self.id)
        return self.wait()

    def resume(
        self, *, inexact: bool = False, wait: bool = True, trust_code: bool = False, callback: Callback | None = None
    ) -> Sweep:
        """Continues the sweep from its checkpoints, and waits until it has ended.

        On a cluster, `wait=False` returns at once.

        `inexact` continues from checkpoints of other hardware.
        `trust_code` allows code, arguments, stored files and states that aren't yours.
        `callback` is as for `wait`.
        """
        self._keep_callback(callback)
        decision = to_options(inexact=inexact, trust_code=trust_code)
        if self._server is None:
            return self._train("resume", *decision)
        if decision or self.state in ("stopped", "failed"):
            self._call("resume", self.id, *decision)
        return self.wait() if wait else self

    def extend(
        self,
        trials: int = 0,
        *,
        steps: int | None = None,
        epochs: int | None = None,
        hours: float | None = None,
        confirm: bool = False,
        inexact: bool = False,
        wait: bool = True,
        trust_code: bool = False,
        callback: Callback | None = None,
    ) -> Sweep:
        """Adds a number of trials, or sets new steps, epochs or hours, and continues like `resume`.

        With `confirm`, it trains the winner and its rival with four new seeds each; see `verdict`.
        """
        self._keep_callback(callback)
        fields = {"steps": steps, "epochs": epochs, "limits.max_hours": hours}
        changes = [f"{field}={value}" for field, value in fields.items() if value is not None]
        limits = to_options(trials=trials or None, set=changes, confirm=confirm, inexact=inexact)
        if self._server is None:
            return self._train("extend", *limits, *to_options(trust_code=trust_code))
        self._call("extend", self.id, *limits)
        return self.wait() if wait else self

    def download(self, results: AnyPath = "results") -> Sweep:
        """Copies a sweep from its cluster into a folder of results, and returns the copy."""
        if self._server is None:
            raise ValueError(f"{self.id} is already on this machine, in {self._folder}")
        return Sweep(self._call("download", self.id, *to_options(to=results))["path"], progress=self._progress)

    def _keep_callback(self, callback: Callback | None) -> Sweep:
        check_callback(callback)
        if callback is not None:
            self._callback = callback
        return self

    def _train(self, command: str, *options: str) -> Sweep:
        words = [command, self.id, *to_options(devices=self._devices), *self._place, *options]
        self._end = None
        follow(None, self._progress, *words, callback=self._callback)
        # If another process trains the sweep, the command has only sent its request there.
        return self.wait() if self.state in ("queued", "running") else self

    def _get(self) -> Json:
        """Asks the program, unless that has just reported the sweep's end, and nothing has touched it since."""
        if self._end and self._end[0] == self._list_write_times():
            return self._end[1]
        return self._call("get", self.id)

    def _list_write_times(self) -> list[int]:
        try:
            parts = [self._folder, *self._folder.glob("*"), *self._folder.glob("trials/*")]
            return [part.stat().st_mtime_ns for part in [*parts, *self._folder.glob("trials/*/checkpoints")]]
        except OSError:
            return []

    def _call(self, *arguments: AnyPath) -> Json:
        return call(*arguments, *self._place)


class Trial:
    """A trial of a sweep. Its attributes are those of the moment when it was read.

    `value` is the goal's best measurement, and `best_step` its step. That step is None if the trial counts with its
    end: it has no goal, several goals, or one that `train_step` returns. `result_step` is the step of `value` in
    either case, and `result_metrics` has the metrics of that step. `metrics` and `weights_sha256` are the latest.

    Methods with `at_step` use the checkpoint of `value` by default. Give "last", or any step that the trial has
    trained: this machine recomputes one without a checkpoint, as docs/failures.md explains. If that can't give the
    trial's bits, they raise RuntimeError, unless you accept an approximation with `inexact=True`.
    `trust_code=True` allows code, arguments, stored files and states that aren't yours.
    """

    def __init__(self, sweep: Sweep, status: Json):
        self._sweep = sweep
        self.id: str = status["id"]
        self.index: int = read_index(status)
        self.state: str = read_state(status)
        self.reason: str = status["reason"]
        self.warning: str = status.get("warning", "")
        self.inexact: bool = status.get("inexact", False)
        self.changed_at: list[int] = [change["step"] for change in status.get("changes", [])]
        self.diverged: bool = status.get("diverged", False)
        self.skipped_updates: int = int(status["metrics"].get("skipped_updates") or 0)
        self.step: int = status["step"]
        self.rank: int | None = status.get("rank")
        self.value: float | None = None if status.get("value") is None else float(status["value"])
        self.is_baseline: bool = status.get("is_baseline", False)
        self.best_step: int | None = status.get("best_step")
        self.result_step: int | None = status.get("result_step")
        self.result_metrics: dict[str, float] = read_metrics({"metrics": status.get("result_metrics", {})})
        self.parameters: dict[str, Any] = read_parameters(status)
        self._arguments = read_arguments(status)
        self.metrics: dict[str, float] = read_metrics(status)
        self.weights_sha256: str | None = status.get("checkpoint", {}).get("weights_sha256")

    def __repr__(self) -> str:
        return f"<{self.id} {self.state} at step {self.step}, value {self.value}, {self.parameters}>"

    def history(self) -> DataFrame:
        """Returns a row for each reported step, and a column for each loss and metric.

        With a built-in task's `start_from`, the first row has the metrics before the first update.
        Columns such as grad_norm/G, lr/G and max/loss_g show how the training went; see docs/metrics.md.
        A value that isn't finite is NaN.
        """
        import pandas

        reports: list[Json] = []
        call("history", self.id, *self._sweep._place, on_result=reports.append)
        steps: dict[int, dict[str, float]] = {}
        for report in reports:
            steps.setdefault(report["step"], {}).update(read_metrics(report))
        return pandas.DataFrame.from_dict(steps, orient="index").rename_axis("step").sort_index()

    def skips(self) -> DataFrame:
        """Returns a row for each update that a built-in task has skipped because of a NaN. A loop has none.

        The columns are step (counted from 1), update, examples (names of the step's examples), bad_examples (those
        that caused the skip, if they are known) and explanation (empty unless the skip was examined).
        A trial keeps its first 200 skips; `skipped_updates` counts all of them.
        """
        import pandas

        skips = self._sweep._call("why", self.id)["skips"]
        return pandas.DataFrame(skips, columns=["step", "update", "examples", "bad_examples", "explanation"])

    def picture(self) -> Picture:
        """Returns the samples of `result_step`, or else the latest ones. A loop's come from its `validate`."""
        trial = self._sweep._call("get", self.id)
        return Picture(_fetch_picture(trial, self._sweep._server, is_latest=not trial.get("result_sample")))

    @suggest(step="at_step")
    def generate(self, folder: AnyPath | None = None, *, at_step: int | str | None = None, **options: Any) -> Picture:
        """Generates images of a built-in task on this machine, and returns an overview of them.

        With `folder`, a new or empty one, also keeps each image as a file. For a loop, call the networks of `load()`.

        `options` are those of `divco generate`, such as `condition="cats"`, `count=100`, `input="photo.jpg"` or
        `**{"from": "B"}`.
        """
        with tempfile.TemporaryDirectory() as temporary:
            result = self._use_checkpoint("generate", at_step, *to_options(output_dir=folder or temporary, **options))
            return Picture(pathlib.Path(result["grid"]).read_bytes())

    @suggest(step="at_step")
    def evaluate(self, *, at_step: int | str | None = None, **options: Any) -> dict[str, float]:
        """Measures a checkpoint of a built-in task on this machine, and returns the metrics by name.

        The trial's own metrics stay as they are. For a loop, call `load().validate()`.

        `options` are those of `divco evaluate`, such as `metrics=["frechet_distance"]` or `against="train"`.
        """
        result = self._use_checkpoint("evaluate", at_step, *to_options(**options))
        return read_metrics({"metrics": result["figures"]})

    @suggest(step="at_step")
    def export(
        self, folder: AnyPath, *, at_step: int | str | None = None, inexact: bool = False, trust_code: bool = False
    ) -> list[pathlib.Path]:
        """Writes the networks for PyTorch into a new or empty folder, and returns the files.

        `divco.load_export(folder, module)` loads them. `divco.onnx.export` converts a built-in task to ONNX.
        """
        return self._export(folder, at_step, inexact, trust_code)

    @suggest(step="at_step")
    def state_dict(
        self, *, at_step: int | str | None = None, inexact: bool = False, trust_code: bool = False
    ) -> dict[str, torch.Tensor]:
        """Returns the weights and buffers of a checkpoint on the CPU. It runs none of your code, and needs no data.

        They are those of `load()`. A LightningModule has its own keys. Otherwise, a key starts with the name of its
        network, as in "G.fc.weight". A warning names the large frozen tensors, which checkpoints don't hold.
        """
        from divco._client.weights import Export

        with tempfile.TemporaryDirectory() as folder:
            self._export(folder, at_step, inexact, trust_code)
            return Export(folder, self.id).read_state_dict()

    @suggest(step="at_step")
    def load(
        self,
        *,
        at_step: int | str | None = None,
        device: str | torch.device | None = None,
        inexact: bool = False,
        trust_code: bool = False,
    ) -> Any:
        """Returns your module as the trial has measured it: after `eval()`, with its weights and its state.

        The code that was packed for the trial builds it in this process, with the trial's arguments and seed.
        So its classes are copies of yours, and it needs the data that your code opens. Afterwards, your modules,
        working folder, switches and random generators are as before. You get a warning if the module turns out
        differently than in the workers.
        It goes to `device`, or else to PyTorch's default device, and so does whatever its constructor puts on a GPU.
        If its other methods name a GPU, choose that one.

        Raises InputError for a built-in task and for code that you don't trust, and any exception of the constructor.
        Unless you pass `inexact=True`, it also refuses weights that aren't those which the trial has measured.
        """
        with tempfile.TemporaryDirectory() as folder:
            options = to_options(output_dir=folder, inexact=inexact, trust_code=trust_code)
            loading = self._use_checkpoint("load", at_step, *options, meanwhile=_import_load_step)
            return _import_load_step()(self.id, loading, device, inexact)

    @suggest(step="at_step")
    def batch(self, at_step: int, *, inexact: bool = False, trust_code: bool = False) -> Batch:
        """Returns the examples of a step, with the random crops and transforms that they had, and with their names.

        Steps count from 1, so your loop got `step=232` during step 233. For your own loop, divco recomputes the steps
        since the checkpoint before, because they draw from the same generators as the data.

        Raises LookupError if the trial hasn't trained the step, and RuntimeError if the data have changed.
        """
        with tempfile.TemporaryDirectory() as folder:
            options = to_options(output_dir=folder, inexact=inexact, trust_code=trust_code)
            return read_batch(at_step, self._sweep._call("batch", self.id, str(at_step), *options))

    @suggest(step="at_step")
    def replay(
        self,
        at_step: int,
        *,
        using: Any = None,
        before: Callable[[Module], object] | None = None,
        shard: int = 0,
        inexact: bool = False,
        trust_code: bool = False,
    ) -> Replay:
        """Runs one step of your own loop in this process, so that a debugger, a profiler or hooks can watch it.

        Step 233 starts from the state @232, and has the examples and the random numbers that it had in the trial.
        Afterwards, threads, switches, random generators and imported modules are as before.

        Args:
            using: Your `main` or your LightningModule as it is now, for example with a `breakpoint()` or a fix.
                By default, the code runs that was packed for the trial.
            before: Called with your loop just before the step, for example to register hooks.
            shard: The shard that runs here. Its collectives get the results that they had.

        Raises any exception of your code with its traceback, LookupError if the trial hasn't trained the step, and
        InputError for a built-in task, which has no Python code.
        """
        from divco._client.replay import Replayer, find_difference

        with tempfile.TemporaryDirectory() as folder:
            options = to_options(output_dir=folder, inexact=inexact, trust_code=trust_code)
            recorded = self._sweep._call("replay", self.id, str(at_step), *options)
            replayer = Replayer(using, shard)
            replayer.run(recorded["messages"], before)
            difference = find_difference(replayer, recorded)
        write_notice(f"replayed step {at_step} of {self.id}: {difference or 'it has the bits that the trial had'}")
        return Replay(at_step, replayer.step.module, replayer.losses, difference is None, difference)

    def _export(
        self, folder: AnyPath, at_step: int | str | None, inexact: bool, trust_code: bool
    ) -> list[pathlib.Path]:
        options = to_options(output_dir=folder, inexact=inexact, trust_code=trust_code)
        result = self._use_checkpoint("export", at_step, *options)
        for lack in result["lacks"]:
            warnings.warn(f"{self.id}: {lack}", stacklevel=4)
        return [pathlib.Path(file) for file in result["files"]]

    def _use_checkpoint(
        self, command: str, at_step: int | str | None, *options: str, meanwhile: Callable[[], object] = lambda: None
    ) -> Json:
        """Raises RuntimeError if the id no longer means the result that this object describes."""
        if at_step is not None:
            return call(command, f"{self.id}@{at_step}", *options, *self._sweep._place, meanwhile=meanwhile)
        final = self.weights_sha256 if self.state == "succeeded" else None
        return call(command, self.id, *options, *self._sweep._place, meanwhile=meanwhile, weights=final or "")


def _import_load_step() -> Callable[[str, Json, str | torch.device | None, bool], Module]:
    """Takes longer than the program, because it imports PyTorch and its compiler."""
    from divco._client.loading import load_step

    return load_step


def follow(
    server: str | None, is_shown: bool, *command: AnyPath, switches: str = "", callback: Callback | None = None
) -> Json:
    """Runs a command that lasts until a sweep has ended, and shows its progress. Returns the sweep.

    Raises an exception unless the sweep has succeeded or was stopped.
    """

    def fetch(trial: Json) -> bytes | None:
        with contextlib.suppress(
            OSError, LookupError, RuntimeError, ValueError
        ):  # a missing picture must not stop the training
            return _fetch_picture(trial, server)
        return None

    def take(line: Json) -> None:
        if "report" in line:
            with progress.make_room():
                delivery.take(line)
        progress.update(line)

    progress = Progress(is_shown, fetch)
    delivery = Delivery(callback)
    with contextlib.closing(progress):
        answer = execute(
            *command,
            on_result=take,
            on_notice=progress.notice,
            switches=switches,
            callback=delivery.name,
            screen=progress.describe_screen(),
        )
    delivery.repeat_failure()
    status = answer.result.get("status", {})
    if answer.code and (answer.errors or status.get("state") != "STATE_STOPPED"):
        # A search has shown each failure when it happened.
        trials = status.get("trials", [])
        failures = [trial for trial in trials if read_state(trial) == "failed"] if len(trials) == 1 else []
        summary = (
            [f"{answer.result['id']} {read_state(status)}: {status['reason']}"] if status and not answer.errors else []
        )
        answer.fail(*summary, *(f"{trial['id']}: {trial['reason']}" for trial in failures))
    return answer.result


def _fetch_picture(trial: Json, server: str | None, is_latest: bool = True) -> bytes:
    if not trial["sample"]:
        raise LookupError(f"{trial['id']} has no picture yet; a loop only gets one if its validate returns images")
    if server is None:
        return pathlib.Path(trial["sample" if is_latest else "result_sample"]).read_bytes()
    address = f"{trial['id']}@last" if is_latest else trial["id"]
    with tempfile.TemporaryDirectory() as folder:
        return pathlib.Path(
            call("download", address, *to_options(picture=True, to=folder, server=server))["path"]
        ).read_bytes()
