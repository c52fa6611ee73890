"""Tests which of the files that a step reads are its own."""

import io
import os
import pathlib
import shutil
import subprocess
import types

import pytest
import torch
from divco._bundle import environment, reads
from divco._core.errors import MissingError


def extend_list(file):
    file.write_text(file.read_text() + "more")


def write_back(file):
    file.write_text(file.read_text())


def list_with_program(file):
    subprocess.run(f"seq 3 > {file}", shell=True, check=True)
    file.read_text()


def extend_tensors(file):
    torch.save(torch.ones(len(file.read_bytes())), file)


@pytest.mark.parametrize(
    ("use", "is_own"), [(extend_list, True), (list_with_program, True), (extend_tensors, True), (write_back, False)]
)
def test_a_file_that_the_step_changes_is_no_input(use, is_own):
    file = pathlib.Path("cache")
    file.write_text("first")
    watched = reads.Reads(str(pathlib.Path.cwd()))
    watched._began -= 2  # file times are coarser than the clock
    with watched.watch():
        use(file)
    [read] = [one for one in watched.list_all() if one["name"] == "cache"]
    assert (read["digest"] == reads.WRITTEN) == is_own


TRACKER = """
import pathlib, subprocess

def read_port(file):
    return pathlib.Path(file).read_text()

def start(file):
    subprocess.run(f"echo $$ > {file}", shell=True, check=True)
    return read_port(file)
"""


class TestLibraries:
    @pytest.fixture
    def tracker(self, folder):
        """A library whose service writes its port into a file."""
        library = {"__name__": "tracker"}
        exec(compile(TRACKER, str(folder / "site-packages/tracker.py"), "exec"), library)
        return types.SimpleNamespace(**library)

    @staticmethod
    def watch(use):
        """Returns the names of the files that count as inputs. The folder project is the user's."""
        os.mkdir("project")
        for name in ("port", "project/config"):
            pathlib.Path(name).write_text("old")
            os.utime(name, (0, 0))
        watched = reads.Reads(os.path.abspath("project"))
        watched._began -= 2  # file times are coarser than the clock
        with watched.watch():
            use()
        return [os.path.basename(one["name"]) for one in watched.list_all() if one["digest"] != reads.WRITTEN]

    @pytest.mark.parametrize("file", ["port", "project/port"])
    def test_the_file_of_a_service_is_no_input(self, tracker, file):
        assert self.watch(lambda: tracker.start(file)) == []

    def test_nor_is_a_temporary_file_that_an_earlier_service_has_left(self, tracker):
        assert self.watch(lambda: (tracker.read_port("port"), tracker.start("port"))) == []

    def test_a_config_stays_an_input_if_it_is_edited_beside_a_service(self, tracker):
        assert self.watch(lambda: (tracker.read_port("project/config"), tracker.start("project/config"))) == ["config"]


def read_config():
    """Returns the inputs of a sweep's first trial."""
    pathlib.Path("config").write_text("old")
    first = reads.Reads(os.getcwd())
    with first.watch():
        pathlib.Path("config").read_text()
    return first.list_all()


def edit_config():
    subprocess.run("printf edited > config", shell=True, check=True)


def write(name, mode):
    with open(name, mode) as file:
        file.write("new")


WRITES = {
    "write": lambda: write("config", "w"),
    "append": lambda: write("config", "a"),
    "update": lambda: write("config", "r+"),
    "link": lambda: (os.symlink("config", "link"), write("link", "w")),
    "descriptor": lambda: write(os.open("config", os.O_WRONLY), "w"),
    "pathlib": lambda: pathlib.Path("config").write_text("new"),
    "replace": lambda: pathlib.Path("draft").replace("config"),
    "backup": lambda: (os.rename("config", "backup"), write("config", "x")),
    "remove": lambda: (os.remove("config"), write("config", "x")),
    "copy": lambda: shutil.copy2("draft", "config"),
    "move": lambda: shutil.move("draft", "config"),
}


@pytest.mark.parametrize("way", WRITES)
@pytest.mark.parametrize("is_first_trial", [True, False])
def test_a_step_only_writes_its_copy_of_a_stored_file(way, is_first_trial):
    write("draft", "w")
    known = read_config()
    edit_config()
    if is_first_trial:
        WRITES[way]()
    else:
        later = reads.Reads(os.getcwd())
        later.restore(known, refusals={})
        with later.watch():
            assert pathlib.Path("config").read_text() == "old"
            WRITES[way]()
        assert known[0] in later.list_all()
    assert pathlib.Path("config").read_text().endswith("new")
    assert subprocess.check_output(["cat", "config"]) == b"edited"


def test_a_write_that_cannot_go_to_the_copy_is_refused():
    read_config()
    with pytest.raises(PermissionError, match="config"):
        io.FileIO("config", "w")


def test_an_untrusted_file_is_never_used_and_only_refused_if_it_is_needed():
    forged = [read | {"text": "os.system"} for read in read_config()]
    reads.Reads(os.getcwd()).restore(forged, {"config": "untrusted"})
    write("config", "a")
    assert pathlib.Path("config").read_text() == "oldnew"
    edit_config()
    with pytest.raises(MissingError, match="untrusted"):
        reads.Reads(os.getcwd()).restore(forged, {"config": "untrusted"})


def test_a_small_number_is_no_password():
    assert not environment.is_secret("SECOND_PASS_START", "3")
    assert environment.is_secret("DB_PASS", "271828")
