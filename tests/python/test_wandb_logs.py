"""Tests that a loop's own calls of wandb.log get each step once."""

import divco
import pytest
import torch
from stand_in import Trial
from torch import nn
from torch.utils.data import DataLoader


@pytest.mark.long
@pytest.mark.needs("wandb")
def test_rehearsals_and_audits_log_nothing(monkeypatch):
    monkeypatch.setenv("WANDB_ERROR_REPORTING", "false")
    import wandb

    def main():
        model = nn.Linear(1, 1)

        def train_step(batch, step):
            wandb.log({f"step {step}": 1})
            return model(batch).sum()

        return divco.Loop(train_step, DataLoader(torch.ones(8, 1)))

    try:
        with wandb.init(mode="offline") as run:
            Trial(main).train(5).save()
            assert run.step == 5
            assert sorted(key for key in dict(run.summary) if key[0] != "_") == [f"step {step}" for step in range(5)]
    finally:
        wandb.teardown()
