"""Finds the random generators of a process, and reads and writes their states."""

import contextlib
import hashlib
import json
import math
import random
import struct
import sys
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import numpy
import torch

from divco._core.placement import get_own_gpu
from divco._state import object_graph, objects

States = dict[str, bytes]
"""The states of generators, by their paths."""

GLOBAL = ("random", "torch", "numpy", "cuda")
"""The paths of the global generators."""

_SKIPPED_PACKAGES = sys.stdlib_module_names | {"divco", "mpmath", "networkx", "sympy", "torch"}
"""PyTorch has only its default generators, and we have none. Reading these would copy 30 MB of the fork server."""

_TWISTER = struct.Struct("<625Id")
"""Python's Mersenne Twister, and the second result of its latest `gauss`. That is a NaN once it has been used."""


class Generators:
    """Some generators, by paths that are the same in all processes of a trial."""

    def __init__(self, by_path: Mapping[str, Any]):
        self.by_path = dict(by_path)

    @staticmethod
    def find(roots: Mapping[str, object] | None = None, device: str = "cpu") -> "Generators":
        """Returns the global generators. With roots, it adds those that they reach, and those of imported modules."""
        found = [("random", random._inst), ("torch", torch.default_generator), ("numpy", numpy.random.mtrand._rand)]
        if device == "cuda":
            torch.cuda.init()
            found.append(("cuda", torch.cuda.default_generators[get_own_gpu()]))
        if roots is not None:
            found += [*_select(object_graph.walk(roots)), *_search_modules()]
        return Generators({}).extend(found, device)

    def extend(self, candidates: Iterable[tuple[str, object]], device: str = "cpu") -> "Generators":
        """Returns these generators and those among the candidates, without any of another GPU or kind of device."""
        by_path: dict[str, Any] = {}
        for path, generator in [*self.by_path.items(), *_select(candidates)]:
            is_usable = not isinstance(generator, torch.Generator) or generator.device.type in ("cpu", device)
            if is_usable and not any(generator is known for known in by_path.values()):
                by_path[f"{path} {len(by_path)}" if path in by_path else path] = generator
        return Generators(by_path)

    def select(self, paths: Iterable[str]) -> "Generators":
        return Generators({path: self.by_path[path] for path in paths if path in self.by_path})

    def read(self) -> States:
        return {path: _read(generator) for path, generator in self.by_path.items()}

    def write(self, states: States) -> None:
        """Skips unknown paths, because a library's generator only exists in a process that has imported it."""
        for path, state in states.items():
            if path in self.by_path:
                _write(self.by_path[path], state)

    def seed(self, *address: object) -> None:
        """Gives each generator numbers of its own, which depend only on its path and on some numbers and texts."""
        for path, generator in self.by_path.items():
            digest = hashlib.blake2b(repr((path, address)).encode(), digest_size=8).digest()
            _seed(generator, int.from_bytes(digest, "little"))

    @contextlib.contextmanager
    def preserving(self) -> Iterator[None]:
        """Undoes all that a block draws."""
        states = self.read()
        try:
            yield
        finally:
            self.write(states)


def _select(reached: Iterable[tuple[str, object]]) -> list[tuple[str, Any]]:
    generators = [(path, value) for path, value in reached if issubclass(type(value), objects.GENERATORS)]
    return [(path, value) for path, value in generators if type(value) is not random.SystemRandom]


def _search_modules() -> list[tuple[str, Any]]:
    found = []
    for name in sorted(name for name in list(sys.modules) if name.partition(".")[0] not in _SKIPPED_PACKAGES):
        module = sys.modules.get(name)
        if type(module) is type(sys):
            found += [(f"{name}.{key}", value) for key, value in _select(list(vars(module).items()))]
    return found


def _read(generator: Any) -> bytes:
    if isinstance(generator, torch.Generator):
        return generator.get_state().numpy().tobytes()
    if isinstance(generator, random.Random):
        _, words, gauss = random.Random.getstate(generator)
        return _TWISTER.pack(*words, math.nan if gauss is None else gauss)
    return json.dumps(objects.read_generator(generator), default=_encode_array).encode()


def _write(generator: Any, state: bytes) -> None:
    if isinstance(generator, torch.Generator):
        # A trial that has moved between a GPU and a CPU has the state of another kind of generator.
        if len(state) == generator.get_state().numel():
            generator.set_state(torch.frombuffer(bytearray(state), dtype=torch.uint8))
    elif isinstance(generator, random.Random):
        values = _TWISTER.unpack(state)
        gauss = None if math.isnan(values[-1]) else values[-1]
        random.Random.setstate(generator, (random.Random.VERSION, values[:-1], gauss))
    else:
        objects.write_generator(generator, json.loads(state, object_hook=_decode_array))


def _encode_array(array: Any) -> dict[str, str]:
    return {"array": array.tobytes().hex(), "dtype": array.dtype.str}


def _decode_array(node: dict[str, Any]) -> object:
    return numpy.frombuffer(bytes.fromhex(node["array"]), node["dtype"]) if "array" in node else node


def _seed(generator: Any, seed: int) -> None:
    if isinstance(generator, torch.Generator):
        generator.manual_seed(seed)
    elif isinstance(generator, random.Random):
        generator.seed(seed)
    elif isinstance(generator, numpy.random.RandomState):
        generator.seed(seed % 2**32)
    else:
        generator.bit_generator.state = type(generator.bit_generator)(seed).state
