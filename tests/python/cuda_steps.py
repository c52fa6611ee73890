"""Loops that were written for a GPU, in the ways in which scripts do that."""

import io

import divco
import torch
from torch import nn
from torch.utils.data import BatchSampler, Dataset, RandomSampler, StackDataset
from trainers import Trainer


class Noise(Dataset):
    def __len__(self):
        return 16

    def __getitem__(self, row):
        return {"x": torch.randn(4)}


class Fit(Trainer):
    """Its subclasses override `setup` and `prepare`."""

    def __init__(self):
        super().__init__()
        self.net = nn.Sequential(nn.Linear(4, 4), nn.Dropout(0.1))
        self.setup()
        self.adam = torch.optim.Adam(self.net.parameters())

    def setup(self):
        pass

    def prepare(self, x):
        return x

    def load_data(self):
        return Noise()

    def train_step(self, batch):
        loss = self.net(self.prepare(batch["x"])).square().mean()
        self.adam.zero_grad()
        loss.backward()
        self.adam.step()
        return loss

    def validate(self):
        error = self.net(self.prepare(torch.ones(4, 4).to(self.net[0].weight))).square().mean()
        return {"error": error, "tf32": torch.backends.cuda.matmul.fp32_precision == "tf32"}


class PlainTensors(Fit):
    def setup(self):
        self.device = torch.device("cuda:1")
        self.to(self.device)
        nn.init.normal_(self.net[0].weight)
        self.alphas = torch.rand(4, device=self.device)
        self.tables = [{"view": self.alphas[:1]}]
        shift = torch.ones(4).cuda(1)
        self.shift = lambda x: x + shift
        self.on_host = torch.ones(1)

    def prepare(self, x):
        scale = float(self.on_host.numpy()[0]) * self.alphas * self.tables[0]["view"]
        return self.shift(x.to(self.device) * scale)


class NamedByString(Fit):
    def setup(self):
        self.device = "cuda:2"
        self.net.to(self.device)
        file = io.BytesIO()
        torch.save(torch.ones(4), file)
        self.loaded = torch.load(io.BytesIO(file.getvalue()), map_location=self.device)

    def prepare(self, x):
        return x.to(self.device) * self.loaded + torch.randn(4, device=self.device)


class OwnGenerator(Fit):
    def setup(self):
        self.cuda()
        self.noise = torch.Generator("cuda")

    def prepare(self, x):
        return x + torch.randn(4, device=x.device, generator=self.noise)


class DefaultDevice(Fit):
    def __init__(self):
        self.choose_default()
        super().__init__()
        self.alphas = torch.rand(4)
        self.shadow = torch.zeros(4)

    def choose_default(self):
        torch.set_default_device("cuda")

    def load_data(self):
        return divco.Data(Noise(), batch_sampler=BatchSampler(RandomSampler(Noise()), 4, drop_last=True))

    def prepare(self, x):
        return x * self.alphas + torch.randn(4) + self.shadow

    def train_step(self, batch):
        loss = super().train_step(batch)
        self.shadow += torch.rand(4)
        return loss


class NumberedDefault(DefaultDevice):
    def choose_default(self):
        torch.set_default_device("cuda:3")


class TensorType(DefaultDevice):
    def choose_default(self):
        torch.set_default_tensor_type("torch.cuda.FloatTensor")


class RowsOnGpu(Fit):
    def load_data(self):
        with torch.inference_mode():
            latents = torch.randn(16, 4, device="cuda")
        return StackDataset(x=torch.randn(16, 4, device="cuda"), latent=latents)


class SharedWithRows(Fit):
    def setup(self):
        self.mean = torch.rand(4).cuda()

    def load_data(self):
        mean = self.mean
        return divco.Data(Noise(), collate_fn=lambda rows: {"x": torch.stack([row["x"].cuda() - mean for row in rows])})

    def prepare(self, x):
        return x + self.mean


ON_ANY_DEVICE = [PlainTensors, NamedByString, DefaultDevice, NumberedDefault, RowsOnGpu, SharedWithRows]
ONLY_ON_GPUS = [OwnGenerator, TensorType]
