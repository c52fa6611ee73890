"""Answers the messages that try a step: see ChecksRole.cs."""

import contextlib
import dataclasses
import os

import torch

from divco._child.checks import data_audit, step_summary
from divco._child.checks.audit import Audit
from divco._child.checks.made_up_steps import MadeUpSteps
from divco._child.checks.memo_audit import MemoAudit
from divco._child.checks.nan_experiments import Experiment, examine_step
from divco._child.checks.nan_tracing import TimeLimitError
from divco._child.checks.rehearsals import Rehearsals
from divco._child.handlers.training import Trainer
from divco._child.process import breakpoints, forks, host_memory, interruption
from divco._child.process.device import Device
from divco._child.state import whole_files
from divco._child.state.state import State, StoredFile
from divco._child.training.construction import Constructor
from divco._child.training.optimizers import Entry
from divco._child.training.results import Record
from divco._core import messages, tensors
from divco._core.errors import LostStateError, NotingStep, StepError, summarize
from divco._state.object_graph import find_view


@dataclasses.dataclass
class Checks(messages.ChecksRole):
    """The rehearsals of a training, and the experiments on its NaNs.

    Attributes:
        first_proof: The proof of the probe, if that can stand for the new child in the audit of the first step.
    """

    trainer: Trainer
    state: State
    rehearsals: Rehearsals
    constructor: Constructor
    device: Device
    first_proof: messages.StateProof | None = None
    _originals_file: contextlib.ExitStack = dataclasses.field(default_factory=contextlib.ExitStack)

    def __post_init__(self) -> None:
        self._memos = MemoAudit(self.rehearsals)

    def list_originals(self) -> messages.ListedOriginals:
        plain = {
            name: weight
            for name, weight in self.rehearsals.list_originals().items()
            if find_view(weight) and tensors.is_storable(name, weight.data)
        }
        return {
            "tensors": [tensors.describe(name, weight) for name, weight in plain.items()],
            "checksum": tensors.combine(f"{name} {one}" for name, one in tensors.hash_each(plain).items()),
        }

    def lend_originals(self, *, file: int, entries: list[messages.TensorEntry], is_empty: bool) -> None:
        self._originals_file.close()
        for entry in entries if is_empty else []:
            tensors.write(file, entry["offset"], self.state.mutable[entry["name"]].data)
        self.rehearsals.borrow_originals(StoredFile(file, entries).keep_open(self._originals_file))

    def measure_memory(self) -> messages.ChildMemory:
        self.device.release_host_memory()
        step = self.state.step
        return {
            "module": sum(tensor.numel() * tensor.element_size() for tensor in step.tensors.values()),
            "gradients": sum(part.numel() for part in tensors.unwrap(step.trained).values()) * torch.float32.itemsize,
            "own": host_memory.measure_own(forks.list_family(os.getpid())),
            "inherited": host_memory.measure_inherited(),
        }

    def probe(self) -> messages.ProbeResult:
        training = self.trainer.training
        curves: list[str] = []
        files: list[list[messages.TensorForm]] = []
        absent: list[str] = []
        idle: list[Entry] = []
        made_up = MadeUpSteps(self.rehearsals, self.device)
        is_new_child = False

        def prepare() -> None:
            nonlocal is_new_child
            is_new_child = self.state.found.is_as_constructed()

        def observe(record: Record) -> None:
            curves[:] = record.curves
            files[:] = map(tensors.describe_each, whole_files.list_forms(self.state))
            absent[:] = training.step.declared.explain_absent()
            idle[:] = made_up.list_idle()

        training.peek(0)
        with self.constructor.source.reads.watch_variables():
            rounding = made_up.check_rounding()
            proof = self.rehearsals.rehearse(0, observe, prepare)
        for entry in idle:
            made_up.check_state(entry)
        self.state.wrappers.is_complete = True
        self.first_proof = proof if is_new_child else None
        self.device.check()
        length = self.constructor.length
        rare = training.validation.list_warnings(length.steps, length.epochs)
        return {
            "curves": curves,
            "optimizers": len(training.optimizers.entries),
            "first_validation": training.validation.first_step,
            "summary": step_summary.describe(training) + self.constructor.describe(),
            "warnings": [*self.constructor.source.list_warnings(), *rounding, *absent, *rare],
            "proof": proof,
            "weights": files[0],
            "optimizer": files[1],
        }

    def learn_wrappers(self) -> None:
        """Lets a child without a probe load the quantized state of its optimizers."""
        made_up = MadeUpSteps(self.rehearsals, self.device)
        for entry in made_up.list_idle():
            made_up.check_state(entry)

    def prove(self, *, step: int) -> messages.StateProof:
        self.state.found.check_sources()
        self.trainer.check_steps()
        self.trainer.reach(step)
        self.trainer.training.peek(step)
        if difference := self._memos.find_difference(step):
            raise difference
        with self.device.checking():
            return self.rehearsals.rehearse(step)

    def prove_trained(self) -> messages.StateProof:
        with self.device.checking():
            return self.rehearsals.prove_trained()

    def audit(self, *, step: int, may_train: bool, span_file: int) -> messages.AuditResult:
        self.trainer.check_steps()
        breakpoints.note_step(step)
        expected = self.first_proof if step == 0 else None
        may_train = may_train and self._has_valid_rates(step)
        collectives = self.trainer.collectives
        self.trainer.reach(step)
        self.trainer.training.peek(step)
        with NotingStep(step), collectives.connected():
            difference = data_audit.find_difference(self.state.feed, step) or self._memos.find_difference(step)
        with collectives.rehearsing() as transcript:
            try:
                if difference:
                    raise difference
                with self.device.checking():
                    result = Audit(self.rehearsals, step, self.device, collectives, span_file).run(may_train, expected)
            except StepError as error:
                # Its subclasses are faults of a row or of this machine.
                if type(error) is not StepError or not transcript.is_complete:
                    raise
                return {"proof": None, "failure": str(error), "carried": None, "record": None}
        if result["record"]:
            self.trainer.files.count(step)
            if result["record"]["validation"] is not None:
                self.trainer.follow_validation(step + 1)
        return result

    def validate(self, *, step: int) -> dict[str, float]:
        self.trainer.reach(step)
        feed = self.state.feed
        with self.trainer.collectives.connected():
            epoch = feed.locate(step).last_epoch
        with (
            self.rehearsals.undoing(self.rehearsals.save()),
            self.device.checking(),
            self.trainer.collectives.connected(),
            interruption.allowed(),
            feed.drawing(),
        ):
            return self.trainer.training.validation.run(step, epoch)

    def examine(
        self,
        *,
        step: int,
        present: int,
        source: int,
        places: list[int] | None,
        redraw: int,
        seconds: float | None,
        checks_gradients: bool,
    ) -> messages.ExaminedShard:
        trainer = self.trainer
        training = trainer.training
        fault = blocker = None
        with trainer.collectives.connected():
            start = training.recent.find(step, present)
            taken = training.recent.find_any(source, present).taken
        if start is None:
            return {"fault": None, "blocker": "its batch came before the last checkpoint", "finite_calls": 0}
        experiment = Experiment(step, start, taken, places, redraw)

        def compute(limit: float | None) -> messages.ChildFinding | None:
            return examine_step(self.rehearsals, experiment, limit, checks_gradients)

        with self.device.checking(), trainer.collectives.rehearsing() as transcript:
            try:
                if seconds is not None and not transcript.is_complete:
                    compute(limit=None)  # the time limit must not leave other shards waiting
                fault = compute(seconds)
            except TimeLimitError:
                blocker = "it has reached its time limit"
            except (Exception, SystemExit) as error:
                if isinstance(error, LostStateError) or not transcript.is_complete:
                    raise
                blocker = f"computing it again has raised {summarize(error)}"
            finally:
                self.device.release_host_memory()
        return {"fault": fault, "blocker": blocker, "finite_calls": transcript.finite_calls}

    def _has_valid_rates(self, step: int) -> bool:
        """Leaves the error to the step itself, because a checkpoint may be waiting for this audit."""
        try:
            self.trainer.training.optimizers.check_rates(step)
        except StepError:
            return False
        return True
