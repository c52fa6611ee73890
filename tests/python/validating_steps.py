"""One script for torchrun with its own validation, in the variants that people write."""

import dataclasses
import math
import os
import signal
import time

import divco
import markers
import torch
from torch import distributed, nn
from torch.nn import functional as F
from torch.nn.parallel import DistributedDataParallel
from torch.utils.data import DataLoader, DistributedSampler

SHARDS = 2
EPOCH_STEPS = 6
STEPS = 4 * EPOCH_STEPS

best = math.inf
bad_validations = 0


@dataclasses.dataclass(frozen=True)
class Case:
    """The choices of a script.

    Attributes:
        steering: The way in which the validation lowers the learning rate: "scheduler", "globals" or "none".
        readers: The ranks that read the validation's loader: "all" or "first".
    """

    has_ddp: bool = True
    every: int | None = None
    steering: str = "scheduler"
    readers: str = "all"
    has_barrier: bool = False
    calls_eval: bool = True
    workers: int = 0
    has_persistent_workers: bool = False
    has_cache: bool = False
    has_torchmetrics: bool = False
    returns_a_time: bool = False


CASES = {
    "plateau": Case(),
    "without_ddp": Case(has_ddp=False),
    "every_step": Case(every=1, returns_a_time=True),
    "global_best": Case(steering="globals"),
    "workers": Case(workers=1),
    "persistent_workers": Case(workers=1, has_persistent_workers=True),
    "caching_dataset": Case(has_cache=True),
    "torchmetrics": Case(has_torchmetrics=True),
    "rank_0": Case(readers="first", steering="none"),
    "rank_0_with_barrier": Case(readers="first", steering="none", has_barrier=True),
    "rank_0_without_ddp": Case(readers="first", steering="none", has_ddp=False),
    "train_mode": Case(calls_eval=False),
}
STEERS_ALONE = Case(readers="first")


class Points(torch.utils.data.Dataset):
    def __init__(self, first, count, noise=0.0, has_cache=False):
        self.first = first
        self.count = count
        self.noise = noise
        self.cache = {} if has_cache else None

    def __len__(self):
        return self.count

    def __getitem__(self, index):
        point = 2 * torch.sin(torch.arange(1.0, 5) * (self.first + index + 1))
        if self.cache is not None:
            point = self.cache.setdefault(index, point)
        return point + self.noise * torch.randn(4) if self.noise else point


def die_if_asked(place):
    """A file such as "kill in step 14" makes the last rank kill its process once."""
    if distributed.get_rank() == SHARDS - 1 and markers.take(f"kill in {place}"):
        os.kill(os.getpid(), signal.SIGKILL)


def lower_rate_with_globals(optimizer, loss):
    global best, bad_validations
    bad_validations += loss > 0.1 * best
    best = min(best, loss)
    if bad_validations == 2:
        bad_validations = 0
        optimizer.param_groups[0]["lr"] *= 0.1


def create_metrics():
    import torchmetrics

    both = {"squared_error": torchmetrics.MeanSquaredError(), "order": torchmetrics.SpearmanCorrCoef()}
    return torchmetrics.MetricCollection(both)


def create_loop(case):
    if case.has_ddp and not distributed.is_initialized():
        distributed.init_process_group("gloo")
    rank = distributed.get_rank()
    net = nn.Sequential(nn.Linear(4, 8), nn.BatchNorm1d(8), nn.Tanh(), nn.Dropout(0.1), nn.Linear(8, 4))
    model = DistributedDataParallel(net) if case.has_ddp else net
    optimizer = torch.optim.SGD(net.parameters(), 0.1, momentum=0.5)
    scheduler = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, factor=0.5, patience=1, threshold=0.9)
    metrics = create_metrics() if case.has_torchmetrics else None

    points = Points(first=0, count=4 * SHARDS * EPOCH_STEPS)
    loader = DataLoader(points, 4, sampler=DistributedSampler(points))
    held_out = Points(first=100, count=24, noise=0.3, has_cache=case.has_cache)
    sampler = DistributedSampler(held_out, shuffle=False) if case.readers == "all" else None
    workers = {"num_workers": case.workers, "persistent_workers": case.has_persistent_workers}
    val_loader = DataLoader(held_out, 4, sampler=sampler, **workers)

    def train_step(x, step):
        die_if_asked(f"step {step}")
        if step == 0:
            torch.manual_seed(rank)  # without DDP, a seed in main would only be that of the initial weights
        loss = F.mse_loss(model(x), x.roll(1, 1))
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss

    def evaluate(network):
        """Returns the sum of the squared errors, and their number."""
        sums = torch.zeros(2)
        for x in val_loader:
            predicted = network(x)
            sums[0] += F.mse_loss(predicted, x.roll(1, 1), reduction="sum")
            sums[1] += x.numel()
            if metrics:
                metrics.update(predicted.flatten(), x.roll(1, 1).flatten())
        return sums

    @torch.no_grad()
    def validate(step):
        die_if_asked(f"validation {step}")
        start = time.perf_counter()
        if case.calls_eval:
            model.eval()
        if case.readers == "all":
            sums = evaluate(model)
            distributed.all_reduce(sums)
        else:
            sums = evaluate(net) if rank == 0 else None
        if case.has_barrier:
            distributed.barrier()
        if sums is None:
            return None

        results = {"val_loss": (sums[0] / sums[1]).item(), "rate": optimizer.param_groups[0]["lr"]}
        if case.steering == "scheduler":
            scheduler.step(results["val_loss"])
        elif case.steering == "globals":
            lower_rate_with_globals(optimizer, results["val_loss"])
        if metrics:
            results |= {name: value.item() for name, value in metrics.compute().items()}
            metrics.reset()
        if case.returns_a_time:
            results["seconds"] = time.perf_counter() - start
        return results | {"samples": net[0].weight.view(2, 1, 4, 4)}

    return divco.Loop(train_step, loader, validate=validate, validate_every=case.every)


def main(case="plateau"):
    return create_loop(CASES[case])
