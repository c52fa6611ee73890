"""Tests that extra calls leave the user's files as they were. test_resumed_files.py has setups and real steps."""

import concurrent.futures
import contextlib
import gzip
import logging
import os
import pathlib
import re
import shutil
import signal
import sqlite3
import subprocess
import tempfile
import threading

import markers
import numpy as np
import pytest
import torch
from divco._bundle.reads import Reads
from divco._child.files import store
from divco._child.files.trial_files import Seat, TrialFiles
from divco._child.process import scratch
from divco._core.errors import StepError
from stand_in import imitate_bundle

MODEL = pathlib.Path("output/model.npy")
LOG = pathlib.Path("output/logs/0")


def create_files(use="trial", token=None):
    return TrialFiles(imitate_bundle(torch.nn.Identity), None, use, [], None, Seat(0, token))


@contextlib.contextmanager
def other_trial():
    files = create_files()
    files.reach(0, meet=list)
    with files.stepping():
        yield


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
    "program": lambda: os.system("rm -r output/logs && echo new > output/model.npy && mkdir output/new"),
    "pool": lambda: concurrent.futures.ThreadPoolExecutor().submit(MODEL.write_text, "new").result(),
    "database": lambda: sqlite3.connect("output/log.db").execute("create table log (step)").close(),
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
def test_an_extra_call_sees_its_change_and_then_the_files_return(saved, change):
    with create_files().undoing():
        CHANGES[change]()
        assert read_tree() != saved
    assert read_tree() == saved
    assert os.listdir() == ["output"]


@pytest.mark.parametrize("change", CHANGES)
def test_a_loaded_setup_sees_its_change_but_touches_no_existing_file(saved, change):
    files = create_files("visit")
    with files.setting_up():
        CHANGES[change]()
        assert read_tree() != saved
    assert saved.items() <= read_tree().items()
    files.close()
    assert read_tree() == saved
    assert os.listdir() == ["output"]


@pytest.mark.parametrize("size", [10, 2 << 20])
def test_a_private_file_stays_private(saved, size):
    MODEL.write_bytes(bytes(size))
    MODEL.chmod(0o600)
    with create_files().undoing():
        MODEL.write_text("new")
        assert MODEL.stat().st_mode & 0o777 == 0o600
    assert (MODEL.stat().st_mode & 0o777, MODEL.stat().st_size) == (0o600, size)


def test_a_large_file_is_kept_without_a_copy(saved):
    MODEL.write_bytes(bytes(2 << 20))
    inode = MODEL.stat().st_ino
    with create_files().undoing():
        torch.save(1, MODEL)
        assert MODEL.stat().st_ino != inode
    assert MODEL.stat().st_ino == inode


def test_a_log_that_the_setup_keeps_open_gets_no_line_of_an_extra_call(saved):
    files = create_files()
    with files.setting_up():
        log = open(LOG, "a")  # noqa: SIM115
    with log:
        log.write("1")
        with files.undoing():
            log.write("extra")
        files.reach(0, meet=list)
        log.write("2")
    assert LOG.read_text() == "log12"


def test_a_first_setup_stays_although_a_faster_shard_has_begun_the_ledger(saved):
    files = create_files()
    with files.setting_up():
        MODEL.write_text("new")
    pathlib.Path("ledger").write_text('["journals", "from", 0]\n')
    with open("counts", "w+b") as counts, open("ledger", "r+b") as ledger:
        files.attach(counts.fileno(), ledger.fileno(), "trial", is_exact=True)
    files.reach(0, meet=lambda: pytest.fail("the faster shard doesn't wait"))
    assert MODEL.read_text() == "new"


@pytest.mark.parametrize("results", ["output", "output/logs"])
def test_a_setup_that_would_delete_the_results_is_refused(saved, results):
    files = TrialFiles(imitate_bundle(torch.nn.Identity), results, "trial", [], None, Seat(0, None))
    with pytest.raises(StepError, match=f"deletes output,.*/{results};"), files.setting_up():
        shutil.rmtree("output", ignore_errors=True)
    assert LOG.read_text() == "log"


@pytest.mark.parametrize(
    ("use", "delete"), [("trial", lambda: shutil.rmtree("results/old")), ("check", lambda: os.system("rm -r results"))]
)
def test_a_setup_that_deletes_a_sweep_is_refused_and_the_sweep_stays(use, delete):
    weights = pathlib.Path("results/old/weights")
    weights.parent.mkdir(parents=True)
    weights.write_bytes(bytes(2 << 20))
    weights.with_name("spec.yaml").touch()
    files = TrialFiles(imitate_bundle(torch.nn.Identity), "results", use, [], None, Seat(0, None))
    with pytest.raises(StepError, match="deletes .*results/old,"), files.setting_up():
        delete()
    files.close()
    assert weights.stat().st_size == 2 << 20


@pytest.mark.parametrize(("use", "given"), [("trial", "results"), ("check", "results"), ("visit", "results/sweep")])
def test_a_setup_finds_the_results_folder_as_it_would_be_without_divco(use, given):
    for folder in ("results/.divco", "results/sweep"):
        os.makedirs(folder)
    pathlib.Path("results/sweep/spec.yaml").touch()
    files = TrialFiles(imitate_bundle(torch.nn.Identity), given, use, [], None, Seat(0, None))
    with files.setting_up():
        assert (os.path.exists("results"), os.listdir()) == (False, [])
        os.mkdir("results")
        assert (os.path.exists("results"), os.listdir("results")) == (True, [])
        os.mkdir("results/000")
        assert [path.name for path in pathlib.Path("results").glob("*")] == ["000"]
        assert os.path.exists("results/sweep/spec.yaml")


def test_a_setup_that_would_move_the_results_is_refused(saved):
    files = TrialFiles(imitate_bundle(torch.nn.Identity), "output", "trial", [], None, Seat(0, None))
    with pytest.raises(StepError, match="moves or deletes output,"), files.setting_up():
        os.rename("output", "archived")


def test_a_check_leaves_nothing_of_a_new_folder_that_its_dataloader_workers_have_filled():
    files = create_files("check")
    with files.setting_up():
        os.mkdir("features")
    files.finish_setup(torch.nn.Identity())
    markers.append("features/0", "example")
    files.close()
    assert os.listdir() == []


def test_we_know_each_entry_that_the_server_puts_beside_the_sweeps():
    sources = pathlib.Path(__file__).parents[2] / "src/DivCo.Formats"
    layout, deletion = (next(sources.rglob(name)).read_text() for name in ("ResultsLayout.cs", "Deletion.cs"))
    names = re.findall(r'(?:Path\.Combine\(Root, |const string \w+ = )"([^"]+)"', layout + deletion)
    assert sorted(names) == sorted(store._OF_SERVER)


def test_what_a_server_writes_while_a_program_runs_is_not_undone():
    summary = pathlib.Path("results/running/sweep.json")
    summary.parent.mkdir(parents=True)
    summary.write_text("old")
    summary.with_name("spec.yaml").touch()
    files = TrialFiles(imitate_bundle(torch.nn.Identity), "results", "check", [], None, Seat(0, None))
    with files.setting_up():
        os.system("cd results && echo newer > running/sweep.json")
    files.close()
    assert summary.read_text() == "newer\n"


def test_an_archive_that_the_setup_keeps_open_is_refused(saved):
    files = create_files()
    with files.setting_up():
        archive = gzip.open("output/log.gz", "wt")  # noqa: SIM115
    with archive, pytest.raises(StepError, match="log.gz"), files.undoing():
        pass


def test_a_map_from_the_setup_may_be_read_but_not_changed(saved):
    os.utime(MODEL, (0, 0))
    files = create_files()
    with files.setting_up():
        table = np.memmap(MODEL)
    with files.undoing():
        assert table[0] == ord("t")
    with pytest.raises(StepError, match=MODEL.name), files.undoing():
        table[0] += 1


@pytest.mark.parametrize("name", [LOG, "output/logs/new"])
def test_a_logger_that_an_extra_call_has_opened_reaches_the_real_file_afterwards(saved, name):
    handler = logging.FileHandler(name, delay=True)
    files = create_files()
    handler._builtin_open = open  # as if the setup had created it
    with files.undoing():
        handler.emit(logging.makeLogRecord({"msg": "extra"}))
    handler.emit(logging.makeLogRecord({"msg": "real"}))
    handler.close()
    assert pathlib.Path(name).read_text().removeprefix("log") == "real\n"


def test_the_line_of_another_trial_survives_an_extra_call(saved):
    with create_files().undoing():
        append("extra")
        with other_trial():
            append("real")
    assert LOG.read_text() == "logreal"


def test_the_file_and_the_folder_of_another_trial_survive_an_extra_call(saved):
    with create_files().undoing():
        MODEL.write_text("extra")
        os.makedirs("output/samples")
        with other_trial():
            MODEL.write_text("real")
            os.makedirs("output/samples", exist_ok=True)
    assert (MODEL.read_text(), os.path.isdir("output/samples")) == ("real", True)


def test_loading_leaves_its_download_but_not_the_folder_of_its_logs():
    files = create_files("visit")
    with files.setting_up():
        assert not os.path.exists("data/file")
        for folder in ("data", "run"):
            os.mkdir(folder)
            pathlib.Path(folder, "file").write_text("text")
            pathlib.Path(folder, "file").read_text()
    files.close()
    assert (os.listdir(), os.listdir("data")) == (["data"], ["file"])


def test_a_log_that_only_divco_has_read_is_no_cache():
    files = create_files("visit")
    reads = Reads(os.getcwd())
    with files.setting_up():
        with reads.watch():
            assert not os.path.exists("log")
            append("header", "log")
        with reads.watch(is_data=True):
            pass
    files.close()
    assert os.listdir() == []


def test_outputs_survive_a_program_that_does_not_name_them(saved):
    pathlib.Path("clean.sh").write_text("rm -r output")
    files = create_files("visit")
    with files.setting_up():
        subprocess.run(["sh", "clean.sh"], check=True)
        os.mkdir("output")
    files.close()
    assert read_tree() == saved


def test_a_failed_rehearsal_leaves_its_new_files(saved):
    with contextlib.suppress(ZeroDivisionError), create_files().undoing():
        torch.save(1, "output/bad_batch.pt")
        raise ZeroDivisionError
    assert os.path.exists("output/bad_batch.pt")


def test_no_file_returns_to_a_scratch_folder_that_the_server_has_deleted(saved, monkeypatch):
    monkeypatch.setattr(scratch, "_folder", None)
    monkeypatch.setattr(tempfile, "tempdir", None)
    monkeypatch.setattr(os, "environ", os.environ.copy())
    scratch.enter("output")
    with create_files().undoing():
        MODEL.write_text("new")
        subprocess.run(["rm", "-r", os.path.abspath("output") + "/logs", MODEL], check=True)
    assert not MODEL.exists()


def test_a_thread_that_outlasts_its_extra_call_changes_nothing(saved):
    may_write = threading.Event()
    with create_files().undoing():
        thread = threading.Thread(target=lambda: may_write.wait(60) and clear())
        thread.start()
    may_write.set()
    thread.join()
    assert read_tree() == saved


def test_the_last_shard_undoes_what_all_have_written(saved):
    with create_files(token="trial").undoing():
        MODEL.write_text("shard 0")
        with create_files(token="trial").undoing():
            MODEL.write_text("shard 1")
        assert MODEL.read_text() == "shard 1"
    assert read_tree() == saved


def test_the_next_worker_undoes_a_killed_call_and_names_what_it_puts_aside(saved, capfd):
    if not (worker := os.fork()):
        try:
            with create_files().undoing():
                clear()
                os.kill(os.getpid(), signal.SIGKILL)
        finally:
            os._exit(1)
    os.waitpid(worker, 0)
    MODEL.write_text("edited")
    create_files()
    assert read_tree() == saved
    [kept] = pathlib.Path().glob(f"divco-kept-*/{MODEL.name}")
    assert kept.read_text() == "edited"
    assert str(kept) in capfd.readouterr().err
