"""Ordinary LightningModules, and their training by `Trainer.fit` with the random numbers of a trial."""

import collections
import copy
import os
import signal

import lightning as L
import markers
import plain_loop
import torch
import torchmetrics
from lightning.pytorch.callbacks import EMAWeightAveraging, GradientAccumulationScheduler
from lightning.pytorch.utilities import CombinedLoader
from torch import distributed, nn
from torch.nn import functional as F
from torch.optim import lr_scheduler
from torch.utils.data import DataLoader, Dataset, IterableDataset, TensorDataset


def create_examples(count, seed):
    points = torch.randn(count, 4, generator=torch.Generator().manual_seed(seed))
    return TensorDataset(points, (points[:, 0] * points[:, 1] > 0).long())


class Points(L.LightningDataModule):
    """An epoch has five batches on one device, and three on two. The last one is smaller."""

    def setup(self, stage):
        self.train_set = create_examples(38, seed=1)
        self.val_set = create_examples(23, seed=2)  # DistributedSampler repeats one

    def train_dataloader(self):
        return DataLoader(self.train_set, batch_size=8)

    def val_dataloader(self):
        return DataLoader(self.val_set, batch_size=4)


class Seeded(L.LightningModule):
    """Without a seed of its own, each shard would get numbers that no script can name."""

    def setup(self, stage):
        if distributed.is_initialized() and distributed.get_world_size() > 1:
            plain_loop.seed_all(distributed.get_rank())


class Gan(Seeded):
    """Has its own loader, a warm-up by epochs, and schedulers that a hook moves."""

    def __init__(self, lr=0.05):
        super().__init__()
        self.save_hyperparameters()
        self.automatic_optimization = False
        self.G = nn.Sequential(nn.Linear(4, 8), nn.BatchNorm1d(8), nn.ReLU(), nn.Linear(8, 4))
        self.D = nn.Sequential(nn.utils.spectral_norm(nn.Linear(4, 8)), nn.ReLU(), nn.Linear(8, 1))

    def train_dataloader(self):
        return DataLoader(create_examples(38, seed=1), batch_size=8)

    def training_step(self, batch, batch_idx):
        real, _ = batch
        optimizer_g, optimizer_d = self.optimizers()
        with self.toggled_optimizer(optimizer_g):
            fake = self.G(torch.randn_like(real))
            loss_g = F.mse_loss(fake, real) + (self.current_epoch >= 1) * F.softplus(-self.D(fake)).mean()
            optimizer_g.zero_grad()
            self.manual_backward(loss_g)
            self.clip_gradients(optimizer_g, gradient_clip_val=0.5)
            optimizer_g.step()
        self.log("g", loss_g, on_step=True, on_epoch=True, sync_dist=True)

        loss_d = F.softplus(self.D(fake.detach())).mean() + F.softplus(-self.D(real)).mean()
        optimizer_d.zero_grad()
        self.manual_backward(loss_d * min(1, self.global_step / 8))
        optimizer_d.step()
        self.log("d", loss_d)
        self.logger.log_metrics({"third": (self.global_rank + 1) / 3})
        self.log("worst_d", loss_d, on_step=False, on_epoch=True, reduce_fx="max")

    def on_train_epoch_end(self):
        for scheduler in self.lr_schedulers():
            scheduler.step()

    def configure_optimizers(self):
        optimizers = [torch.optim.Adam(network.parameters(), self.hparams.lr) for network in (self.G, self.D)]
        return optimizers, [lr_scheduler.CosineAnnealingLR(one, self.trainer.max_epochs) for one in optimizers]


class Classifier(Seeded):
    """Has automatic optimization, a scheduler by steps, and one that follows the validation."""

    def __init__(self, lr=0.05):
        super().__init__()
        self.lr = lr
        self.network = nn.Sequential(nn.Linear(4, 16), nn.BatchNorm1d(16), nn.ReLU(), nn.Dropout(0.2), nn.Linear(16, 2))
        self.accuracy = torchmetrics.Accuracy("multiclass", num_classes=2)
        scores = [torchmetrics.AUROC("binary"), torchmetrics.F1Score("binary"), torchmetrics.Recall("binary")]
        self.scores = torchmetrics.MetricCollection(scores, prefix="val/")
        self.losses = []
        self.batches = 0

    def training_step(self, batch):
        points, labels = batch
        logits = self.network(points)
        loss = F.cross_entropy(logits, labels)
        self.accuracy(logits, labels)
        self.log("train_loss", loss, on_epoch=True)
        self.log("train_accuracy", self.accuracy, on_step=True, on_epoch=True)
        self.losses.append(loss.detach())
        self.batches += 1
        return loss

    def on_train_epoch_end(self):
        self.log("median_loss", self.all_gather(torch.stack(self.losses)).median())
        self.losses.clear()

    def validation_step(self, batch, batch_idx):
        points, labels = batch
        logits = self.network(points)
        self.scores.update(logits.float().softmax(1)[:, 1], labels)
        self.log("val/loss", F.cross_entropy(logits, labels), sync_dist=True)
        self.log("val/largest", logits.max().float(), rank_zero_only=True)
        self.log_dict(self.scores)

    def configure_optimizers(self):
        optimizer = torch.optim.AdamW(self.parameters(), self.lr)
        decay = lr_scheduler.LinearLR(optimizer, 1, 0.1, self.trainer.estimated_stepping_batches)
        plateau = lr_scheduler.ReduceLROnPlateau(optimizer, factor=0.5, patience=0, threshold=0.5)
        return [optimizer], [{"scheduler": decay, "interval": "step"}, {"scheduler": plateau, "monitor": "val/loss"}]


class Regressor(Seeded):
    """Creates its layer late, from the data, and logs the order of its hooks."""

    def setup(self, stage):
        super().setup(stage)
        self.width = len(self.trainer.datamodule.train_set[0][0])
        self.calls = []

    def configure_model(self):
        self.layer = nn.Linear(self.width, 1)
        nn.init.constant_(self.layer.weight, 0.1)
        nn.init.zeros_(self.layer.bias)

    def on_after_batch_transfer(self, batch, dataloader_idx):
        return {"x": batch[0] * 2, "y": batch[1].to(batch[0].dtype)[:, None]}

    def training_step(self, batch):
        return {"loss": F.mse_loss(self.layer(batch["x"]), batch["y"])}

    def validation_step(self, batch, batch_idx, dataloader_idx=0):
        self.log("error", F.l1_loss(self.layer(batch["x"]), batch["y"]), on_step=True, batch_size=len(batch["x"]))

    def configure_optimizers(self):
        optimizer = torch.optim.SGD(self.parameters(), 0.02, momentum=0.9)
        return {"optimizer": optimizer, "lr_scheduler": lr_scheduler.StepLR(optimizer, 1, 0.5)}

    def configure_callbacks(self):
        noted = [name for name in vars(L.Callback) if name.startswith("on_") and "checkpoint" not in name]
        return L.pytorch.callbacks.LambdaCallback(**{name: _create_noting_hook(name) for name in noted})


def _create_noting_hook(name):
    def note(trainer, module, *_):
        module.calls.append(f"{name} {trainer.current_epoch} {trainer.global_step} {module.training}")

    return note


class TwoValidations(Points):
    def val_dataloader(self):
        return [super().val_dataloader(), DataLoader(self.train_set, batch_size=16)]


class Scored(Seeded):
    """Logs one name in its training and in its validation. A batch of a CombinedLoader counts as one."""

    def __init__(self):
        super().__init__()
        self.network = nn.Linear(4, 2)

    def compute_loss(self, batch):
        parts = batch.values() if isinstance(batch, dict) else [batch]
        return sum(F.cross_entropy(self.network(points), labels) for points, labels in parts)

    def training_step(self, batch):
        loss = self.compute_loss(batch)
        self.log("loss", loss)
        return loss

    def validation_step(self, batch, batch_idx, dataloader_idx=0):
        self.log("loss", self.compute_loss(batch), sync_dist=True, batch_size=1)

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), 0.2)


class Cached(Dataset):
    def __init__(self, examples):
        self.examples = examples
        self.cache = {}

    def __len__(self):
        return len(self.examples)

    def __getitem__(self, index):
        return self.cache.setdefault(index, self.examples[index])


class Streamed(IterableDataset):
    def __init__(self, items):
        self.items = items
        self.read = []

    def __iter__(self):
        for item in self.items:
            self.read.append(item)
            yield item


class Combined(Points):
    def val_dataloader(self):
        loaders = {"first": super().val_dataloader(), "second": DataLoader(Cached(self.train_set), batch_size=16)}
        return CombinedLoader(loaders, "max_size_cycle")


class Streams(Points):
    def val_dataloader(self):
        return [DataLoader(Streamed(self.val_set), batch_size=4), Streamed(list(super().val_dataloader()))]


class Persistent(Points):
    def val_dataloader(self):
        return DataLoader(Cached(self.val_set), batch_size=4, num_workers=1, persistent_workers=True)


class Scoring(L.Callback):
    """Logs in all the ways that a validation's end offers."""

    def on_validation_epoch_end(self, trainer, module):
        module.log("norm", module.network.weight.norm())
        trainer.logger.log_metrics({"val/third": trainer.global_step / 3})

    def on_validation_end(self, trainer, module):
        trainer.logger.log_metrics({"precision": trainer.callback_metrics["norm"].item() / 2})


class Swapping(L.Callback):
    """A user's EMA, which the validation gets in place of the weights."""

    def on_fit_start(self, trainer, module):
        self.other = copy.deepcopy(module.state_dict())

    def on_train_batch_end(self, trainer, module, *_):
        for name, weight in module.named_parameters():
            self.other[name].lerp_(weight.detach(), 0.3)

    def on_validation_start(self, trainer, module):
        present = copy.deepcopy(module.state_dict())
        module.load_state_dict(self.other)
        self.other = present

    on_validation_end = on_validation_start


class SwappingAndSaving(Swapping):
    def on_save_checkpoint(self, trainer, module, checkpoint):
        checkpoint["state_dict"] = self.other


class Average(L.Callback):
    """Creates its copy at the start of the training, and gives the module its weights at the end."""

    def on_train_start(self, trainer, module):
        self.copy = copy.deepcopy(module.network)

    @torch.no_grad()
    def on_train_batch_end(self, trainer, module, *_):
        for average, weight in zip(self.copy.parameters(), module.network.parameters()):
            average.lerp_(weight, 0.3)

    def on_train_end(self, trainer, module):
        module.network.load_state_dict(dict(self.copy.named_parameters()), strict=False)


class Killing(L.Callback):
    """Kills the last shard in the middle of a step, if it can remove a folder."""

    def __init__(self, folder, batch):
        self.folder = folder
        self.batch = batch

    def on_before_optimizer_step(self, trainer, module, optimizer):
        is_due = trainer.fit_loop.total_batch_idx >= self.batch and trainer.global_rank == trainer.world_size - 1
        if is_due and markers.take(self.folder):
            os.kill(os.getpid(), signal.SIGKILL)


CASES = {
    "gan": (Gan, None, {}),
    "classifier": (Classifier, Points(), {}),
    "accumulating": (Classifier, Points(), {"accumulate_grad_batches": 2, "gradient_clip_val": 0.3}),
    "bf16": (Classifier, Points(), {"precision": "bf16-mixed", "limit_val_batches": 2, "val_check_interval": 2}),
    "ema": (Classifier, Points(), {"callbacks": [EMAWeightAveraging(decay=0.7)]}),
    "own_average": (Classifier, Points(), {"callbacks": [Average()], "num_sanity_val_steps": 0}),
    "growing": (Classifier, Points(), {"callbacks": [GradientAccumulationScheduler({1: 2, 2: 3})]}),
    "hooks": (Regressor, TwoValidations(), {"precision": "64-true", "check_val_every_n_epoch": 3}),
    "combined": (Scored, Combined(), {"callbacks": [Scoring()], "val_check_interval": 2}),
    "streams": (Scored, Streams(), {"val_check_interval": 4, "check_val_every_n_epoch": None}),
    "persistent": (Scored, Persistent(), {}),
    "swapping": (Scored, Points(), {"callbacks": [SwappingAndSaving()]}),
}
"""A module's class, its datamodule and the arguments of its Trainer."""


class _Recording(L.pytorch.loggers.Logger):
    """Keeps the curves of the training, and the validations by their steps, without their single batches."""

    name = "recording"
    version = 0

    def __init__(self):
        self.trainer = None
        self.curves = collections.defaultdict(list)
        self.validations = collections.defaultdict(dict)

    def log_hyperparams(self, params):
        pass

    def log_metrics(self, metrics, step=None):
        for name, value in metrics.items():
            if name == "epoch" or self.trainer.sanity_checking:
                continue
            if not self.trainer.validating:
                self.curves[name].append(value)
            elif "_step" not in name:
                self.validations[self.trainer.fit_loop.total_batch_idx + 1][name] = value


def fit(create, datamodule, keywords, **length):
    """Returns the module after `Trainer.fit`, its curves and its validations. In a process group, it uses DDP."""
    datamodule, keywords = copy.deepcopy((datamodule, keywords))
    if distributed.is_initialized():
        keywords |= {"devices": distributed.get_world_size(), "strategy": "ddp_find_unused_parameters_true"}
    silent = dict.fromkeys(("enable_checkpointing", "enable_model_summary", "enable_progress_bar"), False)
    logger = _Recording()
    logger.trainer = L.Trainer(accelerator="cpu", logger=logger, log_every_n_steps=1, **silent, **keywords, **length)
    plain_loop.seed_all(0)
    module = create()
    logger.trainer.fit(module, datamodule=datamodule)
    return module, dict(logger.curves), dict(logger.validations)
