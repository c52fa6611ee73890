"""Ends a trial's setup: finds its generators, gives each shard its own numbers, and plans the reading of its data."""

import dataclasses

from divco._child.data import persistent_workers
from divco._child.data.data_objects import DataObjects
from divco._child.data.feed import Feed
from divco._child.data.loader_inputs import LoaderInputs
from divco._child.data.planning import Conditions, Planner
from divco._child.data.samples import Samples
from divco._child.data.source import Source
from divco._child.process.generators import GLOBAL, Generators, States
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.seeds import SetupSeeds
from divco._child.training.step import Step
from divco._core import messages
from divco._state import objects
from divco._state.found import ROOT

_DATA = "data "


@dataclasses.dataclass(frozen=True)
class OpenedData:
    feed: Feed
    samples: Samples
    inputs: LoaderInputs
    definition: messages.RowsDefinition


def open_data(source: Source, step: Step, seeds: SetupSeeds, conditions: Conditions, group: Collectives) -> OpenedData:
    """All shards must call it. Raises StepError for data that can't be trained."""
    started = persistent_workers.collect(persistent_workers.select(source.list_loaders()))
    source = dataclasses.replace(source, started=started)

    # The walk leaves out a loop's loaders once it has met the loop.
    parts = {f"{_DATA}{at}": part for at, part in enumerate([source.loader, *objects.list_data(step.module)])}
    generators = Generators.find(parts | {ROOT: step.module, "optimizers": step.steppers}, step.device)
    seeds.seed_unseeded(generators, group.shard)
    data_objects = DataObjects(source, step.module, list(generators.by_path.values()), step.device)

    inputs = LoaderInputs(source, data_objects.unshared)
    inputs.begin()
    samples = Samples(source, generators, data_objects, inputs.learn_own_changes)
    planner = Planner(samples, conditions, group)
    plan = planner.plan()
    definition = planner.describe(plan)
    samples.after_reading = lambda: None

    order = _read_first_shard(generators, group) if plan.turns > 1 else None
    if group.shards > 1:
        seeds.separate(generators, group.shard, step.is_for_torchrun)
    return OpenedData(Feed(samples.source, plan, generators, data_objects, order), samples, inputs, definition)


def _read_first_shard(generators: Generators, group: Collectives) -> States:
    """Returns the generators, with the states of shard 0 in those that the data reach.

    So shards that take turns get the order that the script has on one GPU.
    """
    states = generators.read()
    if group.link is None:
        return states
    reached = {path: state.hex() for path, state in states.items() if path in GLOBAL or path.startswith(_DATA)}
    first, *_ = group.gather_json("the broadcast of the generators", reached if group.shard == 0 else {})
    return states | {path: bytes.fromhex(text) for path, text in first.items()}
