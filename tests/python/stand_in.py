"""A stand-in for the server, which sends its messages to workers in this process. A trial then costs no new Python.

Its learning rates are constant, and the rows come from the step's Dataset in their order.
"""

import contextlib
import json
import mmap
import os
import types
from unittest import mock

import plain_loop
import torch
from divco._child import worker
from divco._core import tensors

ROWS = 4
"""The rows of a shard."""


def choose_rows(count, shards, step, shard):
    """Returns the indexes of a shard's rows, and their epoch."""
    epoch, batch = divmod(step, count // (ROWS * shards))
    first = (batch * shards + shard) * ROWS
    return list(range(first, first + ROWS)), epoch


def run_loop(create, steps, shards, precision="float32", names=None, create_loop=plain_loop.Loop):
    """Returns the plain loop that has trained on the rows of a `Trial`."""
    step = plain_loop.construct(create)
    reader = plain_loop.DatasetReader(step, names)
    loop = create_loop(step, steps, shards, precision=precision)
    return loop.run(lambda number, shard: reader.read(*choose_rows(len(reader.dataset), shards, number, shard)))


class Child:
    """A worker, whose messages and answers pass through JSON."""

    def __init__(self, create, shards, precision, is_exact, device):
        self.worker = worker.Worker()
        bundle = types.SimpleNamespace(create=lambda _: create(), data=None, list_warnings=list)
        settings = {"seed": 0, "shards": shards, "precision": precision, "is_exact": is_exact, "device": device}
        with mock.patch.object(worker.bundle, "load", lambda file: file.close() or bundle), create_files(1) as files:
            self.opened = self.send("open", *files, arguments={}, numbers={}, loaders=0, **settings)

        length = max(update["length"] for update in self.opened["updates"])
        networks = [network for update in self.opened["updates"] for network in update["networks"]]
        self.settings = {name: plain_loop.DEFAULTS | self.read_defaults(f"optimizers.{name}") for name in networks}
        optimizers = {name: describe_optimizer(own) for name, own in self.settings.items()}
        with create_files(2) as files:
            os.ftruncate(files[0], 4 * length)
            self.sum = torch.frombuffer(mmap.mmap(files[0], 0), dtype=torch.float32)
            weights = self.read_defaults("weights")
            self.send("configure", *files, slot_length=length, weights=weights, optimizers=optimizers)

    def send(self, kind, *files, **fields):
        answer = getattr(self.worker, kind)(*files, **json.loads(json.dumps(fields)))
        return json.loads(json.dumps(answer))

    def read_defaults(self, group):
        defaults = self.opened["defaults"].items()
        return {path.removeprefix(f"{group}."): value for path, value in defaults if path.startswith(f"{group}.")}


class Trial:
    """A training with one or two shards, on one worker or on one for each shard.

    Attributes:
        probed: The first worker's answer to `probe`.
        records: The last worker's numbers of each update so far.
    """

    def __init__(self, create, shards=2, workers=1, precision="float32", is_exact=True, device="cpu"):
        self.shards = shards
        self.step = 0
        self.records = []
        self.children = [Child(create, shards, precision, is_exact, device) for _ in range(workers)]
        self.updates = self.children[0].opened["updates"]
        self.settings = self.children[0].settings
        first = [self.plan(update, update["start"]) for update in self.updates]
        self.probed, *_ = (
            child.send("probe", updates=first, batch=self.find_batch(0), steps=10) for child in self.children
        )

    def train(self, until, audits=()):
        """Trains up to a step. Audits the state before each step in `audits`."""
        while self.step < until:
            if self.step in audits:
                self.check("audit")
            due = self.list_due()
            for update in due:
                self.run(update, self.list_decays() if update is due[-1] else None)
            self.step += 1
        return self

    def check(self, kind):
        """Returns the proof that the last worker gives for "audit" or "prove"."""
        updates = [self.plan(update, self.step) for update in self.list_due()]
        return self.children[-1].send(kind, updates=updates, decays=self.list_decays(), batch=self.find_batch(0))

    def save(self):
        """Returns the tensors of a checkpoint's two files."""
        child = self.children[-1]
        listed = child.send("list_state")
        entries = [place(listed["weights"]), place(listed["optimizer"])]
        with create_files(2) as files:
            child.send("write_state", *files, offsets=[{one["name"]: one["offset"] for one in own} for own in entries])
            return [{one["name"]: tensors.read(file, one) for one in own} for file, own in zip(files, entries)]

    def load(self, step, checkpoint):
        entries = [place([tensors.describe(*named) for named in content.items()]) for content in checkpoint]
        with create_files(2) as files:
            for file, content, own in zip(files, checkpoint, entries):
                for entry in own:
                    tensors.write(file, entry["offset"], content[entry["name"]])
            for child in self.children:
                child.send("load", *files, entries=entries, starts={})
        self.step = step
        return self

    def hash(self):
        """Returns a checksum of both files of a checkpoint."""
        return tensors.combine(
            f"{name} {tensors.checksum(file[name])}" for file in self.save() for name in sorted(file)
        )

    def run(self, update, decays):
        shards = list(range(self.shards))
        nodes = [shards] if len(self.children) < self.shards else shards
        batches = {shard: self.find_batch(shard) for shard in shards}
        fields = {"step": self.step, "update": update["name"], "batches": batches, "later": [], "shares": True}
        answers = [child.send("compute", nodes=[node], **fields) for child, node in zip(self.children, nodes)]
        if len(self.children) > 1:
            left, right = (child.sum for child in self.children)
            right.copy_(left.add_(right))

        unreached = set.intersection(*(set(answer["unreached"]) for answer in answers))
        rates = self.plan(update, self.step)["rates"]
        for child in self.children:
            applied = child.send("apply", unreached=sorted(unreached), rates=rates, decays=decays, shares=True)
            records = [applied["record"]] if applied["record"] else child.send("read_records")
        self.records += records
        self.losses = [losses for answer in answers for losses in answer["losses"]]

    def plan(self, update, step):
        rates = {network: self.settings[network]["lr"] for network in update["networks"]}
        return {"name": update["name"], "step": step, "rates": rates}

    def list_due(self):
        return [one for one in self.updates if self.step in range(one["start"], self.step + 1, one["every"])]

    def list_decays(self):
        limit = (2 + self.step) / (11 + self.step)
        return {name: min(own["average"], limit) for name, own in self.settings.items() if own.get("average")}

    def find_batch(self, shard):
        indexes, epoch = choose_rows(self.children[0].opened["rows"]["count"], self.shards, self.step, shard)
        return {"rows": [[index, epoch] for index in indexes]}


def describe_optimizer(settings):
    decouples_decay = settings["type"] == "adamw"
    return {"clip": None, "has_average": bool(settings.get("average")), "decouples_decay": decouples_decay} | settings


def place(entries):
    """Gives each tensor an offset in a file."""
    offset = 0
    for entry in entries:
        entry["offset"] = offset
        offset += torch.Size(entry["shape"]).numel() * tensors.TYPES[entry["dtype"]].itemsize
    return entries


@contextlib.contextmanager
def create_files(count):
    files = [tensors.create_memory_file() for _ in range(count)]
    try:
        yield files
    finally:
        for file in files:
            os.close(file)
