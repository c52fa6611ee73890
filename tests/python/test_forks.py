"""Speaks the protocol of divco/_child/process/fork_server.py with a real fork server."""

import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest
import uuid

import divco

MAIN = pathlib.Path(divco.__file__).parent / "_child/__main__.py"
PATIENCE_SECONDS = 300


class Forks(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.packages = pathlib.Path(cls.enterClassContext(tempfile.TemporaryDirectory()))
        cls.address = uuid.uuid4().hex
        variables = os.environ | {"PYTHONUSERBASE": str(cls.packages), "OMP_NUM_THREADS": "1"}
        server = subprocess.Popen([sys.executable, MAIN], stdin=subprocess.PIPE, env=variables, bufsize=0)
        cls.enterClassContext(server).stdin.write(f"{cls.address} client server\n".encode())

    def connect(self):
        connection = self.enterContext(socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET))
        connection.settimeout(PATIENCE_SECONDS)
        deadline = time.monotonic() + PATIENCE_SECONDS
        while connection.connect_ex(f"\0{self.address}"):
            self.assertLess(time.monotonic(), deadline, "the fork server doesn't listen")
            time.sleep(0.02)
        return connection

    def fork(self):
        """Returns the connection and the id of a child that has answered a message."""
        connection = self.connect()
        connection.send(b"client")
        self.assertEqual(b"server", connection.recv(64))
        lifeline = os.pipe()
        for end in lifeline:
            self.addCleanup(os.close, end)
        own, other = map(self.enterContext, socket.socketpair())
        socket.send_fds(connection, [b"{}"], [lifeline[0], sys.stderr.fileno(), other.fileno()])
        own.settimeout(PATIENCE_SECONDS)
        own.sendall(b'["read_records", {}]\n')
        self.assertEqual({"result": []}, json.loads(own.recv(4096)))
        return connection, int(connection.recv(64))

    def test_strangers_learn_nothing_and_block_nobody(self):
        self.connect()
        guessing = self.connect()
        guessing.send(b"guess")
        self.assertEqual(b"", guessing.recv(64))
        self.fork()

    def test_a_frozen_child_is_killed_when_its_client_leaves(self):
        connection, child = self.fork()
        os.kill(child, signal.SIGSTOP)
        connection.shutdown(socket.SHUT_WR)
        self.assertEqual(128 + signal.SIGKILL, int(connection.recv(64)))

    def test_a_child_has_no_socket_but_its_own(self):
        self.fork()
        _, child = self.fork()
        files = [os.readlink(file) for file in pathlib.Path(f"/proc/{child}/fd").iterdir() if int(file.name) > 2]
        self.assertEqual(1, sum(file.startswith("socket:") for file in files), files)

    def test_a_child_imports_anew_after_an_installation(self):
        def is_new_python():
            _, child = self.fork()
            return pathlib.Path(f"/proc/{child}/cmdline").read_text().split("\0")[-2].isdigit()

        self.assertFalse(is_new_python())
        installed = self.packages / f"lib/python{sys.version_info.major}.{sys.version_info.minor}/site-packages"
        installed.mkdir(parents=True)
        self.addCleanup(installed.rmdir)
        self.assertTrue(is_new_python())


if __name__ == "__main__":
    unittest.main()
