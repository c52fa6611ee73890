"""The changes that a training has made to the objects of its setup, and their form in a file.

Each object of the setup has the name that the walk gives it, so a new process finds it again. A checkpoint holds the
values that have changed, and links to all the others. Installing them calls none of the user's code.
"""

import collections
import contextlib
import dataclasses
import json
import types
from collections.abc import Callable, Collection, Container, Iterable, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from divco._core import split, tensors
from divco._core.compiled import join, strip_key
from divco._core.errors import ChangedError, StepError
from divco._core.lost import Lost, LostLayer
from divco._state import objects
from divco._state.captured import format_tree, parse_tree, refusing_damage
from divco._state.catalog import HOOKS, Names
from divco._state.declared import ABSENT_NODE, create_catalog
from divco._state.decoding import Decoder
from divco._state.encoding import PREFIX, Encoder, UnstorableError
from divco._state.library_places import LibraryPlaces
from divco._state.object_graph import Change, Snapshot
from divco._state.places import ABSENT
from divco._state.views import Views

ROOT = "self"
"""The name of the user's module in all paths."""

FOUND = "+found"
"""The name of the JSON text in the optimizer's file. It also begins the names of its tensors, as no attribute can."""

FEED = "+feed"
"""Like `FOUND`, for the generators and the place in the data."""

_HOOK_TABLES = [name for name in HOOKS if name.endswith("hooks")]


@dataclasses.dataclass
class StoredValues:
    """The found state as a checkpoint has it.

    Attributes:
        nodes: For each changed place, the link of its holder, its key there, and its value. The key is None if the
            value is the holder itself, such as a list or a tensor that has changed.
        read: Returns a tensor by the name that a node gives it.
    """

    nodes: dict[str, Any]
    read: Callable[[str], Tensor]

    @staticmethod
    def parse(names: Container[str], read: Callable[[str], Tensor]) -> "StoredValues":
        """Reverses `Saved.list_file_tensors`, given a file's names. Raises ChangedError if the file is damaged."""
        if FOUND not in names:
            return StoredValues({}, read)
        with refusing_damage():
            tree = parse_tree(tensors.to_bytes(read(FOUND)))
            nodes = {name: [str(holder), key, value] for name, (holder, key, value) in tree["places"].items()}
            return StoredValues(nodes, lambda name: read(name_in_file(name)))


@dataclasses.dataclass
class Saved:
    """The found state at one moment.

    Attributes:
        tensors: The tensors of the nodes. Most are live.
        live: The objects whose content it holds.
        unsaved: For each changed place that it lacks, the object there that isn't data. These are objects of the
            setup, such as a queue, so no placeholder can stand for them.
        replaced: The paths at which it has placeholders, or the values of the setup in place of a library's cache.
    """

    nodes: dict[str, Any]
    tensors: dict[str, Tensor]
    live: list[Any]
    unsaved: dict[str, object]
    replaced: list[str] = dataclasses.field(default_factory=list)

    def list_file_tensors(self) -> dict[str, Tensor]:
        """Returns what the optimizer's file gets."""
        if not self.nodes:
            return {}
        text = torch.frombuffer(bytearray(format_tree({"places": self.nodes})), dtype=torch.uint8)
        return {name_in_file(name): tensor for name, tensor in self.tensors.items()} | {FOUND: text}


class FoundValues:
    """The objects of a setup by their names.

    Args:
        first: A snapshot of them as the setup has left them.
        is_training: False for a module outside a training, which may lack some objects.
        inside: For a module that gets an export, its path in the step. It then only has the objects below that path.
    """

    def __init__(self, module: nn.Module, first: Snapshot, device: str, is_training: bool, inside: str | None = None):
        self._first = first
        self._libraries = LibraryPlaces(first.reached)
        self._catalog = create_catalog(module, device, () if is_training else None, inside or "", has_state=True)
        self._weights = Names()
        for link, value in self._catalog.links.objects.items():
            if isinstance(value, Tensor) and not split.is_flat(value):
                self._weights.add(link, value)
        self._writable: set[int] = set()
        scope = "" if inside is None else join(ROOT, inside) + "."
        for path, value in first.reached:
            if issubclass(type(value), type):
                self._catalog.links.add(f"class {objects.name_class(value)}", value)
                self._writable.update([] if scope else [id(value)])
            elif f"{path}.".startswith(scope):
                kind = Tensor if split.is_split(value) else type(value)  # `load` creates it without FSDP
                self._catalog.links.add(f"{_strip(path)} {objects.name_class(kind)}", value)
                self._catalog.add_members(value)
                self._writable.add(id(value))

        for record in self._libraries.list_record_classes():
            self._catalog.links.add(f"class {record.__module__}.{record.__qualname__}", record)

        # The walk notices a change in a DTensor's part, but a checkpoint needs the whole tensor.
        dtensors = [value for _, value in first.reached if split.is_split(value)]
        self._by_part = {
            id(split.get_part(one)): one for one in dtensors if split.describe_split(one) in self._catalog.splits
        }

        # The keys of hooks count up in each process.
        layers = [value for _, value in first.reached if issubclass(type(value), nn.Module)]
        self._layer_tables = {id(layer._modules) for layer in layers}
        self._writable -= {id(vars(layer).get(name)) for layer in layers for name in _HOOK_TABLES}

    def encode(
        self, changes: Iterable[Change], secrets: Sequence[str], name_lost: Callable[[str], str] | None = None
    ) -> Saved:
        """Replaces each secret with a placeholder.

        Args:
            name_lost: Returns the name for the placeholder of an object that isn't data. None to leave its place out.
        """
        places = self._list_places(changes)
        unsaved = {name: one.holder for name, one in places.items() if id(one.holder) not in self._writable}
        dispensable = {name for name, one in places.items() if self._libraries.is_dispensable(name, one)}

        # Nodes refer to earlier ones, so it begins again without those that have failed.
        while True:
            kept = {name: one for name, one in places.items() if name not in unsaved}
            saved = self._encode(kept, dispensable, name_lost)
            if not saved.unsaved:
                break
            unsaved |= saved.unsaved
        for name, node in saved.nodes.items():
            if secrets and _holds_any(node, secrets):
                node[-1] = _hide_secrets(node[-1], secrets, name_lost(name) if name_lost else name)
        saved.replaced += [name for name in unsaved if name in dispensable]
        return dataclasses.replace(
            saved, unsaved={name: one for name, one in unsaved.items() if name not in dispensable}
        )

    def list_missing(self, stored: StoredValues) -> list[str]:
        """Returns the places that these objects lack."""
        holders = self._catalog.links.objects
        return [name for name, (link, _, _) in stored.nodes.items() if id(holders.get(link)) not in self._writable]

    def install(self, stored: StoredValues) -> None:
        """Reverses `encode`, except for `list_missing`. Raises ChangedError if the nodes don't fit."""
        links = self._catalog.links
        writable = Names()
        writable.objects = {name: value for name, value in links.objects.items() if id(value) in self._writable}
        decoder = Decoder(self._catalog, writable, stored.read)
        with refusing_damage():
            for link, key, node in stored.nodes.values():
                if link in writable.objects and not decoder.is_kept(node):
                    value = ABSENT if node == ABSENT_NODE else decoder.decode(node)
                    if type(value) is Lost and id(writable.objects[link]) in self._layer_tables:
                        value = LostLayer(value)
                    if key is not None:
                        self._first.write(writable.objects[link], key, value)

    def try_install(self, stored: StoredValues, undo: contextlib.ExitStack | None = None) -> list[str]:
        """Like `install`, but changes nothing if the nodes don't fit. Returns the places that got no value.

        Args:
            undo: Gets a callback that restores the present values.
        """
        try:
            self.install(stored)
        except ChangedError:
            self._first.restore()
            return list(stored.nodes)
        if undo:
            undo.callback(self._first.restore)
        return self.list_missing(stored)

    def _list_places(self, changes: Iterable[Change]) -> dict[str, Change]:
        """Returns a change for each variable and attribute, and one without a key for each other changed holder."""
        by_holder = collections.defaultdict(list)
        for change in changes:
            whole = self._by_part.get(id(change.holder), change.holder)
            by_holder[id(whole)].append(dataclasses.replace(change, holder=whole))
        paths = {id(value): path for path, value in self._first.reached}

        places: dict[str, Change] = {}
        for holder, own in by_holder.items():
            if not _has_names(own, self._first.owners):
                own = [dataclasses.replace(own[0], name=paths[holder], key=None, new=own[0].holder)]
            for change in own:
                name = _strip(change.name)
                while name in places:
                    name += "'"
                places[name] = change
        return places

    def _encode(
        self, places: Mapping[str, Change], dispensable: Container[str], name_lost: Callable[[str], str] | None
    ) -> Saved:
        links = self._catalog.links.by_id
        originals = Names()
        for change in places.values():
            if change.key is None:
                originals.add(links[id(change.holder)], change.holder)

        saved = Saved({}, {}, [], {})
        encoder = Encoder(self._catalog, originals, saved.tensors, views=Views(self._weights))
        for name, change in places.items():
            encoder.name_lost = None if name in dispensable else name_lost
            try:
                node = ABSENT_NODE if change.new is ABSENT else encoder.encode(change.new, name)
            except (StepError, RecursionError) as error:
                saved.unsaved[name] = error.value if isinstance(error, UnstorableError) else change.new
            else:
                saved.nodes[name] = [links[id(change.holder)], change.key, node]
        saved.live = encoder.list_objects()
        saved.replaced = list(encoder.replaced)
        return saved


def load_found(
    module: nn.Module,
    stored: StoredValues,
    device: str,
    inside: str | None = None,
    undo: contextlib.ExitStack | None = None,
) -> list[str]:
    """Gives a module outside a training the found state. Returns the places that got no value. See `FoundValues`."""
    if not stored.nodes:
        return []
    first = Snapshot({join(ROOT, inside or ""): module}, ignored=module.parameters())
    return FoundValues(module, first, device, is_training=False, inside=inside).try_install(stored, undo)


def name_in_file(tensor: str) -> str:
    return f"{FOUND}.{tensor.removeprefix(PREFIX)}"


def _has_names(changes: Sequence[Change], owners: Collection[int]) -> bool:
    """Returns True if some changes of one holder are those of variables, attributes, or items that are like those."""
    holder = changes[0].holder
    if type(holder) is types.CellType or id(holder) in owners:
        return True
    return all(type(change.key) is str and change.key.isidentifier() for change in changes)


def _strip(path: str) -> str:
    """A name is the same with torch.compile and without."""
    return str(strip_key(path))


def _holds_any(node: object, texts: Sequence[str]) -> bool:
    encoded = json.dumps(node)
    return any(text in encoded for text in texts)


def _hide_secrets(node: Any, secrets: Sequence[str], place: str) -> Any:
    if not _holds_any(node, secrets):
        return node
    if type(node) is list:
        return [_hide_secrets(part, secrets, place) for part in node]
    if type(node) is dict and "value" not in node:
        return {key: _hide_secrets(part, secrets, place) for key, part in node.items()}
    return {"lost": [place, "a text with the value of a secret environment variable"]}
