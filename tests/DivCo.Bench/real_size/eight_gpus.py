"""Counts a step of `divco run` on eight null GPUs, and estimates its speed against DDP. Prints a line of JSON for each.

PYTHONPATH=src/python tests/null-gpu/run "$DIVCO_TEST_CUDA_PYTHON" tests/DivCo.Bench/real_size/eight_gpus.py [CASE ...]

The estimate assumes an A100, the constants below, and that NCCL's eight channels reach NVLink's bandwidth.
It leaves out audits, reports, checkpoints, and any slowness of deterministic kernels.
"""

import argparse
import collections
import dataclasses
import json
import sys

from cases import CASES
from compare import HERE, build_meter, create_command, run, summarize
from estimate import estimate_seconds

GPUS = 8
DDP_EFFICIENCY = 0.95
NVLINK_BYTES_PER_SECOND = 200e9
PCIE_BYTES_PER_SECOND = 25e9
COLLECTIVE_SECONDS = 20e-6
WAIT_SECONDS = 500e-6
ROUND_TRIP_SECONDS = 150e-6
HOST_LAUNCH_SECONDS = 10e-6
HOST_SURVEY_SECONDS = 1e-3  # Python looks at the graph before a backward pass, and at the gradients after it

_COLLECTIVE = "record_param_comms"  # PyTorch's name for each of them
_SHOWN = ("peer_bytes", "peer_copies", "host_bytes", "waits", "announcements", "round_trips")
_BETWEEN_STEPS = 3  # the ranks share their records and their wishes, and the child gets a message


def select_step(lines, step):
    """Returns the first GPU's lines and counts from the start of a step to that of the next."""
    steps = [line.get("step") for line in lines]
    if steps.count(step) != 1:
        sys.exit(f"step {step} didn't run exactly once; choose a step without an audit in cases.py")
    start = steps.index(step)
    end = steps.index(step + 1)
    counts = collections.Counter(lines[end]["counters"])
    counts.subtract(lines[start]["counters"])
    counts["host_bytes"] = sum(counts[name] for name in ("up_pinned", "up_pageable", "down_pinned", "down_pageable"))
    return lines[start:end], counts


@dataclasses.dataclass
class Clocks:
    """The times at which the host, the GPU's main stream and the route finish what a step has given them."""

    host: float = -WAIT_SECONDS
    gpu: float = 0
    route: float = 0
    causes: collections.Counter = dataclasses.field(default_factory=collections.Counter)

    def delay_gpu(self, until, cause):
        self.causes[cause] += max(0, until - self.gpu)
        self.gpu = max(self.gpu, until)

    def launch(self, line, is_in_sum):
        """Additions delay both streams, which share the speed of the memory."""
        self.host += line["launches"] * HOST_LAUNCH_SECONDS
        self.delay_gpu(self.host, "host")
        if line["name"] == _COLLECTIVE:
            self.route += COLLECTIVE_SECONDS
            return
        seconds = estimate_seconds(line)
        self.delay_gpu(self.gpu + seconds, "additions" if is_in_sum else "work")
        if is_in_sum:
            self.route += seconds


def estimate_step(lines, counts):
    """Returns the seconds of a step by their cause, and adds its messages to the counts.

    Transfers and announcements only count as far as the main stream waits for them.
    """
    clocks = Clocks()
    arrivals = collections.deque()
    is_in_sum = False
    for line in lines:
        match [line["kind"], *line.get("name", "").split()]:
            case ["operator", *_]:
                clocks.launch(line, is_in_sum)
            case ["message", "announce", kind]:
                # The ranks compare their calls, and then exchange the bytes unless those go direct.
                trips = 2 if kind == "direct" else 3
                counts.update(announcements=1, round_trips=trips)
                clocks.host += trips * ROUND_TRIP_SECONDS + (HOST_SURVEY_SECONDS if kind == "gather" else 0)
            case ["message", "sum", size]:
                is_in_sum = True
                sent = 2 * int(size) * (GPUS - 1) / GPUS
                clocks.route = max(clocks.route, clocks.gpu, clocks.host) + sent / NVLINK_BYTES_PER_SECOND
            case ["message", "end"] if is_in_sum:
                is_in_sum = False
                arrivals.append(clocks.route)
            case ["message", "assign"]:
                clocks.delay_gpu(arrivals.popleft(), "nvlink")
    counts["round_trips"] += _BETWEEN_STEPS
    return {**clocks.causes, "round_trips": _BETWEEN_STEPS * ROUND_TRIP_SECONDS}


def compare(name):
    measured = CASES[name].measured
    lines, counts = select_step(run(create_command(name, GPUS), GPUS), measured.start)
    if not counts["peer_bytes"]:
        sys.exit("the trial has left the direct route")
    parts = estimate_step(lines, counts)
    parts |= {"pcie": counts["host_bytes"] / PCIE_BYTES_PER_SECOND, "waits": counts["waits"] * WAIT_SECONDS}
    milliseconds = {cause: 1000 * seconds for cause, seconds in parts.items()}
    alone, _ = summarize(run([sys.executable, HERE / "eager.py", name]), measured)
    ddp = alone["milliseconds"] / DDP_EFFICIENCY
    return {
        "case": name,
        "speed": round(ddp / sum(milliseconds.values()), 3),
        "ddp_milliseconds": round(ddp, 2),
        "milliseconds": {cause: round(time, 2) for cause, time in milliseconds.items()},
        "counts": {name: counts[name] for name in _SHOWN},
    }


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("cases", nargs="*", default=["dit", "gpt"], help="some of dit, gpt and lora")
    arguments = parser.parse_args()
    build_meter()
    for name in arguments.cases:
        print(json.dumps(compare(name)), flush=True)


if __name__ == "__main__":
    main()
