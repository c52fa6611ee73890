"""Tests how a child's messages reach its roles. tests/types checks their fields."""

import json
import socket

import ordinary_steps
import pytest
from divco._child.process import channel
from divco._child.worker import Worker
from divco._core import tensors
from stand_in import Trial, create_files, place

pytestmark = pytest.mark.usefixtures("no_generators_of_libraries")


def ask(worker, name, files=None, **fields):
    """Sends one message over a socket, and returns the reply."""
    files = files or {}
    line = json.dumps({"name": name, "fields": fields | dict.fromkeys(files), "files": list(files)})
    server, child = socket.socketpair()
    with server, child:
        socket.send_fds(server, [f"{line}\n".encode()], list(files.values()))
        server.shutdown(socket.SHUT_WR)
        channel.serve(child, worker, worker.explain)
        with server.makefile() as replies:
            return json.loads(replies.readline())


def assert_needs(reply, needed):
    assert reply["error"]["kind"] == "crash"  # a refusal would blame the user's step
    assert needed in reply["error"]["message"].split()


@pytest.mark.parametrize(
    ("name", "needed"),
    [("name_rows", "configure"), ("train", "configure"), ("validate", "configure"), ("measure_rows", "open_metric")],
)
def test_a_new_child_names_the_message_that_creates_a_role(name, needed):
    assert_needs(ask(Worker(), name), needed)


def test_a_sign_of_progress_is_no_answer_and_waits_for_the_server():
    server, child = socket.socketpair()
    with server, child, server.makefile() as replies:
        server.sendall(b"\n")
        server.shutdown(socket.SHUT_WR)
        channel.report_progress(child)
        assert json.loads(replies.readline())["is_progress"]
        assert child.recv(1) == b""
    assert not ask(Worker(), "name_rows")["is_progress"]


def test_a_role_names_the_message_that_must_come_first():
    worker = Trial(ordinary_steps.Logs.main).worker
    assert_needs(ask(worker, "prove_route"), "open_route")


def test_files_reach_their_fields_by_name():
    trial = Trial(ordinary_steps.Logs.main)
    [entry] = place(ask(trial.worker, "list_state")["result"]["weights"][:1])
    with create_files(2) as (optimizer, weights):
        files = {"optimizer_file": optimizer, "weights_file": weights}
        ask(trial.worker, "write_state", files, entries={"weights": [entry], "optimizer": []})
        assert tensors.read(weights, entry).equal(trial.worker.step.tensors[entry["name"]])
