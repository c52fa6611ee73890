"""A stand-in for the server, which sends its messages to a worker in this process. A trial then costs no new Python.

A Dataset without a DataLoader gives its examples in their order. For several shards, see forked_shards.py.
"""

import base64
import contextlib
import functools
import json
import os
import pathlib
import types
from collections.abc import Callable, Collection, Iterator
from typing import Any, ParamSpec, TypeVar
from unittest import mock

import torch
from divco._bundle.bundle import Bundle
from divco._bundle.reads import Reads
from divco._child.data.source import Source
from divco._child.worker import Worker
from divco._core import messages, tensors
from divco._core.errors import StepError
from torch import Tensor, nn
from torch.utils.data import SequentialSampler

ROWS = 4
"""The rows of a shard."""

STEPS = 10
"""The length of a trial without epochs, as its step sees it. `train` may go further."""

Create = Callable[..., nn.Module]
Fields = ParamSpec("Fields")
Answer = TypeVar("Answer")


def send(method: Callable[Fields, Answer], /, *positional: Fields.args, **fields: Fields.kwargs) -> Answer:
    """Calls a method of a worker's role. Its fields and its answer pass through JSON."""
    answer = method(*positional, **json.loads(json.dumps(fields)))
    return json.loads(json.dumps(answer))


def create_source_in_order(*arguments: Any, create: Callable[..., Source] = Source.create) -> Source:
    source = create(*arguments)
    if source.is_shuffled_by_divco:
        source.loader.batch_sampler.sampler = SequentialSampler(source.loader.dataset)
    return source


def imitate_bundle(create: Create) -> Any:
    def construct(given: dict[str, Any], device: str, prepare: Callable[[object], None]) -> nn.Module:
        prepare(create)
        return create(**given)

    reads = Reads(os.getcwd())
    return types.SimpleNamespace(
        create=construct,
        names_other_gpu=False,
        names_local_rank=lambda: False,
        names_rank=lambda: False,
        find_early_rank=lambda: None,
        name="main",
        data=None,
        fit=None,
        list_libraries=list,
        list_warnings=list,
        list_refusals=list,
        list_library_refusals=list,
        rules=2,
        list_scripts=list,
        expect=lambda *_: None,
        reads=reads,
        watch=reads.watch,
    )


class Checkpoint(list[dict[str, Tensor]]):
    """The tensors of a checkpoint's two files. `Trial.load` checks its proof, which is that of shard 0."""

    def __init__(self, files: list[dict[str, Tensor]], proof: messages.StateProof | None):
        super().__init__(files)
        self.proof = proof


class Trial:
    """The training of one shard.

    Args:
        folder: The trial's folder in the results, which all its processes share. None if it has none.

    Attributes:
        opened, probed: The worker's answers to `open` and to `probe`.
        records: The numbers of each step since the start, or since `load`.
        warning: The warning on state that checkpoints don't hold.
        lost: The names of that state in the last audit.
    """

    def __init__(
        self,
        create: Create | Bundle,
        shards: int = 1,
        precision: messages.Precision = "float32",
        is_exact: bool = True,
        device: messages.ChildDevice = "cpu",
        arguments: dict[str, Any] | None = None,
        seed: int = 0,
        threads: int = 1,
        epochs: int | None = None,
        dataloader_workers: int | None = None,
        shuffles: bool = False,
        folder: pathlib.Path | None = None,
        rules: int = 2,
    ):
        self.folder = folder
        self.shards = shards
        self.is_exact = is_exact
        self.step = 0
        self.warning: str | None = None
        self.lost: list[str] = []
        self.records: list[messages.ChildRecord] = []
        self.worker = self.create_worker()
        self.open_fields: dict[str, Any] = {
            "arguments": arguments or {},
            "seed": seed,
            "steps": None if epochs else STEPS,
            "epochs": epochs,
            "shards": shards,
            "batch_rows": ROWS,
            "threads": threads,
            "precision": precision,
            "is_exact": is_exact,
            "device": device,
            "reads_data": True,
            "dataloader_workers": dataloader_workers,
            "takes_turns": None,
            "cudnn_workspace_mib": None,
            "rules": rules,
        }
        if folder:
            send(self.worker.expect_files, use="trial", ledgers=read_ledgers(folder), trial=str(folder))
        bundle = imitate_bundle(create) if callable(create) else create
        ordering = contextlib.nullcontext() if shuffles else mock.patch.object(Source, "create", create_source_in_order)
        with mock.patch.object(self.worker, "_load_bundle", return_value=bundle), ordering:
            self.opened = send(self.worker.open, bundle_file=-1, **self.open_fields)
        assert self.worker.collectives.link or shards == 1, "each shard needs a fork: see forked_shards"
        self.shard = self.worker.collectives.shard
        self.configure()
        self.probed = send(self.worker.checks.probe)

    @property
    def rows(self) -> messages.RowsDefinition:
        assert self.opened["rows"] is not None
        return self.opened["rows"]

    @property
    def steps_per_epoch(self) -> int | None:
        return self.rows["epoch_steps"]

    @property
    def validations(self) -> dict[int, dict[str, float]]:
        """The metrics of the validations that were due in `records`, by the number of completed steps."""
        steps = enumerate(self.records, start=self.step - len(self.records) + 1)
        return {step: record["validation"] for step, record in steps if record["validation"] is not None}

    def create_worker(self) -> Worker:
        return Worker()

    def configure(self) -> None:
        send(self.worker.configure)
        if self.folder:
            self.folder.mkdir(parents=True, exist_ok=True)
            counts, ledger = (os.open(self.folder / name, os.O_RDWR | os.O_CREAT) for name in ("steps", "files"))
            send(self.worker.training.count_steps, file=counts, ledger_file=ledger, trial=str(self.folder))
            os.close(counts)
            os.close(ledger)

    def train(self, until: int, audits: Collection[int] | None = None) -> "Trial":
        """Trains up to a step. Audits the state before each step in `audits`, or by default when a real trial does."""
        audits = self.list_audits(until) if audits is None else audits
        while self.step < until:
            kept = self.send_audit(may_train=True)["record"] if self.step in audits else None
            self.records.append(kept or self.run_step())
            self.step += 1
        return self

    def list_audits(self, until: int) -> set[int]:
        """Returns the steps before which AuditSchedule.IsAudited audits."""
        if not self.is_exact:
            return set()
        epoch = self.steps_per_epoch
        validation = self.probed["first_validation"]
        others = ([epoch - 1, epoch] if epoch else []) + ([validation - 1] if validation else [])
        return {0, *(2**power for power in range(until.bit_length())), *others}

    def prove(self) -> messages.StateProof:
        return self.rehearse(self.worker.checks.prove)

    def audit(self) -> messages.StateProof | None:
        """Like `prove`, but raises StepError if the audit fails."""
        return self.send_audit(may_train=False)["proof"]

    def request_audit(self, may_train: bool, stops: bool = False) -> messages.AuditResult:
        """Returns the child's answer as it is. With `stops`, a stop arrives during the first rehearsal."""
        with create_files(1) as [span]:
            os.write(span, bytes([stops]))
            return self.rehearse(functools.partial(self.worker.checks.audit, may_train=may_train, span_file=span))

    def send_audit(self, may_train: bool) -> messages.AuditResult:
        result = self.request_audit(may_train)
        self.warning = result["carried"]["warning"] if result["carried"] else self.warning
        self.lost = result["carried"]["names"] if result["carried"] else self.lost
        if result["failure"]:
            raise StepError(result["failure"])
        return result

    def rehearse(self, method: Callable[..., Answer]) -> Answer:
        return send(method, step=self.step)

    def validate(self) -> dict[str, float]:
        """Validates the present state and undoes that, as a trial does that ends between two validations."""
        return send(self.worker.checks.validate, step=self.step)

    def read_pictures(self) -> dict[str, Tensor]:
        """Returns the latest validation's grids by their names, as bytes [channels, height, width]."""
        return {picture["name"]: decode_picture(picture) for picture in send(self.worker.training.read_pictures)}

    def save(self) -> Checkpoint:
        """Returns a checkpoint with its proof. Like one of the recovery clock, it has no audit."""
        proof = self.prove() if self.is_exact else None
        checkpoint = Checkpoint(self.read_state(), proof)
        if self.folder:
            (self.folder / f"checkpoints/step-{self.step}-e1").mkdir(parents=True, exist_ok=True)
        return checkpoint

    def read_state(self) -> list[dict[str, Tensor]]:
        """Returns the tensors of a checkpoint's two files, without running the user's code."""
        state = self.worker.state
        listed = send(state.list_state)
        entries = messages.StateEntries(weights=place(listed["weights"]), optimizer=place(listed["optimizer"]))
        with create_files(2) as (weights, optimizer):
            send(state.write_state, weights_file=weights, optimizer_file=optimizer, entries=entries)
            return [read_file(weights, entries["weights"]), read_file(optimizer, entries["optimizer"])]

    @contextlib.contextmanager
    def lending(self, checkpoint: list[dict[str, Tensor]]) -> Iterator[tuple[int, list[messages.TensorEntry]]]:
        """Lends the worker a copy of its state, as a GPU's server does. Yields the weights' file and entries."""
        state = self.worker.state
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
            send(self.worker.state.load, weights_file=weights, optimizer_file=optimizer, entries=entries)
        self.step = step
        self.records = []
        if isinstance(checkpoint, Checkpoint) and checkpoint.proof:
            found = self.prove()
            assert self.shard > 0 or found == checkpoint.proof, f"the proof of step {step} fails"
        return self

    def hash(self) -> str:
        """Returns a checksum of both files of a checkpoint."""
        return tensors.combine(
            f"{name} {tensors.checksum(file[name])}" for file in self.read_state() for name in sorted(file)
        )

    def run_step(self) -> messages.ChildRecord:
        return self.run_span(self.step + 1)[0]

    def run_span(self, end: int, span_file: int = -1) -> list[messages.ChildRecord]:
        """Sends one message that trains until `end` steps are complete. More than one step needs a file."""
        return send(self.worker.training.train, step=self.step, end=end, span_file=span_file)["records"]

    def examine(self, step: int | None = None, **changes: Any) -> messages.ExaminedShard:
        """Looks for a NaN in a step, by default in the next one, with its own batch unless `changes` say otherwise."""
        step = self.step if step is None else step
        fields = {"source": step, "places": None, "redraw": 0, "seconds": 600, "checks_gradients": False} | changes
        return send(self.worker.checks.examine, step=step, present=self.step, **fields)

    def peek(self) -> Any:
        """Returns the batch of the next step."""
        return self.worker.training.training.peek(self.step).item.batch

    def name_rows(self) -> list[str]:
        return send(self.worker.dataset.name_rows, step=self.step, present=self.step)


def read_ledgers(folder: pathlib.Path) -> list[str]:
    """Returns what Ledgers.cs sends for a trial."""
    text = (folder / "files").read_text() if (folder / "files").exists() else ""
    return [text] if text or (folder / "checkpoints").exists() else []


def decode_picture(picture: messages.ValidationPicture) -> Tensor:
    levels = torch.frombuffer(bytearray(base64.b64decode(picture["levels"])), dtype=torch.uint8)
    return levels.view(picture["channels"], picture["height"], picture["width"])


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
