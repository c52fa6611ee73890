"""Trains a classifier with Lightning, in two processes on the CPU, and writes model.pt.

torchrun --standalone --nproc-per-node 2 with_lightning.py
"""

import lightning as L
import torch
from stripes import Stripes, create_model
from torch.nn import functional as F
from torch.optim.lr_scheduler import CosineAnnealingLR
from torch.utils.data import DataLoader


class Classifier(L.LightningModule):
    def __init__(self, model):
        super().__init__()
        self.model = model

    def training_step(self, batch):
        images, labels = batch
        return F.cross_entropy(self.model(images), labels)

    def validation_step(self, batch):
        images, labels = batch
        self.log("accuracy", (self.model(images).argmax(1) == labels).float().mean(), sync_dist=True)

    def configure_optimizers(self):
        optimizer = torch.optim.AdamW(self.model.parameters(), lr=0.02)
        scheduler = CosineAnnealingLR(optimizer, self.trainer.estimated_stepping_batches)
        return [optimizer], [{"scheduler": scheduler, "interval": "step"}]


def train(model, epochs=3):
    loader = DataLoader(Stripes("train"), batch_size=8, shuffle=True, drop_last=True)
    trainer = L.Trainer(
        accelerator="cpu", devices=2, max_epochs=epochs, accumulate_grad_batches=2, gradient_clip_val=0.3
    )
    trainer.fit(Classifier(model), loader, DataLoader(Stripes("test"), batch_size=50))
    return trainer


if __name__ == "__main__":
    L.seed_everything(0)
    model = create_model()
    trainer = train(model)
    if trainer.is_global_zero:
        torch.save(model.state_dict(), "model.pt")
