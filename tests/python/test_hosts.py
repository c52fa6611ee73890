"""Tests tests/hosts, on which the other tests rely: a hosted call must look like a process of its own."""

import dataclasses
import importlib
import json
import os
import pathlib
import signal
import subprocess
import sys

import pytest
import workspace
from divco._program import find_program

TESTS = pathlib.Path(__file__).resolve().parents[1]


class TestChoice:
    @pytest.fixture
    def calls(self, monkeypatch):
        monkeypatch.syspath_prepend(TESTS / "hosts")
        return importlib.import_module("calls")

    @pytest.fixture
    def usual(self, calls):
        program = str(TESTS.parent / "artifacts/divco/divco")
        return calls.Call(program, ["divco", "list"], "/", {"LANG": "C"}, {"Uid": "0"}, has_plain_files=True)

    def test_calls_in_other_folders_share_a_host_but_a_server_has_another(self, calls, usual):
        other = dataclasses.replace(usual, folder="/tmp", variables={"LANG": "C", "DIVCO_TOKEN": "1"})
        server = dataclasses.replace(usual, arguments=["divco", "serve", "--no-restart"])

        assert calls.choose_kind(other, usual) == calls.Kind("command", (usual.program,))
        assert calls.choose_kind(server, usual) == calls.Kind("server", (usual.program,))

    @pytest.mark.parametrize(
        ("change", "reason"),
        [
            ({"variables": {}}, "LANG"),
            ({"variables": {"LANG": "C", "https_proxy": "proxy"}}, "https_proxy"),
            ({"variables": {"LANG": "C", "MKL_CBWR": "AVX2"}}, "MKL_CBWR"),
            ({"variables": {"LANG": "C", "TEST_OWN_PROCESS": "1"}}, "TEST_OWN_PROCESS"),
            ({"surroundings": {"Uid": "65534"}}, "Uid"),
            ({"has_plain_files": False}, "a terminal"),
            ({"folder": "/caf\udce9"}, "UTF-8"),
            ({"program": "/usr/bin/divco"}, "installed"),
        ],
    )
    def test_what_a_host_cannot_take_over_needs_a_process(self, calls, usual, change, reason):
        assert reason in calls.choose_kind(dataclasses.replace(usual, **change), usual)


@pytest.mark.slow
@pytest.mark.skipif("TEST_HOSTS" not in os.environ, reason="needs tests/hosts/run")
class TestHostedCalls:
    def start_page(self):
        """Returns a command that runs until it's stopped, and the id of its host."""
        pathlib.Path("results").mkdir()
        page = subprocess.Popen([find_program(), "board", "--results=results", "--port=0"], stdout=subprocess.PIPE)
        assert page.stdout.readline()
        host = workspace.find_host(page.pid)
        assert host != page.pid
        return page, host

    def test_a_call_has_the_output_and_the_exit_code_of_an_own_process(self):
        def call(**variables):
            command = [find_program(), "validate", "missing.yaml"]
            result = subprocess.run(command, capture_output=True, env=os.environ | variables, timeout=600)
            return result.returncode, result.stdout, result.stderr

        code, _, errors = own = call(TEST_OWN_PROCESS="1")

        assert call() == own
        assert code != 0
        assert b"missing.yaml" in errors

    def test_a_signal_ends_the_call_but_not_its_host(self):
        page, host = self.start_page()

        page.terminate()
        workspace.wait_for_exit(page)

        assert page.returncode == 130  # the code of a cancelled command
        assert page.stdout.read() == b""
        assert pathlib.Path(f"/proc/{host}/cmdline").read_bytes()

    def test_a_killed_host_kills_its_guest(self):
        page, host = self.start_page()

        os.kill(host, signal.SIGKILL)
        workspace.wait_for_exit(page)

        assert page.returncode == -signal.SIGKILL

    def test_a_killed_guest_kills_its_host(self):
        page, host = self.start_page()

        page.kill()

        workspace.wait_until("the host has ended", lambda: not os.path.exists(f"/proc/{host}"))
        assert page.wait() == -signal.SIGKILL


@pytest.mark.parametrize(("starts", "status"), [(3, 0), (5000, 1)])
def test_a_run_fails_above_its_budget_for_starts(folder, starts, status):
    record = {"tests": [{"name": "one", "outcome": "passed"}], "end": True, "sources": "hash"}
    (folder / "0-tests.jsonl").write_text(json.dumps(record) + "\n")
    (folder / "starts.log").write_text(starts * (json.dumps({"event": "new host: server", "is_start": True}) + "\n"))

    output = subprocess.check_output([sys.executable, TESTS / "starts.py", folder, "--budget"], text=True)

    assert f"started {starts} processes" in output
    assert subprocess.call([sys.executable, TESTS / "results.py", "count", folder, "hash"]) == status
