"""Tests that a trial's files are those of one run of its script, although its setup and its steps run again."""

import atexit
import contextlib
import csv
import glob
import json
import logging
import os
import pathlib
import shutil
import subprocess
import sys
import threading
import time
import uuid
from collections.abc import Callable

import divco
import markers
import pytest
import torch
import workspace
from divco._child.worker import Worker
from divco._client.local_worker import LocalWorker, preserve_process
from divco._core.errors import StepError
from forked_shards import Shard, run_shards
from stand_in import Trial, imitate_bundle, read_ledgers

pytestmark = pytest.mark.usefixtures("no_generators_of_libraries")

WAITING_SCRIPT = """
import time, divco, markers, torch

def main():
    model = torch.nn.Linear(4, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)

    def train_step(x, step):
        if step == 13 and markers.take("wait"):
            time.sleep(600)
        model(x).square().mean().backward()
        optimizer.step()
        with open("log", "a") as log:
            log.write(f"{step} ")

    return divco.Loop(train_step, torch.utils.data.DataLoader(torch.eye(4), 1))

divco.run(main, steps=15, checkpoint={"every": 10}, devices="cpu:1", results="results")
"""


def create_loop(body, validate=None):
    model = torch.nn.Linear(4, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)

    def train_step(x, step):
        loss = model(x).square().mean()
        loss.backward()
        optimizer.step()
        body(step)
        return loss

    return divco.Loop(train_step, torch.utils.data.DataLoader(torch.eye(4), 1), validate=validate)


def start(main, name="0", **settings):
    """Starts another process of a trial."""
    return Trial(main, folder=pathlib.Path("results/sweep/trials", name).absolute(), **settings)


def interrupt(main, saved=3, lost=6, **settings):
    """Returns the checkpoint of a process that has trained further."""
    trial = start(main, **settings).train(saved, audits=())
    checkpoint = trial.save()
    trial.train(lost, audits=())
    return checkpoint


def resume(main, saved=3, lost=6):
    checkpoint = interrupt(main, saved, lost)
    return start(main).load(saved, checkpoint)


def finish(trial, steps=8):
    trial.train(steps, audits=()).save()
    trial.worker.cleanup.close()
    return trial


def visit(main, use="visit", **settings):
    """Runs the setup as load() does, or as the check before a training."""
    worker = Worker()
    worker.expect_files(use=use, ledgers=read_ledgers(pathlib.Path("results/sweep/trials/0")), trial=None)

    class Visit(Trial):
        def create_worker(self):
            return worker

    with worker.cleanup:
        Visit(main, **settings)
    return worker.step.module


def storing_reads(main):
    """Returns a bundle whose sweep stores the files that the setup reads."""

    def create():
        watching = contextlib.ExitStack()  # divco refuses a block around the loop
        watching.enter_context(source.reads.watch())
        loop = main()
        watching.close()
        return loop

    source = imitate_bundle(create)
    return source


def read(path):
    return pathlib.Path(path).read_text()


def write(path, text):
    pathlib.Path(path).write_text(str(text))


def append(path, text):
    with open(path, "a") as file:
        file.write(f"{text} ")


def read_tree():
    return {path: read(path) for path in glob.glob("output/**", recursive=True) if os.path.isfile(path)}


def log_and_rotate():
    """Never flushes its table, and fails if a folder to create exists, or if one to delete doesn't."""
    os.makedirs("output", exist_ok=True)
    table = open("output/table", "w")  # noqa: SIM115
    table.write("header ")

    def body(step):
        table.write(f"{step} ")
        append("output/log", step)
        os.mkdir(f"output/{step}")
        write(f"output/{step}/step", step)
        if step:
            shutil.rmtree(f"output/{step - 1}")

    return create_loop(body)


ROTATED = {"output/table": "header 0 1 2 3 4 5 6 7 ", "output/log": "0 1 2 3 4 5 6 7 ", "output/7/step": "7"}


class TestResuming:
    @pytest.mark.parametrize("is_exact", [True, False])
    def test_the_lost_steps_are_undone_and_no_journal_stays(self, is_exact):
        checkpoint = interrupt(log_and_rotate, is_exact=is_exact)
        finish(start(log_and_rotate, is_exact=is_exact).load(3, checkpoint))
        assert read_tree() == ROTATED
        assert not glob.glob(".divco-files/*/[0-9]")

    @pytest.mark.parametrize("slower", [0, 1])
    def test_each_shard_gets_its_lines_back_although_one_had_got_further(self, slower):
        folder = pathlib.Path("results/sweep/trials/0").absolute()

        def main():
            return create_loop(lambda step: append(f"log-{os.environ['RANK']}", step))

        def train_until_the_kill(seat):
            shard = Shard(seat, main, folder=folder).train(3, audits=())
            checkpoint = shard.save_all()
            shard.train(5, audits=())
            if seat.shard == slower:
                shard.worker.training.files.count = lambda _: None
            shard.train(6, audits=())
            return checkpoint

        checkpoint, _ = run_shards(2, train_until_the_kill)
        run_shards(2, lambda seat: Shard(seat, main, folder=folder).load(3, checkpoint).train(8, audits=()).step)
        assert [read("log-0"), read("log-1")] == [ROTATED["output/log"]] * 2

    def test_a_trial_without_journals_and_a_ledger_finishes(self):
        checkpoint = interrupt(log_and_rotate)
        shutil.rmtree(".divco-files")
        os.remove("results/sweep/trials/0/files")
        finish(start(log_and_rotate).load(3, checkpoint))
        assert {path: text for path, text in read_tree().items() if path in ROTATED} == ROTATED

    def test_the_journals_of_a_deleted_trial_go(self):
        if not (worker := os.fork()):
            try:
                interrupt(log_and_rotate)
            finally:
                os._exit(0)
        os.waitpid(worker, 0)
        written = read_tree()
        assert os.path.exists(".divco-files")
        shutil.rmtree("results")
        Trial(lambda: create_loop(str))
        assert (os.listdir(), read_tree()) == (["output"], written)

    def test_a_copy_of_a_project_leaves_the_original_alone(self, monkeypatch):
        os.mkdir("first")
        monkeypatch.chdir("first")
        checkpoint = interrupt(log_and_rotate)
        written = read_tree()
        shutil.copytree(".", "../second", symlinks=True)
        monkeypatch.chdir("../second")
        finish(start(log_and_rotate).load(3, checkpoint))
        assert read_tree() == ROTATED
        monkeypatch.chdir("../first")
        assert read_tree() == written

    def test_an_edit_after_the_kill_is_put_aside_and_named(self, capfd):
        def main():
            return create_loop(lambda step: write("best", step))

        checkpoint = interrupt(main)
        write("best", "edited")
        start(main).load(3, checkpoint)
        [kept] = glob.glob("divco-kept-*/best")
        assert (read("best"), read(kept)) == ("2", "edited")
        assert kept in capfd.readouterr().err

    def test_the_writes_of_another_trial_stay(self):
        def main(name="own"):
            return create_loop(lambda step: (write("last", name), append("log", f"{name}{step}")))

        checkpoint = interrupt(main, lost=4)
        finish(start(main, "1", arguments={"name": "other"}), steps=1)
        resumed = start(main).load(3, checkpoint)
        assert read("last") == "other"
        finish(resumed, steps=5)
        assert read("log") == "own0 own1 own2 own3 other0 own4 "

    @pytest.mark.parametrize("way", ["program", "thread"])
    def test_the_writes_of_programs_and_threads_are_undone_too(self, way):
        def body(step):
            if way == "program":
                os.system(f"echo -n '{step} ' >> log")
            else:
                thread = threading.Thread(target=append, args=("log", step))
                thread.start()
                thread.join()

        checkpoint = interrupt(lambda: create_loop(body))
        finish(start(lambda: create_loop(body)).load(3, checkpoint))
        assert read("log") == ROTATED["output/log"]

    def test_the_oldest_file_by_its_ctime_stays_the_oldest(self):
        def body(step):
            time.sleep(0.01)  # file times are coarse
            write(f"output/{step}", step)
            for path in sorted(glob.glob("output/*"), key=os.path.getctime)[:-3]:
                os.remove(path)

        os.mkdir("output")
        trial = start(lambda: create_loop(body)).train(4, audits=())
        trial.audit()
        trial.save()
        finish(trial, steps=5)
        assert sorted(read_tree().values()) == ["2", "3", "4"]

    @pytest.mark.parametrize("read_time", [os.path.getmtime, os.path.getctime])
    @pytest.mark.parametrize("repeat", ["audit", "resume"])
    def test_the_oldest_folder_stays_the_oldest(self, read_time: Callable[[str], float], repeat: str) -> None:
        def body(step: int) -> None:
            time.sleep(0.01)  # file times are coarse
            os.mkdir(f"output/{step}")
            write(f"output/{step}/model", step)
            for path in sorted(glob.glob("output/*"), key=read_time)[:-4]:
                shutil.rmtree(path)

        os.mkdir("output")
        if repeat == "audit":
            trial = start(lambda: create_loop(body)).train(5, audits=())
            trial.audit()
        else:
            trial = resume(lambda: create_loop(body), saved=5, lost=6)
        finish(trial, steps=6)
        assert sorted(os.listdir("output")) == ["2", "3", "4", "5"]

    def test_an_undo_only_sets_back_the_times_of_the_folders_of_the_trial(self) -> None:
        def body(step: int) -> None:
            time.sleep(0.01)  # file times are coarse
            os.makedirs("output/own", exist_ok=True)
            times[step] = os.path.getmtime("output/own")
            write(f"output/own/{step}", step)
            write(f"output/{step}", step)

        os.mkdir("output")
        times: dict[int, float] = {}
        checkpoint = interrupt(lambda: create_loop(body))
        expected = times[3]
        write("output/notes", "of the user")
        edited = os.path.getmtime("output")
        start(lambda: create_loop(body)).load(3, checkpoint)
        assert os.path.getmtime("output/own") == expected
        assert os.path.getmtime("output") >= edited

    @pytest.mark.long
    @pytest.mark.needs("tensorboard")
    def test_tensorboard_gets_each_step_once(self):
        from torch.utils.tensorboard import SummaryWriter

        writers = []

        def main():
            writers.append(writer := SummaryWriter("output", filename_suffix=str(len(writers))))
            return create_loop(lambda step: writer.add_scalar(f"step{step}", 1, step))

        checkpoint = interrupt(main)
        writers[0].close()
        finish(start(main).load(3, checkpoint))
        writers[1].close()
        events = b"".join(path.read_bytes() for path in pathlib.Path("output").iterdir())
        assert [events.count(b"step%d" % step) for step in range(8)] == [1] * 8

    @pytest.mark.needs("tensorboard")
    def test_tensorboard_may_start_a_writer_for_each_curve_in_a_step(self):
        from torch.utils.tensorboard import SummaryWriter

        writer = SummaryWriter("output")
        finish(start(lambda: create_loop(lambda step: writer.add_scalars("curve", {"a": 1}, step))).train(3))
        writer.close()
        assert [path.read_bytes().count(b"curve") for path in pathlib.Path("output/curve_a").iterdir()] == [8]

    @pytest.mark.needs("tensorboard")
    def test_tensorboard_gets_the_events_of_a_killed_step_once(self):
        from torch.utils.tensorboard import SummaryWriter

        writer = SummaryWriter("killed")

        def main():
            return create_loop(lambda step: writer.add_scalar(f"step{step}", 1, step))

        checkpoint = interrupt(main)
        writer.add_scalar("step6", 1, 6)
        writer.flush()
        finish(start(main).load(3, checkpoint))
        writer.close()
        [events] = pathlib.Path("killed").iterdir()
        assert [events.read_bytes().count(b"step%d" % step) for step in range(8)] == [1] * 8

    @pytest.mark.parametrize("is_within_step", [False, True])
    def test_a_shared_log_is_named_if_it_may_get_the_lines_of_a_killed_step_again(self, is_within_step, capfd):
        def main():
            return create_loop(lambda step: append("log", step))

        write("log", "")
        checkpoint = interrupt(main)
        if is_within_step:
            append("log", 6)
        start(main).load(3, checkpoint)
        assert ("may get some lines twice" in capfd.readouterr().err) == is_within_step

    def test_a_log_may_be_synced_and_opened_again(self):
        def main():
            log = open("log", "w")  # noqa: SIM115

            def body(step):
                log.write(f"{step} ")
                os.fsync(log.fileno())

            def validate():
                nonlocal log
                log.close()
                log = open("log", "a")  # noqa: SIM115

            return create_loop(body, validate)

        trial = start(main).train(5)
        checkpoint = trial.save()
        trial.train(9)
        finish(start(main).load(5, checkpoint), steps=12)
        assert read("log").split() == [str(step) for step in range(12)]

    @pytest.mark.slow
    @pytest.mark.needs("lightning")
    def test_a_logger_that_would_empty_its_file_after_a_resume_is_refused_until_main_prepares_it(self):
        from lightning.fabric.loggers import CSVLogger

        def main(is_prepared=False):
            logger = CSVLogger("output", version=0, flush_logs_every_n_steps=2)
            if is_prepared:
                _ = logger.experiment
            return create_loop(lambda step: logger.log_metrics({"number": step}, step))

        with pytest.raises(StepError, match=r"earlier lines of .*metrics\.csv"):
            start(main, "1").train(9)
        shutil.rmtree("output")

        settings = {"arguments": {"is_prepared": True}}
        checkpoint = start(main, **settings).train(5).save()
        finish(start(main, **settings).load(5, checkpoint))
        assert read("output/lightning_logs/version_0/metrics.csv").split()[1:] == [f"{at},{at}" for at in range(8)]

    def test_a_read_of_what_an_extension_has_written_in_a_lost_step_is_refused(self):
        def body(step):
            if step == 4 and os.path.exists("scores"):
                read("scores")
            elif step == 5:
                time.sleep(0.02)  # file times are coarse
                markers.append("scores", "1")

        checkpoint = interrupt(lambda: create_loop(body))
        with pytest.raises(StepError, match="scores"):
            finish(start(lambda: create_loop(body)).load(3, checkpoint))


class TestOtherTrials:
    @pytest.mark.parametrize("has_paused", [False, True])
    def test_a_read_of_a_replaced_file_is_refused(self, has_paused):
        def main(name="own"):
            return create_loop(lambda step: write("best", name) if step == 0 else step == 5 and read("best"))

        trial = start(main).train(3)
        checkpoint = trial.save()
        if has_paused:
            trial.worker.cleanup.close()
        finish(start(main, "1", arguments={"name": "other"}))
        with pytest.raises(StepError, match="reads best"):
            finish(start(main).load(3, checkpoint) if has_paused else trial)

    def test_equal_bytes_may_be_read(self):
        def main():
            return create_loop(lambda step: write("stats", 1) if step == 0 else read("stats"))

        trial = start(main).train(3)
        finish(start(main, "1"))
        assert finish(trial).step == 8

    def test_a_step_adds_its_row_to_the_real_table_that_the_setup_has_read(self):
        def main():
            table = json.loads(read("table.json"))
            return create_loop(lambda step: write("table.json", json.dumps(table | {"own": step})))

        write("table.json", '{"baseline": 1}')
        finish(start(storing_reads(main)))
        assert json.loads(subprocess.check_output(["cat", "table.json"])) == {"baseline": 1, "own": 7}

    def test_no_extra_call_counts_in_a_file_that_the_setup_has_read(self):
        def main():
            read("count")
            return create_loop(lambda step: write("count", int(read("count")) + 1))

        write("count", 0)
        finish(start(storing_reads(main)))
        assert subprocess.check_output(["cat", "count"]) == b"8"


class TestCaches:
    @staticmethod
    def create_main(generator=None):
        def main():
            if not os.path.exists("split"):
                write("split", torch.randperm(4, generator=generator))
                write("sizes", 4)
                append("log", "split")
            read("split")
            read("sizes")
            return create_loop(str)

        return main

    def test_a_check_refuses_one_that_has_used_up_random_numbers_but_keeps_it_for_the_next_call(self):
        with pytest.raises(StepError, match="cache split"):
            visit(self.create_main(), "check")
        filled = read("split")
        visit(self.create_main(), "check")
        assert read("split") == filled

    @pytest.mark.parametrize("settings", [{"is_exact": False}, {"rules": 1}])
    def test_an_inexact_trial_and_a_stored_sweep_may_have_such_a_cache(self, settings):
        visit(self.create_main(), "check", **settings)
        assert os.path.exists("split")

    def test_the_files_that_are_written_with_one_stay_with_it(self):
        main = self.create_main(torch.Generator())
        visit(main, "check")
        assert sorted(os.listdir()) == ["sizes", "split"]

    def test_a_repeated_setup_finds_those_files_too(self):
        assert finish(resume(self.create_main(torch.Generator()))).step == 8


class TestRepeatedSetups:
    @pytest.mark.parametrize(
        "prepare",
        [
            lambda: os.mkdir("output"),
            lambda: (shutil.rmtree("output", ignore_errors=True), os.mkdir("output")),
            lambda: (os.makedirs("output", exist_ok=True), os.rmdir("output"), os.mkdir("output")),
            lambda: os.system("rm -rf output && mkdir output"),
            lambda: subprocess.run(["mkdir", "output"], check=True, capture_output=True),
        ],
    )
    def test_it_neither_trips_over_the_outputs_nor_deletes_them(self, prepare):
        def main():
            prepare()
            return create_loop(lambda step: write(f"output/{step}", step))

        finish(resume(main))
        visit(main)
        assert read_tree() == {f"output/{step}": str(step) for step in range(8)}

    @pytest.mark.parametrize(
        "choose",
        [lambda: f"output/run{len(glob.glob('output/*'))}", lambda: f"output/{time.time_ns()}/{time.time_ns()}"],
    )
    @pytest.mark.parametrize("is_early", [True, False])
    def test_a_numbered_or_dated_folder_stays_one(self, choose, is_early):
        def main():
            folder = choose()
            if is_early:
                os.makedirs(folder)
                append(f"{folder}/log", "header")

            def validate(epoch):
                os.makedirs(folder, exist_ok=True)
                append(f"{folder}/log", epoch)

            return create_loop(str, validate)

        finish(resume(main, saved=5, lost=9), steps=12)
        assert read_tree() == {f"{visit(main).folder}/log": "header " * is_early + "0 1 2 "}

    def test_a_folder_that_only_a_number_names_stays_one(self):
        def main():
            number = time.time_ns()
            os.makedirs(f"output/{number}")
            return create_loop(lambda step: append(f"output/{number}/log", step))

        finish(resume(main))
        assert list(read_tree().values()) == [ROTATED["output/log"]]

    def test_it_draws_the_same_numbers_as_the_first_one_which_has_filled_a_cache_with_some(self):
        def main():
            if not os.path.exists("split"):
                write("split", torch.randperm(4))
            read("split")
            noise = torch.rand(1).item()
            return create_loop(lambda step: append("log", noise))

        finish(resume(main))
        assert len(set(read("log").split())) == 1

    def test_it_may_enter_its_dated_folder_and_lock_a_file_there(self):
        project = os.getcwd()

        def main():
            folder = f"output/{time.time_ns()}"
            os.makedirs(folder)
            write(f"{folder}/run.lock", "")
            os.chdir(folder)
            append("log", "header")
            return create_loop(lambda step: append("log", step))

        checkpoint = interrupt(main)
        os.chdir(project)
        finish(start(main).load(3, checkpoint))
        os.chdir(project)
        visit(main)
        os.chdir(project)
        [folder] = glob.glob("output/*")
        assert read(f"{folder}/log") == "header " + ROTATED["output/log"]

    def test_no_command_and_no_output_enters_the_results(self):
        secret = uuid.uuid4().hex

        def main():
            os.system(f"mkdir output # {secret}")
            token = subprocess.check_output(["cat", "/proc/sys/kernel/random/uuid"], text=True)
            markers.append(".tokens", token)
            return create_loop(lambda step: write("output/last", step))

        finish(resume(main))
        tokens = read(".tokens").split()
        stored = b"".join(path.read_bytes() for path in pathlib.Path("results").rglob("*") if path.is_file())
        assert len(set(tokens)) == 2
        assert not [text for text in (secret, "mkdir", *tokens) if text.encode() in stored]

    def test_a_loaded_setup_registers_nothing_for_the_exit(self):
        def main():
            atexit.register(write, "final", "model")
            return create_loop(str)

        visit(lambda: create_loop(str))
        before = atexit._ncallbacks()
        visit(main)
        assert atexit._ncallbacks() == before


def test_a_loaded_setup_adds_no_line_to_a_log_of_the_caller(monkeypatch):
    logger = logging.getLogger("training")
    monkeypatch.setattr(logger, "handlers", [logging.FileHandler("log")])

    def main():
        logger.warning("setup")
        return create_loop(str)

    class Visit(Trial):
        def create_worker(self):
            return LocalWorker()

    Visit(main).worker.cleanup.close()
    logger.warning("caller")
    logger.handlers[0].close()
    assert read("log") == "caller\n"


def test_a_loaded_setup_keeps_its_wrapper_of_stdout_which_would_close_the_real_one():
    closed = []

    class Tee:
        def __del__(self):
            closed.append(True)

    with preserve_process("cpu"):
        sys.stdout = Tee()
    assert not closed


def test_an_object_that_the_first_validation_leaves_fails_at_once():
    def main():
        writer = None

        def validate(epoch):
            nonlocal writer
            writer = writer or csv.DictWriter(sys.stdout, ["epoch"])
            writer.writerow({"epoch": epoch})

        return create_loop(str, validate)

    with pytest.raises(StepError, match="step 4: .* writer"):
        Trial(main).train(4)


@pytest.mark.long
def test_a_script_that_is_killed_with_its_server_and_run_again_writes_each_line_once(monkeypatch):
    monkeypatch.setenv("PYTHONPATH", os.path.dirname(__file__), prepend=os.pathsep)
    pathlib.Path("train.py").write_text(WAITING_SCRIPT)
    pathlib.Path("wait").touch()
    with subprocess.Popen([sys.executable, "train.py"]):
        workspace.wait_until("the step waits", lambda: not os.path.exists("wait"))
        workspace.wait_until("all have ended", lambda: workspace.kill_marked(os.environ[workspace.MARK]) == 0)

    subprocess.run([sys.executable, "train.py"], check=True, timeout=600)
    assert pathlib.Path("log").read_text().split() == [str(step) for step in range(15)]


def save_in_numbered_folder():
    folder = f"output/run{len(glob.glob('output/*'))}"
    os.makedirs(folder)
    return create_loop(lambda step: write(f"{folder}/last", step))


@pytest.mark.long
def test_a_trial_from_a_server_loads_with_the_name_of_its_folder(server):
    trial = divco.run(save_in_numbered_folder, steps=3, server=server)[0]
    assert (trial.load().folder, read_tree()) == ("output/run0", {"output/run0/last": "2"})


def keep_last_file():
    shutil.rmtree("output", ignore_errors=True)
    os.makedirs("output")
    model = torch.nn.Linear(4, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    atexit.register(append, "exits", "trained")

    def train_step(x, step):
        loss = model(x).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        for old in pathlib.Path("output").iterdir():
            old.unlink()
        write(f"output/{step + 1}.pt", step)
        return loss

    return divco.Loop(train_step, torch.utils.data.DataLoader(torch.eye(4), 2))


@pytest.mark.long
def test_the_last_file_survives_the_end_a_load_and_a_recomputation():
    trial = divco.run(keep_last_file, steps=7, checkpoint={"every": 100}, devices="cpu:1")[0]
    saved = read_tree()
    assert list(saved) == ["output/7.pt"]
    trial.load()
    assert read_tree() == saved
    trial.load(at_step=3)
    assert (read_tree(), read("exits")) == (saved, "trained ")


@pytest.mark.long
@pytest.mark.needs("wandb")
def test_wandb_gets_each_step_once(monkeypatch):
    monkeypatch.setenv("WANDB_ERROR_REPORTING", "false")
    import wandb

    def main():
        model = torch.nn.Linear(1, 1)

        def train_step(batch, step):
            wandb.log({f"step {step}": 1})
            return model(batch).sum()

        return divco.Loop(train_step, torch.utils.data.DataLoader(torch.ones(8, 1)))

    try:
        with wandb.init(mode="offline") as run:
            Trial(main).train(5).save()
            assert run.step == 5
            assert sorted(key for key in dict(run.summary) if key[0] != "_") == [f"step {step}" for step in range(5)]
    finally:
        wandb.teardown()
