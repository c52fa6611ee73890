"""Loops with both versions of FSDP. `train_with_gloo` trains one without divco."""

import copy
import functools
import os
import signal

import divco
import markers
import torch
from shard_steps import ROWS, train_rank
from torch import distributed, nn
from torch.distributed import fsdp
from torch.distributed._composable.replicate_with_fsdp import replicate
from torch.distributed.algorithms._checkpoint.checkpoint_wrapper import checkpoint_wrapper
from torch.distributed.checkpoint import state_dict
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.fsdp import FullyShardedDataParallel, MixedPrecisionPolicy, ShardingStrategy, fully_shard
from torch.distributed.fsdp.wrap import ModuleWrapPolicy
from torch.distributed.tensor import DTensor
from torch.nn import functional as F
from trainers import Numbering

NETWORKS = ("student", "teacher", "critic", "average")


class Network(nn.Module):
    """No number of shards divides its sizes, and some shards get no part of a last layer with one output."""

    def __init__(self, outputs):
        super().__init__()
        self.first = nn.Linear(3, 7)
        self.last = nn.Linear(7, outputs)
        self.register_buffer("scale", torch.full((7,), 0.7))

    def forward(self, rows):
        hidden = F.dropout(self.first(rows).tanh(), 0.1, self.training)
        return self.last(hidden * self.scale.to(hidden.dtype))


class Second(Numbering):
    """A student, its average, a frozen teacher and a critic, as in distillation. It leaves its gradients pending."""

    validate_every = 4

    def __init__(self, kill=""):
        super().__init__()
        self.kill = kill
        self.create_networks()
        for name in NETWORKS:
            setattr(self, name, self.wrap(getattr(self, name)))
        self.prepare()
        self.for_student = torch.optim.AdamW(self.student.parameters(), 0.01)
        self.for_critic = torch.optim.SGD(self.critic.parameters(), 0.1, momentum=0.9)

    def create_networks(self):
        self.student = Network(3)
        self.teacher = Network(3).requires_grad_(False)
        self.critic = Network(1)
        self.average = copy.deepcopy(self.student).requires_grad_(False)

    def wrap(self, network, **options):
        fully_shard(network.first, **options)
        return fully_shard(network, **options)

    def prepare(self):
        pass

    def load_data(self):
        rows = [{"x": torch.arange(3.0).add(row).sin()} for row in range(96)]
        return divco.Data(rows, batch_sampler=torch.arange(96).view(-1, ROWS).tolist())

    def train_step(self, batch):
        with torch.no_grad():
            real = self.teacher(batch["x"])
        fake = self.student(batch["x"])
        loss = self.compute_loss(batch, fake, real)
        self.for_student.zero_grad()
        loss.backward()
        norm = self.clip()
        self.for_student.step()
        self.kill_once(batch)
        self.train_critic(batch, fake.detach(), real)
        with torch.no_grad():
            self.move_average()
        return {"loss": loss, "norm": norm}

    def compute_loss(self, batch, fake, real):
        return F.mse_loss(fake, real) + 0.1 * F.softplus(-self.critic(fake)).mean()

    def clip(self):
        return nn.utils.clip_grad_norm_(self.student.parameters(), 0.1)

    def kill_once(self, batch):
        """Ends shard 1 if the test has left a folder."""
        if self.kill and int(batch["step"]) == 5 and distributed.get_rank() == 1 and markers.take(self.kill):
            os.kill(os.getpid(), signal.SIGKILL)

    def train_critic(self, batch, fake, real):
        self.for_critic.zero_grad()
        (F.softplus(-self.critic(real)) + F.softplus(self.critic(fake))).mean().backward()
        self.for_critic.step()

    def move_average(self):
        for average, weight in zip(self.average.parameters(), self.student.parameters()):
            average.lerp_(weight, 0.5)

    @torch.no_grad()
    def validate(self):
        self.eval()
        row = torch.arange(3.0).sin().to(self.teacher.scale.device)[None]
        return {"error": F.mse_loss(self.average(row).float(), self.teacher(row).float())}


class Hybrid(Second):
    """Two copies of a split model, in bf16. It calls FSDP's methods, and recomputes a layer."""

    def prepare(self):
        self.student.set_modules_to_backward_prefetch([self.student.first])

    def wrap(self, network):
        mesh = init_device_mesh("cpu", (2, distributed.get_world_size() // 2), mesh_dim_names=("copy", "part"))
        network.first = checkpoint_wrapper(network.first)
        return super().wrap(network, mesh=mesh, mp_policy=MixedPrecisionPolicy(torch.bfloat16, torch.float32))


class FromMeta(Second):
    """Each shard draws only its own part, so only these shards can create the teacher's values again."""

    seeds_ranks = True

    def create_networks(self):
        with torch.device("meta"):
            super().create_networks()

    def prepare(self):
        self.to_empty(device="cpu")
        torch.manual_seed(distributed.get_rank())
        with torch.no_grad():
            for weight in self.parameters():
                (weight.to_local() if isinstance(weight, DTensor) else weight).normal_(0, 0.5)
            for buffer in self.buffers():
                buffer.fill_(0.7)


class LargeFrozen(Second):
    """Two frozen layers are too large for a checkpoint. Only one of them gets the same values without FSDP."""

    def prepare(self):
        self.constructed, self.drawn = (fully_shard(nn.Embedding(2, 2**22 + 1).requires_grad_(False)) for _ in range(2))
        weight = self.drawn.weight
        (weight.to_local() if isinstance(weight, DTensor) else weight).fill_(distributed.get_rank())


class Shadows(Second):
    """Its average is a list of DTensors, and a split layer counts its calls."""

    def prepare(self):
        self.shadows = [weight.detach().clone() for weight in self.student.parameters()]
        self.student.calls = 0

    def move_average(self):
        self.student.calls += 1
        for position, weight in enumerate(self.student.parameters()):
            if position % 2:
                self.shadows[position].lerp_(weight, 1 / self.student.calls)
            else:
                self.shadows[position] = self.shadows[position].lerp(weight, 1 / self.student.calls)
        for average, shadow in zip(self.average.parameters(), self.shadows):
            average.copy_(shadow)


class Accumulating:
    """The critic starts late, adds up its gradients over two steps, and is last called without a backward pass."""

    def compute_loss(self, batch, fake, real):
        return F.mse_loss(fake, real)

    def train_critic(self, batch, fake, real):
        step = int(batch["step"])
        if step >= 1:
            (F.softplus(-self.critic(real)) + F.softplus(self.critic(fake))).mean().backward()
        if step % 2 == 0:
            self.for_critic.step()
            self.for_critic.zero_grad()
        if step >= 1:
            self.critic(real)


class First(Second):
    options = {"use_orig_params": True}

    def wrap(self, network):
        return FullyShardedDataParallel(network, device_id=torch.device("cpu"), **self.options)

    def clip(self):
        return self.student.clip_grad_norm_(0.1)


class FirstAccumulates(Accumulating, First):
    options = {
        "use_orig_params": True,
        "auto_wrap_policy": ModuleWrapPolicy([nn.Linear]),
        "sharding_strategy": ShardingStrategy.SHARD_GRAD_OP,
    }


class Flat(First):
    """It has flat parameters and bf16, as DMD2 has. Its second average is whole, as that of Self-Forcing."""

    options = {
        "auto_wrap_policy": functools.partial(fsdp.wrap.size_based_auto_wrap_policy, min_num_params=25),
        "mixed_precision": fsdp.MixedPrecision(torch.bfloat16, torch.float32, torch.bfloat16),
    }

    def prepare(self):
        self.whole = self.summon()

    def summon(self):
        with FullyShardedDataParallel.summon_full_params(self.student, writeback=False):
            return {name: weight.detach().clone() for name, weight in self.student.module.named_parameters()}

    def move_average(self):
        super().move_average()
        self.whole = {name: self.whole[name].lerp(weight, 0.5) for name, weight in self.summon().items()}


class FirstHybrid(First):
    def wrap(self, network):
        mesh = init_device_mesh("cpu", (2, distributed.get_world_size() // 2))
        strategy = ShardingStrategy.HYBRID_SHARD
        return FullyShardedDataParallel(
            network, device_id=torch.device("cpu"), device_mesh=mesh, sharding_strategy=strategy
        )


class ForGpus(First):
    """It has two options that PyTorch only supports on GPUs, and calls FSDP's static methods on a wrapper."""

    options = First.options | {"sync_module_states": True}

    def prepare(self):
        with self.student.summon_full_params(self.student, offload_to_cpu=True):
            self.register_buffer("first", self.student.first.weight.detach().clone())


class Container(torch.optim.Optimizer):
    """Stands for several optimizers, and has a `state_dict` in another form, as that of torchtitan."""

    def __init__(self, optimizers):
        super().__init__([weight for one in optimizers for weight in one.param_groups[0]["params"]], {})
        self.optimizers = optimizers

    def step(self):
        for optimizer in self.optimizers:
            optimizer.step()

    def state_dict(self):
        return {"moments": [list(one.state.values()) for one in self.optimizers]}


class Contained(Second):
    def __init__(self):
        super().__init__()
        self.for_student = Container([self.for_student])


class ContainedAccumulates(Accumulating, Contained):
    pass


class Replicated(Second):
    def wrap(self, network):
        return replicate(network)


class FromFirstRank(FromMeta):
    """Only rank 0 has the pretrained weights, as in PyTorch's tutorial."""

    seeds_ranks = False

    def prepare(self):
        pretrained = Whole().state_dict() if distributed.get_rank() == 0 else {}
        options = state_dict.StateDictOptions(full_state_dict=True, broadcast_from_rank0=True)
        state_dict.set_model_state_dict(self, pretrained, options=options)


class Whole(Second):
    """The same networks without FSDP."""

    def wrap(self, network):
        return network


def main(is_first=False):
    """A script with a variable for the wrapper, and one for the module inside it."""
    rows = [{"x": torch.arange(3.0).add(row).sin()} for row in range(96)]
    network = Network(3)
    model = FullyShardedDataParallel(network, device_id=torch.device("cpu")) if is_first else fully_shard(network)
    optimizer = torch.optim.Adam(model.parameters(), 0.01)

    def train_step(batch):
        loss = F.mse_loss(model(batch["x"]), batch["x"])
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    @torch.no_grad()
    def validate():
        return (model(rows[0]["x"]) * network.scale[0]).mean()

    return divco.Loop(train_step, torch.utils.data.DataLoader(rows, ROWS), validate=validate)


def train_with_gloo(kind):
    """Trains one rank of the default process group with the seed 0. Returns the whole state, and one row's error."""
    torch.manual_seed(0)
    trainer = kind()
    train_rank(trainer)

    parts = trainer.state_dict()
    state = {name: one.full_tensor() if isinstance(one, DTensor) else one for name, one in parts.items()}
    return state, float(trainer.validate()["error"])
