"""Times whole jobs of divco beside those of Ray Tune, Optuna, torchrun and a PyTorch script, in turns. Prints JSON.

Needs an idle machine, torchvision, Ray Tune and Optuna, and the precompiled divco of a release or of the wheel.
No job finds anything else that an earlier one has computed.
"""

import argparse
import collections
import json
import os
import pathlib
import shutil
import signal
import statistics
import subprocess
import sys
import tempfile
import time

import jobs_peer as peer
from divco._program import find_program
from processes import list_descendants

PATIENCE_SECONDS = 600
KILL_STEP = 75

# A step that ended just before a kill may be reported after it.
REPORT_SECONDS = 0.4


class Job:
    """A command in a new folder. Both sides write a line to a file metrics.jsonl when they report a step."""

    def __init__(self, *command):
        self.folder = pathlib.Path(tempfile.mkdtemp(dir="."))
        self.start = time.monotonic()
        with open(self.folder / "output", "w") as output:
            self.process = subprocess.Popen(command, cwd=self.folder, stdout=output, stderr=output)

    @property
    def seconds(self):
        return time.monotonic() - self.start

    def count_steps(self):
        """Returns the highest step with a loss, so a step that is repeated after a kill doesn't count again."""
        files = self.folder.glob("results/*/trials/0/metrics.jsonl")
        lines = [line for file in files for line in file.read_text().split("\n")[:-1]]
        return max((json.loads(line)["step"] for line in lines if '"train_loss"' in line), default=0)

    def wait_for(self, step):
        while self.count_steps() < step:
            if self.process.poll() is not None or self.seconds > PATIENCE_SECONDS:
                self.fail()
            time.sleep(0.02)
        return self.seconds

    def finish(self):
        if self.process.wait(PATIENCE_SECONDS) != 0:
            self.fail()
        return self.seconds

    def kill_worker(self, word):
        """Kills the job's process that has this word among its arguments or variables."""
        for id in list_descendants(self.process.pid):
            texts = [pathlib.Path(f"/proc/{id}/{name}").read_text(errors="replace") for name in ("cmdline", "environ")]
            if word in "".join(texts).split("\0"):
                os.kill(id, signal.SIGKILL)
                return self.seconds
        self.fail()

    def fail(self):
        self.process.terminate()
        sys.exit(f"{self.process.args} has failed:\n{(self.folder / 'output').read_text()}")


def describe_sweep(photos, **fields):
    loop = {"module": f"{os.path.abspath(peer.__file__)}:create_loop", "arguments": {"photos": photos}}
    return json.dumps({"name": "job"} | loop | fields)


def time_sweep(photos):
    rates = {"arguments.lr": {"distribution": "log_uniform", "min": 1e-4, "max": 1e-3}}
    search = {"method": "random", "limits": {"max_trials": peer.TRIALS}, "parameters": rates, "goal": "recent_loss"}
    sweep = describe_sweep(photos, steps=peer.SHORT_STEPS, **search)
    ours = Job(find_program(), "run", sweep, "--devices", "cpu:2").finish()
    peers = {"Ray Tune": "ray", "Ray Tune with reuse_actors": "reusing_ray", "Optuna": "optuna"}
    return {
        f"8 short trials; {name}": (ours, Job(sys.executable, peer.__file__, program, photos).finish())
        for name, program in peers.items()
    }


def time_kill(photos):
    def follow(job, worker):
        first = job.wait_for(1)
        job.wait_for(KILL_STEP)
        killed = job.kill_worker(worker)
        time.sleep(REPORT_SECONDS)
        resumed = job.wait_for(job.count_steps() + 1)
        job.finish()
        return first, resumed - killed

    def follow_ours(**resources):
        sweep = describe_sweep(photos, steps=peer.LONG_STEPS, shards={"data": 2}, report_every=1, resources=resources)
        return follow(Job(find_program(), "run", sweep, "--devices=cpu:1", "--processes=2"), "silo-1")

    first, restarted = follow_ours(workers=2)
    _, alone = follow_ours(workers=[1, 2])
    torchrun = [sys.executable, "-m", "torch.distributed.run", "--nproc-per-node=2", "--max-restarts=3"]
    their_first, theirs = follow(Job(*torchrun, peer.__file__, "ddp", photos), "LOCAL_RANK=1")
    return {
        "first step on 2 workers": (first, their_first),
        "from a kill to a new step": (restarted, theirs),
        "from a kill to a new step of the surviving worker": (alone, theirs),
    }


def time_python(photos):
    job = Job(sys.executable, peer.__file__, "divco", photos)
    ours = job.wait_for(1)
    job.finish()
    job = Job(sys.executable, peer.__file__, "script", photos)
    theirs = job.wait_for(1)
    job.finish()
    return {"divco.run to the first step": (ours, theirs)}


def main():
    jobs = {"sweep": time_sweep, "kill": time_kill, "python": time_python}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("photos", type=os.path.abspath, help="a folder with ten classes of 32 x 32 photos")
    parser.add_argument("--jobs", nargs="+", choices=jobs, default=jobs)
    parser.add_argument("--rounds", type=int, default=3)
    options = parser.parse_args()

    measured = collections.defaultdict(list)
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        os.environ.update(
            DIVCO_CACHE=f"{folder}/cache", DIVCO_TRUSTED_CODE=f"{folder}/steps", DIVCO_PYTHON=sys.executable
        )
        os.mkdir("cache")
        Job(find_program(), "validate", describe_sweep(options.photos)).finish()
        shutil.copytree("cache", "prepared")
        for name in options.jobs:
            for _ in range(options.rounds):
                shutil.rmtree("cache")
                shutil.copytree("prepared", "cache")
                for figure, pair in jobs[name](options.photos).items():
                    measured[figure].append([round(seconds, 2) for seconds in pair])

    for figure, pairs in measured.items():
        seconds, peer_seconds = zip(*pairs)
        ratio = round(statistics.median(ours / theirs for ours, theirs in pairs), 2)
        print(json.dumps({"figure": figure, "seconds": seconds, "peer_seconds": peer_seconds, "ratio": ratio}))


if __name__ == "__main__":
    main()
