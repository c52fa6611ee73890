"""A plugin with which pytest reports each test to tests/results.py, as one line of JSON."""

import collections
import json
import pathlib

import pytest
from parts import is_in_part


def pytest_addoption(parser):
    # --deselect would also leave out the tests whose ids only start with the given one.
    parser.addoption("--ended", action="append", default=[], metavar="ID", help="leave out the test with this id")
    parser.addoption("--part", default="1/1", metavar="N/COUNT", help="run only the classes of this part")


def pytest_configure(config):
    # A worker of pytest-xdist sends its reports to the main process.
    if not hasattr(config, "workerinput"):
        config.pluginmanager.register(Reporter(set(config.getoption("ended"))))


def pytest_collection_modifyitems(config, items):
    ended = set(config.getoption("ended"))
    part = config.getoption("part")
    items[:] = [item for item in items if item.nodeid not in ended and is_in_part(name_class(item.nodeid), part)]


class Reporter:
    def __init__(self, ended):
        self._ended = ended
        self._phases = collections.defaultdict(list)
        self._has_failures = False

    def pytest_collectreport(self, report):
        """A file that is skipped, or can't be imported, counts as one test."""
        if not report.passed and report.nodeid not in self._ended:
            self._send_result([report], seconds=0)

    def pytest_runtest_logstart(self, nodeid):
        send("starting", test_class=name_class(nodeid))

    def pytest_runtest_logreport(self, report):
        self._phases[report.nodeid].append(report)
        if report.when == "???":  # pytest-xdist has lost the test's worker, so nothing follows
            self.pytest_runtest_logfinish(report.nodeid)

    def pytest_runtest_logfinish(self, nodeid):
        phases = self._phases.pop(nodeid)
        self._send_result(phases, sum(phase.duration for phase in phases))

    def pytest_sessionfinish(self, session):
        """As with xUnit, the exit code of a complete run only says whether a reported test has failed."""
        if session.exitstatus in (pytest.ExitCode.OK, pytest.ExitCode.TESTS_FAILED, pytest.ExitCode.NO_TESTS_COLLECTED):
            session.exitstatus = int(self._has_failures)
            send("end")

    def _send_result(self, phases, seconds):
        last = phases[-1]
        test = {"name": last.nodeid, "outcome": "passed", "seconds": seconds}
        if failures := [phase.longreprtext for phase in phases if phase.failed]:
            self._has_failures = True
            test |= {"outcome": "failed", "text": "\n".join(failures)}
        elif skipped := [phase.longrepr for phase in phases if phase.skipped]:
            _, _, reason = skipped[0]
            test |= {"outcome": "skipped", "text": reason.removeprefix("Skipped: ")}
        output = last.capstdout + last.capstderr if failures else ""
        speeds = [speed for speed in ("slow", "long") if speed in getattr(last, "keywords", ())]
        send("result", test_class=name_class(last.nodeid), speeds=speeds, test=test, output=output)


def name_class(test_id):
    """Returns test_run.TestErrors for tests/python/test_run.py::TestErrors::test_field[steps]."""
    file, *names = test_id.partition("[")[0].split("::")
    return ".".join([pathlib.Path(file).stem, *names[:-1]])


def send(kind, **fields):
    print(json.dumps({"$type": kind, **fields}), flush=True)
