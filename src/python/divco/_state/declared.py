"""Captures and installs the state that a module declares."""

import dataclasses
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import Any

from torch import Tensor, nn

from divco._core import split
from divco._core.compiled import join, name_layers
from divco._core.errors import ChangedError, format_names
from divco._state import objects
from divco._state.captured import Captured, refusing_damage
from divco._state.catalog import LAYER_INTERNALS, Catalog
from divco._state.decoding import Decoder
from divco._state.encoding import Encoder, UnstorableError
from divco._state.places import ABSENT, Place, read_declarations

EXTRA_STATE = "get_extra_state"
ABSENT_NODE = {"absent": True}


@dataclasses.dataclass
class _Attribute:
    place: Place

    def list_values(self, path: str, catalog: Catalog) -> dict[str, Any]:
        value = self.place.read()
        if value is ABSENT:
            return {}
        catalog.add_members(value)
        return {path: value}

    def encode(self, encoder: Encoder, path: str) -> Any:
        value = self.place.read()
        return ABSENT_NODE if value is ABSENT else encoder.encode(value, path)

    def decode(self, decoder: Decoder, node: Any) -> None:
        if not decoder.is_kept(node):
            self.place.write(ABSENT if node == ABSENT_NODE else decoder.decode(node))


@dataclasses.dataclass
class _Layer:
    """The plain attributes of one of the step's layers. Checkpoints have its weights and buffers anyway."""

    layer: nn.Module

    def list_values(self, path: str, catalog: Catalog) -> dict[str, Any]:
        return dict(catalog.enter(path, self.layer))

    def encode(self, encoder: Encoder, path: str) -> Any:
        return encoder.encode_attributes(self.layer, path)

    def decode(self, decoder: Decoder, node: Any) -> None:
        decoder.decode_attributes(node, self.layer)


@dataclasses.dataclass
class _ExtraState:
    layer: nn.Module

    def list_values(self, path: str, catalog: Catalog) -> dict[str, Any]:
        return {}

    def encode(self, encoder: Encoder, path: str) -> Any:
        return encoder.encode_copy(self.layer.get_extra_state(), path)

    def decode(self, decoder: Decoder, node: Any) -> None:
        self.layer.set_extra_state(decoder.decode_copy(node))


def create_catalog(
    module: nn.Module, device: str, optimizers: Sequence[object] | None, inside: str, has_state: bool
) -> Catalog:
    """Returns a catalog with links to the layers, the weights and the optimizers. `DeclaredState` has the arguments."""
    layers = {join(inside, path): layer for path, layer in name_layers(module).items()} if has_state else {}
    catalog = Catalog(layers, device, is_complete=optimizers is not None)
    for path, layer in module.named_modules():
        catalog.links.add(f"compiled {join(inside, path)}", layer)
    for position, optimizer in enumerate(optimizers or ()):
        catalog.links.add(f"optimizer {position}", optimizer)
    return catalog


class DeclaredState:
    """The attributes in `per_shard`, and the extra state of all layers.

    Create it before the first call of the step's methods. The objects that exist then are restored in place.

    Args:
        optimizers: The optimizers and schedulers that checkpoints hold anyway. None outside a training.
        inside: For a single network, its path in the step.
        paths: Declarations to try instead of the module's. They must never come from a file.

    Attributes:
        paths: The declared paths.

    Raises StepError if a path is wrong.
    """

    def __init__(
        self,
        module: nn.Module,
        device: str = "cpu",
        optimizers: Sequence[object] | None = None,
        inside: str = "",
        paths: Collection[str] | None = None,
    ):
        own = read_declarations(module) if paths is None else sorted(paths)
        self.paths = [join(inside, path) for path in own]
        self._sources: dict[str, _Attribute | _Layer | _ExtraState] = {}
        for path, layer in name_layers(module).items():
            if type(layer).get_extra_state is not nn.Module.get_extra_state:
                self._sources[join(inside, path, EXTRA_STATE)] = _ExtraState(layer)

        self._catalog = create_catalog(module, device, optimizers, inside, has_state=bool(self or self.paths))
        saved = set(self._catalog.links.by_id)
        self._places = {join(inside, path): Place(module, path.split(".")) for path in own}
        for path, place in self._places.items():
            place.check_writable()
            self._add(path, place, saved)
        self._originals = self._catalog.survey(self._list_roots(saved))

    def __bool__(self) -> bool:
        return bool(self._sources)

    def explain_absent(self) -> list[str]:
        """Returns a warning for each path without a value. It's misspelled, unless a later step assigns it."""
        absent = [place for place in self._places.values() if place.read() is ABSENT and not place.find_default()]
        return [place.explain_absence(place.holder, place.keys[-1]) for place in absent]

    def move_to_device(self) -> None:
        """Moves the tensors as `Module.to` moves buffers. A constructor runs before the step has a device."""
        for value in self._originals.objects.values():
            if isinstance(value, Tensor) and not split.is_split(value):
                value.data = value.data.to(self._catalog.device)

    def capture(self) -> Captured:
        """Returns the present values, with a node for each path. Raises StepError if a checkpoint can't hold them."""
        found: dict[str, Tensor] = {}
        return Captured(self._encode(Encoder(self._catalog, self._originals, found)), found)

    def list_objects(self) -> list[Any]:
        """Returns the live objects whose content `capture` holds."""
        encoder = Encoder(self._catalog, self._originals, {})
        self._encode(encoder)
        return encoder.list_objects()

    def select(self, tree: Mapping[str, Any]) -> dict[str, Any]:
        """Returns the part of a tree that the module declares. Its code may have changed since the checkpoint."""
        return {path: node for path, node in tree.items() if path in self._sources}

    def list_undeclared(self, tree: Mapping[str, Any]) -> list[str]:
        """Returns the paths that `select` leaves out."""
        return [path for path in tree if path not in self._sources]

    def install(self, tree: Mapping[str, Any], read: Callable[[str], Tensor]) -> None:
        """Reverses `capture`. Raises ChangedError if the tree is damaged, or belongs to another step.

        Args:
            read: Returns a tensor by its name.
        """
        with refusing_damage():
            if gone := self.list_undeclared(tree):
                raise ChangedError(f"the checkpoint has {format_names(gone)}, but the loop's state doesn't")
            decoder = Decoder(self._catalog, self._originals, read)
            for path, node in tree.items():
                self._sources[path].decode(decoder, node)

    def _encode(self, encoder: Encoder) -> dict[str, Any]:
        tree = {}
        for path, source in self._sources.items():
            try:
                tree[path] = source.encode(encoder, path)
            except RecursionError:
                raise UnstorableError(path, "nested hundreds of levels deep") from None
        return tree

    def _add(self, path: str, place: Place, saved: set[int]) -> None:
        """Call it for shorter paths first. A longer path takes its attribute out of an object that is declared too."""
        value = place.read()
        if id(value) in saved and isinstance(value, nn.Module):
            for name, layer in name_layers(value).items():
                self._catalog.hide(layer, LAYER_INTERNALS)
                self._sources.pop(join(path, name), None)
                self._sources[join(path, name)] = _Layer(layer)
        elif id(value) not in saved or isinstance(value, objects.CODE):
            if default := place.find_default():
                self._sources[f"{path}.default"] = _Attribute(default)
            self._sources[path] = _Attribute(place)
            self._catalog.hide(place.holder, frozenset(place.keys[-1:]))
            self._link_holders(path, place)

    def _link_holders(self, path: str, place: Place) -> None:
        """A pool that refers back to its model must not take all of the model into the state."""
        keys = path.split(".")
        for length, holder in enumerate(place.list_holders(), len(keys) - len(place.keys)):
            name = join(*keys[:length])
            if name in self.paths:
                return
            self._catalog.links.add(name, holder)

    def _list_roots(self, saved: set[int]) -> dict[str, Any]:
        roots: dict[str, Any] = {}
        for path, source in self._sources.items():
            values = source.list_values(path, self._catalog)
            roots |= {name: value for name, value in values.items() if id(value) not in saved}
        return roots
