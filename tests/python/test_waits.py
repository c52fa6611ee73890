"""Tests the limit of the tests' own waits, with a clock that advances by a second in each poll."""

import os
import types

import pytest
import workspace
from workspace import MAX_STRETCH, PATIENCE_SECONDS


class Clock:
    def __init__(self):
        self.seconds = 0

    def sleep(self, _):
        self.seconds += 1


@pytest.mark.parametrize(
    ("prints_until", "gives_up_after"),
    [(0, PATIENCE_SECONDS), (200, 200 + PATIENCE_SECONDS), (10**6, MAX_STRETCH * PATIENCE_SECONDS)],
)
def test_a_wait_counts_from_the_last_output(prints_until, gives_up_after, monkeypatch, capfd):
    clock = Clock()
    monkeypatch.setattr(workspace, "time", types.SimpleNamespace(monotonic=lambda: clock.seconds, sleep=clock.sleep))

    def is_ready():
        if clock.seconds <= prints_until:
            os.write(2, b".")
        return False

    with pytest.raises(TimeoutError, match="the server is ready"):
        workspace.wait_until("the server is ready", is_ready)
    assert clock.seconds == gives_up_after + 1
