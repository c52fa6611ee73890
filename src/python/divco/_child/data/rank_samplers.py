"""Runs a sampler that knows its rank, such as DistributedSampler, for all ranks.

So each process knows the batches of all shards. It needs those for NaNs and for `trial.batch`.
A sampler may keep its rank in some other way. Its shards then list different batches, which PythonStepFit.cs refuses.
"""

import copy
import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import Any

from divco._core.errors import StepError

_CONVENTIONS = {"num_replicas": "rank", "world_size": "rank", "num_processes": "process_index"}
"""The names for the number of ranks, and for a rank: in DistributedSampler, init_process_group and Accelerate."""

_WRAPPED = ("sampler", "batch_sampler")
_END = object()


def count_ranks(sampler: Any) -> int:
    """Returns the number of ranks among which a sampler, or one within it, splits the rows. 1 if it knows none."""
    parts = _list_ranked(sampler)
    return int(vars(parts[0])[_find_count(parts[0])]) if parts else 1


def find_rank_attributes(holder: Any) -> tuple[str, str] | None:
    """Returns the names under which an object keeps the number of ranks, and its rank. None if it lacks one."""
    count = _find_count(holder)
    return (count, _CONVENTIONS[count]) if count else None


def check_ranks(sampler: Any, shards: int) -> None:
    """Raises StepError if a sampler splits the rows for another number of ranks than the trial has shards."""
    ranks = count_ranks(sampler)
    if ranks not in (1, shards):
        raise StepError(
            f"train: {_name(sampler)} splits the examples for {ranks} ranks, but shards.data is {shards}; "
            f'set shards={{"data": {ranks}}}, or remove that sampler, and divco deals the batches out to the shards'
        )


def copy_for_ranks(sampler: Any, shared: Iterable[Any]) -> list[Any]:
    """Returns the sampler of each rank. The copies refer to the same objects in `shared`, such as the Dataset."""
    ranks = count_ranks(sampler)
    if ranks == 1:
        return [sampler]
    kept = {id(value): value for value in shared}
    copies = [copy.deepcopy(sampler, dict(kept)) for _ in range(ranks)]
    for rank, one in enumerate(copies):
        for part in _list_ranked(one):
            setattr(part, _CONVENTIONS[_find_count(part)], rank)
    return copies


def interleave(samplers: list[Any], seed: Callable[[int], None]) -> Iterator[Any]:
    """Yields the first batch of each rank, then the second one of each, and so on.

    Args:
        seed: Seeds the generators for the batch with a number. All ranks must shuffle alike to get different rows.
    """
    iterators = [itertools.chain.from_iterable([sampler]) for sampler in samplers]  # __iter__ may draw too
    for number in itertools.count():
        batches = []
        for iterator in iterators:
            seed(number)
            batches.append(next(iterator, _END))
        ended = [rank for rank, batch in enumerate(batches) if batch is _END]
        if len(ended) == len(batches):
            return
        if ended:
            raise StepError(
                f"train: {_name(samplers[0])} gives rank {ended[0]} only {number} batches, and other ranks more, which "
                "would wait for it; let it pad or drop examples, as DistributedSampler does"
            )
        yield from batches


def refuse_equal_ranks(sampler: Any, batches: list[list[Any]]) -> None:
    """Raises StepError if all ranks have the same batches in the start of the result of `interleave`."""
    ranks = count_ranks(sampler)
    compared = batches[: len(batches) - len(batches) % ranks]
    if ranks > 1 and compared and all(compared[rank::ranks] == compared[::ranks] for rank in range(ranks)):
        raise StepError(
            f"train: {_name(sampler)} gives all ranks the same batches once divco sets its rank; "
            "let it read its rank in __iter__, as DistributedSampler does, or remove that sampler"
        )


def _list_ranked(sampler: Any) -> list[Any]:
    """Returns those of a sampler and the samplers within it that know a rank among several."""
    if not hasattr(sampler, "__dict__"):
        return []
    inner = [part for name in _WRAPPED for part in _list_ranked(vars(sampler).get(name))]
    count = _find_count(sampler)
    return [sampler, *inner] if count and vars(sampler)[count] > 1 else inner


def _find_count(sampler: Any) -> str:
    """Returns the attribute with a sampler's number of ranks. Empty if it follows none of the conventions."""
    numbers = {name for name, value in vars(sampler).items() if isinstance(value, int)}
    return next((count for count, rank in _CONVENTIONS.items() if {count, rank} <= numbers), "")


def _name(sampler: Any) -> str:
    return type(_list_ranked(sampler)[0]).__name__
