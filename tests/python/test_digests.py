"""Tests the digest of the files that `divco.Data(files=...)` names. Only files that are some seconds old are cached."""

import os
import pathlib
import shutil
import time
import types
from unittest import mock

import pytest
from divco._bundle import digests

FIRST = pathlib.Path("data/first.txt")
SECOND = pathlib.Path("data/inner/second.txt")


@pytest.fixture(autouse=True)
def files(folder):
    SECOND.parent.mkdir(parents=True)
    FIRST.write_text("1234")
    SECOND.write_text("5678")


def hash_at(now, root="data"):
    with mock.patch.object(digests, "time", types.SimpleNamespace(time=lambda: now)):
        return digests.hash_declared_files([root])


def hash_tomorrow(root="data"):
    return hash_at(time.time() + 24 * 3600, root)


def overwrite(file):
    """Keeps the file's size and its inode. The kernel's clock for files only ticks every few milliseconds."""
    before = file.stat().st_ctime
    while file.stat().st_ctime == before:
        file.write_text("0000")


def overwrite_and_backdate(file):
    before = file.stat()
    overwrite(file)
    os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))


def replace(file):
    pathlib.Path("new").write_text("0000")
    os.replace("new", file)


def append(file):
    file.write_text(file.read_text() + "0")


def rename(file):
    file.rename(file.with_suffix(".csv"))


def add_neighbour(file):
    file.with_suffix(".csv").touch()


def delete(file):
    file.unlink()


class TestDeclaredFiles:
    @pytest.mark.parametrize("file", [FIRST, SECOND], ids=str)
    @pytest.mark.parametrize(
        "change", [overwrite, overwrite_and_backdate, replace, append, rename, add_neighbour, delete]
    )
    def test_any_change_of_old_files_changes_it(self, change, file):
        before = hash_tomorrow()
        change(file)
        assert hash_tomorrow() != before

    def test_old_files_are_read_once(self):
        before = hash_tomorrow()
        with mock.patch.object(digests, "hash_stream", side_effect=AssertionError):
            assert hash_tomorrow() == before

    def test_a_fresh_file_is_read_again_because_an_edit_could_keep_its_time(self):
        now = SECOND.stat().st_ctime + 1
        hash_at(now)
        with mock.patch.object(digests, "hash_stream", wraps=digests.hash_stream) as read:
            hash_at(now)
        assert read.called

    def test_places_times_and_hidden_files_do_not_count(self):
        shutil.copytree("data", "copy", copy_function=shutil.copy)
        pathlib.Path("copy/.hidden").touch()
        assert hash_tomorrow("copy") == hash_tomorrow()

    def test_a_damaged_cache_is_ignored(self):
        before = hash_tomorrow()
        [cached] = pathlib.Path("cache/digests").iterdir()
        cached.write_text('"cut')
        assert hash_tomorrow() == before
