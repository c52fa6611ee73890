"""Creates a user's module, and reads what its attributes declare."""

import dataclasses
import importlib.metadata
import inspect
import platform
import sys
from collections.abc import Iterator
from typing import Any

from torch import nn

from divco._bundle import bundle, digests
from divco._child.process import user_warnings
from divco._child.process.backend_flags import Switches
from divco._child.training import distributions
from divco._child.training.exchange import process_group
from divco._child.training.exchange.collectives import Collectives
from divco._child.training.training_setup import TrainingSetup
from divco._core import messages
from divco._core.arguments import decode_all
from divco._core.compiled import unwrap
from divco._core.errors import (
    MissingError,
    StepError,
    explain_lack,
    format_traceback,
    summarize,
)
from divco._core.placement import Redirection
from divco._lightning.step import Length, LightningStep, adapt
from divco._script.calls import read_field
from divco._script.loop import VALIDATION_LOADERS_ERROR
from divco._script.variables import select_own_data
from divco._state import object_graph, objects
from divco.data import Data


@dataclasses.dataclass(frozen=True)
class Constructor:
    """All that a trial has constructed its step with.

    Attributes:
        refusals: The reasons why the step would train something else than its script. Valid after `create_module`.
    """

    source: bundle.Bundle
    arguments: dict[str, Any]
    device: messages.ChildDevice
    switches: Switches
    redirection: Redirection
    length: Length
    refusals: list[str] = dataclasses.field(default_factory=list)

    def create_module(self, group: Collectives) -> nn.Module:
        """Imports and constructs the user's module.

        Args:
            group: The process runs as one of its ranks.
        """
        setup = TrainingSetup()

        def prepare(target: object) -> None:
            setup.target = target
            self.switches.enforce()
            process_group.install(group, self.redirection.device)

        process_group.launch(group, self.redirection.device)
        with self.redirection.applying(), process_group.awaiting_request(), setup.refusing(self.source.name):
            module = _unwrap_step(self.source.create(self.arguments, self.redirection.device, prepare))
            bundle.refuse_plain_module(module, self.source.name)
            module = adapt(module, self.source.fit, self.source.data, self.length, self.device)
        self.refusals.extend([*self.source.list_refusals(), *self._compare_length(setup.target)])
        return module

    def load_data(self, module: nn.Module) -> Any:
        """Returns the data that divco.run has got, or else the step's own."""
        if self.source.data is not None and not isinstance(module, LightningStep):
            _check_given_data(module, self.source.data)
            return self.source.data
        with self.redirection.applying():
            return _load_data(module, self.source)

    def start(self, module: nn.Module) -> None:
        """Lets Lightning complete its module, once the device has started. Any other step is complete already."""
        if isinstance(module, LightningStep):
            with self.redirection.applying(), self.source.watch():
                module.configure()
            with self.redirection.applying(), self.source.watch(is_data=True):
                module.start()
            if module.validates:
                own = select_own_data(module.list_validation_loaders(), [module.trainer.train_dataloader])
                vars(module)[objects.VALIDATION_LOADERS] = own

    def describe(self) -> list[str]:
        """Returns lines about the switches and the GPUs that the user's code has chosen."""
        lines = self.switches.describe()
        if self.redirection.is_needed:
            lines.append(
                f"each GPU that the code names stands for the worker's {'GPU' if self.device == 'cuda' else 'CPU'}; "
                "that slows each call of PyTorch, so prefer the device of a weight or of the batch"
            )
        return lines

    def _compare_length(self, called: Any) -> Iterator[str]:
        """A script's schedule usually follows its own option for the length of the training."""
        for name, length in dataclasses.asdict(self.length).items():
            own = read_field(called, name) or self._read_keyword(called, name)
            if length is not None and type(own) is int and own > 0 and own != length:
                yield (
                    f"trial.{name}: is {length}, but the script's own argument {name} is {own}, so a schedule that "
                    f"follows it would have another length; give both one value, as in divco.run({name}=args.{name}) "
                    f'or arguments={{"{name}": {length}}}. If yours means something else, rename it'
                )

    def _read_keyword(self, called: Any, name: str) -> object:
        """A user who sets both `steps` knows of both, and may mean those of a diffusion."""
        if name not in bundle.list_arguments(called):
            return None
        if name in self.arguments:
            return decode_all(self.arguments)[name] if name == "epochs" else None
        return inspect.signature(called).parameters[name].default


def _unwrap_step(module: nn.Module) -> nn.Module:
    """Returns the step, without a wrapper of torch.compile."""
    if unwrap(module) is not module:
        user_warnings.add(
            "gains nothing from torch.compile around the whole module, because its methods never call that wrapper; "
            "compile its networks instead"
        )
    return unwrap(module)


def _check_given_data(loop: nn.Module, data: object) -> None:
    if hasattr(loop, "load_data"):
        raise StepError(
            "both divco.Loop and divco.run have data, but a loop trains on only one; "
            "remove data= from divco.run, or write divco.Loop(train_step)"
        )
    if isinstance(data, Data) and data.validation is not None:
        raise StepError(VALIDATION_LOADERS_ERROR)


def _load_data(module: nn.Module, source: bundle.Bundle) -> Any:
    load_data = getattr(module, "load_data", None)
    if load_data is None:
        raise StepError(
            "the loop has no data; write divco.Loop(train_step, loader), "
            "or give divco.run a DataLoader or a Dataset as data="
        )

    try:
        with source.watch(is_data=True):
            return load_data()
    except (StepError, MemoryError):
        raise
    except Exception as error:
        # Libraries report missing data in many ways, such as torchvision with a RuntimeError.
        message = f"loading the data has failed with {summarize(error)}\n{format_traceback(error)}"
        raise explain_lack(error) or MissingError(message, error) from error


def list_versions(*roots: object) -> dict[str, str]:
    """Returns the versions of Python, PyTorch, and the libraries whose objects the step and its data have."""
    modules = {type(value).__module__ for _, value in object_graph.walk({"": roots})}
    packages = {str(module).partition(".")[0] for module in modules} | {"torch", "numpy"}
    versions = {"python": platform.python_version()}
    for name in sorted(packages - sys.stdlib_module_names - {"divco"}):
        if version := getattr(sys.modules.get(name), "__version__", None):
            versions[name] = str(version)
    return versions


def list_libraries(versions: dict[str, str], own_imports: list[str]) -> dict[str, str]:
    """Adds all other imported libraries to the result of `list_versions`, the user's own imports first."""
    libraries = dict(versions)
    hashed = digests.hash_libraries(set(own_imports) - {"divco", "numpy", "torch"})
    for name, digest in hashed.items():
        libraries[name] = f"{_read_version(name) or _find_installed_version(name)}#{digest[:8]}"
    for name in sorted(sys.modules.keys() - sys.stdlib_module_names - {"divco"}):
        if name.isidentifier() and (version := _read_version(name)):
            libraries.setdefault(name, version)
    for name, installed in distributions.find_versions().items():
        if name not in {*hashed, "python", "numpy", "torch"}:
            libraries[name] = _combine_versions(libraries.get(name, installed), installed)
    return libraries


def _combine_versions(stated: str, installed: str) -> str:
    """Keeps both if they differ, because `__version__` may be stale, and so may the metadata."""
    return stated if installed in (stated, stated.partition("+")[0]) else f"{installed} (__version__ {stated})"


def _read_version(name: str) -> str | None:
    """Unlike `getattr`, this neither warns nor imports a lazy module."""
    version = inspect.getattr_static(sys.modules.get(name), "__version__", None)
    return str(version) if isinstance(version, str) else None


def _find_installed_version(name: str) -> str:
    try:
        return importlib.metadata.version(name)
    except importlib.metadata.PackageNotFoundError:
        return "unknown"
