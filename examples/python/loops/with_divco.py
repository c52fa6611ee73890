"""Trains the classifier of with_ddp.py with divco, in two shards, and writes model.pt.

python with_divco.py

After an interruption, the same command continues.
"""

import divco
import torch
from stripes import Stripes, create_model
from torch import distributed
from torch.nn import functional as F
from torch.nn.parallel import DistributedDataParallel
from torch.optim.lr_scheduler import CosineAnnealingLR
from torch.utils.data import DataLoader, DistributedSampler

epochs = 3


def main(accumulation=2):
    distributed.init_process_group("gloo")
    torch.manual_seed(0)  # the initial weights of the other three scripts; without it, the trial's seed decides
    model = create_model()
    data = Stripes("train")
    loader = DataLoader(data, batch_size=8, sampler=DistributedSampler(data), drop_last=True)
    model = DistributedDataParallel(model)
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.02)
    scheduler = CosineAnnealingLR(optimizer, epochs * len(loader) // accumulation)

    def train_step(batch, batch_idx):
        images, labels = batch
        loss = F.cross_entropy(model(images), labels)
        (loss / accumulation).backward()
        if (batch_idx + 1) % accumulation == 0:
            torch.nn.utils.clip_grad_norm_(model.parameters(), 0.3)
            optimizer.step()
            scheduler.step()
            optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, loader)


if __name__ == "__main__":
    sweep = divco.run(main, epochs=epochs, shards={"data": 2})
    model = sweep.best.load().model.module  # the network inside the DDP wrapper
    torch.save(model.state_dict(), "model.pt")
