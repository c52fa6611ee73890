"""Loops for several shards. `train_with_ddp` trains one without divco."""

import collections
import contextlib
import copy
import hashlib
import os
import pathlib
import queue
import signal
import time

import divco
import markers
import torch
import torch.distributed.nn
from torch import distributed, nn
from torch.autograd import backward
from torch.distributed import ReduceOp, init_process_group
from torch.nn import functional as F
from torch.nn.parallel import DistributedDataParallel
from torch.utils.checkpoint import checkpoint
from trainers import Numbering

STEPS = 6
ROWS = 4


class Gan(Numbering):
    """D steps first, as in DCGAN. G has statistics, and is clipped and averaged. Each shard has its own pool."""

    wrapped_by_reference = ("G", "D")
    has_unused_weights = False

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

    def train_step(self, batch):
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
    """It has its own wrappers, other weights in each rank, an average only in rank 0, and a validation."""

    validate_every = 4
    wrapped_by_reference = ()
    seeds_ranks = True

    def prepare(self):
        if distributed.get_backend() != "gloo":
            init_process_group("nccl")
        self.rank = int(os.environ["LOCAL_RANK"])
        torch.manual_seed(self.rank)
        self.G[0].reset_parameters()
        self.D.reset_parameters()
        self.G = DistributedDataParallel(self.G)
        self.D = DistributedDataParallel(self.D)
        self.average = None if self.rank else self.average

    def move_average(self):
        if self.average:
            super().move_average()

    @torch.no_grad()
    def validate(self):
        self.eval()
        network = self.average or self.G.module
        size = network(torch.ones(2, 3, device=self.D.module.weight.device)).abs().mean()
        distributed.all_reduce(size, ReduceOp.AVG)
        return {"size": size}


def mix_ranks(rows):
    total = rows * 2
    distributed.all_reduce(total)
    whole = rows.new_empty(distributed.get_world_size() * len(rows), *rows.shape[1:])
    distributed.all_gather_into_tensor(whole, rows)
    return total - whole.mean()


class Static(Gan):
    """Its wrapper has a static graph, and it compiles its collectives."""

    wrapped_by_reference = ()

    def prepare(self):
        self.G = DistributedDataParallel(self.G, static_graph=True)
        self.D = DistributedDataParallel(self.D)

    def judge(self, fake, batch):
        return super().judge(fake, batch | {"x": torch.compile(mix_ranks, backend="aot_eager")(batch["x"])})


class Accumulates(Gan):
    """D's gradients stay in their shards for two steps, also across a checkpoint."""

    def no_sync(self):
        return self.D.no_sync() if hasattr(self.D, "no_sync") else divco.no_sync()

    def train_step(self, batch):
        is_due = batch["step"] % 3 == 2
        with contextlib.nullcontext() if is_due else self.no_sync():
            loss = self.judge(batch["x"], batch)
            backward(loss)
        if is_due:
            self.d.step()
            self.d.zero_grad()
        return loss


class SumsByHand(Gan):
    """It has no wrapper. Its call of init_process_group has the usual guard, as in Accelerate."""

    wrapped_by_reference = ()

    def prepare(self):
        if not distributed.is_initialized():
            distributed.init_process_group("gloo")

    def train_step(self, batch):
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

    def train_step(self, batch):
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
        if batch["step"] == 5 and self.rank == distributed.get_world_size() - 1 and markers.take(self.file):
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
    def __init__(self, file):
        super().__init__(file)
        self.calls = queue.Queue()

    def move_average(self):
        self.calls.put(1)  # no checkpoint can fill this object


class Braked(Gan):
    """It counts the calls of a step that has no audit. Later steps are slow while the folder `brake` exists."""

    def __init__(self, folder):
        super().__init__()
        self.folder = pathlib.Path(folder)

    def judge(self, fake, batch):
        if batch["step"] == 3:
            markers.append(self.folder / "calls", "call\n")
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
            case "send":
                distributed.send(loss, 0)
            case "drift":
                self.D.bias.data += 1
            case "counter":
                self.calls = (self.calls or collections.UserList()) + [1]
                return loss * len(self.calls)
            case "root" if batch["x"][0, 0].isclose(torch.tensor(28.0).sin()):
                return loss.neg().sqrt()
        return loss


class Reseeded(Gan):
    """It has no wrapper, and other weights in each rank."""

    def prepare(self):
        torch.manual_seed(distributed.get_rank())
        self.G[0].reset_parameters()
        self.D.reset_parameters()


class Single(Numbering):
    """One network with one optimizer."""

    wrapped_by_reference = ("G",)
    has_unused_weights = False
    load_data = Gan.load_data

    def __init__(self):
        super().__init__()
        self.G = nn.Linear(3, 3)
        self.prepare()
        self.optimizer = torch.optim.SGD([weight for weight in self.parameters() if weight.requires_grad], 0.1, 0.9)

    def prepare(self):
        pass

    def compute_loss(self, rows):
        return (self.G(rows) - rows.roll(1, 1)).square().mean()

    def backward(self, loss):
        loss.backward()

    def train_step(self, batch):
        self.optimizer.zero_grad()
        loss = self.compute_loss(batch["x"])
        self.backward(loss)
        self.optimizer.step()
        return loss


class Quantizer(nn.Module):
    """Its results depend on buffers of three widths, which follow the rows. It assigns one of them anew."""

    def __init__(self):
        super().__init__()
        self.encoder = nn.Linear(3, 3)
        self.register_buffer("is_used", torch.zeros(3, dtype=torch.bool))
        self.register_buffer("codes", torch.randn(3, 3))
        self.register_buffer("counts", torch.ones(3, dtype=torch.int64))

    def forward(self, rows):
        latents = self.encoder(rows)
        chosen = torch.cdist(latents, self.codes).argmin(1)
        result = latents * self.codes[chosen] + self.is_used / self.counts
        self.codes.data[chosen[0]] = latents[0].detach()
        self.is_used = rows[0] > 0
        self.counts += (rows > 0).sum(0)
        return result


class Codebook(Single):
    def prepare(self):
        self.G = Quantizer()


class CodebookTwice(Codebook):
    def compute_loss(self, rows):
        return super().compute_loss(rows) + super().compute_loss(rows.cos())


class CodebookWithoutGradients(Codebook):
    """DDP doesn't broadcast after a pass without gradients, not even in the next step."""

    def compute_loss(self, rows):
        with torch.no_grad():
            rows = self.G(rows)
        loss = super().compute_loss(rows)
        with torch.no_grad():
            self.G(rows.cos())
        return loss


class CodebookAccumulates(Codebook):
    def train_step(self, batch):
        no_sync = getattr(self.G, "no_sync", divco.no_sync)
        with no_sync() if batch["step"] % 2 == 0 else contextlib.nullcontext():
            self.compute_loss(batch["x"]).backward()
        if batch["step"] % 2 == 1:
            self.optimizer.step()
            self.optimizer.zero_grad()


class CodebookByMethod(Codebook):
    """Nobody calls the network itself, as with a LightningModule's training_step. Lightning's wrapper does."""

    def compute_loss(self, rows):
        return (self.G.forward(rows) - rows.roll(1, 1)).square().mean()


class LocalRank(Single):
    """It finds its positives among the gathered rows by LOCAL_RANK, and its GPU too."""

    def prepare(self):
        if distributed.get_backend() != "gloo":
            torch.cuda.set_device(distributed.get_rank() % torch.cuda.device_count())
            torch.cuda.set_device(int(os.environ["LOCAL_RANK"]))
            self.G.to(f"cuda:{os.environ['LOCAL_RANK']}")

    def compute_loss(self, rows):
        keys = [torch.empty_like(rows) for _ in range(distributed.get_world_size())]
        distributed.all_gather(keys, rows)
        positives = torch.arange(len(rows), device=rows.device) + len(rows) * int(os.environ["LOCAL_RANK"])
        return F.cross_entropy(self.G(rows) @ torch.cat(keys).T, positives)


class GroupsOfOne(Single):
    def prepare(self):
        self.group, _ = distributed.new_subgroups(group_size=1)

    def compute_loss(self, rows):
        total = rows.clone()
        distributed.all_reduce(total, group=self.group)
        distributed.broadcast(total, distributed.get_rank(), group=self.group)
        return super().compute_loss(total * distributed.get_world_size(self.group) + distributed.get_rank(self.group))


class ForgetsHead(Single):
    """It wraps its network, but not its head."""

    wrapped_by_reference = ()

    def prepare(self):
        self.G = DistributedDataParallel(self.G)
        self.head = nn.Sequential(nn.Linear(3, 3))

    def compute_loss(self, rows):
        return (self.head(self.G(rows)) - rows).square().mean()


class OwnHead(ForgetsHead):
    separate = ("head",)


class OwnScale(Single):
    """It has no wrapper. One weight and one buffer belong to each shard from the start."""

    separate = ("self.scale", "self.last")

    def prepare(self):
        self.scale = nn.Parameter(torch.tensor(distributed.get_rank() + 1.0))
        self.register_buffer("last", torch.zeros(3))

    def compute_loss(self, rows):
        loss = super().compute_loss(rows * self.scale + self.last)
        self.last = rows[0]
        return loss


class LocalSgd(Single):
    """The shards only average their weights in every third step."""

    wrapped_by_reference = ()
    separate = ("G",)

    def train_step(self, batch):
        super().train_step(batch)
        for weight in self.G.parameters() if batch["step"] % 3 == 2 else []:
            distributed.all_reduce(weight.data.div_(distributed.get_world_size()))


class AssignsGradients(Single):
    def backward(self, loss):
        for weight, gradient in zip(self.parameters(), torch.autograd.grad(loss, list(self.parameters()))):
            weight.grad = gradient


class BypassesWrapper(Single):
    def prepare(self):
        self.G = DistributedDataParallel(self.G)

    def compute_loss(self, rows):
        return self.G.module(rows).square().mean()


class AveragesInFirst(Single):
    """Only rank 0 moves the average. Another network is declared as each shard's own already."""

    separate = ("head",)

    def prepare(self):
        self.head = nn.Linear(3, 3)
        self.average = copy.deepcopy(self.G).requires_grad_(False)

    def train_step(self, batch):
        super().train_step(batch)
        if distributed.get_rank() == 0:
            self.average.weight.lerp_(self.G.weight.detach(), 0.1)


class AverageHoldsNetwork(AveragesInFirst):
    """The average has the trained network too, as that of ema_pytorch does."""

    def prepare(self):
        super().prepare()
        self.average.online = self.G


class WrapsAndAveragesInFirst(AveragesInFirst):
    separate = ()
    wrapped_by_reference = ()

    def prepare(self):
        self.average = copy.deepcopy(self.G).requires_grad_(False)
        self.wrapper = DistributedDataParallel(self.G)

    def compute_loss(self, rows):
        return (self.wrapper(rows) - rows.roll(1, 1)).square().mean()


class MeanTeacher(Single):
    """The average follows the statistics of its own shard, and gives the targets."""

    def prepare(self):
        self.G = nn.Sequential(self.G, nn.BatchNorm1d(3))
        self.teacher = copy.deepcopy(self.G).requires_grad_(False).eval()

    def compute_loss(self, rows):
        return (self.G(rows) - self.teacher(rows.cos())).square().mean()

    def train_step(self, batch):
        super().train_step(batch)
        for average, value in zip(self.teacher.state_dict().values(), self.G.state_dict().values()):
            average.copy_(0.5 * average + 0.5 * value)


class TeacherInDictionary(MeanTeacher):
    """Its teacher shares a container with the trained network."""

    def prepare(self):
        super().prepare()
        self.nets = nn.ModuleDict({"student": self.G, "teacher": self.teacher})


class WritesToCache(Single):
    def prepare(self):
        self.register_buffer("center", torch.zeros(()), persistent=False)
        self.register_buffer("sized", torch.zeros(1), persistent=False)

    def compute_loss(self, rows):
        self.center = self.center.lerp(rows.mean(), 0.5)
        self.sized = torch.ones(distributed.get_rank() + 1)
        return super().compute_loss(rows - self.center)


class WritesToConstant(Single):
    def prepare(self):
        self.register_buffer("table", torch.zeros(1 << 17, dtype=torch.uint8))

    def compute_loss(self, rows):
        self.table[distributed.get_rank()] = 1
        return super().compute_loss(rows)


class Drifts(AssignsGradients):
    def __init__(self, file):
        super().__init__()
        self.file = file

    def train_step(self, batch):
        markers.append(self.file, f"{int(batch['step'])}\n")
        return super().train_step(batch)


class Saves(Codebook):
    """Rank 0 saves the final model, and fails beyond the last step."""

    def __init__(self, file):
        super().__init__()
        self.file = file

    def train_step(self, batch):
        loss = super().train_step(batch)
        if distributed.get_rank() == 0 and range(STEPS)[int(batch["step"])] == STEPS - 1:
            torch.save(self.state_dict(), self.file)
        return loss


def separate_ranks():
    """Gives each rank the numbers that divco gives a shard whose setup has set no seed."""
    address = (torch.get_rng_state().numpy().tobytes(), distributed.get_rank())
    digest = hashlib.blake2b(repr(("torch", address)).encode(), digest_size=8).digest()
    torch.manual_seed(int.from_bytes(digest, "little"))


def train_rank(trainer):
    """Trains one rank of the default process group on the batches of its shard."""
    ranks = distributed.get_world_size()
    data = trainer.load_data()
    batches = data.batch_sampler[distributed.get_rank() :: ranks]
    if ranks > 1 and not getattr(trainer, "seeds_ranks", False):
        separate_ranks()

    # Shards that take turns leave the loader a generator of its own.
    generator = torch.Generator() if ranks > 1 else None
    loader = torch.utils.data.DataLoader(data.train, batch_sampler=batches[:STEPS], generator=generator)
    for number, batch in enumerate(loader):
        trainer.train_step(batch | {"step": number})


def train_with_ddp(kind):
    """Trains one rank with DDP's defaults, and returns its state."""
    torch.manual_seed(0)
    trainer = kind()
    for name in trainer.wrapped_by_reference:
        wrapper = DistributedDataParallel(getattr(trainer, name), find_unused_parameters=trainer.has_unused_weights)
        setattr(trainer, name, wrapper)

    train_rank(trainer)
    for name in trainer.wrapped_by_reference:
        setattr(trainer, name, getattr(trainer, name).module)
    return trainer.state_dict()
