"""Decides at the end of the setup how the batches reach the shards, and refuses data that would train wrongly."""

import dataclasses
import itertools
import math
from collections.abc import Callable
from typing import Any

from torch.utils.data import BatchSampler, DataLoader, DistributedSampler

from divco._child.data import web_datasets, whole_batches
from divco._child.data.batch_values import checksum_batch
from divco._child.data.cursor import Plan
from divco._child.data.samples import Samples
from divco._child.data.source import Source, is_indexed
from divco._child.process import user_warnings
from divco._child.training.exchange.collectives import Collectives
from divco._core import messages, tensors
from divco._core.batch import name_values
from divco._core.errors import AloneError, RowError, StepError
from divco._state import objects

_RANK_ATTRIBUTES = {"num_replicas": "rank", "world_size": "rank", "num_processes": "process_index"}
"""The names for the number of ranks, and for a rank: in DistributedSampler, init_process_group and Accelerate."""

_MOST_EPOCH_ROWS = 2**31 - 1
_MOST_COUNTED_ROWS = 100_000
_COMPARED_RESTARTS = 3
_MOST_REPEATED = 1 / 8
"""The share of its first examples that a restart may have in common with the first start."""


@dataclasses.dataclass(frozen=True)
class Conditions:
    """The facts about a trial and its step from which the plan follows.

    Attributes:
        epochs: None if the trial's length is given in steps.
        takes_turns: The decision with which the sweep has turned its epochs into steps. None if it has made none.
        may_ask_rank: False if the user's own code has no word for a rank.
        asks_for_ends: True if the step has the parameter `is_last_batch`.
        validates_epochs: True if a validation ends each epoch, as long as the data have a length.
        is_strict: False for a stored sweep with earlier rules, and in a process that only repeats a trial's steps.
    """

    epochs: int | None
    takes_turns: bool | None
    is_exact: bool
    is_for_torchrun: bool
    is_lightning: bool
    may_ask_rank: Callable[[], bool]
    asks_for_ends: bool
    validates_epochs: bool
    is_strict: bool


class Planner:
    """All shards must call `plan` together.

    Attributes:
        samples: Their source is final after `plan`.
    """

    def __init__(self, samples: Samples, conditions: Conditions, collectives: Collectives):
        self.samples = samples
        self._conditions = conditions
        self._collectives = collectives
        self._shards = collectives.shards

    @property
    def source(self) -> Source:
        return self.samples.source

    def plan(self) -> Plan:
        """Raises StepError for data that can't be trained."""
        conditions = self._conditions
        self._check_ranks()
        self._check_batch_size()
        self._read_first()
        turns = self._shards if self._shards > 1 and self._takes_turns() else 1
        self._limit_epochs(turns)
        length = self._find_length()
        needs_ends = bool(conditions.epochs or conditions.asks_for_ends or (conditions.validates_epochs and length))
        if turns == 1 and needs_ends:
            self._compare_lengths(length)
        turn = self._collectives.shard % turns
        return Plan(turns, turn, length, conditions.epochs, needs_ends, conditions.is_lightning)

    def describe(self, plan: Plan) -> messages.RowsDefinition:
        source = self.source
        ranks = self._shards // plan.turns
        has_sampler = not source.is_shuffled_by_divco
        return {
            "count": min(self.samples.count * (1 if has_sampler else ranks), _MOST_EPOCH_ROWS),
            "has_sampler": has_sampler,
            "is_stream": not source.is_indexed,
            "fingerprint": tensors.combine([self.samples.fingerprint, f"{plan.turns} {source.most_batches}"]),
            "epoch_steps": plan.epoch_steps and min(plan.epoch_steps, _MOST_EPOCH_ROWS),
            "loader": None if source.is_bare else self._describe_loader(plan.length, ranks),
        }

    def _replace_source(self, **changes: Any) -> None:
        self.samples.source = dataclasses.replace(self.source, **changes)

    def _check_ranks(self) -> None:
        for holder, ranks in list_ranked(self.source):
            name = type(holder).__name__
            if ranks != self._shards and self.source.is_indexed:
                raise StepError(
                    f"train: {name} splits the examples for {ranks} ranks, but shards.data is {self._shards}; set "
                    f'shards={{"data": {ranks}}}, or remove that sampler, and divco deals the batches out to the shards'
                )
            if ranks != self._shards:
                raise StepError(
                    f"train: {name} splits the examples for {ranks} ranks, but shards.data is {self._shards}, so some "
                    f'would never come, or come twice; set shards={{"data": {ranks}}}, or give it the rank and the '
                    'number of ranks from os.environ["RANK"] and os.environ["WORLD_SIZE"]'
                )

    def _check_batch_size(self) -> None:
        size = self._shards * (self.source.loader.batch_size if self.source.is_shuffled_by_divco else 0)
        if size and size > self.samples.count:
            raise StepError(
                f"trial.batch_size: {size} is more than the {self.samples.count} examples of the Dataset; lower it"
            )

    def _read_first(self) -> None:
        try:
            first = self.samples.first_batches
        except RowError as error:
            if not web_datasets.lacks_node_splitter(error):
                raise
            self._replace_source(is_only_rank=True)
            first = self.samples.first_batches

        if self._conditions.is_exact and checksum_batch(first) != checksum_batch(self.samples.read_beginning()):
            raise refuse_unrepeatable(self.source, "its first batches")
        if self._conditions.is_exact and self.samples.caches_random_examples(self._conditions.is_strict):
            raise refuse_random_cache("train", self.source.name)
        if self.source.is_stream:
            self._refuse_equal_workers(first)

    def _refuse_equal_workers(self, first: list[Any]) -> None:
        """A stream whose examples are all equal may be a placeholder."""
        workers = self.source.count_workers()
        if workers < 2 or len(first) < 2:
            return
        identities = list(map(_identify_examples, first))
        if identities[0] == identities[1] and len(set(itertools.chain(*identities))) > 1:
            raise StepError(
                f"train: the {workers} workers of the DataLoader all give the same examples of {self.source.name}; "
                "let its __iter__ split them by get_worker_info(), or set num_workers=1"
            )

    def _takes_turns(self) -> bool:
        """The shards take turns if they all have the same data, unless the script reads those as under torchrun."""
        conditions = self._conditions
        source = self.source
        if source.is_only_rank:
            return True
        if source.is_indexed and list_ranked(source):
            return False

        # Only divco knows that a LightningModule has several ranks. It can split a Dataset, but no stream.
        is_divcos = source.is_bare or (conditions.is_lightning and not source.is_indexed)
        is_as_torchrun = conditions.is_for_torchrun and not is_divcos and not conditions.takes_turns
        if self._collectives.link is None:
            return not is_as_torchrun and self._guess_turns()

        fingerprints = self._collectives.gather_json("the comparison of the data", self.samples.fingerprint)
        if len(set(fingerprints)) > 1:
            return False
        if is_as_torchrun:
            if type(source.loader) is not range:  # it only counts the steps
                self._warn_of_copies()
            return False
        self._check_dealt_stream()
        return True

    def _guess_turns(self) -> bool:
        """Decides for shard 0 alone. A wrong guess only matters if the sweep turns its epochs into steps with it."""
        conditions = self._conditions
        if conditions.takes_turns is not None:
            return conditions.takes_turns
        if conditions.epochs and (not self.source.is_indexed or conditions.may_ask_rank()):
            raise AloneError("only all shards together show whether each has data of its own")
        return True

    def _warn_of_copies(self) -> None:
        user_warnings.add(
            f"has the same {self.source.name} in all {self._shards} shards. It's written for torchrun, so each shard "
            "reads all of it, as it would there. To split the examples, give the DataLoader a DistributedSampler"
        )

    def _check_dealt_stream(self) -> None:
        name = self.source.name
        if self.source.is_indexed:
            return
        if self._conditions.is_lightning and (length := self.samples.length):
            raise StepError(
                f"train_dataloader: its length is {length}, but {name} doesn't split its examples by rank, so the "
                f"{self._shards} shards take turns at those batches. Lightning would count on {length} steps in an "
                "epoch, and estimated_stepping_batches would be wrong. Let __iter__ and __len__ split by rank, or "
                "remove __len__"
            )
        user_warnings.add(
            f"deals the batches of {name} out to its {self._shards} shards, so each worker reads all of them. "
            "Data that split their examples by rank avoid that"
        )

    def _limit_epochs(self, turns: int) -> None:
        source = self.source
        if source.is_shuffled_by_divco and turns > 1:
            length = self.samples.length or 0
            self._replace_source(most_batches=length - length % turns)  # batch_size counts for all shards together
        elif steps := source.data.restart:
            if self._repeats_beginning(steps * turns):
                user_warnings.add(
                    f"reads on instead of restarting after {steps} steps, because {source.name} would give the same "
                    "examples again. Let it shuffle its files with the epoch of set_epoch, or remove restart="
                )
            else:
                self._replace_source(most_batches=steps * turns)
        elif web_datasets.count_resampled_batches(source.loader) == math.inf:
            workers = max(1, source.count_workers())
            self._replace_source(most_batches=workers * math.ceil(web_datasets.FILE_EXAMPLES / self._batch_size))

    def _repeats_beginning(self, batches: int) -> bool:
        """Returns True if each of several restarts gives many examples of the first start, and never the others."""
        if web_datasets.count_resampled_batches(self.source.loader):
            return False

        def identify(beginning: list[Any]) -> set[str]:
            return set(itertools.chain(*map(_identify_examples, beginning[:batches])))

        known = identify(self.samples.first_batches)
        for epoch in range(1, 1 + _COMPARED_RESTARTS):
            if len(known & identify(self.samples.read_beginning(epoch))) <= len(known) * _MOST_REPEATED:
                return False
        return self.samples.count_by_reading(min(batches, _MOST_COUNTED_ROWS // self._batch_size)) is None

    def _find_length(self) -> int | None:
        """The `len` of a stream is often an estimate, so it only counts if the trial has epochs."""
        source = self.source
        if source.is_stream and not self._conditions.epochs:
            return None
        length = source.most_batches or self.samples.length
        if length or source.is_indexed or not self._conditions.epochs:
            return length
        return self.samples.count_by_reading(_MOST_COUNTED_ROWS // self._batch_size)

    def _compare_lengths(self, length: int | None) -> None:
        if self._collectives.link is None or length is None:
            return
        lengths = self._collectives.gather_json("the comparison of the epochs", length)
        if len(set(lengths)) > 1:
            raise StepError(
                f"train: the shards have {', '.join(map(str, lengths))} batches in an epoch, so some would wait for "
                "the others; pad or drop examples, as DistributedSampler does"
            )

    @property
    def _batch_size(self) -> int:
        loader = self.source.loader
        given = loader.batch_size if type(loader) is DataLoader else None
        return given or self.samples.count_rows(self.samples.first_batches[0])

    def _describe_loader(self, length: int | None, ranks: int) -> messages.LoaderDefinition:
        """Returns the facts from which the server computes `len(loader)`, also for other batch sizes."""
        size = self._batch_size
        rows = length and length * size * ranks
        drops_last = False
        inner = [loader for loader in self.source.list_loaders() if is_indexed(loader)]
        if length and len(inner) == 1 and type(inner[0].batch_sampler) is BatchSampler and len(inner[0]) == length:
            batches: Any = inner[0].batch_sampler
            size, drops_last = batches.batch_size, batches.drop_last
            rows = _count_rows(batches.sampler, ranks)
        return {
            "batch_size": size,
            "epoch_rows": rows if rows and rows <= _MOST_EPOCH_ROWS else None,
            "drops_last": drops_last,
            "is_distributed": ranks > 1,
        }


def refuse_random_cache(reader: str, dataset: str) -> StepError:
    return StepError(
        f"{reader}: {dataset} keeps the random numbers of an example in a cache that no checkpoint holds, so a new "
        "process would read other values. Cache examples only before their random transforms, or set exact: false"
    )


def refuse_unrepeatable(source: Source, batches: str) -> StepError:
    name = "the sampler" if source.is_indexed else source.name
    return StepError(
        f"train: a second start of {name} gives other examples in {batches}, so the results would depend on failures. "
        "Draw from a global generator, from one that it holds, or from one with a seed such as get_worker_info().seed. "
        "Don't use the clock, racing threads, or an iterator or a file that stays where it was. Or set exact: false"
    )


def _count_rows(sampler: Any, ranks: int) -> int:
    """Returns the examples that all ranks draw in an epoch."""
    if type(sampler) is DistributedSampler and not sampler.drop_last and sampler.num_replicas == ranks:
        return len(sampler.dataset)  # type: ignore[arg-type]  # the same for any number of ranks
    return len(sampler) * ranks


def list_ranked(source: Source) -> list[tuple[object, int]]:
    """Returns each sampler or stream that has noted its rank among several, with their number."""
    ranked = []
    for part in objects.list_iterables(source.sampler if source.is_indexed else source.loader):
        numbers = {name: value for name, value in getattr(part, "__dict__", {}).items() if isinstance(value, int)}
        counts = [numbers[count] for count, rank in _RANK_ATTRIBUTES.items() if count in numbers and rank in numbers]
        is_dataset = objects.has_indexes(part)
        ranked += [(part, count) for count in counts[:1] if count > 1 and not is_dataset]
    return ranked


def _identify_examples(batch: Any) -> list[str]:
    """A random transform changes an example's values, but not its name."""
    examples = whole_batches.split(name_values(batch))
    names = [[example[key] for key in ("__key__", "id", "path") if key in example] for example in examples]
    return [checksum_batch(name or example) for name, example in zip(names, examples)]
