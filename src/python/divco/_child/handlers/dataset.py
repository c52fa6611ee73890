"""Answers the messages about a step's examples: see DatasetRole.cs."""

import dataclasses

import torch

from divco._child.data.names import name_examples
from divco._child.stepping.runner import Runner
from divco._core import messages
from divco._core.batch import name_values


@dataclasses.dataclass
class Examples(messages.DatasetRole):
    training: Runner

    def keep_batches(self) -> None:
        self.training.recent.is_keeping = True

    def name_rows(self, *, step: int, present: int) -> list[str]:
        collectives = self.training.collectives
        with collectives.connected():
            recent = self.training.recent.find(step, present)
        if recent is None:
            return []
        number = step * collectives.shards + collectives.shard
        return name_examples(self.training.feed.source, recent.taken.item, number)

    def write_batch(self, *, file: int, step: int) -> list[str]:
        names = self.name_rows(step=step, present=step)
        with open(file, "wb", closefd=False) as stream:
            torch.save(name_values(self.training.feed.peek(step).item.batch), stream)
        return names
