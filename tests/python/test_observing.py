"""Changes a project between two calls or two trials, and tests what divco observes, and what a child then gets."""

import json
import os
import shutil
from operator import methodcaller

import divco
import pytest
import torch
from divco._core.errors import StepError
from divco._program import call
from divco._state import object_graph
from observed_project import Project, read_bundle, write_step

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("ignore:.*use of fork:DeprecationWarning")]

ROWS = "the examples of the data"
HELD = "the data in memory"
VALUES = "the values in the data"
LIBRARY = "../site-packages/mylib/__init__.py"
METADATA = "../site-packages/mylib-1.dist-info/METADATA"
FUNCTIONS = "def loss(x): return x.abs()\ndef plot(): return 1\n"
CONFIG = {"construct": "G.value = json.load(open('c.json'))"}
FOLDER = {"data": "Rows(200, 'data', {'log_dir': 'logs'})"}
UTILS = {"top": "import utils", "loss": "utils.loss(output)"}
SECRET = "made-up-value-123"


def edit(old, new, file="model.py"):
    return methodcaller("edit", file, old, new)


def write(file, content):
    return methodcaller("write", file, content)


def export(**variables):
    return lambda project: project.variables.update(variables)


def stage(project):
    project.variables["SCRATCH"] = str(shutil.move(project.folder / "data", project.folder.parent / "job2"))


def passing(rows):
    """Returns the parts of a loop whose data go to divco.run."""
    return {"top": f"rows = {rows}", "data": "None"}


def keep(project):
    """Changes nothing."""


@pytest.fixture
def project(folder):
    project = Project(folder)
    project.write_rows("data")
    project.variables = {"SCRATCH": f"{project.folder}/data", "HF_TOKEN": SECRET}
    for file in ("c.json", "configs/a.json", "configs/b.json", "logs/a.log"):
        project.write(file, "1")
    project.write("w.pt", torch.ones(4))
    project.write("utils.py", f"import mylib\n{FUNCTIONS}")
    project.write("../src/editable/__init__.py", FUNCTIONS)
    project.write(LIBRARY, FUNCTIONS)
    project.write(METADATA, "Metadata-Version: 2.1\nName: mylib\nVersion: 1.0\n")
    return project


# Each case has the parts of its step, a change, and the observations that differ afterwards.
HARMLESS = {
    "comment": ({}, edit("def main", "# why\n\ndef main"), []),
    "annotation, docstring and print": (
        {},
        edit("fit(batch, step):", "fit(batch: dict, step):\n        'The loss.'\n        print(1)"),
        ["model.py"],
    ),
    "unused function": (UTILS, edit("return 1", "return 2", "utils.py"), ["utils.py"]),
    "function that isn't imported": ({"top": "from utils import loss"}, edit("1", "2", "utils.py"), ["utils.py"]),
    "library of an unused function": (UTILS, edit("1.0", "1.1", METADATA), ["the library mylib"]),
    "unused library": ({"top": "import mylib"}, edit("1.0", "1.1", METADATA), ["the library mylib"]),
    "validate": ({}, edit(".abs()", ".square()"), ["model.py"]),
    "moved project": (CONFIG | FOLDER, Project.move, []),
    "staged data": ({"data": "Rows(200, os.environ['SCRATCH'])"}, stage, []),
    "staged declared data": ({"data": "divco.Data(Rows(), files=os.environ['SCRATCH'])"}, stage, []),
    "log": (FOLDER, write("logs/a.log", "12"), []),
    "other data set": (FOLDER, write("data/cifar/batch", "12"), []),
    "file time": (CONFIG, lambda project: os.utime(project.folder / "c.json", (0, 0)), []),
    "run name": ({"top": "import time", "construct": "G.name = str(time.time())"}, keep, []),
    "steps in a config": (CONFIG, write("c.json", "200"), ["c.json"]),
    "code of the script": ({"top": "if __name__ == '__main__': steps = 100"}, edit("100", "200"), []),
    "written log": ({"construct": "print(1, file=open('logs/a.log', 'a'), flush=True)"}, keep, []),
    "cache": ({"construct": "torch.load('t.pt') if os.path.exists('t.pt') else torch.save(1, 't.pt')"}, keep, []),
    "copy of all variables": ({"construct": "dict(os.environ), os.environ.copy()"}, export(SCRATCH="other"), []),
    "job and token": (
        {"construct": "os.getenv('SLURM_JOB_ID'), os.getenv('HF_TOKEN')"},
        export(SLURM_JOB_ID="2", HF_TOKEN="another-value"),
        [],
    ),
    "attribute of a row": (
        {
            "top": "def mark(x):\n    x.process = os.getpid()\n    return x",
            "data": "[{'x': mark(torch.ones(4))}] * 64",
        },
        keep,
        [HELD],
    ),
}

HARMFUL = {
    "config": (CONFIG, write("c.json", "2"), ["c.json"]),
    "new config": ({"construct": "os.path.exists('d.json') and open('d.json')"}, write("d.json", "2"), ["d.json"]),
    "config of the data": ({"data": "Rows(options=open('c.json').read())"}, write("c.json", "2"), ["c.json"]),
    "config of the optimizer": (
        {"construct": "lr = json.load(open('c.json'))"},
        write("c.json", "2"),
        ["c.json", "proof"],
    ),
    "weights": (
        {"construct": "G.bias.data = torch.load('w.pt')"},
        write("w.pt", torch.zeros(4)),
        ["w.pt", "weights", "proof"],
    ),
    "index in an array of jobs": (
        {"construct": "os.getenv('SLURM_ARRAY_TASK_ID')"},
        export(SLURM_ARRAY_TASK_ID="1"),
        ["SLURM_ARRAY_TASK_ID"],
    ),
    "variable": ({"top": "W = float(os.getenv('W', 1))", "loss": "W * output"}, export(W="2"), ["W", "proof"]),
    "variable in a step": (
        {"loss": "output[:, :int(os.getenv('MAX_TOKENS', 4))]"},
        export(MAX_TOKENS="2"),
        ["MAX_TOKENS", "proof"],
    ),
    "reinstalled": (
        {"top": "import mylib", "loss": "mylib.loss(output)"},
        edit("abs", "square", LIBRARY),
        ["the library mylib", "proof"],
    ),
    "editable": (
        {"top": "import editable", "loss": "editable.loss(output)"},
        edit("abs", "square", "../src/editable/__init__.py"),
        ["editable/__init__.py", "proof"],
    ),
    "module that a config names": (
        {"construct": "__import__('UTILS'.lower())"},
        edit("abs", "square", "utils.py"),
        ["utils.py"],
    ),
    "validate that trains": (
        {"loss": "output * validate()['error']"},
        edit(".abs()", ".square()"),
        ["model.py", "proof"],
    ),
    "sampled row": (FOLDER, write("data/199.txt", "7"), [ROWS]),
    "declared row": (
        {"data": "divco.Data(Rows(200, 'data'), files=['data'])"},
        write("data/198.txt", "7"),
        ["the declared files of the data"],
    ),
    "declared version": (
        {"data": "divco.Data(Rows(), version=len(os.listdir('logs')))"},
        write("logs/b.log", ""),
        ["the version of the data"],
    ),
}

ROOT = {"top": "ROOT = os.environ['SCRATCH']", "data": "Rows(200, ROOT)"}
NETWORK = {"top": "torch.manual_seed(0); teacher = nn.Linear(4, 4); teacher.margin = 3", "construct": "teacher"}
IN_SCRIPT = {
    "settings and plots": ({"top": "steps = 100"}, edit("100", "200\nimport utils\ndef plot(): 1", "train.py"), []),
    "comment": ({}, edit("def main", "# why\n\ndef main", "train.py"), []),
    "inner function": ({}, edit(".abs()", ".square()", "train.py"), ["the code of main"]),
    "global": ({"top": "LATER = 3", "construct": "LATER"}, edit("= 3", "= 4", "train.py"), ["the variable LATER"]),
    "late import": ({"construct": "import utils"}, edit("abs", "square", "utils.py"), ["utils.py"]),
    "attribute": (NETWORK, edit("= 3", "= 4", "train.py"), ["the variable teacher"]),
    "moved network": (NETWORK, Project.move, []),
    "staged data": (ROOT, stage, []),
    "staged Dataset": (passing("Rows(200, os.environ['SCRATCH'], {'kinds': set('abcd')})"), stage, []),
    "option of a Dataset": (passing("Rows(options={'fold': 3})"), edit(": 3", ": 4", "train.py"), [VALUES]),
    "tensor of a Dataset": (
        passing("Rows(options=torch.tensor(3))"),
        edit("(3)", "(4)", "train.py"),
        ["the tensors of the data"],
    ),
}


def check_change(project, file, parts, change, expected):
    project.write(file, write_step(**parts))
    before = project.observe()
    change(project)
    assert project.observe().list_differences(before) == set(expected)


@pytest.mark.parametrize("case", HARMLESS)
def test_a_harmless_change_keeps_the_proof(project, case):
    check_change(project, "model.py", *HARMLESS[case])


@pytest.mark.parametrize("case", HARMFUL)
def test_a_harmful_change_is_named(project, case):
    check_change(project, "model.py", *HARMFUL[case])


@pytest.mark.parametrize("case", IN_SCRIPT)
def test_only_what_travels_counts_in_a_script(project, case):
    check_change(project, "train.py", *IN_SCRIPT[case])


# Each way of giving data, with a place for a NUMBER that no sampled row shows.
UNSAMPLED = {
    "tensors": "{'x': torch.tensor([float(NUMBER if row == 198 else 0)] * 4)} for row in range(200)",
    "texts": "{'x': torch.ones(4), 'text': str(NUMBER if row == 198 else 0)} for row in range(200)",
}
WAYS = {name: f"[{rows}]" for name, rows in UNSAMPLED.items()} | {
    "joined indices": "Rows(8) + torch.utils.data.Subset(Rows(300), [*range(198), NUMBER, 199])",
}


@pytest.mark.parametrize("is_passed", [True, False])
@pytest.mark.parametrize("way", WAYS)
def test_one_other_row_outside_the_sample_is_other_data(project, way, is_passed):
    """The number comes from a file that isn't observed, so that only the data can show it."""
    data = WAYS[way].replace("NUMBER", "os.path.getsize('number')")
    project.write("model.py", write_step(f"rows = {data}", data="None") if is_passed else write_step(data=data))
    project.write("number", 250 * "x")
    before = project.observe()
    assert not project.observe().list_differences(before)
    project.write("number", 251 * "x")
    differences = project.observe().list_differences(before)
    assert HELD in differences
    assert ROWS not in differences
    assert bool(differences & {VALUES, "the tensors of the data"}) == is_passed


def test_packing_calls_no_main_and_reads_no_row(project):
    project.write("model.py", write_step("rows = Rows(root='missing')", construct="raise SystemExit"))
    assert project.pack() == project.pack()


def test_a_later_trial_gets_the_configs_and_numbers_of_the_start(project):
    reading = "G.value = [pathlib.Path(f'configs/{size}.json').read_text(), TOP, os.getenv('W'), os.getenv('V')]"
    project.write("model.py", write_step("TOP = open('c.json', 'rb').read()", reading))
    project.variables["W"] = "0.5"
    packed = project.pack()
    first = project.open(packed, size="b")
    project.write("configs/b.json", "2")
    (project.folder / "c.json").unlink()
    project.variables |= {"W": "2", "V": "2"}
    later = project.open(packed, first, size="b")
    assert later.attribute == ["1", b"1", "0.5", None]
    assert later.reads == first.reads


def test_stored_code_never_runs(project):
    project.write("model.py", write_step(construct="G.value = __import__('UTILS'.lower()).plot()"))
    first = project.observe()
    first.reads["utils.py"] |= {"text": "def plot(): return 2", "digest": "other"}
    assert project.open(project.pack(), first).attribute == 1


def test_weights_that_safetensors_reads_are_noted(project):
    from safetensors.torch import save_file

    save_file({"bias": torch.ones(4)}, project.folder / "w.safetensors")
    project.write("model.py", write_step("from safetensors.torch import load_file", "load_file('w.safetensors')"))
    assert list(project.observe().reads) == ["w.safetensors"]


def test_an_old_bundle_finds_its_moved_project_only_if_the_user_works_in_it(project):
    top = "HERE = pathlib.Path(__file__).parent; ROOT = str(HERE / 'data')"
    project.write("train.py", write_step(top, "open(HERE / 'c.json'), torch.load('w.pt')", "Rows(200, ROOT)"))
    packed = project.pack()
    before = project.open(packed)
    project.move()
    with pytest.raises(FileNotFoundError):
        project.open(packed)
    os.chdir(project.folder / "data")
    assert project.open(packed) == before


@pytest.mark.parametrize("top", ["TOKEN = os.environ['HF_TOKEN']", "rows = Rows(options=os.environ['HF_TOKEN'])"])
def test_a_secret_that_would_travel_is_refused(project, top):
    project.write("train.py", write_step(top, "TOKEN"))
    with pytest.raises(StepError, match="HF_TOKEN") as raised:
        project.pack()
    assert SECRET not in str(raised.value)


def test_no_secret_is_stored(project):
    files = {".env": "A=hush", "login.yaml": "password: hush", "c.json": SECRET, "hub.txt": "hush" * 8}
    for name, text in files.items():
        project.write(name, text)
    project.variables["ADDRESS"] = "hush"
    reading = f"[open(name) for name in {list(files)}], os.getenv('HF_TOKEN'), os.getenv('ADDRESS')"
    project.write("model.py", write_step(construct=reading))
    reads = project.observe().reads
    assert reads.keys() == {*files, "HF_TOKEN", "ADDRESS"}
    assert SECRET not in json.dumps(reads)
    assert "hush" not in json.dumps(reads)


@pytest.mark.parametrize("reading", ["argparse.ArgumentParser().parse_known_args()", "len(sys.argv) > 1"])
def test_a_module_that_would_miss_the_scripts_arguments_stops(project, reading):
    project.write("model.py", write_step(f"import argparse, sys\n{reading}"))
    project.open(project.pack())
    with pytest.raises(StepError, match=r"model.py:\d+.*arguments="):
        project.open(project.pack(has_arguments=True))

    project.edit("model.py", reading, "argparse.ArgumentParser().parse_args([])")
    project.open(project.pack(has_arguments=True))


def test_an_import_gets_the_command_line_of_the_arguments(project):
    project.write("model.py", write_step("import sys; LOGGED = sys.argv[1:]", "G.value = LOGGED"))
    assert project.open(project.pack(has_arguments=True, command_line=["--lr", "2"])).attribute == ["--lr", "2"]


def test_a_memory_map_and_its_views_travel_without_their_values(project):
    top = """
        import numpy
        numpy.save("rows.npy", numpy.arange(1 << 18, dtype="f").reshape(-1, 4))
        whole = numpy.load("rows.npy", mmap_mode="r")
        view = numpy.asarray(whole)[9:2:-3, 1]
        rows = Rows(options=whole)
        """
    project.write("train.py", write_step(top, "G.value = view.tolist()", data="None"))
    packed = project.pack()
    assert len(read_bundle(packed)) < 50_000
    assert project.open(packed).attribute == [37, 25, 13]


def test_an_open_handle_gets_advice(project):
    project.write("model.py", write_step("import mmap\nrows = Rows(options=mmap.mmap(-1, 1))"))
    with pytest.raises(StepError, match="mmap.*main"):
        project.pack()


def test_a_walk_does_not_grow_with_the_captions():
    def count_objects(parts, captions):
        return len(list(object_graph.walk({"data": [[{} for _ in range(captions)] for _ in range(parts)]})))

    assert count_objects(1, 20_000) == count_objects(1, 40_000)
    assert count_objects(100, 5000) < 100_000


class Editing:
    """The first trial edits a file while it trains, as a user would for the next experiment."""

    def run(self, project, monkeypatch, construct, edited, devices="cpu:1", parts=None, **settings):
        parts = {"data": "Rows(200, 'data')"} | (parts or {})
        project.write("model.py", write_step(construct=construct, after=f"if step == 3: {edited}", **parts))
        monkeypatch.chdir(project.folder)
        return divco.run("model.py:main", steps=4, batch_size=8, devices=devices, **settings)


@pytest.mark.long
class TestTheProgram(Editing):
    def test_trials_and_a_moved_project_get_the_config_of_the_start(self, project, monkeypatch):
        construct = "G.bias.data += json.load(open('c.json'))"
        edited = "os.system('printf broken > c.json')"
        search = {"arguments.size": ["a", "b"]}
        sweep = self.run(project, monkeypatch, construct, edited, parameters=search, goal="recent_loss")
        assert (project.folder / "c.json").read_text() == "broken"
        assert sweep[0].weights_sha256 == sweep[1].weights_sha256

        project.move()
        monkeypatch.chdir(project.folder)
        with pytest.raises((RuntimeError, ValueError), match="moved.*--trust-code"):
            call("replay", f"{sweep.id}/0", "2", "--results=results")
        call("replay", f"{sweep.id}/0", "2", "--results=results", "--trust-code")
        call("export", sweep.id, "--results=results")

    def test_a_config_of_a_later_trial_is_a_difference(self, project, monkeypatch, capsys):
        def run():
            settings = {"method": "grid", "parameters": {"arguments.size": ["a", "b"]}, "goal": "recent_loss"}
            return self.run(project, monkeypatch, "open(f'configs/{size}.json')", "pass", **settings)

        first = run()
        project.write("configs/b.json", "2")
        second = run()
        assert second.id != first.id
        assert "b.json" in capsys.readouterr().err

    def test_so_are_its_declared_data(self, project, monkeypatch, capsys):
        def run():
            parts = {"data": "divco.Data(Rows(), files=f'configs/{size}.json')"}
            settings = {"method": "grid", "parameters": {"arguments.size": ["a", "b"]}, "goal": "recent_loss"}
            return self.run(project, monkeypatch, "pass", "pass", parts=parts, resume=True, **settings)

        first = run()
        assert run().id == first.id
        project.write("configs/b.json", "2")
        assert run().id != first.id
        assert "b.json" in capsys.readouterr().err

    def test_a_changed_file_without_a_copy_stops_the_next_trial(self, project, monkeypatch):
        construct = "open(f'configs/{size}.json')"
        edited = "pathlib.Path('configs/b.json').write_text('2')"
        settings = {
            "method": "grid",
            "parameters": {"arguments.size": ["a", "b"]},
            "limits": {"max_failed": 0, "max_concurrent": 1},
            "goal": "recent_loss",
        }
        with pytest.raises(RuntimeError, match="configs/b.json has changed"):
            self.run(project, monkeypatch, construct, edited, **settings)


@pytest.mark.long
class TestAServer(Editing):
    def test_a_checkpoint_from_a_server_brings_its_config(self, project, monkeypatch, remote_server):
        edited = "os.system('printf broken > c.json')"
        sweep = self.run(project, monkeypatch, CONFIG["construct"], edited, server=remote_server, devices=None)
        assert sweep[0].load().G.value == 1
