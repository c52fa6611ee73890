"""Packs a step into a bundle, which `divco._bundle.bundle` opens, and keeps it in the user's store.

Packing never constructs a step's class, and reads no row: a child does both. The store keeps equal steps only once,
although their pickles or comments may differ. The program lets a child call `pack_alone` for a step such as
train.py:main.
"""

from __future__ import annotations

import contextlib
import dataclasses
import functools
import importlib.util
import json
import linecache
import os
import pathlib
import random
import re
import site
import sys
import tempfile
import time
import traceback
import zipfile
from collections.abc import Callable, Iterator, Sequence
from typing import IO, Any

import torch

from divco._bundle import bundle, command_line, log_files, pickling, plot_style, sources
from divco._bundle.caller_changes import CallerChanges
from divco._bundle.digests import find_store, hash_libraries, hash_stream, hash_value
from divco._bundle.identity import CODE, DATA_TENSORS, DATA_VALUES, Identity
from divco._bundle.module_variables import pack_variables
from divco._bundle.own_modules import OwnModules
from divco._bundle.reads import Reads
from divco._core import messages, placement, switches, torchrun
from divco._core.compiled import unwrap
from divco._core.errors import StepError, format_names
from divco._lightning.fit import Fit, check_trainer
from divco._program import Json

_MAX_BYTES = 4 << 30  # UploadFields.MaxFileBytes
_MOST_OBSERVATIONS = 1000
_OTHER_GPU = re.compile(r"cuda:[1-9]\d*")
_STARTED = time.time()


@dataclasses.dataclass(frozen=True)
class Packed:
    """A bundle in the store.

    Attributes:
        value: What stands for it in a sweep: NAME@sha256:HASH.
    """

    value: str


@dataclasses.dataclass(frozen=True)
class Request:
    """A step to pack.

    Attributes:
        step: An instance, a class, a function, or a text: the absolute path of a file or a module's name, a colon,
            and a name in it.
        data: The Dataset or divco.Data that goes into the bundle.
        fit: What a LightningModule gets beside that, without the step.
        is_step: False for a metric or a network for features, which is packed in the same way.
        has_arguments: True if the caller of divco.run has arguments on its command line.
        command_line: The one that the step and its imports get. None unless `arguments` is a list.
        switches: The switches of the caller of divco.run, as JSON. None for those of this process.
    """

    step: Any
    data: Any = None
    fit: Fit | None = None
    is_step: bool = True
    has_arguments: bool = False
    command_line: list[str] | None = None
    switches: str | None = None


def pack(request: Request, imported_files: Sequence[str] | None = None) -> Packed:
    """Packs a step. The caller's objects stay as they are.

    `imported_files` lists all own files that this process imports, if it only runs to pack this step.

    Raises StepError if the step can't be packed, and any exception that the import of its file raises.
    """
    name = _name(request.step)
    folder = os.getcwd()
    identity = Identity()
    values = json.loads(request.switches) if request.switches else switches.read()
    with _extended_path(request.step) as (module, attribute), contextlib.ExitStack() as stack:
        path = _list_search_path()
        target = request.step
        if module is None or attribute is None:
            identity.add("step", target)
        else:
            stack.enter_context(placement.keep_visible_gpus())
            if imported_files is None:
                stack.enter_context(_sparing_caller())
            elif request.is_step:
                stack.enter_context(placement.Redirection("cpu").applying())
            launch = torchrun.being_only_rank() if request.is_step else contextlib.nullcontext()
            with command_line.guard(request.has_arguments, request.command_line), launch:
                target = bundle.import_target(module, attribute, name)
            identity.add("step", f"{module}:{attribute}")
            identity.modules.add(module)
            if not request.is_step:  # no check observes the weights of a metric
                identity.add("module", bundle.construct(target, {}, name))
        if request.is_step:
            bundle.refuse_plain_module(unwrap(target), name)
        if request.fit:
            check_trainer(request.fit.trainer)
            identity.add("datamodule", request.fit.datamodule)
            identity.add("trainer", dict(sorted(request.fit.trainer.items())))
        if request.data is not None:
            identity.add_data(request.data)
        own = _find_own_modules(identity, imported_files)

    if request.is_step or not module:
        _refuse_secrets(name, identity)
    observations = _list_observations(identity, own)
    variables = None
    if imported_files is None:  # otherwise, no code of a caller has run
        variables = pack_variables(own.modules, own.names, CallerChanges(own.texts, name.rpartition(":")[2]))
        assigned = {f"the variable {module}.{path}": str(value) for module, path, value in variables["libraries"]}
        observations += bundle.to_observations("variable", assigned if request.is_step else {})
    if request.is_step:
        chosen = switches.list_chosen(values).items()
        observations += bundle.to_observations("source", {f"the switch {name}": str(one) for name, one in chosen})
    libraries = sorted({"torch", *own.libraries})
    description = {
        "version": bundle.VERSION,
        "name": name,
        "identity": hash_value([name, observations, None if request.is_step else hash_libraries(libraries)]),
        "observations": observations,
        "arguments": bundle.list_arguments(target),
    }
    contents: Json = {
        "python": bundle.PYTHON,
        "folder": folder,
        "path": [folder for folder in path if not _is_of_environment(folder)],
        "fallback_path": [folder for folder in path if _is_of_environment(folder)],
        "owners": sorted({owner for place in (folder, *path, *own.texts) for owner in sources.list_owners(place)}),
        "module": module,
        "attribute": attribute,
        "modules": own.modules,
        "libraries": libraries,
        "has_arguments": request.has_arguments,
        "command_line": request.command_line,
        "switches": values if request.is_step else {},
        "names_other_gpu": any(map(_OTHER_GPU.fullmatch, identity.texts)),
        "variables": variables,
        "rules": 2,
    }
    if request.is_step and imported_files is None:
        plots = plot_style.read() if {"matplotlib", "pylab", "seaborn"} & set(libraries) else {}
        contents |= {key: value for key, value in {"logs": log_files.share(), "plots": plots}.items() if value}
    pickled = None if module else target
    objects = (dataclasses.replace(request.fit, step=pickled) if request.fit else pickled, request.data)
    code_files = {code.co_filename for code in identity.functions}
    write = functools.partial(_write, description, contents, own, code_files, objects)

    store = _Store()
    key = hash_value([description, contents, identity.ignored.hexdigest()])
    sha256 = store.find(key) or store.add(key, write)
    return Packed(f"{name}@sha256:{sha256}")


def _name(step: Any) -> str:
    if isinstance(step, str):
        return os.path.basename(step)
    return getattr(step, "__name__", None) or type(unwrap(step)).__name__


@contextlib.contextmanager
def _extended_path(step: Any) -> Iterator[tuple[str | None, str | None]]:
    """Makes the module of a step such as /home/me/train.py:main importable. Yields its name and the attribute.

    The working folder may hold a stranger's files. So it only supplies modules if the step is one of its own.
    """
    if not isinstance(step, str):
        yield None, None
        return

    module, _, attribute = step.rpartition(":")
    before = list(sys.path)
    if module.endswith(".py"):
        file = pathlib.Path(module)
        if os.getcwd() in map(os.path.realpath, pathlib.Path(os.path.abspath(file)).parents):
            sys.path.insert(0, os.getcwd())
        root = file.parent
        while (root / "__init__.py").is_file() and root.name.isidentifier():
            root = root.parent
        module = ".".join(file.relative_to(root).with_suffix("").parts)
        sys.path.insert(0, str(root))
        sys.path.append(str(file.parent))
        _check_module_name(module, file)
    elif not _is_installed(module.partition(".")[0]):
        sys.path.insert(0, os.getcwd())
    try:
        yield module, attribute
    finally:
        sys.path[:] = before


def _is_installed(package: str) -> bool:
    return package in sys.modules or importlib.util.find_spec(package) is not None


@contextlib.contextmanager
def _sparing_caller() -> Iterator[None]:
    """Keeps the import of a step's file away from the caller's switches, seeds and GPUs.

    If the file has used a switch, a GPU or a variable of torchrun, the caller's own import must run it again.
    """
    known = set(sys.modules)
    before = switches.read()
    redirection = placement.Redirection("cpu")
    reads = Reads(os.getcwd())
    with switches.preserve(), placement.preserve_seeds(), redirection.applying():
        with reads.watch_variables():
            yield
        if redirection.is_needed or reads.has_asked_for_rank or switches.read() != before:
            for name in set(_list_own_modules()) - known:
                del sys.modules[name]


def _check_module_name(module: str, file: pathlib.Path) -> None:
    other = getattr(sys.modules.get(module), "__file__", None)
    is_taken = module.partition(".")[0] in sys.stdlib_module_names or (other and not file.samefile(other))
    if is_taken or "." in file.stem:
        raise StepError(f"{file} can't be imported under its name, which has a dot or is another module's; rename it")


def _is_of_environment(folder: str) -> bool:
    """Returns True for a folder of libraries that Python had from its start. It must not hide those of a worker."""
    given = [*os.environ.get("PYTHONPATH", "").split(os.pathsep), site.getusersitepackages()]
    return folder in map(os.path.abspath, filter(None, given)) and not sources.is_own(folder)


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


def _find_own_modules(identity: Identity, imported_files: Sequence[str] | None) -> OwnModules:
    own = OwnModules()
    loaded = _list_own_modules() if imported_files is not None else []
    for code in identity.functions:
        own.add_function(code)
    own.add([*identity.modules, *loaded], identity.texts)
    for file in imported_files or ():  # some code imports files by their paths
        own.add_file(file)
    own.add([])
    return own


def _list_observations(identity: Identity, own: OwnModules) -> list[messages.Observation]:
    found = bundle.to_observations("source", own.describe())
    for name, digest in sorted(identity.parts.items()):
        kind: messages.ObservationKind = "source" if name.startswith(CODE) else "variable"
        found += bundle.to_observations("rows" if name in (DATA_TENSORS, DATA_VALUES) else kind, {name: digest})
    if rest := found[_MOST_OBSERVATIONS:]:
        found[_MOST_OBSERVATIONS:] = bundle.to_observations("source", {"other code or variables": hash_value(rest)})
    return found


def _refuse_secrets(name: str, identity: Identity) -> None:
    if identity.secrets:
        raise StepError(
            f"{name} or its data hold the value of {format_names(sorted(identity.secrets))}, which divco would store "
            "with the results; take it from os.environ inside the function that needs it. For a LightningModule or a "
            "metric, also give its class instead of an instance. If that is no secret, unset the variable"
        )


def _write(
    description: Json, contents: Json, own: OwnModules, code_files: set[str], objects: tuple[Any, Any], file: IO[bytes]
) -> None:
    """Writes a bundle. Its entries have no dates, so a step without a pickle has the same bytes in every store."""
    texts = dict(sorted(own.texts.items()))
    lines = {name: linecache.getlines(name) for name in sorted(code_files - texts.keys())}
    cells = {name: "".join(text) for name, text in lines.items() if text}
    contents = contents | {"sources": list(texts), "cells": list(cells)}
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
                pickling.save(objects, entry, description["name"])
    if file.tell() > _MAX_BYTES:
        raise StepError(
            f"{description['name']} has {file.tell() / 2**30:.1f} GiB of weights and data, but at most "
            f"{_MAX_BYTES >> 30} GiB can be sent to the workers; load large weights and data inside main. "
            "For a LightningModule, give its class, and load the data in its method setup"
        )


class _Store:
    """The bundles that this user has packed. The program runs a bundle from here without asking."""

    def __init__(self) -> None:
        self.folder = find_store()

    def find(self, key: str) -> str | None:
        """Returns the SHA-256 of the bundle with a key. None if there is none, or if it's damaged."""
        link = self.folder / f"{key}.key"
        with contextlib.suppress(OSError), link.open("rb") as file:
            sha256 = hash_stream(file)
            if os.readlink(link) == f"{sha256}.zip":
                return sha256
        return None

    def add(self, key: str, write: Callable[[IO[bytes]], None]) -> str:
        """Stores the bundle that a function writes. Returns its SHA-256, or that of another process's equal one."""
        try:
            self.folder.mkdir(mode=0o700, parents=True, exist_ok=True)
            with tempfile.TemporaryDirectory(dir=self.folder) as folder:
                unfinished = pathlib.Path(folder, "bundle")
                with unfinished.open("w+b") as file:
                    write(file)
                    sha256 = hash_stream(file)
                unfinished.replace(self.folder / f"{sha256}.zip")
            return self._link(key, sha256)
        except OSError as error:
            raise StepError(
                f"can't keep your packed code in {self.folder}: {error}; "
                "make room there, or set DIVCO_TRUSTED_CODE to another folder"
            ) from error

    def _link(self, key: str, sha256: str) -> str:
        link = self.folder / f"{key}.key"
        try:
            link.symlink_to(f"{sha256}.zip")
        except FileExistsError:
            if other := self.find(key):
                return other
            link.unlink(missing_ok=True)
            link.symlink_to(f"{sha256}.zip")
        return sha256


def _format_error(error: BaseException) -> str:
    """Returns the traceback of the user's exception, from the user's first line on."""
    if isinstance(error, StepError):
        return str(error)
    report = traceback.TracebackException.from_exception(error)
    frames = [frame for frame in report.stack if not frame.filename.startswith("<frozen ")]
    first = next((index for index, frame in enumerate(frames) if sources.is_own(frame.filename)), len(frames))
    report.stack = traceback.StackSummary.from_list(frames[first:])
    return "".join(report.format()).rstrip()


def pack_alone(request: Request) -> messages.PackedCode:
    """Packs a step that's given by its name, in a process that does nothing else."""
    os.environ[bundle.IS_LOADING_VARIABLE] = "1"
    sys.argv[:] = [request.step.rpartition(":")[0]]
    torch.manual_seed(0)  # a metric's random weights must be the same each time
    random.seed(0)
    with contextlib.suppress(ImportError):
        import numpy

        numpy.random.seed(0)

    imported: list[str] = []

    def read(path: str) -> bytes | None:
        """Reads own files anew, because Python's cache misses an edit within the same second."""
        if not _is_source(path):
            return None
        imported.append(os.path.abspath(path))
        return pathlib.Path(path).read_bytes()

    sources.replace_texts(read)
    try:
        packed = pack(request, imported)
    except (Exception, SystemExit) as error:
        return {"value": None, "error": _format_error(error)}
    return {"value": packed.value, "error": None}
