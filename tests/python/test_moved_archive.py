"""Opens and continues the sweeps of an earlier build without a server, after their folder has moved."""

import json
import os
import pathlib
import subprocess
from collections.abc import Iterator
from unittest import mock

import earlier_build
import pytest
import workspace
from divco._program import Json
from earlier_build import LOCAL, STEPS, ask, call

pytestmark = pytest.mark.long

ARCHIVE = "002.tar.xz"
TRAINING = ["--devices=cpu:1", "--inexact"]


def select_result(sweep: Json) -> Json:
    status = sweep["status"]
    trials = [{key: trial.get(key) for key in ("id", "state", "step", "value", "rank")} for trial in status["trials"]]
    return {"trials": trials, "best": status["best"]}


class TestMovedArchive:
    @pytest.fixture(scope="class")
    def stored(self) -> Iterator[dict[str, Json]]:
        """The archive's sweeps by their kinds. It was written in another folder, so none of its paths exists."""
        with workspace.enter(), mock.patch.dict(os.environ, XDG_DATA_HOME=os.path.abspath("home")):
            subprocess.check_call(["tar", "--extract", "--no-same-owner", "--file", earlier_build.FOLDER / ARCHIVE])
            sweeps = json.loads(pathlib.Path("expected.json").read_text())["sweeps"]
            yield {kind: one["sweep"] for kind, one in sweeps.items()}

    @pytest.fixture
    def folder(self, stored: dict[str, Json]) -> pathlib.Path:
        return pathlib.Path.cwd()

    @pytest.mark.parametrize("kind", ["search", "no-goal-whole", "domains-whole"])
    def test_finished_sweeps_keep_their_ranking_and_name_the_step_of_each_value(
        self, stored: dict[str, Json], kind: str
    ) -> None:
        found = ask("get", stored[kind]["id"], "--results=results")

        assert select_result(found) == select_result(stored[kind])
        goal = found["spec"]["goal"][0]["name"]
        for trial in found["status"]["trials"]:
            assert trial["result_metrics"][goal] == trial["value"]

    @pytest.mark.parametrize(("kind", "results"), [("classes", "results"), ("photos", LOCAL)])
    def test_resume_finds_uploaded_and_moved_images(self, stored: dict[str, Json], kind: str, results: str) -> None:
        [trial] = ask("resume", stored[kind]["id"], f"--results={results}", *TRAINING)["status"]["trials"]

        assert (trial["state"], trial["step"]) == ("STATE_SUCCEEDED", STEPS)

    @pytest.mark.parametrize(("kind", "results"), [("pairs-whole", "downloads"), ("photos-whole", LOCAL)])
    def test_more_steps_find_downloaded_and_moved_images(
        self, stored: dict[str, Json], kind: str, results: str
    ) -> None:
        sweep = stored[kind]["id"]
        call("extend", sweep, f"--set=steps={STEPS + 2}", f"--results={results}", *TRAINING)

        [trial] = ask("get", sweep, f"--results={results}")["status"]["trials"]
        assert (trial["state"], trial["step"], trial["rank"]) == ("STATE_SUCCEEDED", STEPS + 2, 1)
