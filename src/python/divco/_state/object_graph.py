"""The one walk over the Python objects that a step reaches, and a snapshot that finds and undoes their changes."""

import collections
import ctypes
import dataclasses
import functools
import io
import itertools
import operator
import queue
import random
import sys
import types
from array import ArrayType
from collections.abc import Callable, Collection, Hashable, Iterable, Iterator, Mapping
from typing import Any

import numpy
import torch
from torch import Tensor, nn

from divco._bundle.sources import is_own
from divco._core import split, tensors
from divco._core.compiled import unwrap
from divco._state import objects, tables
from divco._state.objects import GENERATORS
from divco._state.places import ABSENT

ARRAYS = (Tensor, numpy.ndarray)

_ATOMS = frozenset({bool, int, float, complex, str, bytes, type(None)})
_SEQUENCES = (list, collections.deque, set, bytearray)
_CONTAINERS = (dict, list, tuple, collections.deque, set, frozenset)
_MEMO = type(functools.cache(len))

_OPAQUE_PACKAGES = sys.stdlib_module_names - {"argparse", "collections", "types"} | {
    "IPython",
    "tqdm",
    "triton",
    "wandb",
}
_OPAQUE_MODULES = (
    "divco._child",
    "divco._core",
    "divco._bundle",
    "divco._client",
    "torch._",
    "torch.fx",
    "torch.jit",
    "torch.utils.tensorboard",
)

_MOST_ITEMS = 10_000
_SAMPLED_ITEMS = 100
"""A larger container usually holds data, such as a million captions. A search only enters its first items."""

_MANY_OBJECTS = 50_000
_LONG_LIST = 256
"""Data can come in many parts. So a search that has found many objects only enters the first item of long lists."""

_MOST_COPIED_BYTES = 256 << 20
"""A snapshot copies loose tensors and arrays up to this size in all, the smallest first."""

_MOST_READ_BYTES = 1 << 30
"""A larger array may be a file with all the data, so `stamp_each` only reads `_SAMPLED` values of it."""

_SAMPLED = 1024
_SMALL_BYTES = 1024
_QUEUES: tuple[type, ...] = (queue.Queue, queue.LifoQueue, queue.PriorityQueue, queue.SimpleQueue)
"""Another thread may use these, so they are never rewound."""

Parts = list[tuple[str, Any]]


def walk(
    roots: Mapping[str, object], is_complete: bool = False, enter: Callable[[str, Any], Parts] | None = None
) -> Iterator[tuple[str, Any]]:
    """Yields each reachable object once, with its shortest path, such as self.G.cache.

    It enters the instances of libraries, but only the user's own functions, classes and modules. A function reaches
    the global variables that its code names. It leaves out the loaders of a `divco.Loop`.

    Args:
        is_complete: False for a search, which enters no set, and lets some items stand for a long container.
        enter: Replaces `list_parts`.
    """
    seen: dict[int, object] = {}
    waiting: collections.deque[tuple[str, Any]] = collections.deque(roots.items())
    hashed: collections.deque[tuple[str, Any]] = collections.deque()
    while waiting or hashed:
        if not waiting:  # sets come last, because any other path is a better name
            waiting.extend(_list_hashed(*hashed.popleft(), seen))
            continue
        path, value = waiting.popleft()
        value = unwrap(value)
        if type(value) not in _ATOMS and id(value) not in seen:
            seen[id(value)] = value
            if issubclass(type(value), nn.Module):
                seen.update((id(loader), loader) for loader in objects.list_data(value))
            yield path, value
            is_data = type(value) is list and len(value) > _LONG_LIST and len(seen) + len(waiting) > _MANY_OBJECTS
            waiting.extend((enter or list_parts)(path, value[:1] if is_data and not is_complete else value))
            if is_complete and not enter and issubclass(type(value), _CONTAINERS):
                waiting.extend(_list_later_items(path, value))
                hashed.extend([(path, value)] if issubclass(type(value), (dict, set, frozenset)) else ())


def _list_later_items(path: str, container: Any) -> Parts:
    """Returns the items of a long container that `list_parts` leaves out, except for those that can't change."""
    kind: type = type(container)
    base = objects.find_container(kind)
    if base in (set, frozenset) or base.__len__(container) <= _MOST_ITEMS:
        return []
    items = dict.items(container) if issubclass(kind, dict) else enumerate(base.__iter__(container))
    later = itertools.islice(enumerate(items), _SAMPLED_ITEMS, None)
    return [(f"{path}.{key if type(key) in _ATOMS else at}", item) for at, (key, item) in later if not _is_fixed(item)]


def _list_hashed(path: str, container: Any, seen: Collection[int]) -> Parts:
    """Returns the members of a set or the keys of a dictionary, in an order that's the same in all processes."""
    kind: type = type(container)
    members = [one for one in objects.find_container(kind).__iter__(container) if not _is_fixed(one)]
    new = [one for one in members if id(one) not in seen]
    ordered = new if issubclass(kind, dict) else sorted(new, key=objects.describe_content)
    return [(f"{path}.keys.{at}", one) for at, one in enumerate(ordered)]


def _holds_objects(value: Any) -> bool:
    return type(value) is numpy.ndarray and value.dtype == object


def _is_fixed(value: Any) -> bool:
    return type(value) in _ATOMS or (type(value) is tuple and _ATOMS.issuperset(map(type, value)))


def list_parts(path: str, value: Any) -> Parts:
    """Returns the objects that one holds, with their paths. The table of its attributes has its own path."""
    kind = type(value)
    if issubclass(kind, nn.Parameter):  # some averages, masks and scales are kept on the weights themselves
        return [] if split.is_flat(value) else [(path, vars(value))]
    if split.is_split(value):
        return [(path, split.get_part(value))]
    if _holds_objects(value):
        return _name_parts(path, enumerate(value.flat))
    if issubclass(kind, (*GENERATORS, *ARRAYS)):
        return [(path, vars(value))] if tensors.is_wrapper(value) and not value.is_nested else []
    if issubclass(kind, dict):
        if dict.__contains__(value, "__builtins__"):
            return []  # its function or its module has chosen among these variables
        own = [] if kind in objects.DATA_CLASSES else [(path, get_attributes(value)), (path, kind)]
        if issubclass(kind, collections.defaultdict):
            own.append((f"{path}.default_factory", value.default_factory))
        return _name_parts(path, dict.items(value)) + own if dict.__len__(value) else own
    if issubclass(kind, (list, tuple, collections.deque)):
        return _name_parts(path, enumerate(value))
    if issubclass(kind, types.ModuleType):
        variables = vars(value) if is_own_file(vars(value).get("__file__")) else {}
        return [(value.__name__, variables), *_name_parts(value.__name__, variables.items())] if variables else []
    if issubclass(kind, type):
        members = _name_parts(value.__name__, vars(value).items()) if is_own_class(value) else []
        return members + [(path, base) for base in value.__bases__]
    if kind is types.FunctionType:
        return _list_function_parts(path, value)
    if kind is types.CellType:
        return [(path, part) for part in _read_cell(value).values()]
    if kind is types.MethodType:
        return [(path, value.__self__), (path, value.__func__)]
    if kind is functools.partial:
        return [(path, value.func), (path, value.args), (path, value.keywords)]
    if kind in (_MEMO, staticmethod, classmethod):
        return [(path, value.__wrapped__)]
    if kind is property:
        return [(path, value.fget), (path, value.fset)]
    if kind is functools.cached_property:
        return [(path, value.func)]
    return _list_instance_parts(path, value)


def _list_function_parts(path: str, function: types.FunctionType) -> Parts:
    name = function.__name__
    wrapped = vars(function).get("__wrapped__")
    if not is_own_file(function.__code__.co_filename):
        return [(path, wrapped), (name, vars(function))] if wrapped else []
    module = function.__module__ or name
    variables = function.__globals__
    named = set(list_names(function.__code__))
    return [
        (path, wrapped),
        *zip(function.__code__.co_freevars, function.__closure__ or ()),
        (module, variables),
        *_name_parts(module, ((key, variables[key]) for key in sorted(named & variables.keys()))),
        (name, vars(function)),
        (f"{name}.defaults", function.__defaults__),
        (f"{name}.keywords", function.__kwdefaults__),
    ]


def list_names(code: types.CodeType) -> Iterator[str]:
    """Yields the global variables and the attributes that some code names, also in its inner functions."""
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from list_names(constant)


def _list_instance_parts(path: str, value: Any) -> Parts:
    kind = type(value)
    if issubclass(kind, nn.Module):
        children = _name_parts(path, value._modules.items())
        children += _name_parts(path, objects.find_cells(value).items())
        registered = [(path, value._modules), (path, value._parameters), (path, value._buffers)]
        is_scripted = kind.__module__.startswith(_OPAQUE_MODULES)
        return children if is_scripted else [*children, *registered, (path, vars(value)), (path, kind)]
    if is_opaque(kind):
        return []
    if str(kind.__module__) == "pandas.core.internals.managers":  # an extension has the columns of a table
        return _name_parts(path, enumerate(block.values for block in value.blocks))
    slots = _name_parts(path, _read_slots(value).items())
    return [*slots, (path, get_attributes(value)), (path, kind)]


def _name_parts(path: str, parts: Iterable[tuple[object, object]]) -> Parts:
    items = list(itertools.islice(parts, _MOST_ITEMS + 1))
    return [
        (f"{path}.{name_key(key)}", part)
        for key, part in (items if len(items) <= _MOST_ITEMS else items[:_SAMPLED_ITEMS])
        if type(part) not in _ATOMS and (type(part) is types.FunctionType or not _is_special(key))
    ]


def name_key(key: object) -> str:
    """Returns a name that's the same in all processes, so it never has an address."""
    return str(key) if type(key) in _ATOMS else type(key).__name__


def _is_special(key: object) -> bool:
    """Python, torch.compile and pandas keep their own data under such names."""
    return type(key) is str and key.startswith(("__", "_dynamo", "_item_cache"))


def is_opaque(kind: type) -> bool:
    module = str(kind.__module__)
    return module.partition(".")[0] in _OPAQUE_PACKAGES or module.startswith(_OPAQUE_MODULES) or split.is_internal(kind)


@functools.cache
def is_own_file(file: object) -> bool:
    return isinstance(file, str) and is_own(file)


def is_own_class(kind: type) -> bool:
    files = [part.__code__.co_filename for part in vars(kind).values() if type(part) is types.FunctionType]
    files.append(getattr(sys.modules.get(kind.__module__), "__file__", ""))
    return kind.__module__ == "__main__" or any(map(is_own_file, files))


def has_attributes(value: object) -> bool:
    """Returns True for an instance with attributes, unless `walk` doesn't enter it."""
    return not is_opaque(type(value)) and bool(objects.read_attributes(value))


def get_attributes(value: object) -> object:
    try:
        return object.__getattribute__(value, "__dict__")
    except AttributeError:
        return None


def _read_slots(value: object) -> dict[str, object]:
    kind: type = type(value)
    found = {}
    for name, slot in objects.list_slots(kind).items():
        try:
            found[name] = slot.__get__(value)
        except AttributeError:
            continue
    return found


def _read_cell(cell: types.CellType) -> dict[str, object]:
    try:
        return {"": cell.cell_contents}
    except ValueError:
        return {}


@dataclasses.dataclass(frozen=True)
class Change:
    """A value that differs from a snapshot.

    Attributes:
        holder: The object that has changed: a container, a table of attributes, a class, a cell, a tensor and so on.
        key: That of the value in the holder. Empty for the value of a cell, and if the holder has changed as a whole.
        old, new: The values. ABSENT for a missing one.
    """

    name: str
    holder: object
    undo: Callable[[], None]
    key: object = ""
    old: object = ABSENT
    new: object = ABSENT


class Snapshot:
    """A shallow copy of all containers that some roots reach, and a copy of their loose tensors.

    Args:
        ignored: Tensors whose memory the snapshot leaves alone, even through a view such as spectral_norm keeps.
        seeded: Generators whose states another part of the state has.
        list_needed: Returns the tensors and arrays that get a copy, whatever their size.
        enter: See `walk`. Without it, the walk is complete.
        copies_arrays: False to only notice the changes of tensors and arrays.

    Attributes:
        reached: The result of `walk`.
        owners: The object to which each table of attributes belongs, by the table's id.
        uncopied: The queues, and the tensors and arrays for which there was no room, with their paths.
    """

    def __init__(
        self,
        roots: Mapping[str, object],
        ignored: Iterable[Tensor] = (),
        seeded: Collection[object] = (),
        list_needed: Callable[[], Iterable[object]] = list,
        enter: Callable[[str, Any], Parts] | None = None,
        copies_arrays: bool = True,
    ):
        taken = list_storages(ignored)
        skipped = set(map(id, seeded))
        self.reached = list(walk(roots, is_complete=enter is None, enter=enter))
        self.owners = {id(table): value for _, value in self.reached for table in list_tables(value)}
        self.uncopied: Parts = []
        self._copies: dict[int, _Copy] = {}
        arrays = []
        for path, value in self.reached:
            if issubclass(type(value), ARRAYS) and not _holds_objects(value):
                arrays += [(path, value)] if _can_rewind(value, taken) else []
            elif type(value) in _QUEUES:
                self.uncopied.append((path, value))
            elif id(value) not in skipped and (copy := _find_copy(value)):
                is_container = copy is _DictionaryCopy and id(value) not in self.owners
                if tables.is_table(owner := self.owners.get(id(value))):
                    self._copies[id(value)] = _TableCopy(path, owner)
                else:
                    self._copies[id(value)] = _OrderedCopy(path, value) if is_container else copy(path, value)

        room = _MOST_COPIED_BYTES if copies_arrays else 0
        needed = set(map(id, list_needed())) if sum(array.nbytes for _, array in arrays) > room else set()
        self._arrays: list[Change] = []
        for path, array in sorted(arrays, key=lambda named: named[1].nbytes):
            room -= array.nbytes
            if room >= 0 or id(array) in needed:
                self._arrays.append(_copy_array(path, array))
            else:
                self.uncopied.append((path, array))
        self._stamps = stamp_each(self.list_arrays())
        self._uncopied_stamps = stamp_each([value for _, value in self.uncopied])

    def list_changes(self) -> list[Change]:
        stamps = zip(self._arrays, self._stamps, stamp_each(self.list_arrays()))
        arrays = [change for change, old, new in stamps if old != new]
        return self.list_assignments() + arrays

    def list_assignments(self) -> list[Change]:
        """Returns the changes without those inside tensors and arrays, which take longest to find."""
        return [change for copy in self._copies.values() if copy.may_differ() for change in copy.compare()]

    def list_irreversible(self) -> Parts:
        """Returns those of `uncopied` that have changed."""
        stamps = zip(self.uncopied, self._uncopied_stamps, stamp_each([value for _, value in self.uncopied]))
        return [named for named, old, new in stamps if old != new]

    def restore(self) -> None:
        """Undoes all changes. It writes to nothing else, so frozen dictionaries and the like stay unharmed."""
        for change in self.list_changes():
            change.undo()

    def write(self, holder: object, key: Any, value: object) -> None:
        """Sets the value that a `Change` with this holder and key has, without calling the user's code."""
        copy = self._copies[id(holder)]
        if value is not ABSENT or key in copy.read():
            copy.write(key, value)

    def forget(self, holder: object) -> None:
        self._copies.pop(id(holder), None)

    def list_arrays(self) -> list[object]:
        """Returns the tensors and arrays of which it has a copy."""
        return [change.holder for change in self._arrays]


def list_tables(value: Any) -> list[object]:
    """Returns the dictionaries with an object's attributes, or with the global variables of a function or a module."""
    kind = type(value)
    if kind in objects.DATA_CLASSES and issubclass(kind, objects.CONTAINERS):
        return []
    if kind is types.FunctionType:
        return [vars(value), value.__globals__]
    own = get_attributes(value)
    if type(own) is not dict:
        return []
    return [own, own.get("_modules"), own.get("_buffers")] if issubclass(kind, nn.Module) else [own]


class TensorCopy:
    """A tensor's values on the host. It also keeps the tensor's memory, which `Module.to` and `.data =` replace.

    Attributes:
        place: The file and the offset at which the host has these values already. None to copy them.
    """

    def __init__(self, tensor: Tensor, place: tuple[int, int] | None = None):
        self.place = place
        self.tensor = tensor
        self._memory = tensor.data
        self._values = place or tensor.detach().to("cpu", copy=True)

    def restore(self) -> None:
        if _is_plain(self.tensor):
            self.tensor.data = self._memory
        if isinstance(self._values, Tensor):
            self.tensor.detach().copy_(self._values)
        else:
            tensors.read_back(*self._values, self.tensor)


def find_view(tensor: Tensor) -> Hashable | None:
    """Returns a key that two live tensors share if they show the same memory in the same way. None for special ones."""
    if not _is_plain(tensor) or tensor.is_conj() or tensor.is_neg():
        return None
    return tensor.device, tensor.data_ptr(), tensor.dtype, tensor.shape, tensor.stride()


def _copy_array(path: str, array: Any) -> Change:
    """Returns the change that a tensor or an array may get later."""
    if isinstance(array, Tensor):
        return Change(path, array, TensorCopy(array).restore)
    return Change(path, array, functools.partial(numpy.copyto, array, array.copy()))


def stamp_each(values: list[Any]) -> list[str]:
    """Returns a text for each tensor, array or queue, which changes with its content. A GPU waits only once."""
    contents = dict(enumerate(_spell_small(value) or _choose_content(split.get_part(value)) for value in values))
    checksums = tensors.checksum_each({key: one for key, one in contents.items() if isinstance(one, Tensor)})
    return [one if isinstance(one, str) else checksums[key] for key, one in contents.items()]


def _spell_small(value: Any) -> str | None:
    """Returns the bytes of a small tensor on the host. A loop may keep thousands, and checksums take much longer."""
    if type(value) is not Tensor or not value.is_cpu or value.layout != torch.strided or value.is_nested:
        return None
    is_special = value.is_quantized or value.is_conj() or value.is_neg() or not torch._C._has_storage(value)
    if is_special or value.nbytes > _SMALL_BYTES or not value.is_contiguous() or not (address := value.data_ptr()):
        return None
    return f"{value.dtype} {value.shape} {ctypes.string_at(address, value.nbytes).hex()}"


def _choose_content(value: Any) -> Tensor | str:
    if type(value) in _QUEUES:
        return repr([value.qsize(), *map(id, getattr(value, "queue", ()))])
    if isinstance(value, Tensor):
        if not _is_plain(value):
            return "a special tensor"
        if value.nbytes <= _MOST_READ_BYTES or value.untyped_storage().resizable():
            return value.as_subclass(Tensor)
        return value.take(torch.arange(0, value.numel(), value.numel() // _SAMPLED, device=value.device))
    if value.dtype.hasobject or value.nbytes == 0:
        return f"an array {value.shape}"
    chosen = value if value.nbytes <= _MOST_READ_BYTES else value.flat[:: max(1, value.size // _SAMPLED)]
    return torch.from_numpy(numpy.require(chosen, requirements=["C", "W", "E"]).reshape(-1).view(numpy.uint8))


def list_storages(owners: Iterable[Tensor]) -> set[int]:
    """Returns the addresses of the tensors' memory, which their views share."""
    return {tensor.untyped_storage().data_ptr() for tensor in owners if _is_plain(tensor)}


def _is_plain(tensor: Tensor) -> bool:
    if nn.parameter.is_lazy(tensor) or torch._C._functorch.is_functorch_wrapped_tensor(tensor):
        return False
    is_dense = tensor.layout == torch.strided and not tensor.is_nested and not tensor.is_quantized
    return is_dense and not tensor.is_meta and not tensors.has_own_operators(tensor)


def _can_rewind(array: Any, taken: set[int]) -> bool:
    if not isinstance(array, Tensor):
        return type(array) is numpy.ndarray and array.flags.writeable and not array.dtype.hasobject
    return _is_plain(array) and is_writable(array) and array.untyped_storage().data_ptr() not in taken


def is_writable(tensor: Tensor) -> bool:
    return tensor.layout == torch.strided and not tensors.is_expanded(tensor) and not tensor.is_inference()


def _find_copy(value: Any) -> "type[_Copy] | None":
    kind = type(value)
    if issubclass(kind, dict):
        return _DictionaryCopy
    if issubclass(kind, _SEQUENCES):
        return _SequenceCopy
    if kind is ArrayType or _holds_objects(value):
        return _ArrayCopy
    if kind in (io.StringIO, io.BytesIO):
        return _StreamCopy
    if issubclass(kind, GENERATORS):
        return None if issubclass(kind, random.SystemRandom) else _GeneratorCopy
    if issubclass(kind, type):
        return _ClassCopy if is_own_class(value) else None
    if kind is types.CellType:
        return _CellCopy
    if kind is _MEMO:
        return _MemoCopy if is_own_memo(value) else None
    return _SlotsCopy if _has_slots(kind) else None


def _has_slots(kind: type) -> bool:
    return not is_opaque(kind) and bool(objects.list_slots(kind))


def _is_same(old: object, new: object) -> bool:
    return old is new or (type(old) is type(new) and type(old) in _ATOMS and old == new)


def _are_identical(old: Collection[object], new: Collection[object]) -> bool:
    return len(old) == len(new) and all(map(operator.is_, old, new))


class _Copy:
    """The values of one object by their keys. An object with a single value has the key ""."""

    def __init__(self, path: str, holder: Any):
        self.path = path
        self.holder = holder
        self.old = self.read()

    def read(self) -> dict[Any, Any]:
        raise NotImplementedError

    def write(self, key: Any, value: Any) -> None:
        raise NotImplementedError

    def is_same(self, old: Any, new: Any) -> bool:
        return _is_same(old, new)

    def may_differ(self) -> bool:
        """Returns False for most unchanged objects, and is much faster than `compare`."""
        now = self.read()
        if not now:  # each layer has a dozen empty tables
            return bool(self.old)
        return not (_are_identical(self.old, now) and _are_identical(self.old.values(), now.values()))

    def compare(self) -> Iterator[Change]:
        now = self.read()
        for key in {**self.old, **now}:
            old = self.old.get(key, ABSENT)
            new = now.get(key, ABSENT)

            # An import can't be undone, so a package must keep the submodules that it has got since.
            if not self.is_same(old, new) and not _is_special(key) and type(new) is not types.ModuleType:
                name = f"{self.path}.{name_key(key)}".rstrip(".")
                yield Change(name, self.holder, functools.partial(self.write, key, old), key, old, new)


class _DictionaryCopy(_Copy):
    @property
    def _base(self) -> type[dict[object, object]]:
        return collections.OrderedDict if isinstance(self.holder, collections.OrderedDict) else dict

    def read(self) -> dict[object, object]:
        if type(self.holder) is collections.OrderedDict:
            return dict(self.holder)  # only this way shows move_to_end
        return dict(dict.items(self.holder))

    def write(self, key: object, value: object) -> None:
        if value is ABSENT:
            self._base.__delitem__(self.holder, key)
        else:
            self._base.__setitem__(self.holder, key, value)


class _OrderedCopy(_DictionaryCopy):
    """A dictionary whose order counts, as that of a queue does. A key that was removed comes back at its end."""

    def compare(self) -> Iterator[Change]:
        yield from super().compare()
        if len(self.old) > 1 and list(map(hash, self.read()))[: len(self.old)] != list(map(hash, self.old)):
            yield Change(self.path, self.holder, self._restore_order)

    def _restore_order(self) -> None:
        now = self.read()
        for key in filter(now.__contains__, self.old):
            self.write(key, ABSENT)
            self.write(key, now[key])


class _TableCopy(_DictionaryCopy):
    """The attributes of a DataFrame or a Series. A shallow copy stands for its manager, which changes in place."""

    def __init__(self, path: str, table: Any):
        self._table = table
        super().__init__(path, vars(table))

    def read(self) -> dict[object, object]:
        return super().read() | {tables.MANAGER: tables.copy(self._table)}

    def is_same(self, old: Any, new: Any) -> bool:
        return tables.are_equal(old, new) if tables.is_table(old) else super().is_same(old, new)

    def write(self, key: object, value: Any) -> None:
        super().write(key, tables.copy(value)._mgr if key == tables.MANAGER and tables.is_table(value) else value)
        self.holder.get("_item_cache", {}).clear()


class _ClassCopy(_Copy):
    def __init__(self, path: str, holder: type):
        super().__init__(holder.__name__, holder)

    def read(self) -> dict[str, object]:
        return dict(vars(self.holder))

    def write(self, key: str, value: object) -> None:
        if value is ABSENT:
            type.__delattr__(self.holder, key)
        else:
            type.__setattr__(self.holder, key, value)


class _SlotsCopy(_Copy):
    def read(self) -> dict[str, object]:
        return _read_slots(self.holder)

    def write(self, key: str, value: object) -> None:
        kind: type = type(self.holder)
        slot = objects.list_slots(kind)[key]
        if value is ABSENT:
            slot.__delete__(self.holder)
        else:
            slot.__set__(self.holder, value)


class _CellCopy(_Copy):
    def read(self) -> dict[str, object]:
        return _read_cell(self.holder)

    def write(self, key: str, value: object) -> None:
        if value is ABSENT:
            del self.holder.cell_contents
        else:
            self.holder.cell_contents = value


class _SequenceCopy(_Copy):
    def read(self) -> dict[str, object]:
        return {"": list(self.holder)}

    def may_differ(self) -> bool:
        return not _are_identical(self.old[""], list(self.holder))

    def is_same(self, old: list[object], new: list[object]) -> bool:
        return len(old) == len(new) and all(map(_is_same, old, new))

    def write(self, key: str, value: list[object]) -> None:
        self.holder.clear()
        if isinstance(self.holder, set):
            self.holder.update(value)
        else:
            self.holder.extend(value)


class _ArrayCopy(_SequenceCopy):
    """An array of Python's module `array`, or one of NumPy with objects. Its items count as one attribute."""

    def read(self) -> dict[str, object]:
        return {"items": list(getattr(self.holder, "flat", self.holder))}

    def may_differ(self) -> bool:
        return True

    def is_same(self, old: Any, new: Any) -> bool:
        if type(self.holder) is ArrayType:  # each reading creates its numbers anew, and a NaN equals nothing
            return ArrayType(self.holder.typecode, old).tobytes() == self.holder.tobytes()
        return _are_identical(old, new) or super().is_same(old, new)

    def write(self, key: str, value: Any) -> None:
        if type(self.holder) is ArrayType:
            self.holder[:] = ArrayType(self.holder.typecode, value)
            return
        for at, item in zip(numpy.ndindex(self.holder.shape), value, strict=True):
            self.holder[at] = item


class _StreamCopy(_Copy):
    """A file in memory."""

    def read(self) -> dict[str, object]:
        return {"content": None if self.holder.closed else (self.holder.getvalue(), self.holder.tell())}

    def is_same(self, old: object, new: object) -> bool:
        return old == new or new is None

    def write(self, key: str, value: Any) -> None:
        content, position = value
        self.holder.seek(0)
        self.holder.truncate()
        self.holder.write(content)
        self.holder.seek(position)


class _MemoCopy(_Copy):
    """A function with functools.cache. Its results can't be written, so it can only be rewound to an empty cache."""

    def read(self) -> dict[str, object]:
        return {"": self.holder.cache_info().currsize > 0}

    def write(self, key: str, value: object) -> None:
        self.holder.cache_clear()


def is_queue(value: object) -> bool:
    return type(value) in _QUEUES


def is_memo(holder: object) -> bool:
    return type(holder) is _MEMO


def is_own_memo(value: Any) -> bool:
    code = getattr(value.__wrapped__, "__code__", None) if is_memo(value) else None
    return code is not None and is_own_file(code.co_filename)


class _GeneratorCopy(_Copy):
    def read(self) -> dict[str, object]:
        return {"": objects.read_generator(self.holder)}

    def is_same(self, old: object, new: object) -> bool:
        return repr(old) == repr(new)

    def write(self, key: str, value: Any) -> None:
        objects.write_generator(self.holder, value)
