"""Tests the callback of divco.run. CompleteStepsTests has the rules for the order of its reports."""

import base64
import json
import math
import os
import pathlib
import signal
import time

import divco
import markers
import pytest
import torch
from assertions import assert_mentions
from divco import _program

PATIENCE_SECONDS = 120


class TestDelivery:
    @pytest.fixture(autouse=True)
    def program(self, monkeypatch):
        """Prints a report for each of three steps that lies after the bookmark, and reads on after an interruption."""

        def execute(*_, on_result=lambda _: None, callback="", **__):
            bookmark = pathlib.Path("bookmarks", callback or "none")
            interruption = None
            for step in range(int(bookmark.read_text()) + 1 if bookmark.exists() else 0, 3 if callback else 0):
                line = {
                    "report": {"step": step, "metrics": {"loss": None}},
                    "trial": {"id": "new/4", "state": "STATE_CUT_SHORT", "parameters": {"tau": 0.5}},
                    "settings": {"steps": 2},
                    "picture": base64.b64encode(b"png").decode() if step == 2 else None,
                    "run_id": "abc",
                    "bookmark": str(bookmark),
                }
                try:
                    on_result(line)
                except KeyboardInterrupt as error:
                    interruption = error
            if interruption:
                raise interruption
            return _program.Answer(result={"id": "new"})

        for module in ("divco._program", "divco._client.sweep"):
            monkeypatch.setattr(f"{module}.execute", execute)

    @pytest.mark.parametrize("server", [None, "http://cluster:7400"])
    def test_each_report_arrives_once(self, server):
        reports = []
        divco.run(spec={}, server=server, callback=reports.append).wait()
        assert [(report.step, report.picture and report.picture.png) for report in reports] == [
            (0, None),
            (1, None),
            (2, b"png"),
        ]
        first = reports[0]
        assert (first.sweep, first.trial, first.state, first.parameters) == ("new", 4, "cut short", {"tau": 0.5})
        assert math.isnan(first.metrics["loss"])

    def test_an_exception_is_a_warning_and_the_next_call_continues_with_its_report(self, capsys):
        steps = []
        broken = {1}

        def log(report):
            if report.step in broken:
                raise OSError("no network")
            steps.append(report.step)

        sweep = divco.run(spec={}, callback=log)
        assert steps == [0]
        assert_mentions(capsys.readouterr().err, "step 1", "trial 4", "no network", "sweep.wait", "test_callbacks.py")
        broken.clear()
        sweep.wait()
        assert steps == [0, 1, 2]

    def test_an_interrupted_report_is_not_repeated(self):
        def interrupt(report):
            if report.step == 2:
                raise KeyboardInterrupt

        with pytest.raises(KeyboardInterrupt):
            divco.run(spec={}, callback=interrupt)
        assert pathlib.Path("bookmarks/interrupt").read_text() == "2"

    def test_a_callback_that_would_never_run_is_refused(self):
        with pytest.raises(TypeError, match="callback.*one function"):
            divco.run(spec={}, callback=[print])
        with pytest.raises(ValueError, match="sweep.wait"):
            divco.run(spec={}, server="http://cluster:7400", wait=False, callback=print)


def main(lr=0.1):
    net = torch.nn.Linear(2, 2)
    optimizer = torch.optim.SGD(net.parameters(), lr)
    rows = [{"x": x} for x in torch.randn(24, 2)]

    def train_step(batch, step):
        if step == 15:
            meet_test()
        loss = (net(batch["x"]) - batch["x"]).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def validate():
        error = sum((net(row["x"]) - row["x"]).square().mean() for row in rows[16:])
        return {"error": error, "samples": net.weight.detach().view(1, 1, 2, 2)}

    return divco.Loop(train_step, rows[:16], validate=validate, validate_every=10)


def meet_test():
    """Waits until the test has got some reports, and then kills this process once if the test asks for it."""
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not os.path.exists("logged") and time.monotonic() < deadline:
        time.sleep(0.05)
    if markers.take("kill"):
        markers.leave("killed")
        os.kill(os.getpid(), signal.SIGKILL)


SETTINGS = {"module": main, "goal": {"error": "minimize"}, "steps": 20, "batch_size": 4}
SETTINGS |= {"report_every": 1}
RATES = {"parameters": {"arguments.lr": [0.1, 0.2]}, "method": "grid"}


class Recorder:
    """Lets the step go on once step 12 has arrived, which the kill will then undo."""

    def __init__(self, then=lambda _: None):
        self.reports = []
        self.then = then

    def __call__(self, report):
        self.reports.append(report)
        try:
            self.then(report)
        finally:
            if report.step == 12:
                pathlib.Path("logged").touch()

    def assert_complete(self, trial):
        reports = [report for report in self.reports if report.trial == trial.index]
        own = {report.step: report for report in reports}
        assert [report.step for report in reports] == list(range(1, 21))
        assert (own[10].state, own[20].state) == ("running", "succeeded")
        assert {10, 20} <= {report.step for report in reports if report.picture and "error" in report.metrics}
        assert len({report.run_id for report in reports}) == 1
        assert own[1].parameters == trial.parameters
        assert own[1].settings.items() >= (trial.parameters | {"batch_size": 4}).items()

        history = pathlib.Path("results", trial.id.replace("/", "/trials/"), "metrics.jsonl")
        for line in map(json.loads, history.read_text().splitlines()):
            for name in line["metrics"].keys() & {"train_loss", "error"}:
                assert own[line["step"]].metrics[name] == line["metrics"][name]


def read_wandb_records(folder):
    from wandb.proto.wandb_internal_pb2 import Record
    from wandb.sdk.internal.datastore import DataStore

    store = DataStore()
    store.open_for_scan(str(next(folder.glob("*.wandb"))))
    return [Record.FromString(data) for data in iter(store.scan_data, None)]


@pytest.mark.long
class TestTheProgram:
    @pytest.mark.needs("wandb")
    def test_two_trials_give_two_runs_with_each_step_once_although_a_worker_is_killed(self):
        import wandb

        pathlib.Path("kill").touch()
        recorder = Recorder(divco.WandbLogger(project="test", mode="offline"))
        sweep = divco.run(**SETTINGS, **RATES, devices="cpu:1", callback=recorder)
        wandb.teardown()
        assert os.path.exists("killed")
        for index in (0, 1):
            recorder.assert_complete(sweep[index])

        rates = []
        for folder in pathlib.Path("wandb").glob("offline-run-*"):
            records = read_wandb_records(folder)
            assert [record.history.step.num for record in records if record.HasField("history")] == list(range(1, 21))
            assert len(list(folder.glob("files/media/images/samples_*"))) == 2
            run = next(record.run for record in records if record.HasField("run"))
            rates += [json.loads(item.value_json) for item in run.config.update if item.key == "lr"]
        assert sorted(rates) == [0.1, 0.2]

    def test_the_same_call_continues_the_reports_and_another_callback_gets_them_all(self):
        def interrupt(report):
            if report.step == 12:
                raise KeyboardInterrupt

        recorder = Recorder(interrupt)
        with pytest.raises(KeyboardInterrupt):
            divco.run(**SETTINGS, devices="cpu:1", callback=recorder)
        sweep = divco.run(**SETTINGS, devices="cpu:1", callback=recorder, resume=True)  # it may have finished first
        recorder.assert_complete(sweep[0])

        steps = []
        sweep.wait(callback=lambda report: steps.append(report.step))
        assert steps == list(range(1, 21))


@pytest.mark.long
def test_a_server_gives_the_reports_and_trains_on_after_an_exception(remote_server):
    def fail(report):
        if report.step == 12:
            recorder.reports.pop()
            raise OSError("no network")

    recorder = Recorder(fail)
    sweep = divco.run(**SETTINGS, server=remote_server, callback=recorder)
    assert (sweep.state, recorder.reports[-1].step) == ("succeeded", 11)
    recorder.then = lambda _: None
    divco.Sweep(sweep.id, server=remote_server).wait(callback=recorder)
    recorder.assert_complete(sweep[0])
