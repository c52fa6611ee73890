"""Exports discriminators that each use one kind of layer: python3 layers.py [NAME...] writes layer-NAME.pt2, for all
kinds if none is named.

They take four classes and grey images of 32 x 32. Each layer gets maps of the shape [rows, 8, 8, 8].
"""

import sys

import torch
from divco.networks import save_network
from torch import nn
from torch.nn import functional as F


class Call(nn.Module):
    """A function as a layer. The function gets the maps, and then the modules."""

    def __init__(self, function, *modules):
        super().__init__()
        self.function = function
        self.parts = nn.ModuleList(modules)

    def forward(self, x):
        return self.function(x, *self.parts)


class Table(nn.Module):
    """Has an integer buffer, like the relative position bias of the Swin transformer."""

    def __init__(self):
        super().__init__()
        self.table = nn.Parameter(torch.zeros(15))
        self.register_buffer("places", torch.arange(8)[:, None] - torch.arange(8) + 7)

    def forward(self, x):
        return x + self.table[self.places]


class Mixed(nn.Module):
    """Has a layer of each kind that runs on GPUs, in bf16 or with R1 only because DivCo changes it."""

    def __init__(self):
        super().__init__()
        self.attention = nn.TransformerEncoderLayer(16, 2, 8, 0.0, batch_first=True)
        self.lstm = nn.LSTM(16, 4, batch_first=True)
        self.gru = nn.GRU(4, 4, batch_first=True)

    def forward(self, x):
        x = torch.lerp(x, x.softmax(1), 0.5)
        x = self.attention(x.mean(1).reshape(-1, 4, 16))
        return F.hardsigmoid(self.gru(self.lstm(x)[0])[0])


def sequence(x):
    return x.flatten(2).transpose(1, 2)


def four(x):
    return torch.arange(4, device=x.device)


def write(x):
    y = x.clone()
    y[:, four(x)] = x[:, :4].exp()
    return y


def write_through_view(x):
    """On a GPU, the maps have strides that don't allow this view. A copy in its place would lose the write."""
    maps = F.scaled_dot_product_attention(x, x, x) * 2
    maps.view(-1, 512)[:, :8].zero_()
    return maps


MODULES = dict(
    plain=nn.Identity,
    table=Table,
    mixed=Mixed,
    batch_norm=lambda: nn.BatchNorm2d(8),
    group_norm=lambda: nn.GroupNorm(2, 8),
    layer_norm=lambda: nn.LayerNorm(8),
    rms_norm=lambda: nn.RMSNorm(8),
    instance_norm=lambda: nn.InstanceNorm2d(8, affine=True, track_running_stats=True),
    response_norm=lambda: nn.LocalResponseNorm(2),
    spectral_norm=lambda: nn.utils.parametrizations.spectral_norm(nn.Conv2d(8, 8, 1)),
    old_spectral_norm=lambda: nn.utils.spectral_norm(nn.Conv2d(8, 8, 1)),
    weight_norm=lambda: nn.utils.parametrizations.weight_norm(nn.Conv2d(8, 8, 1)),
    prelu=lambda: nn.PReLU(8),
    dropout=lambda: nn.Dropout(0.5),
    depthwise=lambda: nn.Conv2d(8, 8, 3, padding=1, groups=8),
    circular=lambda: nn.Conv2d(8, 8, 3, padding=1, padding_mode="circular"),
    same=lambda: nn.Conv2d(8, 8, 4, padding="same"),
    max_pool=lambda: nn.MaxPool2d(2),
    avg_pool=lambda: nn.AvgPool2d(2),
    lp_pool=lambda: nn.LPPool2d(2, 2),
    nearest=lambda: nn.Upsample(scale_factor=2),
    nearest_exact=lambda: nn.Upsample(scale_factor=2, mode="nearest-exact"),
    pixel_shuffle=lambda: nn.PixelShuffle(2),
    channel_shuffle=lambda: nn.ChannelShuffle(2),
    lstm=lambda: Call(lambda x, layer: layer(x.mean(1))[0], nn.LSTM(8, 8, batch_first=True)),
    gru=lambda: Call(lambda x, layer: layer(x.mean(1))[0], nn.GRU(8, 8, batch_first=True)),
    lstm_cell=lambda: Call(lambda x, layer: layer(x.mean((2, 3)))[0], nn.LSTMCell(8, 8)),
    gru_cell=lambda: Call(lambda x, layer: layer(x.mean((2, 3))), nn.GRUCell(8, 8)),
    transformer=lambda: Call(
        lambda x, layer: layer(sequence(x)), nn.TransformerEncoderLayer(8, 1, 16, 0.0, batch_first=True)
    ),
    heads=lambda: Call(
        lambda x, layer: layer(x.flatten(2)), nn.TransformerEncoderLayer(64, 4, 64, 0.0, batch_first=True)
    ),
    bilinear=lambda: Call(lambda x, layer: layer(x, x), nn.Bilinear(8, 8, 8)),
)

FUNCTIONS = dict(
    write=write,
    write_through_view=write_through_view,
    max_pool1d=lambda x: F.max_pool1d(x.flatten(2), 2),
    fold=lambda x: F.fold(F.unfold(x, 3), 8, 3),
    windows=lambda x: x.unfold(2, 3, 1),
    attention=lambda x: F.scaled_dot_product_attention(x, x, x),
    attention_without_heads=lambda x: F.scaled_dot_product_attention(sequence(x), sequence(x), sequence(x)),
    grouped_attention=lambda x: F.scaled_dot_product_attention(x, x[:, :2], x[:, 2:4], enable_gqa=True),
    gather=lambda x: x.gather(1, x.argsort(1)),
    sort=lambda x: x.sort(1)[0],
    topk=lambda x: x.topk(2, 1)[0],
    cummax=lambda x: x.cummax(1)[0],
    maximum=lambda x: x.max(1)[0],
    prod=lambda x: x.prod(1),
    prod_of_all=lambda x: x * x[0, 0, 0].prod(),
    scatter=lambda x: x.scatter(1, x.argsort(1), x**2),
    scatter_add=lambda x: x.scatter_add(1, x.argsort(1), x**2),
    index_add=lambda x: x.index_add(1, four(x), x[:, :4].exp()),
    index_copy=lambda x: x.index_copy(1, four(x), x[:, :4].softmax(1)),
    index_fill=lambda x: x.index_fill(1, four(x), 0),
    index_select=lambda x: x.index_select(1, four(x)),
    index=lambda x: x[:, four(x)],
    repeat_interleave=lambda x: x.repeat_interleave(2, 1),
    cdist=lambda x: torch.cdist(x, x + 1),
    manhattan=lambda x: torch.cdist(x, x + 1, p=1),
    cosine=lambda x: F.cosine_similarity(x, x + 1),
    std=lambda x: x * x.std(1, keepdim=True),
    normalize=lambda x: F.normalize(x),
    matrix_norm=lambda x: torch.linalg.matrix_norm(x),
    one_hot=lambda x: x * F.one_hot(x.argmax(3), 8),
    roll=lambda x: x.roll(1, 2),
    einsum=lambda x: torch.einsum("bcij,bckj->bcik", x, x),
    affine_grid=lambda x: F.affine_grid(x[:, 0, :2, :3], [x.shape[0], 1, 4, 4], False),
    lerp=lambda x: torch.lerp(x, x.exp(), x.sigmoid()),
    cross=lambda x: torch.linalg.cross(x[..., :3], x[..., :3].exp()),
    activations=lambda x: (
        F.mish(x)
        + F.gelu(x)
        + F.silu(x)
        + F.elu(x)
        + F.hardswish(x)
        + F.softplus(x)
        + F.logsigmoid(x)
        + F.hardsigmoid(x)
    ),
    glu=lambda x: F.glu(x, 1),
    special=lambda x: x.sinc() + x.erf() + x.tanh().mul(0.5).erfinv(),
    kron=lambda x: x * torch.kron(x[0, 0, :2, :2], x[0, 0, :4, :4]),
)


class Discriminator(nn.Module):
    def __init__(self, layer):
        super().__init__()
        self.first = nn.Conv2d(1, 8, 4, 4)
        self.layer = layer
        with torch.no_grad():
            self.last = nn.Linear(layer(torch.rand(2, 8, 8, 8))[0].numel() + 4, 1)

    def forward(self, images, labels):
        features = self.layer(self.first(images)).flatten(1)
        return self.last(torch.cat([features, labels], 1)).flatten(), features


for name in sys.argv[1:] or [*MODULES, *FUNCTIONS]:
    torch.manual_seed(0)
    network = Discriminator(MODULES[name]() if name in MODULES else Call(FUNCTIONS[name]))
    save_network(network, (torch.zeros(2, 1, 32, 32), torch.eye(4)[:2]), f"layer-{name}.pt2")
