"""Trains a `trainers.Trainer` with a plain `for`, as the reference for a `stand_in.Trial` with one shard."""

import inspect

import divco
import torch
from stand_in import choose_rows
from torch.utils.data import default_collate


def train_plainly(kind, steps, **arguments):
    """Returns the trainer after the steps with these numbers."""
    divco.manual_seed(0)
    trainer = kind(**arguments)
    loop = trainer.create_loop()  # the seeds of the trainer's own generators depend on their names in the loop
    data = trainer.load_data()
    examples = data.train if isinstance(data, divco.Data) else data
    takes_step = "step" in inspect.signature(trainer.train_step).parameters
    for step in steps:
        indexes, _ = choose_rows(len(examples), 1, step, 0)
        batch = default_collate([examples[index] for index in indexes])
        divco.manual_seed(0, step, module=loop)
        if takes_step:
            trainer.train_step(batch, step=step)
        else:
            trainer.train_step(batch | {"step": torch.tensor(float(step))})
    return trainer


def find_trainer(trial):
    """Returns the object whose methods are the trial's loop."""
    return trial.worker.step.module.self


def assert_same(trial, trainer):
    """Compares the bits of all weights and buffers."""
    torch.testing.assert_close(find_trainer(trial).state_dict(), trainer.state_dict(), rtol=0, atol=0)
