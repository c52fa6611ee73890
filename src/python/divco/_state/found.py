"""The state that no module declares, but that a training has changed: its names, its places, and its form in a file.

A checkpoint names these attributes itself. A name is only followed through the attributes that objects have, without
calling their code, because a property may compute a new value or change another one.
"""

import contextlib
import dataclasses
import functools
import sys
import types
from collections.abc import Callable, Container, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from divco._core import tensors
from divco._core.compiled import unwrap
from divco._core.errors import ChangedError, StepError
from divco._state import objects
from divco._state.captured import Captured, format_tree, parse_tree, refusing_damage
from divco._state.catalog import LAYER_INTERNALS
from divco._state.declared import StoredAttribute, create_catalog
from divco._state.decoding import Decoder
from divco._state.encoding import PREFIX, Encoder
from divco._state.places import PER_SHARD, Place

ROOT = "self"
"""The name of the user's module in all paths."""

FOUND = "+found"
"""The name of the JSON text in the optimizer's file. It also begins the names of its tensors, as no attribute can."""

CACHE_NAMES = "_non_persistent_buffers_set"

Scopes = Mapping[str, object]
"""The objects at which names begin: the step, and perhaps the variables of modules, classes and closures."""

_CLOSED = LAYER_INTERNALS - {"training", CACHE_NAMES} | {PER_SHARD, objects.CELLS}


@dataclasses.dataclass
class Home:
    """The place of an attribute or a variable.

    Attributes:
        owners: The objects on the way there, by their names. The last one has the place.
    """

    name: str
    place: Place
    owners: dict[str, Any]

    @property
    def owner(self) -> Any:
        return next(reversed(self.owners.values()))

    @property
    def key(self) -> str:
        return self.place.keys[0]

    def is_in(self, table: str) -> bool:
        """Returns True if a module has registered the value in a table such as _buffers."""
        return issubclass(type(self.owner), nn.Module) and self.place.root is vars(self.owner).get(table)


def locate(scopes: Scopes, name: str, is_buffer: bool = False) -> Home | None:
    """Follows a name to its end, or to the first container. None if a checkpoint can't have a value there.

    Args:
        is_buffer: True if an attribute that's missing will be a buffer.
    """
    keys = name.split(".")
    count = next((count for count in range(len(keys), 0, -1) if ".".join(keys[:count]) in scopes), 0)
    if not count:
        return None
    path = ".".join(keys[:count])
    scope = scopes[path]
    home = None
    if type(scope) is types.CellType:
        home = Home(path, _find_content(scope), {f"the cell of {path}": scope})

    for key in keys[count:]:
        owner = unwrap(home.place.read()) if home else scope
        if home and issubclass(type(owner), objects.CONTAINERS):
            break
        is_variable = home is None and (type(scope) is dict or issubclass(type(scope), type))
        if (cell := objects.find_cells(owner).get(key)) is not None:
            place = _find_content(cell)
        else:
            table = _find_variables(owner, key) if is_variable else _find_table(owner, key, is_buffer)
            place = Place(table, [key])
        if place.root is None or key.startswith("__"):
            return None
        owners = (home.owners if home else {}) | {path: owner}
        path = f"{path}.{key}"
        home = Home(path, place, owners)
    return None if home is None or home.is_in("_modules") else home


def _find_content(cell: types.CellType) -> Place:
    return Place(cell, ["cell_contents"])


def _find_variables(scope: Any, key: str) -> object:
    return None if type(scope) is not dict and _is_computed(scope, key) else scope


def _is_computed(kind: type, key: str) -> bool:
    """Returns True if a class has a method or a property of this name."""
    member = objects.find_member(kind, key)
    return callable(member) or (hasattr(type(member), "__get__") and type(member) is not functools.cached_property)


def _find_table(owner: Any, key: str, is_buffer: bool) -> object:
    """Returns the dictionary that has an attribute, or the owner itself for a slot. None if it's no state."""
    kind: type = type(owner)
    is_pythons = str(kind.__module__).partition(".")[0] in sys.stdlib_module_names and kind not in objects.DATA_CLASSES
    is_module = issubclass(kind, nn.Module)
    if is_pythons or not (objects.is_plain(kind) or issubclass(kind, Tensor)) or (is_module and key in _CLOSED):
        return None
    if (registry := objects.find_registry(owner, key)) is not None:
        return registry
    if type(objects.find_member(kind, key)) is types.MemberDescriptorType:
        return owner
    if not kind.__dictoffset__:
        return None
    own = object.__getattribute__(owner, "__dict__")
    if key in own:
        return own
    if _is_computed(kind, key):
        return None
    return own["_buffers"] if is_module and is_buffer else own


class FoundValues:
    """The values in some places. Create it while all objects are as the constructor has left them.

    Args:
        optimizers, inside: As for `DeclaredState`.
    """

    def __init__(
        self,
        module: nn.Module,
        homes: Sequence[Home],
        device: str,
        optimizers: Sequence[object] | None = None,
        inside: str = "",
    ):
        self._catalog = catalog = create_catalog(module, device, optimizers, inside, has_state=bool(homes))
        self._attributes = {home.name: StoredAttribute(home.place) for home in homes}
        for home in homes:
            for path, owner in home.owners.items():
                catalog.links.add(path, owner)
            if home.is_in("_buffers") and home.key in vars(home.owner).get(CACHE_NAMES, ()):
                catalog.unlink(home.place.read())

        roots: dict[str, Any] = {}
        for name, attribute in self._attributes.items():
            roots |= attribute.list_values(name, catalog)
        unlinked = {name: value for name, value in roots.items() if id(value) not in catalog.links.by_id}
        self._originals = catalog.survey(unlinked)

    def encode(self) -> tuple[Captured, list[Any]]:
        """Returns a node for each value that's data, and the objects whose content these hold.

        If a name gets no node, the others may be incomplete.
        """
        values = Captured({}, {})
        encoder = Encoder(self._catalog, self._originals, values.tensors)
        for name, attribute in self._attributes.items():
            with contextlib.suppress(StepError, RecursionError):
                values.tree[name] = attribute.encode(encoder, name)
        return values, encoder.list_objects()

    def install(self, nodes: Mapping[str, Any], read: Callable[[str], Tensor]) -> None:
        """Reverses `encode`. Raises ChangedError if the nodes are damaged, or belong to other objects."""
        decoder = Decoder(self._catalog, self._originals, read)
        with refusing_damage():
            for name, attribute in self._attributes.items():
                attribute.decode(decoder, nodes[name])

    def try_install(
        self, nodes: Mapping[str, Any], read: Callable[[str], Tensor], undo: contextlib.ExitStack | None = None
    ) -> bool:
        """Like `install`, but changes nothing and returns False if the nodes don't fit.

        Args:
            undo: Gets a callback that restores the present values.
        """
        present, _ = self.encode()
        if len(present.tree) < len(self._attributes):
            return False
        before = {name: tensor.detach().to("cpu", copy=True) for name, tensor in present.tensors.items()}
        restore = functools.partial(self.install, present.tree, before.__getitem__)
        try:
            self.install(nodes, read)
        except ChangedError:
            restore()
            return False
        if undo:
            undo.callback(restore)
        return True


@dataclasses.dataclass
class StoredValues:
    """The found state as a checkpoint has it.

    Attributes:
        nodes: The values by their names.
        read: Returns a tensor by the name that a node gives it.
        buffers: The names that are buffers.
        added, dropped: The names that audits have chosen to save, and not to save.
    """

    nodes: dict[str, Any]
    read: Callable[[str], Tensor]
    buffers: list[str]
    added: list[str]
    dropped: list[str]

    @staticmethod
    def parse(names: Container[str], read: Callable[[str], Tensor]) -> "StoredValues":
        """Reverses `list_tensors`, given the names of a file's tensors. Raises ChangedError if the file is damaged."""
        if FOUND not in names:
            return StoredValues({}, read, [], [], [])
        with refusing_damage():
            tree = parse_tree(tensors.to_bytes(read(FOUND)))
            lists = [list(map(str, tree[key])) for key in ("buffers", "added", "dropped")]
            return StoredValues(dict(tree["values"].items()), lambda name: read(name_in_file(name)), *lists)

    def list_tensors(self, names: Sequence[str]) -> dict[str, Tensor]:
        """Returns what the optimizer's file gets, given the names of the nodes' tensors. Nothing if all is empty."""
        tree = {"values": self.nodes, "buffers": self.buffers, "added": self.added, "dropped": self.dropped}
        if not any(tree.values()):
            return {}
        text = torch.frombuffer(bytearray(format_tree(tree)), dtype=torch.uint8)
        return {name_in_file(name): self.read(name) for name in names} | {FOUND: text}

    def list_homes(self, scopes: Scopes) -> tuple[list[Home], list[str]]:
        """Returns the places of the values, and the names for which these objects have none."""
        homes = {name: locate(scopes, name, name in self.buffers) for name in self.nodes}
        found = [home for name, home in homes.items() if home and home.name == name]
        return found, [name for name, home in homes.items() if not home or home.name != name]


def name_in_file(tensor: str) -> str:
    return f"{FOUND}.{tensor.removeprefix(PREFIX)}"
