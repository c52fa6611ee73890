"""Opens all that users of earlier builds have stored, and finishes their trials. add_archive.py lists the contents.

If this test fails, an upgrade would cost users their work. Fix the code, and never replace an archive.
"""

import contextlib
import csv
import hashlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterator
from unittest import mock

import divco
import earlier_build
import numpy
import pytest
import torch
import workspace
from divco._bundle import bundle, digests
from divco._program import Json
from earlier_build import INTERRUPTED_AT, LOCAL, LOCAL_KINDS, OWN_NETWORKS, STEPS, ask, call
from PIL import Image
from safetensors.torch import load_file
from torch import Tensor, nn

BUILT_IN = ["classes", "pairs", "domains"]
PICKLED = ["namespace", "command-line", "lightning"]
NAMED = ["validating", "shards", "stream", "no-goal"]

WITH_CLUSTER = sorted(earlier_build.list_archives().keys() - {"001.tar.xz", "003.tar.xz"})
WITH_LOCAL_KINDS = sorted(earlier_build.list_archives().keys() - {"001.tar.xz", "002.tar.xz"})

LOOPS_HAVE_OTHER_BITS = {"002.tar.xz"}
"""The archives whose loops may need --inexact on an equal machine, because the changelog announces a change of bits.

The built-in tasks always may, because RecordedWeightsTests notices a change of theirs.
"""

TOLERANCE = 0.1
"""The share of a network's movement in the last two steps by which it may miss the undisturbed weights."""

CHAOTIC = {"domains": {"content_encoder", "generator"}}
"""The networks in which other rounding grows beyond that within three steps. Their task's six others still count."""


def extract(archive: str) -> Json:
    subprocess.check_call(["tar", "--extract", "--no-same-owner", "--file", earlier_build.FOLDER / archive])
    return json.loads(pathlib.Path("expected.json").read_text())


def find_checkpoint(trial: str, step: int, results: str = "results") -> pathlib.Path:
    sweep, index = trial.split("/")
    [folder] = pathlib.Path(results, sweep, "trials", index, "checkpoints").glob(f"step-{step:06}-*")
    return folder


def read_weights(trial: str, step: int, results: str = "results") -> dict[str, Tensor]:
    return load_file(find_checkpoint(trial, step, results) / "weights.safetensors")


def read_hardware_class(trial: str, step: int, results: str = "results") -> str:
    return json.loads((find_checkpoint(trial, step, results) / "manifest.json").read_text())["hardware_class"]


def finish(sweep: str) -> Json:
    """Waits until the server has finished a sweep, with --inexact if it asks for that. Returns the sweep's status."""
    status = earlier_build.wait_for_sweep(sweep, accepts_decision=True)
    while earlier_build.needs_decision(status):
        waiting = [trial["id"] for trial in status["trials"] if trial.get("needs_decision")]
        call("resume", sweep, "--inexact")
        status = earlier_build.wait_for_sweep(sweep, accepts_decision=True)
        assert all(trial["inexact"] for trial in status["trials"] if trial["id"] in waiting), status
    assert status["state"] == "STATE_SUCCEEDED", status
    assert {trial["step"] for trial in status["trials"]} == {STEPS}
    return status


def measure_misses(trial: str, twin: str, results: str = "results") -> dict[str, float]:
    """Returns for each network the median of its weights' distances from the twin's, as shares of their movements.

    A mean wouldn't do: if a gradient is only rounding noise, as that of a bias before a norm, Adam takes full steps.
    """
    found = read_weights(trial, STEPS, results)
    start = read_weights(twin, STEPS - 2, results)
    shares = defaultdict(list)
    for name, undisturbed in read_weights(twin, STEPS, results).items():
        movement = (undisturbed - start[name]).abs()
        if movement.any():
            shares[name.partition(".")[0]].append(((found[name] - undisturbed).abs() / movement)[movement > 0])
    assert shares
    return {network: torch.cat(parts).median().item() for network, parts in shares.items()}


def assert_keeps(found: object, recorded: object, path: str) -> None:
    """A later build may add fields, because the API only grows."""
    if isinstance(recorded, dict) and isinstance(found, dict):
        for key, value in recorded.items():
            assert_keeps(found.get(key), value, f"{path}.{key}")
    elif isinstance(recorded, list) and isinstance(found, list) and len(found) == len(recorded):
        for index, pair in enumerate(zip(found, recorded)):
            assert_keeps(*pair, f"{path}[{index}]")
    else:
        assert found == recorded, path


def select_settings(sweep: Json) -> Json:
    """Leaves out the images' place and the packed code, which a repeated call renews. Adds an absent split."""
    trial = sweep["spec"]["trial"] | {"module": None}
    dataset = trial.get("dataset", {})
    return sweep["spec"] | {"trial": trial | {"dataset": {"validation": 0} | dataset | {"path": None}}}


def select_result(sweep: Json) -> Json:
    status = sweep["status"]
    trials = [{key: trial.get(key) for key in ("id", "state", "step", "value", "rank")} for trial in status["trials"]]
    return {"trials": trials} | {key: status.get(key) for key in ("state", "best", "verdict")}


def create_loops_model() -> nn.Module:
    return nn.Sequential(nn.Linear(8, 16), nn.Tanh(), nn.Linear(16, 8))


def assert_has_weights(model: nn.Module, stored: dict[str, Tensor]) -> None:
    """A checkpoint's names start with the path of their network, such as model or module.model."""
    expected = {name.rpartition("model.")[2]: tensor for name, tensor in stored.items()}
    torch.testing.assert_close(dict(model.state_dict()), expected, rtol=0, atol=0)


def read_images(folder: str) -> dict[str, numpy.ndarray]:
    files = pathlib.Path(folder).rglob("*.png")
    return {os.path.relpath(file, folder): numpy.asarray(Image.open(file), dtype=int) for file in files}


def assert_generates_stored_images(sweep: str, kind: str, results: str) -> None:
    earlier_build.generate(sweep, f"new-images/{kind}", f"--results={results}")

    found, stored = read_images(f"new-images/{kind}"), read_images(f"generated/{kind}")
    assert stored
    for name, pixels in stored.items():
        assert abs(found[name] - pixels).max() <= 1, name


def read_files(folder: pathlib.Path) -> dict[str, bytes]:
    return {str(file.relative_to(folder)): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


@contextlib.contextmanager
def having_ignored_image() -> Iterator[None]:
    """Adds a file that the first release has left out, and that a new sweep would train on."""
    image = min(pathlib.Path("project/classes").glob("*/0.png"))
    extra = image.with_name("extra.jfif")
    Image.open(image).convert("RGB").rotate(90).save(extra, format="JPEG")
    try:
        yield
    finally:
        extra.unlink()


def pretend_same_libraries() -> None:
    """Makes the stored calls name this machine's libraries. With another PyTorch, a call rightly trains anew."""
    for path in pathlib.Path().rglob("call.json"):
        record = json.loads(path.read_text())
        for item in (record["step"] or {}).get("items", []):
            library = item["name"].removeprefix("the library ")
            if library not in (item["name"], "divco"):
                item["value"] = bundle.to_observations("library", digests.hash_libraries([library]))[0]["value"]
        path.write_text(json.dumps(record))


def test_no_archive_was_replaced_or_removed():
    found = {path.name: hashlib.sha256(path.read_bytes()).hexdigest() for path in earlier_build.FOLDER.glob("*.tar.xz")}
    assert found == earlier_build.list_archives()
    assert found.keys() >= {"001.tar.xz", "002.tar.xz", "003.tar.xz"}


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("redis-server"), reason="needs redis-server")
def test_trials_with_records_in_redis_end_and_keep_their_hashes_unless_they_are_inexact():
    expected = extract("001.tar.xz")
    classes = {sweep: read_hardware_class(f"{sweep}/0", INTERRUPTED_AT) for sweep in expected["weights"]}
    has_same_libraries = expected["libraries"] == earlier_build.identify_libraries()

    with earlier_build.run_redis() as redis, earlier_build.serve(f"--redis={redis}", "--devices=cpu:1"):
        for sweep, weights in expected["weights"].items():
            [trial] = finish(sweep)["trials"]
            has_same_hardware = read_hardware_class(trial["id"], STEPS) == classes[sweep]
            if has_same_hardware and (has_same_libraries or sweep == "built-in") and not trial["inexact"]:
                assert trial["checkpoint"]["weights_sha256"] == weights, sweep


class Archive:
    """An archive in the working folder, and the server, if any, that has taken over its cluster."""

    def __init__(self, name: str):
        self.name = name
        self.expected = extract(name)
        self.sweeps: dict[str, Json] = {name: one["sweep"] for name, one in self.expected["sweeps"].items()}
        self.server = ""

    def get_call(self, name: str) -> Json:
        return self.expected["sweeps"][name]["call"]

    def get_id(self, name: str) -> str:
        return self.sweeps[name]["id"]

    def is_local(self, name: str) -> bool:
        return "devices" in self.get_call(name)

    def read_sweep(self, name: str) -> Json:
        return ask("get", self.get_id(name), *([f"--results={LOCAL}"] if self.is_local(name) else []))

    def assert_settings_are_kept(self) -> None:
        sweeps = ask("list", f"--results={LOCAL}")["sweeps"] + (ask("list")["sweeps"] if self.server else [])
        listed = {sweep["id"]: sweep for sweep in sweeps}
        for name, recorded in self.sweeps.items():
            if self.server or self.is_local(name):
                assert_keeps(select_settings(listed[recorded["id"]]), select_settings(recorded), name)

    def assert_ends_like_twin(self, kind: str, trial: Json, twin: Json) -> None:
        results = LOCAL if self.is_local(kind) else "results"
        misses = measure_misses(trial["id"], twin["id"], results)
        print(f"{trial['id']}: inexact is {trial['inexact']}, {misses=}")
        assert max(misses[network] for network in misses.keys() - CHAOTIC.get(kind, set())) < TOLERANCE, misses

        is_loop = "module" in self.sweeps[kind]["spec"]["trial"]
        has_same_libraries = not is_loop or self.expected["libraries"] == earlier_build.identify_libraries()
        classes = {read_hardware_class(one["id"], STEPS, results) for one in (trial, twin)}
        if not has_same_libraries or len(classes) > 1:
            return
        if kind in OWN_NETWORKS or (is_loop and self.name not in LOOPS_HAVE_OTHER_BITS):
            assert not trial["inexact"], trial
        if not trial["inexact"]:
            assert trial["checkpoint"]["weights_sha256"] == twin["checkpoint"]["weights_sha256"]

    def assert_results_are_kept(self, *names: str) -> None:
        for name in names:
            assert select_result(self.read_sweep(name)) == select_result(self.sweeps[name])

    def require_same_python(self) -> None:
        if tuple(self.expected["python"]) != sys.version_info[:2]:
            pytest.skip(f"the archive's pickles need Python {self.expected['python']}")

    def repeat(self, names: list[str]) -> None:
        """Repeats calls with resume=True, and accepts each offer of --inexact. Each must give its stored sweep."""
        calls = {name: {"resume": True} | self.get_call(name) for name in names}
        for name, one in calls.items():
            one |= {"trust_code": True} if self.is_local(name) else {"server": self.server, "wait": False}
        answers = dict(zip(names, earlier_build.run_script(list(calls.values()))))

        offers = {name: answer["error"] for name, answer in answers.items() if "error" in answer}
        assert all("--inexact" in offer for offer in offers.values()), offers
        if offers:
            accepted = [calls[name] | {"resume": self.get_id(name), "inexact": True} for name in offers]
            answers.update(zip(offers, earlier_build.run_script(accepted)))
        assert answers == {name: {"id": self.get_id(name)} for name in names}
        self.assert_settings_are_kept()


@pytest.mark.slow
@pytest.mark.needs("lightning", "PIL")
class TestArchive:
    @pytest.fixture(scope="class", params=WITH_CLUSTER)
    def archive(self, request: pytest.FixtureRequest) -> Iterator[Archive]:
        with workspace.enter():
            archive = Archive(request.param)
            pretend_same_libraries()
            with earlier_build.be_owner(), earlier_build.serve("--tokens=tokens", "--devices=cpu:1") as archive.server:
                yield archive

    @pytest.fixture
    def folder(self, archive: Archive) -> pathlib.Path:
        return pathlib.Path.cwd()

    def test_a_stored_token_lists_all_sweeps_with_their_settings(self, archive: Archive) -> None:
        with mock.patch.dict(os.environ, DIVCO_TOKEN=archive.expected["viewer_token"]):
            archive.assert_settings_are_kept()

    def test_finished_sweeps_keep_their_ranking_and_verdict(self, archive: Archive) -> None:
        assert archive.sweeps["search"]["status"]["verdict"]
        archive.assert_results_are_kept("search", "no-goal-whole", "domains-whole", "photos-whole")

    @pytest.mark.parametrize("kind", BUILT_IN + PICKLED + NAMED)
    def test_interrupted_trials_end_with_the_undisturbed_weights(self, archive: Archive, kind: str) -> None:
        if kind in PICKLED:
            archive.require_same_python()
        twins = archive.sweeps[f"{kind}-whole"]["status"]["trials"]

        for trial, twin in zip(finish(archive.get_id(kind))["trials"], twins, strict=True):
            archive.assert_ends_like_twin(kind, trial, twin)

    def test_repeated_calls_of_built_in_tasks_return_or_finish_their_sweeps(self, archive: Archive) -> None:
        archive.repeat(["classes-whole", "pairs-whole"])
        with having_ignored_image():
            archive.repeat(["photos"])

        archive.assert_results_are_kept("classes-whole", "pairs-whole")
        trial, twin = (f"{archive.get_id(name)}/0" for name in ("photos", "photos-whole"))
        misses = measure_misses(trial, twin, LOCAL)
        assert max(misses.values()) < TOLERANCE, misses

    def test_repeated_calls_of_loops_return_or_finish_their_sweeps(self, archive: Archive) -> None:
        archive.require_same_python()
        archive.repeat(["namespace-whole", "lightning-whole", "no-goal-whole", "search", "readme", "noisy"])

        archive.assert_results_are_kept("no-goal-whole", "search", "readme")
        assert archive.read_sweep("noisy")["status"]["state"] == "STATE_SUCCEEDED"

    @pytest.mark.parametrize("kind", [*PICKLED, "shards"])
    def test_loops_load(self, archive: Archive, kind: str) -> None:
        if kind in PICKLED:
            archive.require_same_python()
        trial = divco.Sweep(archive.get_id(f"{kind}-whole"), server=archive.server)[0]

        assert_has_weights(trial.load(at_step=STEPS).model, read_weights(trial.id, STEPS))

    def test_a_snapshot_loads(self, archive: Archive) -> None:
        archive.require_same_python()
        trial = divco.Sweep(f"{LOCAL}/{archive.get_id('readme')}-before-1")[0]

        assert_has_weights(trial.load(at_step=4).model, read_weights(trial.id, 4, LOCAL))

    @pytest.mark.parametrize("kind", [*BUILT_IN, "namespace", "lightning"])
    def test_a_new_export_has_the_tensors_of_the_stored_one(self, archive: Archive, kind: str) -> None:
        call("export", f"{archive.get_id(f'{kind}-whole')}/0@{STEPS}", f"--output-dir=new-exports/{kind}")

        files = list(pathlib.Path("exports", kind).glob("*.safetensors"))
        assert files
        for file in files:
            torch.testing.assert_close(load_file(f"new-exports/{kind}/{file.name}"), load_file(file), rtol=0, atol=0)

    def test_a_stored_export_loads(self, archive: Archive) -> None:
        model = create_loops_model()
        divco.load_export("exports/namespace", model)

        assert_has_weights(model, read_weights(f"{archive.get_id('namespace-whole')}/0", STEPS))

    @pytest.mark.parametrize(
        ("kind", "results"), [("classes", "results"), ("domains", "results"), ("pairs", "downloads")]
    )
    def test_built_in_tasks_generate_the_stored_images(self, archive: Archive, kind: str, results: str) -> None:
        assert_generates_stored_images(archive.get_id(f"{kind}-whole"), kind, results)

    def test_more_steps_train_on_the_images_that_the_sweep_began_with(self, archive: Archive) -> None:
        """This test changes a sweep, so it comes last."""
        sweep = archive.get_id("photos-whole")
        longer = {"resume": sweep, "inexact": True, "steps": STEPS + 2}
        with having_ignored_image():
            assert earlier_build.run_script([archive.get_call("photos-whole") | longer]) == [{"id": sweep}]

        [trial] = archive.read_sweep("photos-whole")["status"]["trials"]
        assert (trial["state"], trial["step"]) == ("STATE_SUCCEEDED", STEPS + 2)


@pytest.mark.slow
class TestLocalKinds:
    """No server runs here, and the project has moved since its training."""

    @pytest.fixture(scope="class", params=WITH_LOCAL_KINDS)
    def archive(self, request: pytest.FixtureRequest) -> Iterator[Archive]:
        with workspace.enter():
            archive = Archive(request.param)
            pretend_same_libraries()
            with earlier_build.be_owner(), earlier_build.use_own_networks():
                yield archive

    @pytest.fixture
    def folder(self, archive: Archive) -> pathlib.Path:
        return pathlib.Path.cwd()

    @pytest.fixture(scope="class")
    def finished(self, archive: Archive) -> dict[str, Json]:
        """The interrupted trial of each kind, once it has finished."""
        archive.repeat(list(LOCAL_KINDS))
        return {kind: archive.read_sweep(kind)["status"]["trials"][0] for kind in LOCAL_KINDS}

    def test_finished_sweeps_keep_their_settings_and_results(self, archive: Archive) -> None:
        archive.assert_settings_are_kept()
        archive.assert_results_are_kept("flawed-networks-whole", "test-folder-whole", "files-whole")

    @pytest.mark.parametrize("kind", [*OWN_NETWORKS, "test-folder"])
    def test_generate_draws_the_stored_images(self, archive: Archive, kind: str) -> None:
        assert_generates_stored_images(archive.get_id(f"{kind}-whole"), kind, LOCAL)

    @pytest.mark.parametrize("kind", OWN_NETWORKS)
    def test_a_new_export_has_the_content_of_the_stored_one(self, archive: Archive, kind: str) -> None:
        checkpoint = f"{archive.get_id(f'{kind}-whole')}/0@{STEPS}"
        call("export", checkpoint, f"--results={LOCAL}", f"--output-dir=new-exports/{kind}")

        found, stored = (read_files(pathlib.Path(folder, kind)) for folder in ("new-exports", "exports"))
        assert found["generator.dat"] == stored["generator.dat"]
        assert_keeps(json.loads(found["model.json"]), json.loads(stored["model.json"]), "model.json")

    @pytest.mark.parametrize("kind", LOCAL_KINDS)
    def test_interrupted_trials_end_like_their_twins(
        self, archive: Archive, finished: dict[str, Json], kind: str
    ) -> None:
        trial = finished[kind]
        [twin] = archive.sweeps[f"{kind}-whole"]["status"]["trials"]

        assert (trial["state"], trial["step"]) == ("STATE_SUCCEEDED", STEPS)
        archive.assert_ends_like_twin(kind, trial, twin)
        assert trial["value"] == pytest.approx(twin["value"], rel=0.02), "the validation has changed"

    def test_the_files_of_a_killed_loop_end_whole(self, finished: dict[str, Json]) -> None:
        folder = pathlib.Path("project/outputs/files")
        files = read_files(folder)
        steps = [int(line["step"]) for line in csv.DictReader(files["log.csv"].decode().splitlines())]

        assert steps == list(range(1, STEPS + 1))
        assert files.keys() == read_files(folder.with_name("files-whole")).keys()
        for name in ("models/8.pt", "best.pt"):
            model = create_loops_model()
            model.load_state_dict(torch.load(folder / name))
            assert_has_weights(model, read_weights(finished["files"]["id"], 8, LOCAL))

    @pytest.mark.parametrize("name", ["scheduled-whole", "files-whole", "files"])
    @pytest.mark.usefixtures("finished")
    def test_loops_load_and_leave_their_files_alone(
        self, archive: Archive, name: str, monkeypatch: pytest.MonkeyPatch
    ) -> None:
        monkeypatch.chdir("project")
        outputs = pathlib.Path("outputs")
        before = read_files(outputs)
        trial = divco.Sweep(f"results/{archive.get_id(name)}")[0]

        assert_has_weights(trial.load(at_step=STEPS, trust_code=True).model, read_weights(trial.id, STEPS))
        assert read_files(outputs) == before
