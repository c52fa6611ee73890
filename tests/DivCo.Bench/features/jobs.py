"""The rows for whole jobs beside Ray Tune, Optuna and torchrun, in elapsed time."""

import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import NoReturn

from clocks import list_descendants
from photos import write_photos
from programs import small_gan
from rows import Row

PATIENCE_SECONDS = 600
KILL_STEP = 75

# A step that ended just before a kill may be reported after it.
REPORT_SECONDS = 0.4


class Job:
    """A command in a new folder. Both sides write a line to a file metrics.jsonl when they report a step."""

    def __init__(self, *command: str):
        self.folder = pathlib.Path(tempfile.mkdtemp(dir="."))
        self.start = time.monotonic()
        with open(self.folder / "output", "w") as output:
            self.process = subprocess.Popen(command, cwd=self.folder, stdout=output, stderr=output)

    @property
    def seconds(self) -> float:
        return time.monotonic() - self.start

    def count_steps(self) -> int:
        """Returns the highest step with a loss, so a step that is repeated after a kill doesn't count again."""
        files = self.folder.glob("results/*/trials/0/metrics.jsonl")
        lines = [line for file in files for line in file.read_text().split("\n")[:-1]]
        return max((json.loads(line)["step"] for line in lines if '"train_loss"' in line), default=0)

    def wait_for(self, step: int) -> float:
        while self.count_steps() < step:
            if self.process.poll() is not None or self.seconds > PATIENCE_SECONDS:
                self.fail()
            time.sleep(0.02)
        return self.seconds

    def finish(self) -> float:
        if self.process.wait(PATIENCE_SECONDS) != 0:
            self.fail()
        return self.seconds

    def kill_worker(self, word: str) -> float:
        """Kills the job's process that has this word among its arguments or variables."""
        for id in list_descendants(self.process.pid):
            texts = [pathlib.Path(f"/proc/{id}/{name}").read_text(errors="replace") for name in ("cmdline", "environ")]
            if word in "".join(texts).split("\0"):
                os.kill(id, signal.SIGKILL)
                return self.seconds
        self.fail()

    def fail(self) -> NoReturn:
        self.process.terminate()
        sys.exit(f"{self.process.args} has failed:\n{(self.folder / 'output').read_text()}")


def time_sweep() -> Iterator[Row]:
    photos = _write_photos()
    rates = {"arguments.lr": {"distribution": "log_uniform", "min": 1e-4, "max": 1e-3}}
    search = {"method": "random", "limits": {"max_trials": small_gan.TRIALS}, "parameters": rates}
    ours = _start_ours(photos, "--devices=cpu:2", steps=small_gan.SHORT_STEPS, goal="recent_loss", **search).finish()
    peers = {"Ray Tune": "ray", "Ray Tune with `reuse_actors`": "reusing_ray", "Optuna in two processes": "optuna"}
    for peer, program in peers.items():
        theirs = Job(sys.executable, _locate_gan(), program, photos).finish()
        yield Row("eight trials of 50 steps of a GAN, elapsed", "command", ours, peer, theirs)


def time_kill() -> Iterator[Row]:
    photos = _write_photos()
    settings = {"steps": small_gan.LONG_STEPS, "shards": {"data": 2}, "report_every": 1, "resources": {"workers": 2}}
    first, resumed = _follow_kill(_start_ours(photos, "--devices=cpu:1", "--processes=2", **settings), "silo-1")
    torchrun = [sys.executable, "-m", "torch.distributed.run", "--nproc-per-node=2", "--max-restarts=3"]
    torchrun += ["--master-addr=127.0.0.1", _locate_gan(), "ddp", photos]
    their_first, their_resumed = _follow_kill(Job(*torchrun), "LOCAL_RANK=1")
    yield Row("the first step on two workers, elapsed", "command", first, "torchrun", their_first)
    yield Row("from the kill of a worker to a new step, elapsed", "command", resumed, "torchrun", their_resumed)


def _follow_kill(job: Job, worker: str) -> tuple[float, float]:
    """Returns the seconds until the first step, and those from a kill until a new step."""
    first = job.wait_for(1)
    job.wait_for(KILL_STEP)
    killed = job.kill_worker(worker)
    time.sleep(REPORT_SECONDS)
    resumed = job.wait_for(job.count_steps() + 1)
    job.finish()
    return first, resumed - killed


def _start_ours(photos: str, *options: str, **fields: object) -> Job:
    sweep = {"name": "job", "module": f"{_locate_gan()}:create_loop", "arguments": {"photos": photos}} | fields
    return Job(sys.executable, "-m", "divco", "run", json.dumps(sweep), "--results=results", *options)


def _locate_gan() -> str:
    return os.path.abspath("small_gan.py")


def _write_photos() -> str:
    return write_photos(small_gan.LONG_STEPS * small_gan.BATCH, small_gan.CLASSES, size=(32, 32))
