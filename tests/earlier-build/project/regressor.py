"""The LightningModule of calls.py. It has its own file, because importing Lightning takes seconds."""

import lightning
import torch
from loops import create_model
from torch import Tensor
from torch.nn.functional import mse_loss


class Regressor(lightning.LightningModule):
    def __init__(self, lr: float = 0.01):
        super().__init__()
        self.save_hyperparameters()
        self.model = create_model()

    def training_step(self, batch: list[Tensor]) -> Tensor:
        return mse_loss(self.model(batch[0]), batch[1])

    def validation_step(self, batch: list[Tensor]) -> None:
        self.log("val_loss", mse_loss(self.model(batch[0]), batch[1]))

    def configure_optimizers(self) -> torch.optim.Optimizer:
        return torch.optim.Adam(self.parameters(), self.hparams.lr)
