"""Iterations for several shards. `train_with_ddp` trains one without divco."""

import collections
import contextlib
import copy
import hashlib
import os
import pathlib
import signal
import time

import divco
import torch
import torch.distributed.nn
from torch import distributed, nn
from torch.autograd import backward
from torch.distributed import ReduceOp, init_process_group
from torch.nn import functional as F
from torch.nn.parallel import DistributedDataParallel
from torch.utils.checkpoint import checkpoint

STEPS = 6
ROWS = 4


class Gan(nn.Module):
    """D steps first, as in DCGAN. G is clipped and averaged, and each shard has its own statistics and its own pool."""

    wrapped_by_reference = ("G", "D")
    has_unused_weights = False
    per_shard = ("pool",)

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(nn.Linear(3, 4), nn.Tanh(), nn.BatchNorm1d(4), nn.Linear(4, 3))
        self.D = nn.Linear(3, 1)
        self.average = copy.deepcopy(self.G).requires_grad_(False)
        self.pool = []
        self.prepare()
        self.g = torch.optim.Adam(self.G.parameters(), 0.01)
        self.d = torch.optim.SGD(self.D.parameters(), 0.1, momentum=0.9)

    def prepare(self):
        pass

    def load_data(self):
        rows = [{"x": torch.arange(3.0).add(row).sin()} for row in range(96)]
        return divco.Data(rows, batch_sampler=torch.arange(96).view(-1, ROWS).tolist())

    def train_d(self, batch):
        self.d.zero_grad()
        F.softplus(self.D(self.pool[0])).mean().backward()
        F.softplus(-self.D(batch["x"])).mean().backward()
        self.d.step()

    def judge(self, fake, batch):
        return F.softplus(-self.D(fake)).mean()

    def move_average(self):
        for average, weight in zip(self.average.parameters(), self.G.parameters()):
            average.data.lerp_(weight.data, 0.1)

    @divco.iteration
    def run(self, batch):
        fake = self.G(torch.randn_like(batch["x"]))
        self.pool = [*self.pool[-1:], fake.detach()]
        self.train_d(batch)
        self.g.zero_grad()
        loss = self.judge(fake, batch)
        loss.backward()
        nn.utils.clip_grad_norm_(self.G.parameters(), 0.05)
        self.g.step()
        self.move_average()
        return loss


class ForTorchrun(Gan):
    """It has its own wrapper, other weights in each rank, an average only in rank 0, and a collective in `sample`."""

    wrapped_by_reference = ("D",)

    def prepare(self):
        if distributed.get_backend() != "gloo":
            init_process_group("nccl")
        self.rank = int(os.environ.get("RANK", 0))
        torch.manual_seed(self.rank)
        self.G[0].reset_parameters()
        self.D.reset_parameters()
        self.G = DistributedDataParallel(self.G)
        self.average = None if self.rank else self.average

    def move_average(self):
        if self.average:
            super().move_average()

    def sample(self, batch):
        result = self.G(batch["x"]) + self.average(batch["x"])
        distributed.all_reduce(result, ReduceOp.AVG)
        return {"x": result}


def mix_ranks(rows):
    total = rows * 2
    distributed.all_reduce(total)
    whole = rows.new_empty(distributed.get_world_size() * len(rows), *rows.shape[1:])
    distributed.all_gather_into_tensor(whole, rows)
    return total - whole.mean()


class Static(Gan):
    """Its wrapper has a static graph, and it compiles its collectives."""

    wrapped_by_reference = ("D",)

    def prepare(self):
        self.G = DistributedDataParallel(self.G, static_graph=True)

    def judge(self, fake, batch):
        return super().judge(fake, batch | {"x": torch.compile(mix_ranks, backend="aot_eager")(batch["x"])})


class Accumulates(Gan):
    """D's gradients stay in their shards for two iterations, also across a checkpoint."""

    def no_sync(self):
        return self.D.no_sync() if hasattr(self.D, "no_sync") else divco.no_sync()

    def run(self, batch):
        is_due = batch["step"] % 3 == 2
        with contextlib.nullcontext() if is_due else self.no_sync():
            loss = self.judge(batch["x"], batch)
            backward(loss)
        if is_due:
            self.d.step()
            self.d.zero_grad()
        return loss


class SumsByHand(Gan):
    wrapped_by_reference = ()

    @divco.no_sync()
    def run(self, batch):
        self.d.zero_grad()
        loss = self.judge(batch["x"], batch)
        loss.backward()
        for weight in self.D.parameters():
            distributed.all_reduce(weight.grad.sign_())
        self.d.step()
        return loss


class Scaled(Gan):
    """Only shard 1 overflows, but both must skip."""

    def prepare(self):
        self.scaler = torch.amp.GradScaler("cpu", growth_interval=2)

    def train_d(self, batch):
        overflows = batch["step"] == 2 and distributed.get_rank() == 1
        self.d.zero_grad()
        self.scaler.scale(self.D(batch["x"]).mean() * (1e38 if overflows else 1)).backward()
        self.scaler.step(self.d)
        self.scaler.update()


class Branches(nn.Module):
    """Shards reach different weights, and nobody reaches the last expert."""

    def __init__(self):
        super().__init__()
        self.experts = nn.ModuleList(nn.Linear(3, 1) for _ in range(3))
        self.table = nn.Embedding(8, 1, sparse=True)

    def forward(self, rows):
        # DDP averages a sparse gradient in place. Without the factor, it would share its memory with the expert's.
        return self.experts[int(rows[0, 0] > 0)](rows) + 2 * self.table((rows[:, 0] > 0).long())


class Branched(Gan):
    has_unused_weights = True

    def __init__(self):
        super().__init__()
        self.D = Branches()
        self.d = torch.optim.SGD(self.D.parameters(), 0.1)


class Expert(nn.ModuleList):
    def forward(self, rows, number):
        return self[number](rows)


class SyncsLater(Accumulates):
    """Only a pass with no_sync reaches the first expert. The next pass must average its gradient all the same."""

    has_unused_weights = True

    def prepare(self):
        self.D = Expert(nn.Linear(3, 1) for _ in range(2))

    def judge(self, fake, batch):
        return F.softplus(self.D(fake, int(batch["step"] % 3 != 0))).mean()


class Recomputes(Gan):
    """D gets gradients from the pass itself, and later from a reentrant checkpoint. DDP would refuse that."""

    def judge(self, fake, batch):
        return (checkpoint(self.D, fake, use_reentrant=True) * self.D(batch["x"])).mean()

    def train_d(self, batch):
        self.d.zero_grad()
        self.judge(batch["x"].cos().requires_grad_(), batch).backward()
        self.d.step()


class Collects(Gan):
    """It checks each collective, also in its constructor. So it fails unless all shards take part."""

    def prepare(self):
        self.check_collectives()

    def judge(self, fake, batch):
        self.check_collectives()
        return super().judge(torch.cat(distributed.nn.all_gather(fake)), batch)

    def check_collectives(self):
        rank = distributed.get_rank()
        ranks = list(range(distributed.get_world_size()))
        last = ranks[-1]
        for dtype in (torch.float32, torch.float64, torch.bfloat16, torch.int64):
            for operation, expected in [(ReduceOp.SUM, sum(ranks)), (ReduceOp.MAX, last), (ReduceOp.PRODUCT, 0)]:
                value = torch.full((2, 3), rank, dtype=dtype).T
                distributed.all_reduce(value, operation, async_op=True).wait()
                assert (value == expected).all()

        own = torch.tensor([float(rank)])
        whole = torch.empty(len(ranks))
        distributed.all_gather_into_tensor(whole, own)
        assert whole.tolist() == ranks
        distributed.reduce(own, dst=last)
        assert rank != last or own == sum(ranks)
        distributed.scatter(own, list(whole.split(1)) if rank == last else None, src=last)
        assert own == rank
        distributed.barrier(distributed.new_group())

        objects = [None] * len(ranks)
        distributed.all_gather_object(objects, ["x" * rank, time.time()])
        assert [len(text) for text, _ in objects] == ranks
        distributed.gather_object(rank, objects if rank == 0 else None)
        assert rank or objects == ranks
        distributed.broadcast_object_list(objects := [{"from": rank}], src=last)
        assert objects == [{"from": last}]


class Normalized(Gan):
    """It draws no random numbers, so two shards compute what one does with the whole batch."""

    def prepare(self):
        layers = nn.Sequential(self.G, nn.Unflatten(1, (1, 3)), nn.BatchNorm1d(1, momentum=None), self.D)
        self.D = DistributedDataParallel(nn.SyncBatchNorm.convert_sync_batchnorm(layers).double(), device_ids=[0])

    def load_data(self):
        return super().load_data().train

    def run(self, batch):
        self.d.zero_grad()
        loss = self.judge(batch["x"].double(), batch)
        loss.backward()
        self.d.step()
        return loss


class Large(Gan):
    """Its collectives need several pieces."""

    def judge(self, fake, batch):
        counted = torch.arange(9_000_001.0) % 1001
        value = counted * (distributed.get_rank() + 1)
        distributed.broadcast(value, src=1)
        distributed.all_reduce(value)
        assert value.equal(counted * 4)
        return super().judge(fake, batch)


class Killed(ForTorchrun):
    """The last shard ends its process once, while the others wait in a collective."""

    def __init__(self, file):
        super().__init__()
        self.file = file

    def judge(self, fake, batch):
        if batch["step"] == 5 and self.rank == distributed.get_world_size() - 1:
            with contextlib.suppress(FileNotFoundError):
                os.rmdir(self.file)
                os.kill(os.getpid(), signal.SIGKILL)
        return super().judge(fake, batch)


class SharesBuckets(Accumulates):
    """D's pending gradients are views of its wrapper's bucket."""

    wrapped_by_reference = ()

    def prepare(self):
        network = nn.Sequential(nn.Linear(self.D.in_features, 64), nn.Linear(64, 1))
        self.D = DistributedDataParallel(network, gradient_as_bucket_view=True)

    def no_sync(self):
        return contextlib.nullcontext()


class Forgetful(Killed):
    def move_average(self):
        self.calls = getattr(self, "calls", collections.UserList()) + [1]  # no checkpoint can create this object


class Braked(Gan):
    """It counts the calls of a step that has no audit. Later steps are slow while the folder `brake` exists."""

    def __init__(self, folder):
        super().__init__()
        self.folder = pathlib.Path(folder)

    def judge(self, fake, batch):
        if batch["step"] == 3:
            with open(self.folder / "calls", "a") as calls:
                calls.write("call\n")
        if batch["step"] > 3 and (self.folder / "brake").exists():
            time.sleep(1)
        return super().judge(fake, batch)


class Faulty(Gan):
    """Shard 1 makes a mistake in step 4."""

    def __init__(self, mistake):
        super().__init__()
        self.mistake = mistake
        self.calls = None

    def judge(self, fake, batch):
        loss = super().judge(fake, batch)
        match self.mistake if batch["step"] >= 3 and distributed.get_rank() == 1 else None:
            case "barrier":
                distributed.barrier()
            case "subgroup":
                distributed.new_group([1])
            case "zero":
                from torch.distributed.optim import ZeroRedundancyOptimizer

                ZeroRedundancyOptimizer(self.G.parameters(), torch.optim.Adam)
            case "counter":
                self.calls = (self.calls or collections.UserList()) + [1]
                return loss * len(self.calls)
            case "root" if batch["step"] == 3:
                return loss.neg().sqrt()
        return loss


def seed_torch(*address):
    """Repeats the formula of a worker's seeds. With divco.manual_seed, a reference would share the worker's faults."""
    digest = hashlib.blake2b(repr(("torch", address)).encode(), digest_size=8).digest()
    torch.manual_seed(int.from_bytes(digest, "little"))


def train_with_ddp(create):
    """Trains one rank of the default process group with the seed 0. Returns its state, without our wrappers."""
    rank = distributed.get_rank()
    seed_torch(0, "construction")
    step = create()
    state = step.state_dict()
    for name in step.wrapped_by_reference:
        wrapper = DistributedDataParallel(getattr(step, name), find_unused_parameters=step.has_unused_weights)
        setattr(step, name, wrapper)

    data = step.load_data()
    batches = data.batch_sampler[rank :: distributed.get_world_size()]
    for number in range(STEPS):
        rows = [data.train[row] for row in batches[number]]
        seed_torch(0, number, "iteration", rank)
        step.run(torch.utils.data.default_collate(rows) | {"step": number})
    return state
