"""Ordinary PyTorch code in tiny loops. Each must train as its own plain `for` does, and raise no alarm."""

import copy
import functools
import math
import random

import numpy as np
import torch
from torch import distributions, nn
from torch.nn import functional as F
from torch.nn.utils import parametrizations, parametrize, prune
from torch.utils.checkpoint import checkpoint
from trainers import Numbering

CASES = []

rng = np.random.default_rng()


class Rows(torch.utils.data.Dataset):
    def __len__(self):
        return 24

    def __getitem__(self, row):
        x = torch.sin(torch.arange(1.0, 9.0) * (row + 1))
        return {"x": x, "y": x[:4].sin() + x[4:].square() / 4, "label": row % 4}


class Base(Numbering):
    """A small regression. Cases override `setup`, `create_optimizer`, `loss` and `follow`."""

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(nn.Linear(8, 16), nn.Tanh(), nn.Linear(16, 4))
        self.setup()
        self.optimizer = self.create_optimizer()

    def setup(self):
        pass

    def create_optimizer(self):
        return torch.optim.Adam(self.G.parameters(), 3e-3)

    def load_data(self):
        return Rows()

    def loss(self, x, y, batch):
        return (self.G(x) - y).square().mean()

    def follow(self, step):
        """Runs after the optimizer's step, without gradients."""

    def train_step(self, batch):
        loss = self.loss(batch["x"], batch["y"], batch)
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        with torch.no_grad():
            self.follow(batch["step"])
        return loss


class InBfloat16:
    """Computes the loss of a `Base` in autocast."""

    def train_step(self, batch):
        with torch.autocast("cpu", torch.bfloat16):
            loss = self.loss(batch["x"], batch["y"], batch)
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss


def add(name, term=None, setup=Base.setup, follow=Base.follow, bases=(Base,)):
    """`term` gets the trainer, the result of its network and the batch. Its mean is added to the regression's."""

    def loss(self, x, y, batch):
        out = self.G(x)
        error = (out.float() - y).square().mean()
        return error + 0.1 * term(self, out, batch).float().mean() if term else error

    CASES.append(type(name, bases, {"loss": loss, "setup": setup, "follow": follow}))


def with_teacher(step):
    step.teacher = copy.deepcopy(step.G).requires_grad_(False)


def distil(step, out, batch):
    return (out - step.teacher(batch["x"].flip(1))).square()


def pairs(step):
    return zip(step.teacher.parameters(), step.G.parameters())


def insert(layer):
    return lambda step: step.G.insert(1, layer())


def buffer(value):
    return lambda step: step.register_buffer("kept", value.clone())


def tie(step):
    step.G.insert(1, nn.Linear(16, 16))
    step.G.insert(2, nn.Linear(16, 16))
    step.G[2].weight = step.G[1].weight


def hook_features(step):
    step.features = {}
    step.G[1].register_forward_hook(lambda layer, given, result: step.features.update(hidden=result))


def same_call_twice(step, out, batch):
    hidden = step.G[0](batch["x"])
    with torch.no_grad():
        target = step.G[2](hidden.tanh())
    return (step.G[2](hidden.tanh()) - target.roll(1, 0)).square()


def only_statistics(step, out, batch):
    with torch.no_grad():
        step.norm(out)
        step.norm(out)
    return out * 0


def toggle(step, out, batch):
    step.G.requires_grad_(False)
    again = step.G(out.repeat(1, 2))
    step.G.requires_grad_(True)
    return again.square()


def in_autocast(step, out, batch):
    with torch.autocast("cpu", torch.bfloat16):
        return step.G(batch["x"]).square()


def in_eval(step, out, batch):
    step.G.eval()
    with torch.no_grad():
        target = step.G(batch["x"])
    step.G.train()
    return (out - target).square()


def same_dropout_twice(step, out, batch):
    state = torch.get_rng_state()
    first = F.dropout(out, 0.5)
    torch.set_rng_state(state)
    return first - F.dropout(out.detach().roll(1, 0), 0.5)


def enqueue(step, out, batch):
    loss = (out @ step.kept.clone().T).logsumexp(1)
    step.kept = torch.cat([step.kept[len(out) :], out.detach()])
    return loss


def write_view(step, out, batch):
    step.kept[:2].mul_(0.9).add_(out.detach().mean(0)[:2], alpha=0.1)
    return (out - step.kept).square()


def mask_tokens(step, out, batch):
    out = out.clone()
    out[batch["label"] == 0] = step.G[2].bias
    return out.square()


def cache_table(step, out, batch):
    if not hasattr(step, "table"):
        step.table = torch.arange(4.0).cos()
    step.logged = out.mean().item()
    return out * step.table


class TwoBackwards(Base):
    def loss(self, x, y, batch):
        out = self.G(x)
        (out - y).square().mean().backward(retain_graph=True)
        return out.abs().mean().mul(0.1)


class WriteToBatch(Base):
    def loss(self, x, y, batch):
        return super().loss(x.mul_(2), y.add_(1), batch)


class StraightThrough(torch.autograd.Function):
    forward = staticmethod(lambda context, x: x.round())
    backward = staticmethod(lambda context, gradient: gradient)


class Symmetric(nn.Module):
    def forward(self, weight):
        return weight.triu() + weight.triu(1).T


@torch.jit.script
def gate(x):
    return x.tanh() * x.sigmoid()


add("Plain")
add("CachedTableAndLog", cache_table)
add("SpectralNorm", setup=lambda s: parametrizations.spectral_norm(s.G[0]))
add("OldSpectralNorm", setup=lambda s: nn.utils.spectral_norm(s.G[0]))
add("WeightNorm", setup=lambda s: parametrizations.weight_norm(s.G[0]))
add("OldWeightNorm", setup=lambda s: nn.utils.weight_norm(s.G[0]))
add("Orthogonal", setup=lambda s: parametrizations.orthogonal(s.G[0]))
add(
    "OwnParametrization",
    setup=insert(lambda: parametrize.register_parametrization(nn.Linear(16, 16), "weight", Symmetric())),
)
add("Pruned", setup=lambda s: prune.l1_unstructured(s.G[0], "weight", 0.3))
add("Tied", setup=tie)
add("ForwardHook", lambda s, out, b: s.features["hidden"].square(), hook_features)
add("SameCallTwice", same_call_twice)
add("OnlyStatistics", only_statistics, lambda s: setattr(s, "norm", nn.BatchNorm1d(4, affine=False)))
add("CumulativeBatchNorm", setup=lambda s: s.G.insert(2, nn.BatchNorm1d(16, momentum=None)))
add("FrozenForAPart", toggle)
add("AutocastBlock", in_autocast)
add("EvalForAPart", in_eval, lambda s: s.G.insert(2, nn.BatchNorm1d(16)))
add("Checkpoint", lambda s, out, b: checkpoint(s.G, b["x"], use_reentrant=False).square())
add(
    "CheckpointWithNorm",
    lambda s, out, b: checkpoint(s.G, b["x"], use_reentrant=False).square(),
    lambda s: s.G.insert(2, nn.BatchNorm1d(16)),
)
add("Queue", enqueue, buffer(torch.zeros(64, 4)))
add("ViewOfBuffer", write_view, buffer(torch.zeros(4)))
add(
    "BoolBuffer",
    lambda s, out, b: out * s.kept.logical_or_((b["y"] > 3).any(0)).clone(),
    buffer(torch.zeros(4, dtype=torch.bool)),
)
add("IntBuffer", lambda s, out, b: out * (s.kept.add_(3) % 7), buffer(torch.tensor(0)))
add("LargeCounter", lambda s, out, b: out * 0 * s.kept.add_(1), buffer(torch.tensor(2**24 - 50)))
add("Float64Buffer", lambda s, out, b: out * s.kept, buffer(torch.linspace(0, 1, 4, dtype=torch.float64)))
add(
    "ComplexBuffer",
    lambda s, out, b: torch.view_as_real(torch.view_as_complex(out.view(-1, 2, 2)) * s.kept),
    buffer(torch.polar(torch.ones(2), torch.ones(2))),
)
add(
    "ComplexWeight",
    lambda s, out, b: (torch.fft.rfft(out) * s.G.filter).abs(),
    lambda s: setattr(s.G, "filter", nn.Parameter(torch.ones(3, dtype=torch.cfloat))),
)
add("HalfTeacher", lambda s, out, b: out * s.teacher(b["x"].half()), lambda s: (with_teacher(s), s.teacher.half()))
add("MaskedTokens", mask_tokens)
add(
    "SparseEmbedding",
    lambda s, out, b: out * s.table(b["label"]),
    lambda s: setattr(s, "table", nn.Embedding(4, 4, sparse=True).requires_grad_(False)),
)
add("TeacherLerp", distil, with_teacher, lambda s, n: [old.lerp_(new, 0.1) for old, new in pairs(s)])
add(
    "TeacherData",
    distil,
    with_teacher,
    lambda s, n: [setattr(old, "data", 0.9 * old.data + 0.1 * new.data) for old, new in pairs(s)],
)
add("TeacherStateDict", distil, with_teacher, lambda s, n: s.teacher.load_state_dict(s.G.state_dict()))
add("TeacherForeach", distil, with_teacher, lambda s, n: torch._foreach_lerp_(*map(list, zip(*pairs(s))), 0.1))
add(
    "TeacherAveragedModel",
    distil,
    lambda s: setattr(s, "teacher", torch.optim.swa_utils.AveragedModel(s.G).requires_grad_(False)),
    lambda s, n: s.teacher.update_parameters(s.G),
)
add("ClippedWeights", follow=lambda s, n: [weight.clamp_(-0.3, 0.3) for weight in s.G.parameters()])
add("OwnStraightThrough", lambda s, out, b: StraightThrough.apply(out * 4).square())
add("ScriptedFunction", lambda s, out, b: gate(out))
add("CompiledNetwork", lambda s, out, b: torch.compile(s.G, backend="eager")(b["x"]).square())
add("DataParallel", lambda s, out, b: nn.DataParallel(s.G)(b["x"]).square())
add("FuncJvp", lambda s, out, b: out * torch.func.jvp(s.G, (b["x"],), (b["x"].cos(),))[1].detach())
add("AutogradJvp", lambda s, out, b: out * torch.autograd.functional.jvp(s.G, b["x"], b["x"].cos())[1])
add("FuncGrad", lambda s, out, b: torch.func.grad(lambda x: s.G(x).sum())(b["x"]).square())
add("Vmap", lambda s, out, b: torch.vmap(s.G)(b["x"]).square())
add(
    "FunctionalCall",
    lambda s, out, b: torch.func.functional_call(s.G, {n: 2 * w for n, w in s.G.named_parameters()}, b["x"]).square(),
)
add("Bincount", lambda s, out, b: out * b["label"].bincount(minlength=4))
add("NanGuard", lambda s, out, b: out * 0 if out.isnan().any() else out)
add(
    "KlOfNormals",
    lambda s, out, b: distributions.kl_divergence(distributions.Normal(out, out.exp()), distributions.Normal(0.0, 1.0)),
)
add(
    "MixtureLikelihood",
    lambda s, out, b: (
        -distributions.MixtureSameFamily(
            distributions.Categorical(logits=out), distributions.Normal(out, 1.0)
        ).log_prob(b["y"][:, 0])
    ),
)
add("FullCovariance", lambda s, out, b: -distributions.MultivariateNormal(out, torch.eye(4) + 0.1).log_prob(b["y"]))
add("CategoricalEntropy", lambda s, out, b: distributions.Categorical(logits=out).entropy())
for name, draw in {
    "SameDropoutTwice": lambda out: same_dropout_twice(None, out, None),
    "OwnGenerator": lambda out: out * torch.randn(4, generator=torch.Generator().manual_seed(0)),
    "GumbelSoftmax": lambda out: F.gumbel_softmax(out, hard=True) * out,
    "Normal": lambda out: distributions.Normal(out, 1.0).rsample() + distributions.Normal(out, 1.0).sample(),
    "Laplace": lambda out: distributions.Laplace(out, 1.0).rsample(),
    "LogNormal": lambda out: distributions.LogNormal(out, 0.1).rsample(),
    "Bernoulli": lambda out: distributions.Bernoulli(logits=out).sample() * out,
    "RelaxedOneHot": lambda out: distributions.RelaxedOneHotCategorical(torch.tensor(0.5), logits=out).rsample() * out,
    "Categorical": lambda out: distributions.Categorical(logits=out).sample()[:, None] * out,
    "Multinomial": lambda out: out * torch.multinomial(torch.ones(10), 4),
    "BetaForMixup": lambda out: out * distributions.Beta(0.2, 0.2).sample(),
    "Gamma": lambda out: distributions.Gamma(out.exp(), 1.0).rsample(),
    "PoissonNoise": lambda out: out * torch.poisson(out.detach().exp()),
    "TruncatedNormal": lambda out: out * nn.init.trunc_normal_(torch.empty(4)),
    "RandomIndex": lambda out: out[torch.randint(len(out), ())],
}.items():
    add(name, lambda s, out, b, draw=draw: draw(out))


# Attention


class Written(nn.Module):
    def __init__(self):
        super().__init__()
        self.qkv = nn.Linear(16, 48, bias=False)

    def forward(self, x):
        q, k, v = (one.view(len(x), -1, 2, 8).transpose(1, 2) for one in self.qkv(x).split(16, 2))
        return F.scaled_dot_product_attention(q, k, v, is_causal=True).transpose(1, 2).contiguous().view(x.shape)


def attend(step, out, batch):
    return step.G[0].attention(step.G[0](batch["x"]).expand(2, -1, -1)).sin()


def attention(create):
    return lambda step: setattr(step.G[0], "attention", create())


encoder_layer = functools.partial(nn.TransformerEncoderLayer, 16, 2, 32, batch_first=True)
add("WrittenAttention", attend, attention(Written))
add("EncoderLayer", attend, attention(lambda: encoder_layer(dropout=0.0)))
add("EncoderLayerWithDropout", attend, attention(encoder_layer))


# Blocks in float32, for a training in bf16


def rotate(step, out, batch):
    with torch.autocast("cpu", enabled=False):
        angles = torch.arange(2048.0)[:, None] @ (10_000 ** -torch.linspace(0, 1, 4))[None]
    return (out[:, None] - angles.cos()[-8:]).square()


def find_nearest_code(step, out, batch):
    with torch.autocast("cpu", enabled=False):
        distances = step.kept.square().sum(1) - 2 * out.float() @ step.kept.T
    return (out - step.kept[distances.argmin(1)]).square()


def mask_with_lowest(step, out, batch):
    scores = out @ out.T
    return scores.masked_fill(torch.eye(len(out), dtype=torch.bool), torch.finfo(scores.dtype).min).softmax(1) @ out


class ManyTypes(InBfloat16, Base):
    def setup(self):
        self.G.extend([nn.BatchNorm1d(4), nn.Linear(4, 4), nn.Linear(4, 4)]).bfloat16()
        self.G[5].weight = self.G[4].weight
        self.frozen = nn.Linear(4, 4).half().requires_grad_(False)
        self.register_buffer("wide", torch.tensor([1 / 3], dtype=torch.float64))
        self.register_buffer("prime", torch.tensor([2_654_435_761]))
        self.register_buffer("flag", torch.tensor(False))
        self.register_buffer("count", torch.tensor(0))
        self.register_buffer("hidden", torch.zeros(()), persistent=False)

    def loss(self, x, y, batch):
        self.flag.fill_(True)
        self.count += 1
        self.hidden += 1
        return (self.frozen(self.G(x)) * self.wide * (self.prime % 7) - y).square().mean()


add("Rotary", rotate, bases=(InBfloat16, Base))
add("NearestCode", find_nearest_code, buffer(torch.arange(2048.0).cos().view(512, 4)), bases=(InBfloat16, Base))
add("LowestOfType", mask_with_lowest, bases=(InBfloat16, Base))


# Branches on values, masks, modes and global generators


class BranchOnFloatOfItem(Base):
    """A regulariser that starts when the error is low enough."""

    def loss(self, x, y, batch):
        error = super().loss(x, y, batch)
        return error + self.G(x).square().mean() if float(error.item()) < 0.6 else error


class FiniteGuard(Base):
    """The check of MAE and DeiT."""

    def loss(self, x, y, batch):
        error = super().loss(x, y, batch)
        if not math.isfinite(error.item()):
            raise SystemExit("Loss is nan, stopping training")
        return error


class SumOfMasks(Base):
    def loss(self, x, y, batch):
        weight = sum(y > level for level in (0.0, 0.5, 1.0))
        return ((1 + weight) * (self.G(x) - y).square()).mean()


class MaskTimesOne(Base):
    def loss(self, x, y, batch):
        weight = (y > 0) * 1 + (y > 1) * 1
        return (weight * (self.G(x) - y).square()).mean()


class TargetWithoutGradient(Base):
    scale = 1

    def loss(self, x, y, batch):
        first, second = self.G(x), self.G(x.flip(1))
        with torch.no_grad():
            target = first * self.scale
        return (first - y).square().mean() + F.mse_loss(second, target)


class NetworkInEvalMode(Base):
    """Fine-tuning with frozen statistics."""

    def setup(self):
        self.G.insert(1, nn.BatchNorm1d(16))
        self.G.eval()


class MaskedAttention(Base):
    """A row without any key, such as an empty prompt. PyTorch gives zeros."""

    def loss(self, x, y, batch):
        tokens = self.G(x).view(-1, 1, 2, 2)
        has_keys = (batch["label"] > 0).view(-1, 1, 1, 1).expand(-1, 1, 2, 2)
        out = F.scaled_dot_product_attention(tokens, tokens, tokens, has_keys, dropout_p=1e-9)
        return (out.flatten(1) - y).square().mean()


class GlobalGenerator(Base):
    """Drops the condition in some steps, as for classifier-free guidance."""

    def setup(self):
        rng.bit_generator.state = np.random.default_rng(3).bit_generator.state

    def loss(self, x, y, batch):
        return super().loss(x * 0 if rng.random() < 0.4 else x, y, batch)


class LateStart(Base):
    """A second network trains in every other step, from step 3 on."""

    def setup(self):
        self.D = nn.Linear(4, 1)
        self.optimizer_d = torch.optim.Adam(self.D.parameters())

    def train_step(self, batch):
        losses = {"g": super().train_step(batch)}
        if batch["step"] >= 3 and batch["step"] % 2 == 1:
            losses["d"] = F.softplus(self.D(batch["y"])).mean()
            losses["d"].backward()
            nn.utils.clip_grad_norm_(self.D.parameters(), 0.01)
            self.optimizer_d.step()
            self.optimizer_d.zero_grad()
        return losses


# State in Python that can't change the weights


class Logs(Base):
    def setup(self):
        self.history = []
        self.calls = 0

    def loss(self, x, y, batch):
        self.last_loss = super().loss(x, y, batch)
        self.history.append(self.last_loss.item())
        self.calls += 1
        return self.last_loss


@functools.cache
def window(length):
    return torch.hann_window(length)


class PureCaches(Base):
    def setup(self):
        self.tables = {}
        self.register_buffer("angles", torch.zeros(0), persistent=False)

    def loss(self, x, y, batch):
        if len(self.angles) < 8:
            self.angles = torch.arange(8.0).cos()
        table = self.tables.setdefault(x.shape, torch.full([8], 2.0))
        return super().loss(x * window(8) * self.angles * table, y, batch)


class SomeShards(Base):
    """In many steps, a weight has no gradient on some or all shards."""

    def loss(self, x, y, batch):
        return self.G[0](x).square().mean() if random.random() < 0.7 else super().loss(x, y, batch)


class SetOrder(Base):
    def loss(self, x, y, batch):
        return sum(Base.loss(self, x * random.random(), y, batch) * len(name) for name in set(["l1", "adv", "style"]))


class ManyThreads(Base):
    def setup(self):
        torch.set_num_threads(2)

    def loss(self, x, y, batch):
        return super().loss(x, y, batch) * x.repeat(1, 9999).cos().mean()


CASES += [case for case in Base.__subclasses__() if case not in CASES]
