"""Trains a classifier in plain PyTorch, in two processes on the CPU, and writes model.pt.

torchrun --standalone --nproc-per-node 2 with_ddp.py
"""

import torch
from stripes import Stripes, create_model
from torch import distributed
from torch.nn import functional as F
from torch.nn.parallel import DistributedDataParallel
from torch.optim.lr_scheduler import CosineAnnealingLR
from torch.utils.data import DataLoader, DistributedSampler


def train(model, epochs=3, accumulation=2):
    data = Stripes("train")
    loader = DataLoader(data, batch_size=8, sampler=DistributedSampler(data), drop_last=True)
    model = DistributedDataParallel(model)
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.02)
    scheduler = CosineAnnealingLR(optimizer, epochs * len(loader) // accumulation)

    for epoch in range(epochs):
        loader.sampler.set_epoch(epoch)
        for number, (images, labels) in enumerate(loader, start=1):
            loss = F.cross_entropy(model(images), labels)
            (loss / accumulation).backward()
            if number % accumulation == 0:
                torch.nn.utils.clip_grad_norm_(model.parameters(), 0.3)
                optimizer.step()
                scheduler.step()
                optimizer.zero_grad()


if __name__ == "__main__":
    distributed.init_process_group("gloo")
    torch.manual_seed(0)
    model = create_model()
    train(model)
    if distributed.get_rank() == 0:
        torch.save(model.state_dict(), "model.pt")
    distributed.destroy_process_group()
