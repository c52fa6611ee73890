"""Runs the shards of a loop as forks of this process, which replaces the server. Gloo's ranks run the same way.

The shards have the real worker, process group and link. Only ShardGroup.cs and ShardWindows.cs are imitated.
"""

import contextlib
import dataclasses
import gc
import mmap
import multiprocessing
import multiprocessing.connection
import os
import pickle
import signal
import tempfile
import traceback

import stand_in
import torch
from divco._child.training.exchange import process_group
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.exchange.link import Link
from divco._child.worker import Worker
from stand_in import send
from torch import distributed

WINDOW_BYTES = 1 << 16
"""Far less than the server's, so that a small collective can need several pieces."""

_FORK = multiprocessing.get_context("fork")


@dataclasses.dataclass
class Seat:
    """One shard's connection to the stand-in for the server."""

    shard: int
    shards: int
    window_file: int
    pipe: multiprocessing.connection.Connection

    def announce(self, call):
        _send(self.pipe, "call", call)
        self.pipe.recv_bytes()

    def die(self, result):
        """Returns a result from the middle of the work, and waits for the kill."""
        _send(self.pipe, "result", result)
        self.pipe.poll(None)
        os._exit(0)


class Shard(stand_in.Trial):
    """One shard of a trial. All shards must call the same methods in the same order."""

    def __init__(self, seat, create, **settings):
        self._seat = seat
        super().__init__(create, seat.shards, **settings)

    def create_worker(self):
        worker = Worker(self._seat.announce)
        send(worker.join, window_file=self._seat.window_file, shard=self._seat.shard, shards=self._seat.shards)
        return worker

    def compare(self):
        """Raises StepError if the shards have drifted apart."""
        send(self.worker.state.inspect_state)
        return self

    def save_all(self):
        """Returns the checkpoint of all shards in shard 0, and None in the others."""
        proof = self.prove() if self.is_exact else None
        send(self.compare().worker.state.gather_shards)
        return stand_in.Checkpoint(self.read_state(), proof) if self.shard == 0 else None


def run_shards(shards, work):
    """Calls `work` with the `Seat` of each shard, and returns the results."""
    with stand_in.create_files(shards) as files:
        for file in files:
            os.ftruncate(file, WINDOW_BYTES)
        windows = [torch.frombuffer(mmap.mmap(file, 0), dtype=torch.uint8) for file in files]

        with _fork(shards, lambda shard, pipe: work(Seat(shard, shards, files[shard], pipe))) as pipes:
            while True:
                kinds, values = zip(*_receive_all(pipes))
                assert len(set(kinds)) == 1, f"only some shards have called a collective: {values}"
                if kinds[0] == "result":
                    return list(values)
                _exchange(values, windows)
                for pipe in pipes:
                    pipe.send_bytes(b"")


def run_with_our_group(ranks, work):
    """Calls `work` in each rank of a loop's process group, without a step. Returns the results."""

    def run(seat):
        collectives = Collectives(ranks, Link(seat.window_file, seat.shard, ranks, seat.announce))
        process_group.launch(collectives, "cpu")
        process_group.install(collectives, "cpu")
        with collectives.connected():
            return work()

    return run_shards(ranks, run)


def run_with_gloo(ranks, work):
    """Calls `work` in each rank of a real process group, and returns the results."""

    def run(rank, _):
        process_group.uninstall()
        os.environ.update(RANK=str(rank), LOCAL_RANK=str(rank), WORLD_SIZE=str(ranks), GLOO_SOCKET_IFNAME="lo")
        torch.set_num_threads(1)
        distributed.init_process_group("gloo", f"file://{folder}/store", world_size=ranks, rank=rank)
        return work()

    with tempfile.TemporaryDirectory() as folder, _fork(ranks, run) as pipes:
        return [result for _, result in _receive_all(pipes)]


def _exchange(calls, windows):
    """Replaces the part in each window with the result of the collective."""
    assert len({(call["kind"], call["name"]) for call in calls}) == 1, f"the shards disagree: {calls}"
    parts = [window[: call["bytes"]] for call, window in zip(calls, windows)]
    if calls[0]["kind"] == "sum":
        result = _add_up([part.view(torch.float32) for part in parts]).view(torch.uint8)
    else:
        result = torch.cat(parts)
    for window in windows:
        window[: len(result)] = result


def _add_up(parts):
    """Adds along the server's tree, whose left half has a power of two."""
    if len(parts) == 1:
        return parts[0]
    half = 1 << ((len(parts) - 1).bit_length() - 1)
    return _add_up(parts[:half]) + _add_up(parts[half:])


@contextlib.contextmanager
def _fork(count, work):
    """Calls `work(rank, pipe)` in some forks, and yields the other ends of their pipes. Afterwards, kills the forks."""
    pipes = []

    def run(rank, pipe):
        os.setpgid(0, 0)
        gc.freeze()  # as in a real child; the collector would touch all inherited objects, and so copy their memory
        for inherited in pipes:
            inherited.close()
        try:
            _send(pipe, "result", work(rank, pipe))
        except BaseException:
            _send(pipe, "error", f"rank {rank} has failed\n{traceback.format_exc()}")
        pipe.poll(None)  # gloo's other ranks may still need this one

    with contextlib.ExitStack() as stack:
        for rank in range(count):
            near, far = _FORK.Pipe()
            pipes.append(stack.enter_context(near))
            process = _FORK.Process(target=run, args=(rank, far))
            with far:
                process.start()
            stack.callback(process.join)
            stack.callback(_kill, process)
        yield pipes


def _kill(process):
    """Kills a fork with its DataLoader workers, as the fork server does. A new fork may have no group yet.

    A worker that is still starting would take its next parent for the loader's process, and so wait for ever.
    """
    process.kill()
    with contextlib.suppress(ProcessLookupError):
        os.killpg(process.pid, signal.SIGKILL)


def _send(pipe, kind, value):
    """The pipe's own pickler would move tensors into shared memory."""
    pipe.send_bytes(pickle.dumps((kind, value)))


def _receive_all(pipes):
    """Returns the next message of each fork. Fails at the first error, because the others may wait for that fork."""
    received = {}
    while waiting := [pipe for pipe in pipes if pipe not in received]:
        for pipe in multiprocessing.connection.wait(waiting):
            kind, value = pickle.loads(pipe.recv_bytes())
            if kind == "error":
                raise AssertionError(value)
            received[pipe] = (kind, value)
    return [received[pipe] for pipe in pipes]
