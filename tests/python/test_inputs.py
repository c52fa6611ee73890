"""Tests that a result belongs to its inputs.

Each test trains a sweep, and changes the content of one input, which keeps its name, length and modification time.
A new sweep must then have
another result. With the id of the first sweep, the command must refuse. A damaged input must always be refused.

`CASES` has each kind of file, `NAMINGS` each way to name one, and the classes at the end each way to start a sweep.
Every case meets `TestSubmit`, and each way to choose the files to send meets `TestSubmitAndSend`. The others have a few
cases each, and SweepSourceTests tests what `divco.run` observes without a training. The namings take turns. All
combinations would take hours; set DIVCO_TEST_ALL_INPUTS=1 to try them anyway.
"""

import dataclasses
import functools
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Callable

import divco
import numpy as np
import PIL.Image
import pytest
import torch
from divco import _program
from divco._client.settings import to_changes
from torch import nn

TRIES_ALL = bool(os.environ.get("DIVCO_TEST_ALL_INPUTS"))
SIDE = 32
LOOP = {"steps": 2, "batch_size": 4, "shards.data": 1}
TRIAL = LOOP | {"model.channels": 1, "model.image_size": SIDE}
CLASSES = TRIAL | {"model.width": 2, "model.latent_dim": 4, "model.feature_dim": 4, "negatives": 2, "contrast_every": 1}
MODES = CLASSES | {"dataset.name": "modes"}
SMALL_FOLDER = {"dataset.name": "image-folder", "dataset.validation": 0}
FOLDER = CLASSES | {"task": "class_conditional", **SMALL_FOLDER}
DOMAINS = TRIAL | {
    "task": "unpaired",
    **SMALL_FOLDER,
    "batch_size": 1,
    "model.width": 2,
    "diversity_loss": "none",
}
PAIRS = TRIAL | {
    "task": "paired",
    **SMALL_FOLDER,
    "batch_size": 2,
    "model.width": 2,
    "diversity_loss": "none",
}
EVALUATED = {"evaluation.samples": 100}


def create_main(network):
    """Returns a main that takes its network from outside, as one in a notebook may."""

    def main():
        optimizer = torch.optim.SGD(network.parameters(), 0.1)

        def train_step(batch):
            loss = (network(batch).tanh() - batch).square().mean()
            loss.backward()
            optimizer.step()
            optimizer.zero_grad()
            return loss

        return divco.Loop(train_step, torch.rand(8, 1, 2, 2))

    return main


class Distance(nn.Module):
    def __init__(self):
        super().__init__()
        self.register_buffer("target", torch.randn(1, SIDE, SIDE))

    def forward(self, generated):
        return (generated - self.target).square().mean((1, 2, 3))


STEP_SOURCE = """
import divco
import torch
from torch import nn


def main():
    G = nn.Conv2d(1, 1, 1)
    optimizer = torch.optim.SGD(G.parameters(), 0.1)

    def train_step(batch):
        loss = (G(batch) - VARIANT * batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, torch.rand(8, 1, 2, 2))
"""


def write_step(path, variant):
    path.write_text(STEP_SOURCE.replace("VARIANT", "-1" if variant else "+1"))


MODULE_SOURCE = """
from torch import nn


class Features(nn.Module):
    def forward(self, images):
        return nn.functional.avg_pool2d((images VARIANT 0.5).square(), 16).flatten(1)


class Metric(nn.Module):
    def forward(self, generated):
        return (generated VARIANT 0.5).square().mean((1, 2, 3))
"""


def write_modules(path, variant):
    path.write_text(MODULE_SOURCE.replace("VARIANT", "-" if variant else "+"))


def draw(seed):
    return np.random.default_rng(seed).integers(0, 256, (SIDE, SIDE), np.uint8)


def images(*folders, count=2, changed):
    """Returns a writer of a folder of images.

    In its second variant, the first images of some subfolders are those with the seeds in `changed`.
    """

    def write(path, variant):
        for place, folder in enumerate(folders):
            (path / folder).mkdir(parents=True)
            for number in range(count):
                seed = 100 * place + number
                if variant and number == 0:
                    seed = changed.get(folder, seed)
                PIL.Image.fromarray(draw(seed)).save(path / folder / f"{number}.png", compress_level=0)

    return write


def replace_content(target, source):
    """Writes the content of `source` into the existing files of `target`, which keep their names, lengths and
    modification times.
    """
    if target.is_dir():
        for entry in target.iterdir():
            replace_content(entry, source / entry.name)
        return
    before = target.stat()
    content = source.read_bytes()
    assert len(content) == before.st_size, f"the variants of {target} differ in length"
    if content != target.read_bytes():
        with target.open("r+b") as file:
            file.write(content)
        os.utime(target, ns=(before.st_atime_ns, before.st_mtime_ns))


@dataclasses.dataclass(frozen=True)
class Case:
    """A trial's input: the field that names it, its file or folder, and a function that writes its variant 0 or 1."""

    field: str
    file: str
    write: Callable[[pathlib.Path, int], object]
    settings: dict
    suffix: str = ""  # what follows the path in the field


PHOTOS = Case("dataset.path", "photos", images("cats", "dogs", changed={"dogs": 9}), FOLDER)
TWO_DOMAINS = Case("dataset.path", "domains", images("trainA", "trainB", changed={"trainB": 9}), DOMAINS)
STEP = Case("module", "own.py", write_step, LOOP, suffix=":main")
SPLIT = images("train/cats", "train/dogs", "val/cats", "val/dogs", count=20, changed={"val/dogs": 999})

CASES = {
    "image": PHOTOS,
    "class_of_an_image": dataclasses.replace(PHOTOS, write=images("cats", "dogs", changed={"cats": 100, "dogs": 0})),
    "test_image": Case("dataset.path", "photos", SPLIT, FOLDER | EVALUATED),
    "target_of_a_pair": Case("dataset.path", "pairs", images("A", "B", count=4, changed={"B": 9}), PAIRS),
    "target_of_a_pattern": Case(
        "dataset.path",
        "pairs",
        images("low", "high", count=4, changed={"high": 9}),
        PAIRS | {"dataset.input": "low/*", "dataset.target": "high/*"},
    ),
    "image_of_a_domain": TWO_DOMAINS,
    "features": Case("evaluation.features", "own.py", write_modules, MODES | EVALUATED, suffix=":Features"),
    "perceptual": Case("evaluation.perceptual", "own.py", write_modules, MODES | EVALUATED, suffix=":Features"),
    "metric": Case("metrics.mine", "own.py", write_modules, MODES | EVALUATED, suffix=":Metric"),
    "step": STEP,
}

# The fields that take any text, but have no case above.
OTHER_FIELDS = {
    "start_from": "has tests of its own",
    "origin": "is a hash",
    "inherited": "names fields",
    "model.assembly": "is a hash",
    "model.generator": "is a class in that assembly",
    "model.discriminator": "is a class in that assembly",
    "model.losses": "is a class in that assembly",
    "dataset.images": "chooses files of dataset.path",
    "dataset.input": "chooses files of dataset.path",
    "dataset.target": "chooses files of dataset.path",
}

NAMINGS = ("relative", "searched", "link", "argument", "absolute", "variable", "data_root", "source")


def list_namings(case):
    return NAMINGS if case.field == "dataset.path" else NAMINGS[:-2]


def nest(fields):
    """Turns {"model.width": 2} into {"model": {"width": 2}}."""
    nested = {}
    for path, value in fields.items():
        *groups, name = path.split(".")
        functools.reduce(lambda above, group: above.setdefault(group, {}), groups, nested)[name] = value
    return nested


@dataclasses.dataclass
class Project:
    """The description of a sweep: the first argument of the command, and the fields that other arguments set."""

    source: pathlib.Path
    changes: dict = dataclasses.field(default_factory=dict)


def write_project(folder, trial, parameters=None):
    if parameters is None:
        parameters = {}
    file = folder / "sweep.json"
    spec = {"trial": nest(trial), "parameters": parameters} | ({"method": "grid"} if parameters else {})
    file.write_text(json.dumps({"apiVersion": "divco/v1", "kind": "Sweep", "metadata": {"name": "s"}, "spec": spec}))
    return Project(file)


def create_project(folder, case, naming):
    """Writes the files of a case, and a sweep that names them.

    Returns the project, and the path of the content to change.
    """
    trial = dict(case.settings)
    path = folder / case.file
    if naming == "data_root":
        path = pathlib.Path(os.environ["DIVCO_DATA"], f"{folder.name}-{case.file}")
    content = folder / f"target-{path.name}" if naming == "link" else path
    case.write(content, 0)
    if naming == "link":
        path.symlink_to(content)

    if naming == "source":
        return Project(path, trial), content
    if naming == "argument":
        project = write_project(folder, trial)
        project.changes[case.field] = os.path.relpath(path) + case.suffix
        return project, content
    if naming == "searched":
        first = path.with_name(f"first_{path.name}")
        case.write(first, 0)
        values = [first.name + case.suffix, path.name + case.suffix]
        return write_project(folder, trial, {case.field: {"values": values}}), content
    names = {"absolute": str(path), "variable": f"$PROJECTS/{folder.name}/{path.name}"}
    return write_project(folder, trial | {case.field: names.get(naming, path.name) + case.suffix}), content


def combine_cases(names, turn):
    """Yields each case with the naming whose turn it is, or else all combinations."""
    for name in CASES if TRIES_ALL else names:
        namings = list_namings(CASES[name])
        if not TRIES_ALL:
            namings = [namings[(list(CASES).index(name) + turn) % len(namings)]]
        for naming in namings:
            yield pytest.param(CASES[name], naming, id=f"{name}-{naming}")


def pytest_generate_tests(metafunc):
    if "naming" in metafunc.fixturenames:
        metafunc.parametrize(("case", "naming"), list(combine_cases(metafunc.cls.cases, metafunc.cls.turn)))


@pytest.mark.long
class Inputs:
    """The tests for one way to start a sweep.

    A subclass defines `train`, which returns the id of a sweep that has succeeded.
    """

    turn = 0  # decides which naming each case gets
    server_fixture = None
    cases = tuple(CASES)

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def surroundings(cls, request, shared_folder):
        os.mkdir("data")
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("DIVCO_DATA", str(shared_folder / "data"))
            patch.setenv("PROJECTS", str(shared_folder))
            patch.setenv("DIVCO_PYTHON", sys.executable)

            # The server must start after this, because it needs the same variables.
            cls.server = request.getfixturevalue(cls.server_fixture) if cls.server_fixture else None
            yield

    def read_results(self, id):
        """Returns the hash of the weights and the metrics of each trial, except its speed."""
        place = _program.to_options(server=self.server) or ["--results", "results"]
        trials = _program.call("get", id, *place)["status"]["trials"]
        assert {trial["state"] for trial in trials} == {"STATE_SUCCEEDED"}, [trial["reason"] for trial in trials]
        checkpoints = [trial["checkpoint"] for trial in trials]
        return [(one["weights_sha256"], one["metrics"] | {"samples_per_s": None}) for one in checkpoints]

    def create_folder(self):
        return pathlib.Path(tempfile.mkdtemp(dir=os.getcwd()))

    def assert_refused(self, field, project, id=None, is_damage=False):
        name = STEP.file if field == STEP.field else field.rpartition(".")[2]
        with pytest.raises((divco.InputError, RuntimeError), match=name):
            # Only a server finds damage, or compares the weights from which a sweep with an id has started.
            self.train(project, id, resume=True if id and (is_damage or field == "start_from") else None)

    def check(self, field, project, change, is_damage):
        first = self.train(project)
        before = self.read_results(first)
        change()
        self.assert_refused(field, project, first, is_damage)
        if is_damage:
            self.assert_refused(field, project)
        else:
            assert self.read_results(self.train(project)) != before

    def test_a_changed_input_changes_the_result_or_is_refused(self, case, naming):
        folder = self.create_folder()
        project, content = create_project(folder, case, naming)
        changed = self.create_folder() / content.name
        case.write(changed, 1)
        self.check(case.field, project, functools.partial(replace_content, content, changed), is_damage=False)


class StartingPoints(Inputs):
    """Adds the tests of `start_from`. `divco.run` only hands that field to the program, so it doesn't repeat them."""

    def train_source(self):
        """Returns a project that starts from a checkpoint, the checkpoint's folder, and the project that has trained
        it.
        """
        source, _ = create_project(self.create_folder(), PHOTOS, "relative")

        # A call would find an earlier test's damaged sweep, although its images are elsewhere.
        source.changes["seed"] = len(list(pathlib.Path().glob("results/*")))
        source.changes["checkpoint.every"] = LOOP["steps"]
        id = self.train(source)
        return (
            write_project(self.create_folder(), MODES | {"steps": 4, "start_from": id}),
            self.find_checkpoint(id),
            source,
        )

    def find_checkpoint(self, id):
        [folder] = pathlib.Path("results", id).glob("trials/0/checkpoints/step-*")
        return folder

    def test_unchanged_inputs_continue_the_sweep(self):
        project, _, source = self.train_source()
        for one in (source, project):
            first = self.train(one)
            assert self.train(one, first, resume=True) == first


class ChangedStartingPoints(StartingPoints):
    """Adds the changes of a checkpoint. No client sends one, so a server with a token doesn't repeat them."""

    def test_weights_to_start_from(self):
        project, checkpoint, source = self.train_source()
        changed = self.create_folder() / "photos"
        PHOTOS.write(changed, 1)
        replace_content(source.source.with_name("photos"), changed)
        twin = self.find_checkpoint(self.train(source))

        # Other sweeps have hard links to the files, so replace them.
        def change():
            for file in checkpoint.iterdir():
                before = file.stat()
                file.unlink()
                shutil.copy(twin / file.name, file)
                os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))

            # The epoch in the name must be the manifest's.
            checkpoint.rename(checkpoint.with_name(twin.name))

        # A finished trial only means the checkpoint that it has recorded.
        self.check("start_from", project, change, is_damage=True)

    def test_damaged_weights_to_start_from(self):
        project, checkpoint, _ = self.train_source()
        weights = checkpoint / "weights.safetensors"
        damaged = self.create_folder() / weights.name
        damaged.write_bytes(weights.read_bytes()[:-4] + b"\x01\x02\x03\x04")

        def change():
            own = shutil.copy2(weights, self.create_folder())
            os.replace(own, weights)
            replace_content(weights, damaged)

        self.check("start_from", project, change, is_damage=True)


@pytest.mark.slow
class TestCompleteness:
    def test_each_field_that_can_name_a_file_has_a_case(self):
        def list_texts(schema, path):
            groups = schema.get("properties", {})
            if isinstance(schema.get("additionalProperties"), dict):
                groups = {"mine": schema["additionalProperties"]}
            for name, below in groups.items():
                yield from list_texts(below, [*path, name])
            if schema.get("type") == "string" and "enum" not in schema:
                yield ".".join(path)

        schema = json.loads(subprocess.check_output([_program.find_program(), "schema"]))
        texts = list_texts(schema["properties"]["spec"]["properties"]["trial"], [])
        assert set(texts) == {case.field for case in CASES.values()} | OTHER_FIELDS.keys()


class TestRun(ChangedStartingPoints):
    cases = ("image", "image_of_a_domain", "step")

    def train(self, project, id=None, resume=None):
        changes = to_changes(project.changes.items())
        options = _program.to_options(id=id, resume=resume, devices="cpu:1")
        return _program.call("run", project.source, *changes, *options)["id"]


class Submitting:
    def train(self, project, id=None, resume=None):
        changes = to_changes(project.changes.items())
        id = _program.call(
            "submit", project.source, *changes, *_program.to_options(id=id, resume=resume, server=self.server)
        )["id"]
        return _program.call("watch", id, "--server", self.server)["id"]


class TestSubmit(Submitting, ChangedStartingPoints):
    turn = 1
    server_fixture = "server"


class TestSubmitAndSend(Submitting, StartingPoints):
    turn = 2
    cases = ("image", "test_image", "target_of_a_pattern", "image_of_a_domain", "features", "metric", "step")
    server_fixture = "remote_server"


class TestPython(Inputs):
    turn = 3
    cases = ("metric", "test_image")

    def call(self, **arguments):
        devices = None if self.server else "cpu:1"
        return divco.run(server=self.server, devices=devices, progress=False, **arguments).id

    def train(self, project, id=None, resume=None):
        source = {"data" if project.source.is_dir() else "spec": project.source}
        return self.call(**source, trial=nest(project.changes), resume=resume)

    def check(self, field, project, change, is_damage):
        first = self.train(project)
        before = self.read_results(first)
        change()
        assert self.read_results(self.train(project)) != before

    def test_a_metric_that_is_an_object(self):
        torch.manual_seed(0)
        metric = Distance()
        settings = {"spec": {"trial": nest(MODES | EVALUATED)}, "metrics": {"mine": metric}}
        first = self.call(**settings)
        assert self.call(**settings, resume=True) == first
        metric.target += 1
        assert self.read_results(self.call(**settings)) != self.read_results(first)

    def test_a_network_that_main_takes_from_outside(self):
        network = nn.Conv2d(1, 1, 1)
        settings = {"spec": {"trial": nest(LOOP)}, "module": create_main(network)}
        first = self.call(**settings)
        assert self.call(**settings, resume=True) == first
        nn.init.zeros_(network.bias)
        assert self.read_results(self.call(**settings))[0][0] != self.read_results(first)[0][0]


class TestPythonAndSend(TestPython):
    turn = 4
    cases = ("class_of_an_image", "step")
    server_fixture = "remote_server"
