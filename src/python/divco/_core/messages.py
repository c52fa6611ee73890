"""The messages between a server and its child: a Protocol for each role, with a method for each request.

tests/generate writes this file from src/DivCo.Children/Messages, which explains each field. Don't edit it.
"""

from collections.abc import Callable
from typing import Any, Literal, Protocol, TypedDict

File = int
SumOrder = int | list["SumOrder"]


Name = Literal[
    "audit",
    "examine",
    "lend_originals",
    "list_originals",
    "measure_memory",
    "probe",
    "prove",
    "prove_trained",
    "validate",
    "keep_batches",
    "name_rows",
    "write_batch",
    "compute_features",
    "measure_rows",
    "connect_route",
    "poll_route",
    "prove_route",
    "checksum_tensors",
    "configure",
    "describe_python",
    "expect",
    "expect_files",
    "inspect_setup",
    "join",
    "list_late_reads",
    "list_reads",
    "observe",
    "open",
    "open_features",
    "open_metric",
    "pack",
    "read_again",
    "test_gpu",
    "check_finite",
    "compare_state",
    "gather_shards",
    "inspect_state",
    "lend_copy",
    "list_shared_state",
    "list_state",
    "load",
    "release_copy",
    "write_state",
    "close_route",
    "count_steps",
    "open_route",
    "read_pictures",
    "train",
]


class Envelope(TypedDict):
    name: Name
    fields: Any
    files: list[str]


ChildFault = Literal["refused", "raised", "interrupted", "changed", "out_of_memory", "device", "crash"]


class ChildError(TypedDict):
    kind: ChildFault
    message: str
    is_missing: bool
    is_temporary: bool
    is_bad_row: bool
    needs_shards: bool


CollectiveKind = Literal["sum", "gather", "direct", "step_end", "route_fault"]


class CollectiveCall(TypedDict):
    kind: CollectiveKind
    name: str
    bytes: int
    place: str


class Reply(TypedDict):
    result: Any | None
    error: ChildError | None
    collective: CollectiveCall | None
    warnings: list[str]
    is_progress: bool


class RecordedMessage(TypedDict):
    name: Name
    fields: Any
    files: dict[str, str]


class StateProof(TypedDict):
    rows: str
    state: str


class CarriedState(TypedDict):
    names: list[str]
    warning: str


class ChildRecord(TypedDict):
    curves: dict[str, float]
    norms: dict[str, float]
    rates: dict[str, float]
    loss_scale: float | None
    validation: dict[str, float] | None


class AuditResult(TypedDict):
    proof: StateProof | None
    failure: str | None
    carried: CarriedState | None
    record: ChildRecord | None


FaultKind = Literal["undefined", "overflow", "half_overflow", "data", "state", "initial"]


class FaultOrigin(TypedDict):
    kind: FaultKind
    event: str
    is_backward: bool
    places: list[str]


class ChildFinding(TypedDict):
    target: str
    terms: list[str]
    origin: FaultOrigin | None


class ExaminedShard(TypedDict):
    fault: ChildFinding | None
    blocker: str | None
    finite_calls: int


class TensorEntry(TypedDict):
    offset: int
    name: str
    dtype: str
    shape: list[int]


class TensorForm(TypedDict):
    name: str
    dtype: str
    shape: list[int]


class ListedOriginals(TypedDict):
    tensors: list[TensorForm]
    checksum: str


class ChildMemory(TypedDict):
    module: int
    gradients: int
    own: int
    inherited: int


class ProbeResult(TypedDict):
    curves: list[str]
    optimizers: int
    first_validation: int | None
    summary: list[str]
    warnings: list[str]
    proof: StateProof
    weights: list[TensorForm]
    optimizer: list[TensorForm]


class ChecksRole(Protocol):
    def audit(self, *, step: int, may_train: bool, span_file: File) -> AuditResult: ...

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
    ) -> ExaminedShard: ...

    def lend_originals(self, *, file: File, entries: list[TensorEntry], is_empty: bool) -> None: ...

    def list_originals(self) -> ListedOriginals: ...

    def measure_memory(self) -> ChildMemory: ...

    def probe(self) -> ProbeResult: ...

    def prove(self, *, step: int) -> StateProof: ...

    def prove_trained(self) -> StateProof: ...

    def validate(self, *, step: int) -> dict[str, float]: ...


class DatasetRole(Protocol):
    def keep_batches(self) -> None: ...

    def name_rows(self, *, step: int, present: int) -> list[str]: ...

    def write_batch(self, *, file: File, step: int) -> list[str]: ...


class WrittenFeatures(TypedDict):
    length: int


class FeaturesRole(Protocol):
    def compute_features(self, *, images_file: File, results_file: File, images: TensorEntry) -> WrittenFeatures: ...


class MetricRole(Protocol):
    def measure_rows(self, *, file: File, entries: list[TensorEntry]) -> list[float]: ...


class RouteTask(TypedDict):
    is_done: bool
    fault: str | None
    invitation: str | None


class RouteRole(Protocol):
    def connect_route(self, *, invitation: str) -> None: ...

    def poll_route(self, *, seconds: float) -> RouteTask: ...

    def prove_route(self, *, file: File) -> None: ...


class StepPython(TypedDict):
    program: str
    pytorch: str
    cuda: str | None
    nccl_problem: str | None


ReadKind = Literal["file", "data_file", "declared", "variable"]


class StepRead(TypedDict):
    kind: ReadKind
    name: str
    digest: str
    text: str | None
    seconds: float | None


FileUse = Literal["trial", "check", "visit"]


class InspectedSetup(TypedDict):
    may_become_first: bool


ObservationKind = Literal[
    "source",
    "variable",
    "library",
    "file",
    "data_file",
    "cache",
    "environment",
    "rows",
    "state",
    "proof",
]


class Observation(TypedDict):
    kind: ObservationKind
    name: str
    value: str


class DataPart(TypedDict):
    name: str
    content: str | None
    stamp: str | None


class ObservedStep(TypedDict):
    items: list[Observation]
    parts: list[DataPart]
    sampled_rows: int
    has_declared_data: bool


Precision = Literal["tf32", "float32", "bf16"]


ChildDevice = Literal["cpu", "cuda"]


class LoaderDefinition(TypedDict):
    batch_size: int
    epoch_rows: int | None
    drops_last: bool
    is_distributed: bool


class RowsDefinition(TypedDict):
    count: int
    has_sampler: bool
    is_stream: bool
    fingerprint: str
    epoch_steps: int | None
    loader: LoaderDefinition | None


class OwnSeed(TypedDict):
    place: str
    generator: str


class PythonStepDefinition(TypedDict):
    body: str
    networks: list[str]
    rows: RowsDefinition | None
    versions: dict[str, str]
    libraries: dict[str, str]
    own_seed: OwnSeed | None
    validates: bool
    chooses_gpu_by_rank: bool


class PackedCode(TypedDict):
    value: str | None
    error: str | None


class SetupRole(Protocol):
    def checksum_tensors(self) -> str: ...

    def configure(self) -> None: ...

    def describe_python(self, *, gpus: int) -> StepPython: ...

    def expect(self, *, reads: list[StepRead], results: str | None, refusals: dict[str, str]) -> None: ...

    def expect_files(self, *, use: FileUse, ledgers: list[str], trial: str | None) -> None: ...

    def inspect_setup(self) -> InspectedSetup: ...

    def join(self, *, window_file: File, shard: int, shards: int, shares_device: bool) -> None: ...

    def list_late_reads(self) -> list[StepRead]: ...

    def list_reads(self) -> list[StepRead]: ...

    def observe(self) -> ObservedStep: ...

    def open(
        self,
        *,
        bundle_file: File,
        arguments: dict[str, Any],
        seed: int,
        steps: int | None,
        epochs: int | None,
        shards: int,
        batch_rows: int,
        threads: int,
        precision: Precision,
        is_exact: bool,
        device: ChildDevice,
        reads_data: bool,
        dataloader_workers: int | None,
        takes_turns: bool | None,
        cudnn_workspace_mib: int | None,
        rules: int,
    ) -> PythonStepDefinition: ...

    def open_features(self, *, file: File, is_code: bool, device: ChildDevice, channels: int) -> None: ...

    def open_metric(self, *, file: File | None, is_code: bool, name: str) -> None: ...

    def pack(
        self,
        *,
        step: str,
        is_step: bool,
        has_arguments: bool,
        switches: str | None,
        folder: str,
        store: str,
    ) -> PackedCode: ...

    def read_again(self, *, bundle_file: File) -> list[str]: ...

    def test_gpu(self) -> None: ...


class CheckedState(TypedDict):
    is_finite: bool


class StateEntries(TypedDict):
    weights: list[TensorEntry]
    optimizer: list[TensorEntry]


class ComparedState(TypedDict):
    is_equal: bool


class InspectedState(TypedDict):
    checksum: str
    non_finite: list[str]


class SharedState(TypedDict):
    weights: list[TensorForm]
    optimizer: list[TensorForm]


class ListedState(TypedDict):
    weights: list[TensorForm]
    optimizer: list[TensorForm]
    frozen: dict[str, str]
    keys: dict[str, list[str]]
    attributes: dict[str, Any]
    has_declared_state: bool
    non_finite: list[str]
    is_lightning: bool
    warning: str | None


class StateRole(Protocol):
    def check_finite(self) -> CheckedState: ...

    def compare_state(self, *, weights_file: File, optimizer_file: File, entries: StateEntries) -> ComparedState: ...

    def gather_shards(self) -> None: ...

    def inspect_state(self) -> InspectedState: ...

    def lend_copy(self, *, weights_file: File, optimizer_file: File, entries: StateEntries) -> None: ...

    def list_shared_state(self) -> SharedState: ...

    def list_state(self) -> ListedState: ...

    def load(self, *, weights_file: File, optimizer_file: File, entries: StateEntries) -> None: ...

    def release_copy(self) -> None: ...

    def write_state(self, *, weights_file: File, optimizer_file: File, entries: StateEntries) -> None: ...


class RouteMembership(TypedDict):
    rank: int
    hosts: list[str]
    may_leave_machine: bool
    order: SumOrder
    seconds: float


class ValidationPicture(TypedDict):
    name: str
    low: float
    high: float
    channels: int
    height: int
    width: int
    levels: str


class TrainedSteps(TypedDict):
    records: list[ChildRecord]
    data_seconds: float


class TrainingRole(Protocol):
    def close_route(self) -> None: ...

    def count_steps(self, *, file: File, ledger_file: File, trial: str) -> None: ...

    def open_route(self, *, membership: RouteMembership) -> None: ...

    def read_pictures(self) -> list[ValidationPicture]: ...

    def train(self, *, step: int, end: int, span_file: File) -> TrainedSteps: ...


class Child(SetupRole, Protocol):
    @property
    def checks(self) -> ChecksRole: ...

    @property
    def dataset(self) -> DatasetRole: ...

    @property
    def features(self) -> FeaturesRole: ...

    @property
    def metric(self) -> MetricRole: ...

    @property
    def route(self) -> RouteRole: ...

    @property
    def state(self) -> StateRole: ...

    @property
    def training(self) -> TrainingRole: ...


HANDLERS: dict[Name, Callable[[Child], Callable[..., object]]] = {
    "audit": lambda child: child.checks.audit,
    "examine": lambda child: child.checks.examine,
    "lend_originals": lambda child: child.checks.lend_originals,
    "list_originals": lambda child: child.checks.list_originals,
    "measure_memory": lambda child: child.checks.measure_memory,
    "probe": lambda child: child.checks.probe,
    "prove": lambda child: child.checks.prove,
    "prove_trained": lambda child: child.checks.prove_trained,
    "validate": lambda child: child.checks.validate,
    "keep_batches": lambda child: child.dataset.keep_batches,
    "name_rows": lambda child: child.dataset.name_rows,
    "write_batch": lambda child: child.dataset.write_batch,
    "compute_features": lambda child: child.features.compute_features,
    "measure_rows": lambda child: child.metric.measure_rows,
    "connect_route": lambda child: child.route.connect_route,
    "poll_route": lambda child: child.route.poll_route,
    "prove_route": lambda child: child.route.prove_route,
    "checksum_tensors": lambda child: child.checksum_tensors,
    "configure": lambda child: child.configure,
    "describe_python": lambda child: child.describe_python,
    "expect": lambda child: child.expect,
    "expect_files": lambda child: child.expect_files,
    "inspect_setup": lambda child: child.inspect_setup,
    "join": lambda child: child.join,
    "list_late_reads": lambda child: child.list_late_reads,
    "list_reads": lambda child: child.list_reads,
    "observe": lambda child: child.observe,
    "open": lambda child: child.open,
    "open_features": lambda child: child.open_features,
    "open_metric": lambda child: child.open_metric,
    "pack": lambda child: child.pack,
    "read_again": lambda child: child.read_again,
    "test_gpu": lambda child: child.test_gpu,
    "check_finite": lambda child: child.state.check_finite,
    "compare_state": lambda child: child.state.compare_state,
    "gather_shards": lambda child: child.state.gather_shards,
    "inspect_state": lambda child: child.state.inspect_state,
    "lend_copy": lambda child: child.state.lend_copy,
    "list_shared_state": lambda child: child.state.list_shared_state,
    "list_state": lambda child: child.state.list_state,
    "load": lambda child: child.state.load,
    "release_copy": lambda child: child.state.release_copy,
    "write_state": lambda child: child.state.write_state,
    "close_route": lambda child: child.training.close_route,
    "count_steps": lambda child: child.training.count_steps,
    "open_route": lambda child: child.training.open_route,
    "read_pictures": lambda child: child.training.read_pictures,
    "train": lambda child: child.training.train,
}
