"""Measures a transformer's step on several workers, on each route of divco and with DDP. Prints JSON.

    PYTHONPATH=src/python python tests/DivCo.Bench/ddp.py [--gpus 0,1 | --cpus 4] [--fsdp] [--small]

With --fsdp, all sides split the model with fully_shard, and PyTorch's side is called FSDP instead of DDP.
Without GPUs, each side has CPU workers, and DDP uses gloo. The sides take turns. The time is that on the clock,
from the end of the warm-up to the end of the last step. It includes divco's audits and reports, but no checkpoint.
"""

import argparse
import datetime
import itertools
import json
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time

import divco
import torch
from divco._program import find_program
from torch import distributed, nn
from torch.distributed import device_mesh, fsdp
from torch.utils import data

CHANNELS = 16
PATIENCE_SECONDS = 1200
INEXACT = "exact: false"

# Rows are those of one worker. The size for GPUs is that of DiT-B/2.
SIZES = {
    "small": {"width": 64, "depth": 1, "tokens": 4, "rows": 2, "warm_up": 2, "steps": 6},
    "cpu": {"width": 384, "depth": 4, "tokens": 64, "rows": 16, "warm_up": 17, "steps": 51},
    "short": {"width": 512, "depth": 6, "tokens": 256, "rows": 16, "warm_up": 20, "steps": 120},
    "gpu": {"width": 768, "depth": 12, "tokens": 256, "rows": 16, "warm_up": 20, "steps": 300},
}


class Denoiser(nn.Module):
    """Both sides train it. `split_on` is the type of device for FSDP, if any."""

    def __init__(self, size, has_bf16, split_on=None):
        super().__init__()
        if size == "small":  # a null GPU has no values for fused attention
            torch.backends.cuda.enable_flash_sdp(False)
            torch.backends.cuda.enable_mem_efficient_sdp(False)
            torch.backends.cuda.enable_cudnn_sdp(False)
        self.tokens = SIZES[size]["tokens"]
        width = SIZES[size]["width"]
        blocks = [
            nn.TransformerEncoderLayer(width, width // 64, 4 * width, 0.0, "gelu", batch_first=True, norm_first=True)
            for _ in range(SIZES[size]["depth"])
        ]
        self.net = nn.Sequential(nn.Linear(CHANNELS, width), *blocks, nn.Linear(width, CHANNELS))
        self.has_bf16 = has_bf16
        if split_on:
            mesh = device_mesh.init_device_mesh(split_on, (distributed.get_world_size(),))
            for module in [*self.net[1:-1], self.net]:
                fsdp.fully_shard(module, mesh=mesh)
        self.optimizer = torch.optim.Adam(self.parameters(), 2e-4, fused=True)

    def load_data(self):
        return data.StackDataset(tokens=torch.randn(4096, self.tokens, CHANNELS))

    def train_step(self, batch):
        noise = torch.randn_like(batch["tokens"])
        with torch.autocast(batch["tokens"].device.type, torch.bfloat16, enabled=self.has_bf16):
            loss = nn.functional.mse_loss(self.net(batch["tokens"] + noise), noise)
        self.optimizer.zero_grad()
        loss.backward()
        self.optimizer.step()
        return loss


def create_loop(size, has_bf16, split_on=None):
    denoiser = Denoiser(size, has_bf16, split_on)
    return divco.Loop(denoiser.train_step, denoiser.load_data())


def train_ddp(rank, options, is_deterministic, folder):
    """Trains as one rank of DDP, and writes the seconds of a step into the folder."""
    size = SIZES[options.size]
    device = torch.device(f"cuda:{options.gpus[rank]}" if options.gpus else "cpu")
    torch.set_num_threads(1)
    if is_deterministic:
        torch.use_deterministic_algorithms(True)
        torch.utils.deterministic.fill_uninitialized_memory = False
    if options.gpus:
        torch.cuda.set_device(device)

    os.environ.update(GLOO_SOCKET_IFNAME="lo", NCCL_SOCKET_IFNAME="=lo")
    backend = "nccl" if options.gpus else "gloo"
    distributed.init_process_group(backend, f"file://{folder}/store", rank=rank, world_size=options.workers)
    denoiser = Denoiser(options.size, options.precision == "bf16", options.split_on).to(device)
    if not (options.fsdp or (options.small and options.gpus)):  # a null GPU can't run DDP's collectives
        denoiser.net = nn.parallel.DistributedDataParallel(denoiser.net)
    rows = denoiser.load_data()
    loader = data.DataLoader(rows, size["rows"], sampler=data.DistributedSampler(rows), pin_memory=bool(options.gpus))
    batches = itertools.chain.from_iterable(itertools.repeat(loader))

    def train(steps):
        start = time.perf_counter()
        for batch in itertools.islice(batches, steps):
            loss = denoiser.train_step({"tokens": batch["tokens"].to(device, non_blocking=True)})
        loss.item()  # waits for a GPU
        return (time.perf_counter() - start) / steps

    train(size["warm_up"])
    (folder / f"seconds-{rank}").write_text(str(train(size["steps"] - size["warm_up"])))
    distributed.destroy_process_group()


def measure_ddp(options, folder, is_deterministic):
    torch.multiprocessing.spawn(train_ddp, (options, is_deterministic, folder), options.workers)
    return {"seconds": float((folder / "seconds-0").read_text())}


def measure_divco(options, folder, route, processes, is_exact=True):
    size = SIZES[options.size]
    arguments = {"size": options.size, "has_bf16": options.precision == "bf16"}
    if options.fsdp:
        arguments["split_on"] = options.split_on
    trial = {
        "module": f"{os.path.abspath(__file__)}:create_loop",
        "arguments": arguments,
        "exact": is_exact,
        "batch_size": options.workers * size["rows"],
        "shards": {"data": options.workers},
        "steps": size["steps"],
        "report_every": size["warm_up"],
        "checkpoint": {"every": size["steps"]},
    }
    resources = {"workers": options.workers, "route": route}
    spec = {"resources": resources, "trial": trial}
    sweep = {"apiVersion": "divco/v1", "kind": "Sweep", "metadata": {"name": "ddp"}, "spec": spec}
    (folder / "sweep.yaml").write_text(json.dumps(sweep))
    devices = "gpu" if options.gpus else f"cpu:{options.workers // processes}"  # each server gets all named devices
    command = [options.divco or find_program(), "run", "sweep.yaml", "-o", "json"]
    command += [f"--devices={devices}", f"--processes={processes}", "--results=results"]
    variables = os.environ | {"DIVCO_TRUSTED_CODE": f"{folder}/steps", "DIVCO_PYTHON": sys.executable}
    if options.gpus:
        variables["CUDA_VISIBLE_DEVICES"] = select_gpus(options.gpus)
    run = subprocess.run(command, cwd=folder, env=variables, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    if run.returncode != 0:
        raise RuntimeError(run.stderr)

    (result,) = json.loads(run.stdout.splitlines()[-1])["status"]["trials"]
    times = read_report_times(folder)
    return {
        "seconds": (times[size["steps"]] - times[size["warm_up"]]) / (size["steps"] - size["warm_up"]),
        "state_sha256": result["checkpoint"]["state_sha256"],
        "warning": result.get("warning", ""),
    }


def select_gpus(numbers):
    """Returns the value of CUDA_VISIBLE_DEVICES that shows only these of the visible GPUs."""
    visible = os.environ.get("CUDA_VISIBLE_DEVICES")
    return ",".join(visible.split(",")[int(number)] if visible else number for number in numbers)


def read_report_times(folder):
    """Returns the time of each step's first report, in seconds."""
    (file,) = folder.glob("results/*/trials/0/metrics.jsonl")
    reports = map(json.loads, reversed(file.read_text().splitlines()))
    return {report["step"]: datetime.datetime.fromisoformat(report["at"]).timestamp() for report in reports}


def list_sides(options):
    """Returns a function and its last arguments for each side. One server needs no sockets on the route grpc."""
    sides = {options.peer: (measure_ddp, False)}
    if options.gpus:
        sides[f"deterministic {options.peer}"] = (measure_ddp, True)
    sides["grpc, one server"] = (measure_divco, "grpc", 1)
    if options.workers > 1:
        sides["grpc, two servers"] = (measure_divco, "grpc", 2)
        sides["direct"] = (measure_divco, "direct", 1)
    if options.gpus:
        sides[INEXACT] = (measure_divco, "direct" if options.workers > 1 else "grpc", 1, False)
    return sides


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--gpus", type=lambda text: text.split(","), default=[], help="numbers of GPUs, such as 0,1")
    parser.add_argument("--cpus", type=int, choices=(2, 4, 8, 16), default=2, help="number of workers without GPUs")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--fsdp", action="store_true", help="split the model with fully_shard")
    parser.add_argument("--small", action="store_true", help="only test this script; its times mean nothing")
    parser.add_argument("--short", action="store_true", help="on GPUs, a step that suits a T4")
    parser.add_argument("--divco", type=os.path.abspath, help="the program; default: that of the package")
    options = parser.parse_args()
    options.peer = "FSDP" if options.fsdp else "DDP"
    device_type = "cuda" if options.gpus else "cpu"
    options.split_on = device_type if options.fsdp else None
    options.workers = len(options.gpus) or options.cpus
    options.size = "gpu" if options.gpus else "cpu"
    if options.short and options.gpus:
        options.size = "short"
    if options.small:
        options.size = "small"
    has_bf16 = options.gpus and torch.cuda.get_device_capability(int(options.gpus[0])) >= (8, 0)
    options.precision = "bf16" if has_bf16 else "tf32"
    return options


def run_sides(options):
    """Returns the runs of each side that has worked, and the last line of the error of each other one."""
    sides = list_sides(options)
    runs = {}
    failures = {}
    for _, (side, (measure, *arguments)) in itertools.product(range(options.runs), sides.items()):
        try:
            with tempfile.TemporaryDirectory() as folder:
                run = measure(options, pathlib.Path(folder), *arguments)
        except Exception as error:  # one side mustn't cost the results of the others
            print(f"{side}: {error}", file=sys.stderr)
            failures[side] = str(error).strip().rpartition("\n")[2]
        else:
            print(f"{side}: {run}", file=sys.stderr)
            runs.setdefault(side, []).append(run)
    return runs, failures


def main():
    options = parse_options()
    runs, failures = run_sides(options)
    medians = {side: statistics.median(run["seconds"] for run in runs[side]) for side in runs}
    peers = [side for side in runs if side.endswith(options.peer)]
    results = {}
    for side, seconds in medians.items():
        ratios = {peer: seconds / medians[peer] for peer in peers if side not in peers}
        results[side] = {"step_seconds": seconds, "ratios": ratios, "runs": runs[side]}
    settings = {"workers": options.workers, "precision": options.precision}
    print(json.dumps(settings | {"sides": results, "failures": failures}))
    if len({run["state_sha256"] for side in runs if side not in (*peers, INEXACT) for run in runs[side]}) > 1:
        sys.exit("the runs of divco have different hashes")
    if failures:
        sys.exit(f"failed: {', '.join(failures)}")


if __name__ == "__main__":
    main()
