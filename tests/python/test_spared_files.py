"""Tests that an extra call leaves the user's files as they were."""

import concurrent.futures
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
from os import remove

import divco
import numpy as np
import pytest
import torch
from divco._child.checks.spared_files import sparing_files
from divco._child.process import scratch

MODEL = pathlib.Path("output/model.npy")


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
        assert not saved.items() <= read_tree().items()
    after = read_tree()
    after.pop("output/older", None)
    assert after == saved
    assert not os.path.exists(".divco-spared")


def test_a_file_that_an_earlier_block_of_a_recomputation_has_created_does_not_return(saved):
    created = set()
    with sparing_files(created):
        torch.save(1, "output/1.pt")
    with sparing_files(created):
        os.remove("output/1.pt")
    assert read_tree() == saved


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


def test_two_shards_may_write_the_same_file(saved):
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


def test_a_kill_loses_no_file(saved, capfd):
    if not (worker := os.fork()):
        with sparing_files():
            try:
                clear()
            finally:
                os.kill(os.getpid(), signal.SIGKILL)
    os.waitpid(worker, 0)
    with sparing_files():
        pass
    [kept] = pathlib.Path().glob("divco-kept-*")
    assert kept.name in capfd.readouterr().err
    assert [file.read_text() for file in kept.rglob(MODEL.name)] == ["trained"]
    assert read_tree() == saved | {str(MODEL): b"new"}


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
    assert saved.items() <= read_tree().items()
