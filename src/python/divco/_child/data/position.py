"""A training's place in its random numbers and in its data, and the form of that in a checkpoint."""

import dataclasses
from collections.abc import Callable, Container, Sequence
from typing import Any, NamedTuple

import torch
from torch import Tensor

from divco._child.process.generators import States
from divco._core import tensors
from divco._state.captured import format_tree, parse_tree, refusing_damage
from divco._state.found import FEED, Saved

_BYTES = f"{FEED}.bytes"


class Note(NamedTuple):
    """The state in which an iterator has found a generator, after other code had drawn from that.

    Attributes:
        call: The number of the iterator's earlier calls in this epoch.
    """

    call: int
    path: str
    state: bytes


class Kept(NamedTuple):
    """The persistent workers of a DataLoader between two passes: their base seed, and the state of each."""

    seed: int
    workers: Sequence[States]


@dataclasses.dataclass(frozen=True, eq=False)
class Position:
    """All that a new process needs to give the next batch. Two positions are only equal if they are one object.

    Attributes:
        taken: The batches that the steps have had in this epoch. If the shards take turns, those of all shards.
        last_epoch: The epoch in which the latest step has begun.
        objects: The changes that earlier epochs have left in the data's own objects, such as a sampler's order.
        order: If the shards take turns, their common generators at the start of this epoch. Otherwise None.
        start: The generators at the start of this epoch. None until it has started.
        calls: The number of times that this epoch's iterator was called. It may have run ahead of `taken`.
        journal: Only the notes of those calls count, because the running iterator appends to this list.
        workers: For each DataLoader worker, its generators after its latest batch. None before its first one.
        kept: Only for data that aren't indexed: their persistent workers at the start of this epoch, by loader.
    """

    epoch: int = 0
    taken: int = 0
    last_epoch: int = 0
    objects: Saved = dataclasses.field(default_factory=lambda: Saved({}, {}, [], {}))
    order: States | None = None
    start: States | None = None
    calls: int = 0
    journal: Sequence[Note] = ()
    workers: Sequence[States | None] = ()
    kept: Sequence[Kept | None] = ()


@dataclasses.dataclass(frozen=True)
class Progress:
    """A position, and the rest of the state that `Feed` keeps.

    Attributes:
        position: None after loading a checkpoint that has none. The number of the step then tells it.
        generators: Their states after the latest step.
        validation_workers: The persistent workers of the validation's loaders.
    """

    position: Position | None
    generators: States
    validation_workers: Sequence[Kept | None] = ()


def encode(position: Position, progress: Progress) -> dict[str, Tensor]:
    """Returns the tensors for the optimizer's file: a JSON text, the bytes of all states, and the objects' values."""
    data = bytearray()

    def place(state: bytes) -> list[int]:
        data.extend(state)
        return [len(data) - len(state), len(data)]

    def place_each(states: States | None) -> dict[str, list[int]] | None:
        return None if states is None else {path: place(state) for path, state in states.items()}

    def place_kept(loaders: Sequence[Kept | None]) -> list[Any]:
        return [kept and [kept.seed, list(map(place_each, kept.workers))] for kept in loaders]

    tree = {
        "counts": [position.epoch, position.taken, position.last_epoch, position.calls],
        "generators": place_each(progress.generators),
        "order": place_each(position.order),
        "start": place_each(position.start),
        "journal": [[note.call, note.path, place(note.state)] for note in _list_notes(position)],
        "workers": list(map(place_each, position.workers)),
        "kept": place_kept(position.kept),
        "validation_workers": place_kept(progress.validation_workers),
        "objects": position.objects.nodes,
        "tensors": list(position.objects.tensors),
    }
    values = {f"{FEED}.{name}": tensor for name, tensor in position.objects.tensors.items()}
    return values | {FEED: _to_tensor(bytearray(format_tree(tree))), _BYTES: _to_tensor(data)}


def decode(names: Container[str], read: Callable[[str], Tensor]) -> Progress | None:
    """Reverses `encode`, given a file's names. None if it has no position. Raises ChangedError if it's damaged."""
    if FEED not in names:
        return None
    with refusing_damage():
        tree = parse_tree(tensors.to_bytes(read(FEED)))
        data = tensors.to_bytes(read(_BYTES))

        def cut_each(places: dict[str, Any] | None) -> Any:
            return None if places is None else {path: data[start:end] for path, (start, end) in places.items()}

        def cut_kept(loaders: list[Any]) -> list[Kept | None]:
            return [kept and Kept(int(kept[0]), list(map(cut_each, kept[1]))) for kept in loaders]

        epoch, taken, last_epoch, calls = map(int, tree["counts"])
        position = Position(
            epoch,
            taken,
            last_epoch,
            objects=Saved(dict(tree["objects"]), {name: read(f"{FEED}.{name}") for name in tree["tensors"]}, [], {}),
            order=cut_each(tree["order"]),
            start=cut_each(tree["start"]),
            calls=calls,
            journal=[Note(call, path, data[start:end]) for call, path, (start, end) in tree["journal"]],
            workers=list(map(cut_each, tree["workers"])),
            kept=cut_kept(tree["kept"]),
        )
        return Progress(position, cut_each(tree["generators"]), cut_kept(tree["validation_workers"]))


def _list_notes(position: Position) -> list[Note]:
    return [note for note in position.journal if note.call < position.calls]


def _to_tensor(data: bytearray) -> Tensor:
    return torch.frombuffer(data, dtype=torch.uint8)
