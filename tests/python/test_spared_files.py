"""Tests that extra calls and repeated setups leave the user's files as they were."""

import concurrent.futures
import contextlib
import gzip
import logging
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import time
from os import remove

import divco
import numpy as np
import pytest
import torch
from divco._child.files import journal, sparing
from divco._child.files.sparing import sparing_files
from divco._child.process import scratch
from stand_in import Trial

pytestmark = pytest.mark.usefixtures("no_generators_of_libraries")

MODEL = pathlib.Path("output/model.npy")
LOG = pathlib.Path("output/logs/0")


def append(line, path=LOG):
    with open(path, "a") as file:
        file.write(line)


def edit():
    with open(MODEL, "r+") as file:
        file.write("new")


def save_in_new_folder():
    os.makedirs("output/new/deep")
    torch.save(1, "output/new/deep/unfinished")
    os.rename("output/new", "output/newer")


def append_and_rotate():
    append("more")
    LOG.rename("output/logs/1")
    assert pathlib.Path("output/logs/1").read_text() == "logmore"


def clear():
    shutil.rmtree("output")
    os.makedirs("output")
    MODEL.write_text("new")


def rotate():
    MODEL.rename("output/older")
    MODEL.write_text("new")
    pathlib.Path("output/older").write_text("newer")


def replace():
    torch.save(1, "output/unfinished")
    os.replace("output/unfinished", MODEL)


def link_anew():
    os.unlink("output/latest")
    os.symlink("other", "output/latest")


CHANGES = {
    "write": lambda: MODEL.write_text("new"),
    "write through a link": lambda: pathlib.Path("output/latest").write_text("new"),
    "numpy": lambda: np.save(MODEL, np.ones(1)),
    "torch": lambda: torch.save(1, MODEL),
    "TorchScript": lambda: torch.jit.save(torch.jit.script(torch.nn.Identity()), MODEL),
    "copy": lambda: shutil.copy("output/logs/0", MODEL),
    "truncate": lambda: os.truncate(MODEL, 1),
    "imported remove": lambda: remove(MODEL),
    "unlink": MODEL.unlink,
    "move a folder": lambda: shutil.move("output", "backup"),
    "clear": clear,
    "rotate": rotate,
    "replace": replace,
    "link anew": link_anew,
    "new link": lambda: os.symlink("logs", "output/link"),
    "new folder": save_in_new_folder,
    "append": lambda: append("more"),
    "append to a new file": lambda: append("first", "output/logs/1"),
    "append and rotate": append_and_rotate,
    "edit": edit,
}


def read_tree():
    def read(path):
        if path.is_symlink():
            return os.readlink(path)
        return None if path.is_dir() else path.read_bytes()

    return {str(path): read(path) for path in pathlib.Path("output").rglob("*")}


@pytest.fixture
def saved(folder):
    os.makedirs("output/logs")
    os.makedirs("output/empty")
    pathlib.Path("output/logs/0").write_text("log")
    MODEL.write_text("trained")
    os.symlink(MODEL.name, "output/latest")
    return read_tree()


@pytest.mark.parametrize("change", CHANGES)
def test_the_code_sees_its_change_and_then_the_files_return(saved, change):
    with sparing_files():
        CHANGES[change]()
        assert read_tree() != saved
    assert read_tree() == saved
    assert not os.path.exists(".divco-spared")


def test_a_log_that_is_open_already_gets_no_line_and_an_archive_stays_valid(saved):
    with open(LOG, "a") as log, gzip.open("output/log.gz", "wt") as archive:
        log.write("1")
        with sparing_files():
            log.write("extra")
            print("extra", file=archive, flush=True)
        log.write("2")
    assert LOG.read_text() == "log12"
    assert gzip.decompress(pathlib.Path("output/log.gz").read_bytes()) == b"extra\n"


def test_an_earlier_log_that_the_setup_keeps_open_gets_no_line_of_an_extra_call(saved):
    setup = sparing.Setup()
    with setup.running():
        log = open(LOG, "a")  # noqa: SIM115
    with log:
        log.write("1")
        with sparing_files():
            log.write("extra")
        setup.accept()
        log.write("2")
    assert LOG.read_text() == "log12"


@pytest.mark.parametrize("name", [LOG, "output/logs/new"])
def test_a_logger_that_an_extra_call_has_opened_reaches_the_real_file_afterwards(saved, name):
    with sparing.Setup().running():
        handler = logging.FileHandler(name, delay=True)
    with sparing_files():
        handler.emit(logging.makeLogRecord({"msg": "extra"}))
    handler.emit(logging.makeLogRecord({"msg": "real"}))
    handler.close()
    assert pathlib.Path(name).read_text().removeprefix("log") == "real\n"


@pytest.mark.parametrize("change", [lambda path: append("extra", path), lambda path: path.write_text("extra")])
@pytest.mark.parametrize("name", ["0", "new"])
def test_the_line_of_another_trial_survives_an_extra_call_that_writes_its_file(saved, change, name):
    sparing.enter_project(os.getcwd(), token=None)
    path = LOG.with_name(name)
    with sparing_files(), concurrent.futures.ThreadPoolExecutor() as other_trial:
        change(path)
        other_trial.submit(append, "real", path).result()
    assert path.read_text() == {"0": "logreal", "new": "real"}[name]


def test_a_folder_that_another_trial_asks_for_stays(saved):
    sparing.enter_project(os.getcwd(), token=None)
    with sparing_files(), concurrent.futures.ThreadPoolExecutor() as other_trial:
        os.makedirs("output/samples")
        other_trial.submit(os.makedirs, "output/samples", exist_ok=True).result()
    assert os.path.isdir("output/samples")


def test_loading_leaves_its_download_but_not_the_folder_of_its_logs(saved):
    with sparing_files(journal.VISIT):
        for folder in ("data", "run"):
            os.mkdir(folder)
            pathlib.Path(folder, "file").write_text("text")
        pathlib.Path("data/file").read_text()
    assert (os.listdir("data"), os.path.exists("run")) == (["file"], False)


def test_a_failed_rehearsal_leaves_its_new_files(saved):
    with contextlib.suppress(ZeroDivisionError), sparing_files():
        torch.save(1, "output/bad_batch.pt")
        raise ZeroDivisionError
    assert os.path.exists("output/bad_batch.pt")


def test_no_file_returns_to_a_scratch_folder_that_the_server_has_deleted(saved, monkeypatch):
    monkeypatch.setattr(scratch, "_folder", None)
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.setattr(os, "environ", os.environ.copy())
    scratch.enter("output")
    with sparing_files():
        MODEL.write_text("new")
        subprocess.run(["rm", "-r", "output"], check=True)
    assert not os.path.exists("output")


def test_the_write_of_another_thread_stays(saved):
    with sparing_files(), concurrent.futures.ThreadPoolExecutor() as pool:
        pool.submit(MODEL.write_text, "real").result()
    assert MODEL.read_text() == "real"


@pytest.mark.parametrize("token", ["one trial", None])
def test_two_shards_or_trials_may_write_the_same_file(saved, token):
    sparing.enter_project(os.getcwd(), token)
    has_written, tell_written = os.pipe()
    may_end, tell_end = os.pipe()
    with sparing_files():
        MODEL.write_text("shard 0")
        if not (shard := os.fork()):
            try:
                with sparing_files():
                    MODEL.write_text("shard 1")
                    os.write(tell_written, b".")
                    os.read(may_end, 1)
            finally:
                os._exit(0)
        os.close(tell_written)
        assert os.read(has_written, 1)
    os.write(tell_end, b".")
    os.waitpid(shard, 0)
    assert read_tree() == saved


def kill_while_clearing():
    if not (worker := os.fork()):
        with sparing_files():
            try:
                clear()
            finally:
                os.kill(os.getpid(), signal.SIGKILL)
    os.waitpid(worker, 0)


def test_the_files_return_after_a_kill(saved):
    kill_while_clearing()
    end = time.monotonic() + 60
    while os.path.exists(journal.FOLDER) and time.monotonic() < end:
        time.sleep(0.01)
    assert read_tree() == saved


def test_a_crash_of_the_machine_loses_no_file(saved, capfd, monkeypatch):
    monkeypatch.setattr("sys.executable", "/missing/python")  # so there is no janitor
    kill_while_clearing()
    with sparing_files():
        pass
    [kept] = pathlib.Path().glob("divco-kept-*")
    assert kept.name in capfd.readouterr().err
    assert [file.read_text() for file in kept.rglob(MODEL.name)] == ["trained"]
    assert read_tree() == saved | {str(MODEL): b"new"}


def log_and_prune():
    """Has each common way to log, and keeps its newest checkpoint beside the one that it saves."""
    shutil.rmtree("output", ignore_errors=True)
    os.makedirs("output")
    held = open("output/held", "w", buffering=1)  # noqa: SIM115
    pathlib.Path("output/epochs").write_text("header ")
    append("start ", "history")
    model = torch.nn.Linear(4, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)

    def train_step(x, step):
        model(x).square().mean().backward()
        optimizer.step()
        print(step, file=held)
        append(f"{step} ", "history")
        if step % 4 == 0:
            for old in sorted(pathlib.Path("output").glob("checkpoint-*"))[:-1]:
                shutil.rmtree(old)
            os.mkdir(f"output/checkpoint-{step:02}")
            pathlib.Path(f"output/checkpoint-{step:02}/step").write_text(str(step))

    def validate(epoch):
        append(f"{epoch} ", "output/epochs")

    return divco.Loop(train_step, torch.utils.data.DataLoader(torch.eye(4), 1), validate=validate)


class TestTrials:
    @pytest.fixture
    def expected(self):
        """The files of the script itself, after ten steps."""
        loop = log_and_prune()
        for step in range(10):
            loop.train_step(torch.ones(1, 4), step)
            if step % 4 == 3:
                loop.validate(step // 4)
        files = self.read()
        shutil.rmtree("output")
        os.remove("history")
        return files

    def read(self):
        return read_tree(), pathlib.Path("history").read_text(), sorted(os.listdir("output"))

    def test_no_check_leaves_a_trace(self, expected):
        trial = Trial(log_and_prune).train(8)
        trial.save()
        trial.train(10).validate()
        assert self.read() == expected
        assert expected[2] == ["checkpoint-04", "checkpoint-08", "epochs", "held"]

    def test_the_setup_of_a_resumed_trial_empties_nothing(self, expected):
        checkpoint = Trial(log_and_prune).train(6).save()
        Trial(log_and_prune).load(6, checkpoint).train(10)
        assert self.read() == expected
        assert not os.path.exists(journal.FOLDER)

    def test_the_setup_of_a_new_training_clears_what_the_script_clears(self, expected):
        Trial(log_and_prune).train(6)
        Trial(log_and_prune).train(10)
        assert read_tree() == expected[0]


def keep_last_file():
    shutil.rmtree("output", ignore_errors=True)
    os.makedirs("output")
    model = torch.nn.Linear(4, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)

    def train_step(x, step):
        loss = model(x).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        for old in pathlib.Path("output").iterdir():
            old.unlink()
        torch.save(model.state_dict(), f"output/{step + 1}.pt")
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
    assert read_tree() == saved
