"""Trains a `trainers.Trainer` with a plain `for`, as the reference for a `stand_in.Trial` with one shard."""

import inspect
import itertools

import divco
import plain_loop
import torch


def train_plainly(kind, steps, **arguments):
    """Returns the trainer after so many steps."""
    plain_loop.seed_all(0)
    trainer = kind(**arguments)
    data = trainer.load_data()
    takes_step = "step" in inspect.signature(trainer.train_step).parameters
    loader = plain_loop.to_loader(data.train if isinstance(data, divco.Data) else data)
    batches = itertools.chain.from_iterable(itertools.repeat(loader))
    for step, batch in zip(steps, batches):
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
