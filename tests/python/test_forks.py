"""Speaks the protocol of divco/_child/process/fork_server.py with a real fork server."""

import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import time
import uuid

import divco
import pytest

pytestmark = [pytest.mark.slow, pytest.mark.own_process]

MAIN = pathlib.Path(divco.__file__).parent / "_child/__main__.py"
PATIENCE_SECONDS = 300


class TestForks:
    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def fork_server(cls, shared_folder):
        cls.address = uuid.uuid4().hex
        variables = os.environ | {"PYTHONUSERBASE": str(shared_folder)}
        with subprocess.Popen([sys.executable, MAIN], stdin=subprocess.PIPE, env=variables, bufsize=0) as server:
            server.stdin.write(f"{cls.address} client server\n".encode())
            yield

    @pytest.fixture(autouse=True)
    def exit_stack(self):
        with contextlib.ExitStack() as self.cleanup:
            yield

    def connect(self):
        connection = self.cleanup.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        connection.settimeout(PATIENCE_SECONDS)
        deadline = time.monotonic() + PATIENCE_SECONDS
        while connection.connect_ex(f"\0{self.address}"):
            assert time.monotonic() < deadline, "the fork server doesn't listen"
            time.sleep(0.02)
        return connection

    def fork(self):
        """Returns the connection and the id of a child that has answered a message."""
        connection = self.connect()
        connection.send(b"client")
        assert connection.recv(64) == b"server"
        lifeline = os.pipe()
        for end in lifeline:
            self.cleanup.callback(os.close, end)
        own, other = map(self.cleanup.enter_context, socket.socketpair())
        socket.send_fds(connection, [b"{}"], [lifeline[0], sys.stderr.fileno(), other.fileno()])
        own.settimeout(PATIENCE_SECONDS)
        own.sendall(b'{"name": "read_pictures", "fields": {}, "files": []}\n')
        assert "configure" in json.loads(own.recv(4096))["error"]["message"]  # only a worker knows the order
        return connection, int(connection.recv(64))

    def test_strangers_learn_nothing_and_block_nobody(self):
        self.connect()
        guessing = self.connect()
        guessing.send(b"guess")
        assert guessing.recv(64) == b""
        self.fork()

    def test_a_frozen_child_is_killed_when_its_client_leaves(self):
        connection, child = self.fork()
        os.kill(child, signal.SIGSTOP)
        connection.shutdown(socket.SHUT_WR)
        assert 128 + signal.SIGKILL == int(connection.recv(64))

    def test_a_child_has_no_socket_but_its_own(self):
        self.fork()
        _, child = self.fork()
        files = [os.readlink(file) for file in pathlib.Path(f"/proc/{child}/fd").iterdir() if int(file.name) > 2]
        assert sum(file.startswith("socket:") for file in files) == 1, files

    def test_kept_files_go_to_one_client_with_their_device_and_to_no_child(self):
        def ask(request, *files):
            connection = self.connect()
            connection.send(b"client")
            connection.recv(64)
            socket.send_fds(connection, [request], files)
            return socket.recv_fds(connection, 64, 1)[:2]

        own, kept = map(self.cleanup.enter_context, socket.socketpair())
        own.settimeout(PATIENCE_SECONDS)
        ask(b"keep a", kept.fileno())
        kept.close()
        self.fork()
        assert ask(b"take b") == (b"no", [])
        assert ask(b"find a") == (b"yes", [])
        _, [taken] = ask(b"take a")
        assert ask(b"take a") == (b"no", [])
        os.close(taken)
        assert own.recv(1) == b""

    def test_a_child_imports_anew_after_an_installation(self, folder):
        def is_new_python():
            _, child = self.fork()
            return pathlib.Path(f"/proc/{child}/cmdline").read_text().split("\0")[-2].isdigit()

        assert not is_new_python()
        installed = folder / f"lib/python{sys.version_info.major}.{sys.version_info.minor}/site-packages"
        installed.mkdir(parents=True)
        self.cleanup.callback(installed.rmdir)
        assert is_new_python()
