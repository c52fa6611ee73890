"""A stand-in for the server, which sends its messages to workers in this process. A trial then costs no new Python.

Its learning rates are constant, and the rows come from the step's Dataset in their order.
"""

import contextlib
import functools
import json
import mmap
import os
import types
import weakref
from collections.abc import Callable, Collection, Iterator
from typing import Any, ParamSpec, TypeVar
from unittest import mock

import plain_loop
import torch
from divco._bundle.bundle import Bundle
from divco._bundle.reads import Reads
from divco._child.worker import Worker
from divco._core import messages, tensors
from divco._core.errors import StepError
from torch import Tensor, nn

ROWS = 4
"""The rows of a shard or a micro-batch."""

STEPS = 10
"""The length of a trial without epochs, as its step sees it. `train` may go further."""

Create = Callable[..., nn.Module]
Fields = ParamSpec("Fields")
Answer = TypeVar("Answer")


def send(method: Callable[Fields, Answer], /, *positional: Fields.args, **fields: Fields.kwargs) -> Answer:
    """Calls a method of a worker's role. Its fields and its answer pass through JSON."""
    answer = method(*positional, **json.loads(json.dumps(fields)))
    return json.loads(json.dumps(answer))


def choose_rows(count: int, shards: int, step: int, shard: int) -> tuple[list[int], int]:
    """Returns the indexes of a shard's rows, and their epoch."""
    epoch, batch = divmod(step, count // (ROWS * shards))
    first = (batch * shards + shard) * ROWS
    return list(range(first, first + ROWS)), epoch


def run_loop(
    create: Create,
    steps: int,
    shards: int,
    precision: messages.Precision = "float32",
    names: list[str] | None = None,
    create_loop: Any = plain_loop.Loop,
) -> Any:
    """Returns the plain loop that has trained on the rows of a `Trial`."""
    step = plain_loop.construct(create)
    reader = plain_loop.DatasetReader(step, names)
    loop = create_loop(step, steps, shards, precision=precision)
    return loop.run(lambda number, shard: reader.read(*choose_rows(len(reader.dataset), shards, number, shard)))


def imitate_bundle(create: Create) -> Any:
    def construct(given: dict[str, Any], device: str, prepare: Callable[[object], None]) -> nn.Module:
        prepare(create)
        return create(**given)

    reads = Reads(os.getcwd())
    return types.SimpleNamespace(
        create=construct,
        names_other_gpu=False,
        names_local_rank=lambda: False,
        find_early_rank=lambda: None,
        forget_modules=lambda: None,
        data=None,
        fit=None,
        list_libraries=list,
        list_warnings=list,
        expect=lambda *_: None,
        reads=reads,
        watch=reads.watch,
    )


class Checkpoint(list[dict[str, Tensor]]):
    """The tensors of a checkpoint's two files. `Trial.load` checks its proof, which is that of shard 0."""

    def __init__(self, files: list[dict[str, Tensor]], proof: messages.StateProof | None):
        super().__init__(files)
        self.proof = proof


class Child:
    """A worker that has opened and configured a step."""

    def __init__(
        self,
        worker: Worker,
        create: Create | Bundle,
        shards: int,
        precision: messages.Precision,
        is_exact: bool,
        device: messages.ChildDevice,
        arguments: dict[str, Any] | None = None,
        seed: int = 0,
        threads: int = 1,
        accumulation: int = 1,
        epochs: int | None = None,
    ):
        self.worker = worker
        bundle = imitate_bundle(create) if callable(create) else create
        self.open_fields: dict[str, Any] = {
            "arguments": arguments or {},
            "numbers": {},
            "seed": seed,
            "steps": None if epochs else STEPS,
            "epochs": epochs,
            "shards": shards,
            "accumulation": accumulation,
            "batch_rows": ROWS,
            "threads": threads,
            "precision": precision,
            "is_exact": is_exact,
            "device": device,
            "dataloader_workers": 0,
            "may_fork": True,
            "cudnn_workspace_mib": None,
        }
        with mock.patch.object(self.worker, "_load_bundle", return_value=bundle):
            self.opened = send(self.worker.open, bundle_file=-1, **self.open_fields)

        needs_others = shards > 1 and self.opened["is_iteration"]
        assert worker.collectives.link or not needs_others, "each shard of an iteration needs a fork: see forked_shards"
        rows = self.opened["rows"]
        assert rows is not None
        length = max(update["length"] for update in self.opened["updates"])
        length += -length % mmap.PAGESIZE
        networks = [network for update in self.opened["updates"] for network in update["networks"]]
        self.settings = {name: plain_loop.DEFAULTS | self.read_defaults(f"optimizers.{name}") for name in networks}
        optimizers = {name: describe_optimizer(own) for name, own in self.settings.items()}
        self.steps_per_epoch = None if rows["has_sampler"] else rows["count"] // (ROWS * shards * accumulation)
        with create_files(3) as (sums, batches, changes):
            os.ftruncate(sums, 4 * length * shards.bit_length())
            self.sum = torch.frombuffer(mmap.mmap(sums, 0), dtype=torch.float32, count=length)
            send(
                self.worker.configure,
                sums_file=sums,
                batches_file=batches,
                changes_file=changes,
                slot_length=length,
                loss_weights=self.read_defaults("loss_weights"),
                optimizers=optimizers,
                steps_per_epoch=self.steps_per_epoch,
            )

        # A real child's files end with its process.
        trainer = self.worker.training
        for file in (trainer.batches.file, trainer.changes_file):
            weakref.finalize(trainer, os.close, file)

    def read_defaults(self, group: str) -> dict[str, Any]:
        defaults = self.opened["defaults"].items()
        return {path.removeprefix(f"{group}."): value for path, value in defaults if path.startswith(f"{group}.")}


class Trial:
    """A training on one worker or on two. The number of its shards is a power of two.

    Attributes:
        worker: The first worker.
        shard: The shard whose rows the checks get.
        probed: The first worker's answer to `probe`.
        records: The last worker's numbers of each update so far.
        warning: The last worker's warning on state that checkpoints don't hold.
        lost: The names of that state in the last audit.
        changed_bytes: The length of the changes to the shards' state, for each update so far.
    """

    def __init__(
        self,
        create: Create | Bundle,
        shards: int = 1,
        workers: int = 1,
        precision: messages.Precision = "float32",
        is_exact: bool = True,
        device: messages.ChildDevice = "cpu",
        arguments: dict[str, Any] | None = None,
        seed: int = 0,
        threads: int = 1,
        accumulation: int = 1,
        epochs: int | None = None,
    ):
        self.shards = shards
        self.is_exact = is_exact
        self.accumulation = accumulation
        self.step = 0
        self.warning: str | None = None
        self.lost: list[str] = []
        self.records: list[messages.ChildRecord] = []
        self.changed_bytes: list[int] = []
        self.children = [
            Child(
                self.create_worker(),
                create,
                shards,
                precision,
                is_exact,
                device,
                arguments,
                seed,
                threads,
                accumulation,
                epochs,
            )
            for _ in range(workers)
        ]
        self.worker = self.children[0].worker
        self.shard = self.worker.collectives.shard
        self.updates = self.children[0].opened["updates"]
        self.settings = self.children[0].settings
        first = [self.plan(update, update["start"]) for update in self.updates]
        self.probed, *_ = (
            send(child.worker.checks.probe, updates=first, batch=self.find_batch(self.shard), steps=STEPS)
            for child in self.children
        )

    def create_worker(self) -> Worker:
        return Worker()

    def train(self, until: int, audits: Collection[int] | None = None) -> "Trial":
        """Trains up to a step. Audits the state before each step in `audits`, or by default when a real trial does."""
        audits = self.list_audits(until) if audits is None else audits
        while self.step < until:
            due = self.list_due()
            may_train = (self.shards == 1 or self.worker.collectives.link is not None) and due == self.list_started()
            if self.step in audits and (records := self.send_audit(may_train)["records"]):
                self.records += records
            else:
                for update in due:
                    self.run(update, self.list_decays() if update is due[-1] else None)
            self.step += 1
        return self

    def list_audits(self, until: int) -> set[int]:
        """Returns the steps before which PythonStepSchedule.IsAudited audits."""
        if not self.is_exact:
            return set()
        epoch = self.children[0].steps_per_epoch
        return {0, *(2**power for power in range(until.bit_length())), *([epoch - 1, epoch] if epoch else [])}

    def prove(self) -> messages.StateProof:
        """Returns the last worker's proof."""
        return self.rehearse(self.children[-1].worker.checks.prove)

    def audit(self) -> messages.StateProof | None:
        """Like `prove`, but raises StepError if the audit fails."""
        return self.send_audit(may_train=False)["proof"]

    def send_audit(self, may_train: bool) -> messages.AuditResult:
        result = self.rehearse(functools.partial(self.children[-1].worker.checks.audit, may_train=may_train))
        self.warning = result["carried"]["warning"] if result["carried"] else None
        self.lost = result["carried"]["names"] if result["carried"] else self.lost
        if result["failure"]:
            raise StepError(result["failure"])
        return result

    def rehearse(self, method: Callable[..., Answer]) -> Answer:
        updates = [self.plan(update, self.step) for update in self.list_started()]
        return send(method, updates=updates, decays=self.list_decays(), batch=self.find_batch(self.shard))

    def measure(
        self, checkpoint: list[dict[str, Tensor]] | None = None, is_held_out: bool = False
    ) -> dict[str, str | float]:
        """Returns the first row's metrics and the checksums of its samples, for a checkpoint or the present state."""
        worker = self.children[-1].worker
        stored, rest = checkpoint or self.read_state()
        batch: messages.SampledRows = {"indexes": [0], "is_held_out": is_held_out, "later": [], "parts": []}
        with create_files(3) as (weights, optimizer, results):
            entries = messages.StateEntries(weights=write_file(weights, stored), optimizer=write_file(optimizer, rest))
            begin_sampling(worker, weights, optimizer, entries, lost=self.lost)
            probed = send(worker.sampling.probe_sample, rows_file=-1, batch=batch, count=1, measures=True)
            fields: dict[str, Any] = {"count": 1, "seed": 0, "series": 0, "first": 0, "names": None}
            [row] = send(worker.sampling.sample, rows_file=-1, results_file=results, batch=batch, **fields)
            samples = read_file(results, row["tensors"])
            metrics = measure_batch(worker, batch) if probed["measure"] else {}
        carried = send(worker.end_sampling)["carried"]
        self.warning = carried["warning"] if carried else None
        return {**tensors.checksum_each(samples), **metrics}

    def save(self) -> Checkpoint:
        """Returns a checkpoint with its proof. Like one of the recovery clock, it has no audit."""
        proof = self.prove() if self.is_exact else None
        return Checkpoint(self.read_state(), proof)

    def read_state(self) -> list[dict[str, Tensor]]:
        """Returns the tensors of a checkpoint's two files, without running the user's code."""
        state = self.children[-1].worker.state
        listed = send(state.list_state)
        entries = messages.StateEntries(weights=place(listed["weights"]), optimizer=place(listed["optimizer"]))
        with create_files(2) as (weights, optimizer):
            send(state.write_state, weights_file=weights, optimizer_file=optimizer, entries=entries)
            return [read_file(weights, entries["weights"]), read_file(optimizer, entries["optimizer"])]

    @contextlib.contextmanager
    def lending(self, checkpoint: list[dict[str, Tensor]]) -> Iterator[tuple[int, list[messages.TensorEntry]]]:
        """Lends the last worker a copy of its state, as a GPU's server does. Yields the weights' file and entries."""
        state = self.children[-1].worker.state
        with create_files(2) as (weights, optimizer):
            entries = messages.StateEntries(
                weights=write_file(weights, checkpoint[0]), optimizer=write_file(optimizer, checkpoint[1])
            )
            send(state.lend_copy, weights_file=weights, optimizer_file=optimizer, entries=entries)
            try:
                yield weights, entries["weights"]
            finally:
                send(state.release_copy)

    def load(self, step: int, checkpoint: list[dict[str, Tensor]]) -> "Trial":
        with create_files(2) as (weights, optimizer):
            entries = messages.StateEntries(
                weights=write_file(weights, checkpoint[0]), optimizer=write_file(optimizer, checkpoint[1])
            )
            for child in self.children:
                send(
                    child.worker.state.load, weights_file=weights, optimizer_file=optimizer, entries=entries, starts={}
                )
        self.step = step
        if isinstance(checkpoint, Checkpoint) and checkpoint.proof:
            found = self.prove()
            assert self.shard > 0 or found == checkpoint.proof, f"the proof of step {step} fails"
        return self

    def hash(self) -> str:
        """Returns a checksum of both files of a checkpoint."""
        return tensors.combine(
            f"{name} {tensors.checksum(file[name])}" for file in self.read_state() for name in sorted(file)
        )

    def run(self, update: messages.UpdateDefinition, decays: dict[str, float] | None) -> None:
        share = self.shards // len(self.children)
        nodes = [pair_up(first, share) for first in range(0, self.shards, share)]
        batches = {str(shard): self.find_batch(shard) for shard in range(self.shards)}
        trainers = [child.worker.training for child in self.children]
        name = update["name"]
        answers = [
            send(trainer.compute, step=self.step, update=name, nodes=[node], batches=batches, later=[], shares=True)
            for trainer, node in zip(trainers, nodes)
        ]
        if len(self.children) > 1:
            left, right = (child.sum for child in self.children)
            right.copy_(left.add_(right))

        unreached = set.intersection(*(set(answer["unreached"]) for answer in answers))
        rates = self.plan(update, self.step)["rates"]
        changes = [os.pread(one.changes_file, answer["changed_bytes"], 0) for one, answer in zip(trainers, answers)]
        self.changed_bytes.append(sum(map(len, changes)))
        for rank, trainer in enumerate(trainers):
            others = b"".join(changes[:rank] + changes[rank + 1 :])
            os.pwrite(trainer.changes_file, others, 0)
            offsets = [0] if others else []
            applied = send(
                trainer.apply, unreached=sorted(unreached), rates=rates, decays=decays, shares=True, changes=offsets
            )
            records = [applied["record"]] if applied["record"] else send(trainer.read_records)
        self.records += records

    def plan(self, update: messages.UpdateDefinition, step: int) -> messages.RehearsedUpdate:
        rates = {network: self.settings[network]["lr"] for network in update["networks"]}
        return {"name": update["name"], "step": step, "rates": rates}

    def list_started(self) -> list[messages.UpdateDefinition]:
        return [one for one in self.updates if one["start"] <= self.step]

    def list_due(self) -> list[messages.UpdateDefinition]:
        return [one for one in self.updates if self.step in range(one["start"], self.step + 1, one["every"])]

    def list_decays(self) -> dict[str, float]:
        limit = (2 + self.step) / (11 + self.step)
        return {name: min(own["ema_decay"], limit) for name, own in self.settings.items() if own.get("ema_decay")}

    def find_batch(self, shard: int) -> list[messages.TrainingBatch]:
        return [self.find_micro_batch(shard * self.accumulation + part) for part in range(self.accumulation)]

    def find_micro_batch(self, number: int) -> messages.TrainingBatch:
        count = self.shards * self.accumulation
        rows = self.children[0].opened["rows"]
        assert rows is not None
        if rows["has_sampler"]:
            return send(self.worker.dataset.list_batches, first=self.step * count + number, count=1)[0]
        indexes, epoch = choose_rows(rows["count"], count, self.step, number)
        return {"indexes": indexes, "draws": [epoch] * ROWS, "epoch": epoch}


def begin_sampling(
    worker: Worker,
    weights: int | None,
    optimizer: int | None,
    entries: messages.StateEntries,
    frozen: dict[str, str] | None = None,
    lost: Collection[str] = (),
    step: int = 0,
) -> None:
    files: dict[str, Any] = {"weights_file": weights, "optimizer_file": optimizer, "entries": entries}
    send(worker.begin_sampling, **files, frozen=frozen or {}, lost=list(lost), step=step)


def measure_batch(worker: Worker, batch: messages.SampledRows, number: int = 0) -> dict[str, float]:
    return send(worker.sampling.measure_batch, rows_file=-1, batch=batch, seed=0, number=number)["numbers"]


def pair_up(first: int, count: int) -> messages.SumOrder:
    half = count // 2
    return [pair_up(first, half), pair_up(first + half, half)] if half else first


def describe_optimizer(settings: dict[str, Any]) -> messages.OptimizerSettings:
    return {
        "decouples_decay": settings["type"] == "adamw",
        "beta1": settings["beta1"],
        "beta2": settings["beta2"],
        "epsilon": settings["epsilon"],
        "weight_decay": settings["weight_decay"],
        "max_grad_norm": settings.get("max_grad_norm"),
        "has_average": bool(settings.get("ema_decay")),
    }


def place(forms: list[messages.TensorForm]) -> list[messages.TensorEntry]:
    """Gives each tensor an offset in a file."""
    entries = []
    offset = 0
    for form in forms:
        entries.append(tensors.place(form, offset))
        offset += torch.Size(form["shape"]).numel() * tensors.TYPES[form["dtype"]].itemsize
    return entries


def write_file(file: int, content: dict[str, Tensor]) -> list[messages.TensorEntry]:
    entries = place([tensors.describe(name, tensor) for name, tensor in content.items()])
    for entry in entries:
        tensors.write(file, entry["offset"], content[entry["name"]])
    return entries


def read_file(file: int, entries: list[messages.TensorEntry]) -> dict[str, Tensor]:
    return {entry["name"]: tensors.read(file, entry) for entry in entries}


@contextlib.contextmanager
def create_files(count: int) -> Iterator[list[int]]:
    files = [tensors.create_memory_file() for _ in range(count)]
    try:
        yield files
    finally:
        for file in files:
            os.close(file)
