"""Packs a step into a bundle, which `divco._bundle.bundle` opens, and keeps it in the user's store.

The store has one bundle for each identity. So the same step always has the same bytes, by which the program finds its
sweep, although its pickle or its comments may differ. The program calls `main` to pack a step such as
train.py:Step. It reads one request from its standard input, and writes the answer to its standard output.
"""

from __future__ import annotations

import contextlib
import copy
import dataclasses
import functools
import hashlib
import json
import linecache
import os
import pathlib
import pickle
import random
import sys
import tempfile
import time
import traceback
import types
import zipfile
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from typing import IO, Any

import torch
from torch import nn
from torch.nn.utils import parametrize

from divco._bundle import bundle, sources
from divco._bundle.identity import Identity, find_files, list_hooks, stamp_files
from divco._bundle.module_variables import describe_variables
from divco._bundle.own_modules import OwnModules, read_version
from divco._bundle.training_identity import describe_training
from divco._bundle.versions import note_version
from divco._core.errors import StepError, format_names
from divco._program import Json
from divco.data import Data

_MAX_BYTES = 4 << 30  # UploadFields.MaxFileBytes
_COMPARED_ROWS = 32
_REPEATED_ROWS = 8
_STARTED = time.time()
_DATA_FILES = "the files of the data"
_DATA_ROWS = "the rows of the data"

# These say where a training runs. A job that continues it has other values.
_PLACE_VARIABLES = ("CUDA_", "DIVCO_", "HOSTNAME", "LOCAL_RANK", "MASTER_", "RANK", "SLURM_", "TMPDIR", "WORLD_SIZE")
_SECRET_WORDS = ("KEY", "PASSWORD", "SECRET", "TOKEN")


@dataclasses.dataclass(frozen=True)
class Packed:
    """A bundle in the store.

    Attributes:
        value: What stands for it in a sweep: NAME@sha256:HASH.
        remark: Says how it differs from the last step of this name. None if it doesn't, or if there was none.
    """

    value: str
    remark: str | None


@dataclasses.dataclass(frozen=True)
class Request:
    """A step to pack.

    Attributes:
        step: An instance, a class, a function, or a text: the absolute path of a file or a module's name, a colon,
            and a name in it.
        arguments: Those of the sweep's first trial.
        named_files: The texts among the arguments that only later trials get. The files that they name belong to
            the identity, because the step isn't constructed with them here.
        data: The Dataset or divco.Data that goes into the bundle.
        loads_data: True if the trials call the step's method load_data.
        is_step: False for a metric or a network for features, which is packed in the same way.
    """

    step: Any
    arguments: Mapping[str, Any] = dataclasses.field(default_factory=dict)
    named_files: Sequence[str] = ()
    data: Any = None
    loads_data: bool = False
    is_step: bool = True


def pack(request: Request, imported_files: Sequence[str] | None = None) -> Packed:
    """Packs a step. The caller's objects and random states stay as they are.

    `imported_files` lists all own files that this process imports, if it only runs to pack this step.

    Raises StepError if the step can't be packed, and any exception of its constructor or its data.
    """
    name = _name(request.step)
    store = _Store()
    folder = os.getcwd()
    with _extended_path(request.step) as (module, attribute):
        path = _list_search_path()
        with _fixed_randomness():
            target = bundle.import_target(module, attribute, name) if module and attribute is not None else request.step
            began = _read_clocks()
            step = bundle.construct(target, request.arguments, name)
            data = _find_data(request, step, name)
            identity = Identity(is_volatile=functools.partial(_is_volatile, began, _read_clocks()))
            identity.add("data", data)
            files = find_files(identity.texts)
            parts = {_DATA_FILES: stamp_files(files)} | _describe_step(identity, request, target, step)
            variables = describe_variables(
                {*_list_own_modules()} - {"__main__"}, identity.names
            )  # before rows fill any cache
            training = describe_training(identity, step, target, data, request.arguments) if request.is_step else None
            lengths, rows = _describe_data(data, is_callers=request.data is not None or step is request.step)
            parts |= lengths | {_DATA_ROWS: _hash(rows)}

        own = OwnModules()
        loaded = _list_own_modules() if imported_files is not None else []
        used = [*identity.modules, *loaded, *filter(None, [module])]
        own.add(used, identity.texts | identity.words, identity.imports_by_name)
        for file in imported_files or ():  # some code imports files by their paths
            own.add_file(file)
        own.add([])
        files_of_training = training and training.list_files(own)

    parts |= {os.path.relpath(file, folder): digest for file, digest in own.digests.items()}
    versions = {library: read_version(library) for library in {"torch", *own.libraries}}
    parts |= {f"the version of {library}": version for library, version in versions.items() if version}
    parts |= {"the version of Python": bundle.PYTHON, "the working folder": folder}
    parts |= _describe_environment(identity.environment)
    trained = training and _hash([bundle.VERSION, files_of_training, training.list_parts(own, parts)])
    description = {
        "version": bundle.VERSION,
        "name": name,
        "identity": _hash([bundle.VERSION, name, parts, trained]),
        "training": trained,
        **(_describe_goal(step, name) if request.is_step else {"directions": {}, "metric": None}),
    }
    contents: Json = {"python": bundle.PYTHON, "folder": folder, "path": path, "module": module, "attribute": attribute}
    if imported_files is None:  # otherwise, no code of a caller has run
        contents["variables"] = {"names": sorted(identity.names), "values": variables}
    objects = (None if module else target, request.data)
    write = functools.partial(_write, description, contents, own, identity.code_files, objects)

    sha256 = store.find(description["identity"]) or store.add(description["identity"], write)
    if data is not None:
        others = {part: digest for part, digest in parts.items() if part not in (_DATA_FILES, _DATA_ROWS)}
        note_version(store.folder, _hash([bundle.VERSION, name, others]), description["identity"], sha256, rows, files)
    script = getattr(sys.modules["__main__"], "__file__", None) if module is None else None
    before = store.exchange_parts(_hash([name, folder, script, step is target, request.arguments]), parts)
    return Packed(f"{name}@sha256:{sha256}", _describe_changes(name, target, before, parts))


def _name(step: Any) -> str:
    if isinstance(step, str):
        return os.path.basename(step)
    return getattr(step, "__name__", None) or type(step).__name__


@contextlib.contextmanager
def _extended_path(step: Any) -> Iterator[tuple[str | None, str | None]]:
    """Makes the module of a step such as /home/me/train.py:Step importable. Yields its name and the attribute."""
    if not isinstance(step, str):
        yield None, None
        return

    module, _, attribute = step.rpartition(":")
    before = list(sys.path)
    sys.path.insert(0, os.getcwd())
    if module.endswith(".py"):
        file = pathlib.Path(module)
        root = file.parent
        while (root / "__init__.py").is_file() and root.name.isidentifier():
            root = root.parent
        module = ".".join(file.relative_to(root).with_suffix("").parts)
        sys.path.insert(0, str(root))
        sys.path.append(str(file.parent))
        _check_module_name(module, file)
    try:
        yield module, attribute
    finally:
        sys.path[:] = before


def _check_module_name(module: str, file: pathlib.Path) -> None:
    other = getattr(sys.modules.get(module), "__file__", None)
    is_taken = module.partition(".")[0] in sys.stdlib_module_names or (other and not file.samefile(other))
    if is_taken or "." in file.stem:
        raise StepError(f"{file} can't be imported under its name, which has a dot or is another module's; rename it")


def _list_search_path() -> list[str]:
    """Returns the entries of sys.path that another process of this Python may lack."""
    folders = [os.path.abspath(entry) for entry in sys.path if isinstance(entry, str)]
    standard = (sys.prefix + "/lib", sys.base_prefix + "/lib")
    package_root = str(pathlib.Path(os.path.abspath(__file__)).parents[2])
    return [
        folder
        for folder in dict.fromkeys(folders)
        if os.path.isdir(folder) and not folder.startswith(standard) and folder != package_root
    ]


def _list_own_modules() -> list[str]:
    files = {name: getattr(module, "__dict__", {}).get("__file__") for name, module in list(sys.modules.items())}
    return [name for name, file in files.items() if isinstance(file, str) and os.path.isabs(file) and _is_source(file)]


def _is_source(file: str) -> bool:
    """Leaves out modules that libraries have just written into a temporary folder."""
    if not sources.is_own(file) or not os.path.isfile(file) or os.path.basename(file).startswith("_remote_module_"):
        return False
    return os.path.getmtime(file) < _STARTED or not file.startswith(tempfile.gettempdir())


def _find_data(request: Request, step: nn.Module, name: str) -> Any:
    if request.data is not None or not request.loads_data:
        return request.data
    if not callable(getattr(step, "load_data", None)):
        raise StepError(
            f"{name} has no data; give it a method load_data that returns a Dataset, "
            "or name a folder in trial.dataset, or pass the data to divco.run"
        )
    is_callers = step is request.step
    owner = copy.copy(step) if is_callers else step
    return owner.load_data()  # type: ignore[operator]  # for PyTorch's stubs, it's a tensor or a module


def _describe_step(identity: Identity, request: Request, target: Any, step: nn.Module) -> dict[str, str]:
    """Adds the step, and returns the parts of the identity that come from objects."""
    parts = {"the files that arguments name": stamp_files(find_files(request.named_files))}
    identity.add("step", step)
    identity.add("step", target)
    return parts | identity.parts


def _describe_data(data: Any, is_callers: bool) -> tuple[dict[str, str], list[str | None]]:
    """Returns the parts of the identity that have the numbers of rows, and the digests of some rows."""
    lengths = {}
    rows = []
    data = copy.deepcopy(data) if is_callers else data  # reading may change a Dataset, for example fill its cache
    splits = {"training": data.train, "held-out": data.held_out} if isinstance(data, Data) else {"training": data}
    for split, dataset in splits.items():
        if hasattr(dataset, "__len__") and not isinstance(dataset, torch.utils.data.IterableDataset):
            lengths[f"the number of {split} rows"] = str(len(dataset))
            rows += _describe_rows(dataset)
    return lengths, rows


def _describe_environment(texts: Iterable[str]) -> dict[str, str]:
    """Returns a digest of each environment variable that one of the texts names, except for places and secrets."""
    return {
        f"the environment variable {name}": _hash(os.environ[name])
        for name in texts
        if name in os.environ and not name.startswith(_PLACE_VARIABLES)
        if not any(word in name for word in _SECRET_WORDS)
    }


def _describe_rows(dataset: Any) -> list[str | None]:
    """Returns the digests of some rows, with None for those that can't be read, or that differ each time."""
    length = len(dataset)
    rows = sorted({index * (length - 1) // (_COMPARED_ROWS - 1) for index in range(_COMPARED_ROWS)}) if length else []
    found = Identity()
    found.add("data", dataset)

    def read(row: int) -> str | None:
        with _fixed_randomness(row, found.generators):
            try:
                values = dataset[row]
            except Exception:
                return None  # the report on the data names all such rows
            identity = Identity()
            identity.add("row", values)
            return _hash(identity.parts)

    digests = [read(row) for row in rows]
    is_repeatable = [read(row) for row in rows[:_REPEATED_ROWS]] == digests[:_REPEATED_ROWS]
    return digests if is_repeatable else [None] * len(rows)


@contextlib.contextmanager
def _fixed_randomness(seed: int = 0, generators: Sequence[Any] = ()) -> Iterator[None]:
    """Seeds the global generators and the given ones, and uses one thread. Restores all that afterwards."""
    everything = [torch.default_generator, random, *generators]
    if numpy := sys.modules.get("numpy"):
        everything.append(numpy.random)
    with contextlib.ExitStack() as restoring:
        for generator in everything:
            restoring.callback(_seed(generator, seed))
        restoring.callback(torch.set_num_threads, torch.get_num_threads())
        torch.set_num_threads(1)
        yield


def _seed(generator: Any, seed: int) -> Callable[[], object]:
    """Seeds a generator of PyTorch, Python or NumPy. Returns a function that restores its state."""
    if isinstance(generator, random.SystemRandom):
        return lambda: None
    restore: Callable[[], object]
    if isinstance(generator, torch.Generator):
        restore = functools.partial(generator.set_state, generator.get_state())
        generator.manual_seed(seed)
    elif hasattr(generator, "bit_generator") and hasattr(generator, "integers"):
        bits = generator.bit_generator
        restore = functools.partial(setattr, bits, "state", bits.state)
        bits.state = type(bits)(seed).state
    elif hasattr(generator, "getstate"):
        restore = functools.partial(generator.setstate, generator.getstate())
        generator.seed(seed)
    else:
        restore = functools.partial(generator.set_state, generator.get_state())
        generator.seed(seed)
    return restore


def _read_clocks() -> tuple[float, ...]:
    return time.time(), time.perf_counter()


def _is_volatile(began: Sequence[float], ended: Sequence[float], value: object) -> bool:
    """Returns True for a time that a constructor has noted."""
    return type(value) is float and any(first <= value <= last for first, last in zip(began, ended))


def _describe_goal(step: nn.Module, name: str) -> Json:
    """Returns the directions of the step's metrics, and the metric of a sweep that names none."""
    directions = getattr(step, "goal", None) or {}
    if not isinstance(directions, Mapping) or not all(one in ("minimize", "maximize") for one in directions.values()):
        raise StepError(f'{name}: its goal is {directions!r}; expected a dictionary such as {{"psnr": "maximize"}}')
    metrics = [str(metric) for metric in directions]
    if not callable(getattr(step, "sample", None)):
        metrics.append("recent_loss")
    return {"directions": dict(directions), "metric": metrics[0] if metrics else None}


def _describe_changes(name: str, target: Any, before: Mapping[str, str] | None, now: Mapping[str, str]) -> str | None:
    if before is None or before == now:
        return None
    changed = [part for part in {**now, **before} if before.get(part) != now.get(part)]
    changed.sort(key=lambda part: (not part.endswith(".py"), not part.startswith("the "), "._" in part, part))
    remark = f"{name} differs from the last step of this name in {format_names(changed)}"
    if isinstance(target, nn.Module) and all(part.startswith("step.") for part in changed):
        return f"{remark}; if only its random weights differ, call torch.manual_seed first, or give its class"
    return remark


def _hash(value: object) -> str:
    return hashlib.sha256(json.dumps(value, sort_keys=True).encode()).hexdigest()


def _write(
    description: Json, contents: Json, own: OwnModules, code_files: set[str], objects: tuple[Any, Any], file: IO[bytes]
) -> None:
    """Writes a bundle. Its entries have no dates, so a step without a pickle has the same bytes in every store."""
    texts = dict(sorted(own.texts.items()))
    lines = {name: linecache.getlines(name) for name in sorted(code_files - texts.keys())}
    cells = {name: "".join(text) for name, text in lines.items() if text}
    contents = contents | {"modules": own.modules, "sources": list(texts), "cells": list(cells)}
    entries = {
        bundle.CONTENTS: json.dumps(contents, sort_keys=True),
        **{f"sources/{index}": text for index, text in enumerate(texts.values())},
        **{f"cells/{index}": text for index, text in enumerate(cells.values())},
    }
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr(zipfile.ZipInfo(bundle.DESCRIPTION), json.dumps(description))
        for name, content in entries.items():
            archive.writestr(zipfile.ZipInfo(name), content, zipfile.ZIP_DEFLATED)
        if any(one is not None for one in objects):
            with archive.open(zipfile.ZipInfo(bundle.OBJECTS), "w", force_zip64=True) as entry:
                _pickle(objects, entry, description["name"])
    if file.tell() > _MAX_BYTES:
        raise StepError(
            f"{description['name']} has {file.tell() / 2**30:.1f} GiB of weights and data, but at most "
            f"{_MAX_BYTES >> 30} GiB can be sent to the workers; give the step's class instead, "
            "and load large weights in its constructor, and large data in its method load_data"
        )


def _pickle(objects: tuple[Any, Any], file: IO[bytes], name: str) -> None:
    try:
        import cloudpickle
    except ModuleNotFoundError:
        raise StepError(f"{name} is sent to the workers with cloudpickle; run pip install cloudpickle") from None

    class Pickler(cloudpickle.CloudPickler):  # type: ignore[misc]  # cloudpickle has no types
        def reducer_override(self, value: Any) -> Any:
            if isinstance(value, nn.Module) and parametrize.is_parametrized(value):
                original = parametrize.type_before_parametrizations(value)
                return object.__new__, (original,), vars(value), None, None, bundle.restore_parametrized
            if isinstance(value, types.FunctionType) and _is_compiled_here(value):
                raise pickle.PicklingError(f"torch.compile has wrapped {value.__qualname__}")
            if isinstance(value, torch.Tensor) and list_hooks(value):
                raise pickle.PicklingError(f"a tensor of the shape {list(value.shape)} would lose its gradient hook")
            if not isinstance(value, (type, types.FunctionType)) and type(value) not in self.dispatch_table:
                return _reduce_instance(value)
            reduced = super().reducer_override(value)
            return _restore_order(value, reduced) if isinstance(value, type) else reduced

    # torch.save keeps views of one storage together, and torch.load can move them to the CPU.
    pickling = types.SimpleNamespace(__name__="pickling", Pickler=Pickler)
    try:
        torch.save(objects, file, pickle_module=pickling, pickle_protocol=pickle.DEFAULT_PROTOCOL)
    except (pickle.PickleError, TypeError, AttributeError, RuntimeError, RecursionError) as error:
        raise StepError(
            f"{name} or its data can't be sent to the workers: {error}. Create such an object in the step's "
            "constructor or in its method load_data, and give the step's class, or its file: step='train.py:Step'"
        ) from error


def _reduce_instance(value: object) -> str | tuple[Any, ...]:
    """Returns what pickle stores for an object, but never a name in __main__, which is another module in a child."""
    reduced = value.__reduce_ex__(pickle.DEFAULT_PROTOCOL)
    if not isinstance(reduced, str) or getattr(value, "__module__", None) != "__main__":
        return reduced
    if isinstance(value, functools._lru_cache_wrapper):
        return bundle.restore_cached, (value.__wrapped__, value.cache_parameters()), vars(value)
    raise StepError(
        f"{reduced}, a {type(value).__name__} of your script or notebook, can't be sent to the workers, because pickle "
        "stores only its name; define it in a file that you import, or give the step's file: step='train.py:Step'"
    )


def _restore_order(kind: type, reduced: Any) -> Any:
    """cloudpickle sorts the members of a class that no child can import. But their order is that of the updates."""
    match reduced:
        case (create, arguments, (dict() as members, slots), *rest):
            ordered = {name: members[name] for name in vars(kind) if name in members}
            return create, arguments, (ordered | members, slots), *rest
    return reduced


def _is_compiled_here(function: types.FunctionType) -> bool:
    """Returns True for a compiled function that no child can import."""
    return "_torchdynamo_orig_callable" in vars(function) and function.__module__ == "__main__"


class _Store:
    """The bundles that this user has packed. The program runs a bundle from here without asking."""

    def __init__(self) -> None:
        data = os.environ.get("XDG_DATA_HOME", "")
        data = data if os.path.isabs(data) else os.path.expanduser("~/.local/share")
        self.folder = pathlib.Path(os.path.abspath(os.environ.get("DIVCO_STEPS") or f"{data}/divco/steps"))

    def find(self, identity: str) -> str | None:
        """Returns the SHA-256 of the bundle with an identity. None if there is none, or if it's damaged."""
        link = self.folder / f"{identity}.identity"
        with contextlib.suppress(OSError), link.open("rb") as file:
            sha256 = _hash_file(file)
            if os.readlink(link) == f"{sha256}.zip":
                return sha256
        return None

    def add(self, identity: str, write: Callable[[IO[bytes]], None]) -> str:
        """Stores the bundle that a function writes. Returns its SHA-256, or that of another process's equal one."""
        try:
            self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=self.folder) as folder:
                unfinished = pathlib.Path(folder, "bundle")
                with unfinished.open("w+b") as file:
                    write(file)
                    sha256 = _hash_file(file)
                unfinished.replace(self.folder / f"{sha256}.zip")
            return self._link(identity, sha256)
        except OSError as error:
            raise StepError(
                f"can't keep the step in {self.folder}: {error}; make room there, or set DIVCO_STEPS to another folder"
            ) from error

    def exchange_parts(self, key: str, parts: Mapping[str, str]) -> dict[str, str] | None:
        """Remembers the parts of a step's identity. Returns those that the key had before, or None."""
        file = self.folder / f"{key}.json"
        before = None
        with contextlib.suppress(OSError, ValueError):
            before = dict(json.loads(file.read_bytes()))
        with contextlib.suppress(OSError):  # they only serve a remark
            file.write_text(json.dumps(parts))
        return before

    def _link(self, identity: str, sha256: str) -> str:
        link = self.folder / f"{identity}.identity"
        try:
            link.symlink_to(f"{sha256}.zip")
        except FileExistsError:
            if other := self.find(identity):
                return other
            link.unlink(missing_ok=True)
            link.symlink_to(f"{sha256}.zip")
        return sha256


def _hash_file(file: IO[bytes]) -> str:
    file.seek(0)
    digest = hashlib.sha256()
    while piece := file.read(1 << 20):
        digest.update(piece)
    return digest.hexdigest()


def _format_error(error: BaseException) -> str:
    """Returns the traceback of the user's exception, from the user's first line on."""
    if isinstance(error, StepError):
        return str(error)
    report = traceback.TracebackException.from_exception(error)
    frames = [frame for frame in report.stack if not frame.filename.startswith("<frozen ")]
    first = next((index for index, frame in enumerate(frames) if sources.is_own(frame.filename)), len(frames))
    report.stack = traceback.StackSummary.from_list(frames[first:])
    return "".join(report.format()).rstrip()


def main() -> None:
    request = Request(**json.load(sys.stdin))
    answers = os.fdopen(os.dup(sys.stdout.fileno()), "w")
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())  # the user's code may print
    os.environ[bundle.IS_LOADING_VARIABLE] = "1"
    sys.argv[:] = [request.step.rpartition(":")[0]]
    with contextlib.suppress(ImportError):
        import numpy  # noqa: F401 - so that its generator is seeded before the user's code imports it

    imported: list[str] = []

    def read(path: str) -> bytes | None:
        """Reads own files anew, because Python's cache misses an edit within the same second."""
        if not _is_source(path):
            return None
        imported.append(os.path.abspath(path))
        return pathlib.Path(path).read_bytes()

    sources.replace_texts(read)
    try:
        answer = dataclasses.asdict(pack(request, imported))
    except (Exception, SystemExit) as error:
        answer = {"error": _format_error(error)}
    with answers:
        json.dump(answer, answers)
    sys.stdout.flush()
    os._exit(0)  # the user's code may have started threads
