"""All that divco knows about WebDataset. It never imports that package."""

import contextlib
import math
import os
import random
import sys
import time
import types
from collections.abc import Iterator
from typing import Any
from unittest import mock

from torch import distributed
from torch.utils.data import DataLoader

from divco._core import torchrun

FILE_EXAMPLES = 100_000
"""The most examples that ShardWriter puts into one file by default."""

_SEEDED_BY_CLOCKS = ("webdataset.filters", "webdataset.shardlists")

# WebDataset hashes the result of urandom. Only a number has the same hash in all processes.
_SEEDED_OS = types.SimpleNamespace(**vars(os) | {"getpid": lambda: 0, "urandom": lambda _: random.getrandbits(32)})
_SEEDED_TIME = types.SimpleNamespace(**vars(time) | {"time": random.random, "time_ns": lambda: random.getrandbits(60)})


@contextlib.contextmanager
def replacing_clocks() -> Iterator[None]:
    """Lets WebDataset take its seeds from the module `random`, instead of the time and the id of its process."""
    with contextlib.ExitStack() as undo:
        for name in _SEEDED_BY_CLOCKS:
            variables = vars(sys.modules[name]) if name in sys.modules else {}
            for key, seeded in (("os", _SEEDED_OS), ("time", _SEEDED_TIME)):
                if key in variables:
                    undo.enter_context(mock.patch.object(sys.modules[name], key, seeded))
        yield


@contextlib.contextmanager
def hiding_ranks() -> Iterator[None]:
    """Makes this process the only rank. A WebDataset without a `nodesplitter` refuses any other number."""
    world = distributed.distributed_c10d._world
    with torchrun.setting_variables(rank=0, ranks=1), contextlib.ExitStack() as undo:
        undo.callback(setattr, world, "default_pg", world.default_pg)
        world.default_pg = distributed.ProcessGroup(0, 1)  # type: ignore[call-arg]
        yield


def list_layers(stream: Any) -> list[Any]:
    """Returns the DataLoaders and pipelines around a source of examples, from the outside, and then that source."""
    layers = [stream]
    for layer in layers:
        if isinstance(layer, DataLoader):
            layers.append(layer.dataset)
        elif _is_instance(layer, "DataPipeline"):
            layers.extend(layer.pipeline[:1])
    return layers


def gives_batches(stream: Any) -> bool:
    """Returns True for a WebLoader, and for a pipeline whose examples have passed through `batched`."""
    for layer in list_layers(stream):
        if isinstance(layer, DataLoader):
            return True
        stages = layer.pipeline if _is_instance(layer, "DataPipeline") else []
        for stage in reversed(stages):
            name = getattr(getattr(stage, "f", None), "__name__", "").lstrip("_")
            if name in ("batched", "unbatched", "unlisted"):
                return name == "batched"
    return False


def count_resampled_batches(loader: Any) -> float | None:
    """Returns the batches in an epoch of a pipeline that draws its files at random, or infinity for an endless one.

    None for any other stream, and if only reading could tell the number.
    """
    *layers, source = list_layers(loader)
    if not _is_instance(source, "ResampledShards") or source.deterministic or source.nshards != sys.maxsize:
        return None
    count = math.inf
    for layer in reversed(layers):
        if isinstance(layer, DataLoader):
            count = _count_loaded(layer, count)
        elif layer.repetitions == sys.maxsize:
            count = layer.nsamples if layer.nsamples > 0 else math.inf
        elif layer.repetitions != 1 or (len(layer.pipeline) > 1 and count < math.inf):
            return None
    return count or None


def lacks_node_splitter(error: Exception) -> bool:
    """Returns True for the error of `single_node_only`, which has no class of its own."""
    return "explicit nodesplitter" in str(error)


def _count_loaded(loader: DataLoader[Any], examples: float) -> float:
    """Returns the batches of a DataLoader whose workers each get so many examples."""
    if examples == math.inf:
        return examples
    batches = examples / (loader.batch_size or 1)
    return max(1, loader.num_workers) * (math.floor(batches) if loader.drop_last else math.ceil(batches))


def _is_instance(value: object, name: str) -> bool:
    return any(kind.__name__ == name and kind.__module__.startswith("webdataset.") for kind in type(value).__mro__)
