"""A loop of matrix products, with which tests/gpu shows that cuBLAS repeats its bits."""

import contextlib
import os

import divco
import torch
from torch import nn

WIDTH = 64
LENGTH = 1024
"""cuBLAS splits long sums, and adds their parts in its workspace."""


class Products(nn.Module):
    def __init__(self):
        super().__init__()
        self.layers = nn.ModuleList(nn.Linear(LENGTH, WIDTH) for _ in range(3))
        self.side = nn.Linear(LENGTH, WIDTH, bias=False)
        self.optimizer = torch.optim.Adam(self.parameters())

    @classmethod
    def main(cls):
        assert "CUBLAS_WORKSPACE_CONFIG" not in os.environ
        examples = [{"x": torch.sin(torch.arange(8.0 * LENGTH) * row).view(8, LENGTH)} for row in range(1, 33)]
        return divco.Loop(cls().train_step, examples)

    def train_step(self, batch):
        x = batch["x"]
        with on_side_stream(x.device):
            side = attend(self.side(x))
        losses = [attend(self.layers[0](x))]
        for layer, dtype in zip(self.layers[1:], (torch.bfloat16, torch.float16)):
            with torch.autocast(x.device.type, dtype):
                losses.append(attend(layer(x)))
        if x.is_cuda:
            torch.cuda.synchronize()
        loss = side + sum(losses)
        loss.backward()
        self.optimizer.step()
        self.optimizer.zero_grad()
        return loss


def attend(y):
    scores = (y @ y.mT / WIDTH).float().softmax(-1)
    return (scores.to(y.dtype) @ y).float().square().mean()


def on_side_stream(device):
    if device.type != "cuda":
        return contextlib.nullcontext()
    stream = torch.cuda.Stream()
    stream.wait_stream(torch.cuda.current_stream())
    return torch.cuda.stream(stream)
