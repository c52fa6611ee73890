"""Tests which files of /dev/shm divco deletes. test_nccl.py has whole runs."""

import mmap
import sys

import workspace
from divco._child.process import shared_memory

FORKS_AND_DIES = """
import glob, os, torch
from divco._core import openmp
openmp.unregister()
if os.fork():
    os.wait()
torch.set_num_threads(2)
print(*glob.glob(f"/dev/shm/*_{os.getpid()}_{os.getuid()}"), end="", flush=True)
os._exit(0)
"""


def test_only_buffers_of_nccl_that_nobody_has_are_deleted(folder, monkeypatch):
    monkeypatch.setattr(shared_memory, "FOLDER", folder)
    kept = ["nccl-opened", "nccl-mapped", "nccl-public", "nccl-other-name"]
    for name in ["nccl-a1B2c3", *kept]:
        (folder / name).write_bytes(b"buffer")
        (folder / name).chmod(0o644 if name == "nccl-public" else 0o600)
    with open("nccl-mapped", "r+b") as file:
        mapping = mmap.mmap(file.fileno(), 0)

    with mapping, open("nccl-opened", "rb"):
        shared_memory.delete_abandoned_buffers()
    assert {path.name for path in folder.glob("nccl-*")} == set(kept)


def test_neither_a_process_nor_its_fork_has_a_file_of_openmp():
    assert workspace.check_output([sys.executable, "-c", FORKS_AND_DIES]) == b""
