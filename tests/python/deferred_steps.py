"""Iterations for several shards. As a script, it trains the accepted ones with two processes of DDP, into ddp.pt."""

import contextlib
import copy
import datetime
import multiprocessing
import os

import divco
import stand_in
import torch
from torch import nn
from torch.nn import functional as F
from torch.utils.checkpoint import checkpoint

STEPS = 6
ACCEPTED = []
REFUSED = []


def accepted(step):
    ACCEPTED.append(step)
    return step


class Gan(nn.Module):
    """G steps first, and its loss leaves gradients in D. D then sees the same fakes."""

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(nn.Linear(3, 4), nn.Tanh(), nn.BatchNorm1d(4), nn.Linear(4, 3))
        self.D = nn.Linear(3, 1)
        self.average = copy.deepcopy(self.G).requires_grad_(False)
        self.g = torch.optim.Adam(self.G.parameters(), 0.01)
        self.d = torch.optim.SGD(self.D.parameters(), 0.1, momentum=0.9)
        self.prepare()

    def prepare(self):
        pass

    def load_data(self):
        return [{"x": torch.arange(3.0).add(row).sin(), "shard": row // stand_in.ROWS % 2} for row in range(16)]

    def before_last_pass(self):
        """Lets DDP add up a rank's passes through D before it averages them. divco rounds in that order too."""
        return self.D.no_sync() if hasattr(self.D, "no_sync") else contextlib.nullcontext()

    def backward_g(self, batch):
        self.fake = self.G(torch.randn_like(batch["x"]))
        with self.before_last_pass():
            loss = F.softplus(-self.D(self.fake)).mean()
            loss.backward()
        return loss

    def backward_d(self, batch):
        with self.before_last_pass():
            F.softplus(self.D(self.fake.detach())).mean().backward()
        F.softplus(-self.D(batch["x"])).mean().backward()

    def train_g(self, batch):
        self.g.zero_grad()
        loss = self.backward_g(batch)
        self.g.step()
        return loss

    def train_d(self, batch):
        self.d.zero_grad()
        self.backward_d(batch)
        self.d.step()

    def move_average(self):
        for average, weight in zip(self.average.parameters(), self.G.parameters()):
            average.data.lerp_(weight.data, 0.1)  # refused: an_average

    @divco.iteration  # refused: a_new_state
    def run(self, batch):
        loss = self.train_g(batch)
        self.train_d(batch)
        return loss


accepted(Gan)


@accepted
class ZeroesAfterItsSteps(Gan):
    """So D also steps with the gradient of G's loss."""

    def run(self, batch):
        self.backward_g(batch)
        self.g.step()
        self.backward_d(batch)
        self.d.step()
        self.zero_grad()


@accepted
class StepsWithZeros(Gan):
    """Momentum moves G in the steps without a backward pass."""

    def run(self, batch):
        if batch["step"] % 3 == 1:
            self.backward_g(batch)
        self.g.step()
        self.g.zero_grad(set_to_none=False)


@accepted
class StepsInTurns(Gan):
    per_shard = ("calls",)

    def prepare(self):
        self.calls = 0

    def train_d(self, batch):
        self.calls += 1
        if self.calls % 3 == 0:
            super().train_d(batch)


@accepted
class Schedules(Gan):
    def prepare(self):
        self.scheduler = torch.optim.lr_scheduler.OneCycleLR(self.g, 0.1, total_steps=10)

    def run(self, batch):
        self.d.param_groups[0]["lr"] *= 0.5
        super().run(batch)
        self.d.param_groups[0]["lr"] += 0.01
        self.scheduler.step()


@accepted
class FreezesOnce(Gan):
    def before_last_pass(self):
        return contextlib.nullcontext()  # G's pass is the only one

    def run(self, batch):
        self.train_g(batch)
        self.d.step()
        self.d.zero_grad()
        if batch["step"] == 1:
            self.D.requires_grad_(False)
            self.G.eval()


@accepted
class PassesAClosure(Gan):
    def train_g(self, batch):
        self.g.zero_grad()
        return self.g.step(lambda: self.backward_g(batch))


@accepted
class ReadsNoValues(Gan):
    def train_d(self, batch):
        self.D.to(batch["x"].device)
        weight = next(self.G.parameters())
        assert weight.grad.shape == weight.shape
        super().train_d({"x": batch["x"].to(weight.device).type_as(weight) + weight.new_ones(weight.size(1))})


@accepted
class FollowsTheAdvice(Gan):
    @divco.iteration(max_grad_norm=0.05)
    def run(self, batch):
        super().run(batch)

    @divco.after("run")
    def finish(self, step):
        self.move_average()
        self.D.weight.clamp_(-0.2, 0.2)


class ClipsAndAverages(Gan):
    """The loop that `FollowsTheAdvice` stands for."""

    def run(self, batch):
        for network, optimizer, backward in [(self.G, self.g, self.backward_g), (self.D, self.d, self.backward_d)]:
            optimizer.zero_grad()
            backward(batch)
            nn.utils.clip_grad_norm_(network.parameters(), 0.05)
            optimizer.step()
        self.move_average()
        next(self.D.parameters()).data.clamp_(-0.2, 0.2)


class Late(Gan):
    """Calls one of the `REFUSED` from a step on. By then, G has stepped, and D has gradients."""

    def __init__(self, habit, start=2):
        super().__init__()
        self.habit = habit
        self.start = start
        self.view = self.G[0].weight.data[:1]
        self.scaler = torch.amp.GradScaler("cpu", enabled=habit is a_scaler)
        self.other = torch.optim.SGD(self.G[0].parameters(), 0.1)
        self.lbfgs = torch.optim.LBFGS(self.D.parameters())
        self.scripted = torch.jit.script(self.G[0]) if habit is scripted_code else None

    def train_d(self, batch):
        self.d.zero_grad()
        self.backward_d(batch)
        if batch["step"] >= self.start:
            self.habit(self, batch)
        self.d.step()  # refused: a_rate_from_the_rows


def refused(message):
    """The refusal must name the habit's last line, or the one with its name in a comment."""

    def register(habit):
        REFUSED.append((habit, message))
        return habit

    return register


USE = r"uses G.0.weight after its optimizer's step.*@divco.after\(.run.\).*@divco.update"
GRADIENT = "the gradient of D.weight.*max_grad_norm="
WRITE = r"writes to D.weight.*@divco.after\(.run.\)"


@refused(USE)
def a_module(step, batch):
    step.G(batch["x"])


@refused(USE)
def a_function(step, batch):
    F.linear(batch["x"], weight=step.G[0].weight)


@refused(USE)
def an_earlier_view(step, batch):
    torch.cat([batch["x"], step.view])


@refused(USE)
def a_mapped_view(step, batch):
    torch.vmap(torch.sum)(step.view)


@refused(USE)
def a_state_dict(step, batch):
    step.G.state_dict()


@refused(USE)
def a_copy(step, batch):
    copy.deepcopy(step.G)


@refused(USE)
def a_foreach_operator(step, batch):
    torch._foreach_norm(list(step.G.parameters()))


@refused(USE)
def an_average(step, batch):
    step.move_average()


@refused(USE)
def scripted_code(step, batch):
    step.scripted(batch["x"])


@refused(USE)
def compiled_code(step, batch):
    torch.compile(step.G, backend="eager")(batch["x"])


@refused(USE)
def a_caught_error(step, batch):
    with contextlib.suppress(Exception):
        step.G(batch["x"])


@refused("uses D.weight after")
def a_recomputation(step, batch):
    loss = checkpoint(step.D, batch["x"], use_reentrant=False).sum()
    step.d.step()
    loss.backward()


@refused(GRADIENT)
def clipping(step, batch):
    nn.utils.clip_grad_norm_(step.D.parameters(), 1e9)


@refused("a hook on the step of D.*max_grad_norm=")
def a_step_hook(step, batch):
    step.d.register_step_pre_hook(lambda *_: nn.utils.clip_grad_value_(step.D.parameters(), 0.05))


@refused("the memory of D.weight.*clone")
def an_array(step, batch):
    step.D.weight.detach().numpy()


@refused(GRADIENT)
def compiled_clipping(step, batch):
    torch.compile(lambda: step.D.weight.grad.clamp_(-1, 1), backend="eager")()


@refused(GRADIENT)
def a_norm(step, batch):
    step.D.weight.grad.data.norm()


@refused(GRADIENT)
def zeroing_a_part(step, batch):
    step.D.weight.grad[0, :1].zero_()


@refused(GRADIENT)
def an_assigned_gradient(step, batch):
    step.D.weight.grad = batch["x"][:1]


@refused(GRADIENT)
def a_hook(step, batch):
    with step.D.weight.register_hook(lambda gradient: gradient.sign()):  # refused: a_hook
        step.backward_d(batch)


@refused("GradScaler.*precision: fp16")
def a_scaler(step, batch):
    step.scaler.step(step.d)


@refused(WRITE)
def a_clamp(step, batch):
    step.D.weight.data.clamp_(-0.01, 0.01)


@refused(WRITE)
def new_data(step, batch):
    step.D.weight.data = step.D.weight.data * 0.9


@refused(WRITE)
def an_output(step, batch):
    torch.neg(batch["x"][:1], out=step.D.weight.data)


@refused(WRITE)
def a_reset(step, batch):
    step.D.reset_parameters()


@refused("steps G.0.weight a second time.*@divco.update")
def a_second_step(step, batch):
    step.g.step()


@refused("steps G.0.weight a second time")
def overlapping_optimizers(step, batch):
    step.other.step()


@refused("closure.*LBFGS")
def a_line_search(step, batch):
    step.lbfgs.step(lambda: 0.0)


@refused("uses the state of the optimizer of G")
def a_moment(step, batch):
    step.g.state.get(step.G[0].weight)


@refused("replaces the state")
def a_new_state(step, batch):
    step.g.state = {}


@refused("differs between the shards 0 and 1 in the rates")
def a_rate_from_the_rows(step, batch):
    step.d.param_groups[0]["lr"] = batch["x"].abs().mean().item()


class StepsInOneShard(Gan):
    def train_d(self, batch):
        if batch["step"] == 2 and batch["shard"][0] == 1:
            self.d.step()  # refused: StepsInOneShard
        self.d.zero_grad()


class DropsInOneShard(Gan):
    def train_d(self, batch):
        self.d.zero_grad()
        self.backward_d(batch)
        if batch["step"] == 2 and batch["shard"][0] == 1:
            self.d.zero_grad(set_to_none=False)
        self.d.step()


class Accumulates(Gan):
    def run(self, batch):
        self.backward_g(batch)
        if batch["step"] % 3 == 2:
            self.g.step()  # refused: Accumulates
            self.g.zero_grad()


class ForgetsToZero(Gan):
    def run(self, batch):
        if batch["step"] < 2:
            self.g.zero_grad()
        self.backward_g(batch)
        self.g.step()  # refused: ForgetsToZero


class WaitsForAPlateau(Gan):
    def prepare(self):
        self.scheduler = torch.optim.lr_scheduler.ReduceLROnPlateau(self.g)

    def run(self, batch):  # refused: WaitsForAPlateau
        loss = super().run(batch)
        if batch["step"] >= 2:
            self.scheduler.step(loss.item())


class Thaws(Gan):
    def prepare(self):
        self.D.bias.requires_grad_(False)

    def run(self, batch):
        self.D.bias.requires_grad_(bool(batch["step"] >= 2))
        self.zero_grad()
        self.backward_g(batch)
        self.d.step()  # refused: Thaws


class ReadsThroughNumPy(Gan):
    def prepare(self):
        self.array = self.G[0].weight.detach().numpy()

    def run(self, batch):
        self.zero_grad()
        self.backward_g(batch)
        self.g.step()  # refused: ReadsThroughNumPy
        self.train_d({"x": batch["x"] + float(self.array[0, 0])})


def train_with_ddp(rank):
    store = f"file://{os.path.abspath('store')}"
    torch.distributed.init_process_group("gloo", store, datetime.timedelta(minutes=2), world_size=2, rank=rank)
    results = {}
    for create in ACCEPTED:
        divco.manual_seed(0)
        step = ClipsAndAverages() if create is FollowsTheAdvice else create()
        results[create.__name__] = step.state_dict()
        step.G = nn.parallel.DistributedDataParallel(step.G)
        step.D = nn.parallel.DistributedDataParallel(step.D)
        data = step.load_data()
        for number in range(STEPS):
            rows, _ = stand_in.choose_rows(len(data), 2, number, rank)
            divco.manual_seed(0, number, shard=rank)
            step.run(torch.utils.data.default_collate([data[row] for row in rows]) | {"step": number})
    if rank == 0:
        torch.save(results, "ddp.pt")
    torch.distributed.barrier()


if __name__ == "__main__":
    other = multiprocessing.get_context("fork").Process(target=train_with_ddp, args=(1,), daemon=True)
    other.start()
    train_with_ddp(0)
    other.join()
