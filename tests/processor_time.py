"""Measures the processor time of each test class, with that of the processes that its tests start.

Classes run side by side in one program. A scenario marks its processes with the name of its class. The time of the
program itself, and of processes without a mark, is divided among the classes that run at that moment.
A host of tests/hosts/run counts as a part of the process whose call it runs.
The result is a little too low, because nobody sees a process's time after the last sample.
"""

import collections
import contextlib
import os
import pathlib
import threading

MARK = b"DIVCO_SCENARIO="
PERIOD_SECONDS = 0.2
TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")


class ProcessorTime:
    """Samples a process and its descendants while it's entered as a context. Any thread may call the methods."""

    def __init__(self, root):
        self._root = root
        self._ticks = {root: 0}
        self._owners = {}
        self._strangers = set()
        self._guests = {}
        self._running = set()
        self._seconds = collections.Counter()
        self._lock = threading.Lock()
        self._has_ended = threading.Event()

    def __enter__(self):
        threading.Thread(target=self._watch, daemon=True).start()
        return self

    def __exit__(self, *_):
        self._has_ended.set()

    def begin(self, test_class):
        with self._lock:
            self._running.add(test_class)

    def end(self, test_class):
        with self._lock:
            self._running.discard(test_class)

    def take(self, test_class):
        """Returns the seconds of a class since the last call."""
        with self._lock:
            return round(self._seconds.pop(test_class, 0), 2)

    def _watch(self):
        while not self._has_ended.wait(PERIOD_SECONDS):
            with self._lock:
                self._sample()

    def _sample(self):
        alive = {int(name) for name in os.listdir("/proc") if name.isdigit()}
        self._strangers &= alive
        self._ticks = {process: ticks for process, ticks in self._ticks.items() if process in alive}
        self._owners = {process: owner for process, owner in self._owners.items() if process in alive}
        guests = list_guests()
        for host in self._guests.keys() - guests.keys():
            self._ticks.pop(host, None)
        for process in sorted(alive - self._strangers - guests.keys()):
            with contextlib.suppress(OSError):  # It has just ended.
                self._sample_process(process)
        for host, guest in guests.items():
            with contextlib.suppress(OSError):
                self._sample_host(host, guest)
        self._guests = guests

    def _sample_host(self, host, guest):
        if guest not in self._ticks:
            self._ticks.pop(host, None)
            return
        if self._guests.get(host) != guest or host not in self._ticks:
            self._ticks[host] = count_ticks(read_status(host))  # Earlier calls aren't this guest's.
            self._owners[host] = self._owners.get(guest)
        self._sample_process(host)

    def _sample_process(self, process):
        fields = read_status(process)
        parent = int(fields[1])
        if process not in self._ticks and parent not in self._ticks:
            self._strangers.add(process)
            return

        ticks = count_ticks(fields)
        seconds = (ticks - self._ticks.get(process, 0)) / TICKS_PER_SECOND
        self._ticks[process] = ticks
        if process != self._root and not self._owners.get(process):
            self._owners[process] = self._owners.get(parent) or read_mark(process)
        owner = self._owners.get(process)
        classes = [owner] if owner else self._running
        for test_class in classes:
            self._seconds[test_class] += seconds / len(classes)


def read_status(process):
    return pathlib.Path(f"/proc/{process}/stat").read_bytes().rpartition(b")")[2].split()


def count_ticks(status):
    return int(status[11]) + int(status[12])


def list_guests():
    """Returns the process whose call each busy host runs."""
    guests = {}
    for link in pathlib.Path(os.environ.get("TEST_HOSTS", os.devnull)).glob("[0-9]*"):
        with contextlib.suppress(OSError):
            guests[int(link.readlink().name)] = int(link.name)
    return guests


def read_mark(process):
    """Returns the class whose scenario has started a process, or None."""
    for variable in pathlib.Path(f"/proc/{process}/environ").read_bytes().split(b"\0"):
        if variable.startswith(MARK):
            return variable.removeprefix(MARK).partition(b" ")[0].decode()
    return None
