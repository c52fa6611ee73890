"""Trains a classifier with Accelerate, in two processes on the CPU, and writes model.pt.

torchrun --standalone --nproc-per-node 2 with_accelerate.py
"""

import torch
from accelerate import Accelerator
from accelerate.utils import DataLoaderConfiguration, set_seed
from stripes import Stripes, create_model
from torch.nn import functional as F
from torch.optim.lr_scheduler import CosineAnnealingLR
from torch.utils.data import DataLoader


def train(model, accelerator, epochs=3):
    loader = accelerator.prepare(DataLoader(Stripes("train"), batch_size=8, shuffle=True, drop_last=True))
    steps = epochs * len(loader) // accelerator.gradient_accumulation_steps
    optimizer = torch.optim.AdamW(model.parameters(), lr=0.02)
    scheduler = CosineAnnealingLR(optimizer, steps * accelerator.num_processes)
    model, optimizer, scheduler = accelerator.prepare(model, optimizer, scheduler)

    for _ in range(epochs):
        for images, labels in loader:
            with accelerator.accumulate(model):
                accelerator.backward(F.cross_entropy(model(images), labels))
                if accelerator.sync_gradients:
                    accelerator.clip_grad_norm_(model.parameters(), 0.3)
                optimizer.step()
                scheduler.step()
                optimizer.zero_grad()


if __name__ == "__main__":
    loading = DataLoaderConfiguration(use_seedable_sampler=True)
    accelerator = Accelerator(cpu=True, gradient_accumulation_steps=2, dataloader_config=loading)
    set_seed(0)
    model = create_model()
    train(model, accelerator)
    accelerator.save(model.state_dict(), "model.pt")
    accelerator.end_training()
