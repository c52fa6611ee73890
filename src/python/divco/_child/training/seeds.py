"""Random numbers that depend on where they are used, and never on what a process has drawn before."""

import contextlib
import hashlib
import pickle
import random
import sys
import weakref
from collections.abc import Callable, Collection, Iterator, Mapping
from typing import Any
from unittest import mock

import numpy
import torch

from divco._core.placement import get_own_gpu
from divco._state import object_graph, objects

_UNSEEDED_PACKAGES = sys.stdlib_module_names | {"networkx", "sympy", "torch"}
"""PyTorch has only its default generators. Reading all its variables would copy 30 MB of the fork server's memory."""

_unseeded: weakref.WeakSet[object] = weakref.WeakSet()
_entropies: set[int] = set()


class Generators:
    """The global generators, those at the top of imported modules, and those that some roots reach.

    Each one's path selects its stream, so two generators never draw the same numbers.
    """

    def __init__(
        self,
        roots: Mapping[str, object] | None = None,
        device: str = "cpu",
        equal: Collection[object] = (),
    ):
        """All shards get the same numbers from the generators in `equal`."""
        found = [("random", random._inst), ("torch", torch.default_generator), ("numpy", numpy.random.mtrand._rand)]
        if device == "cuda":
            torch.cuda.init()
            found.append(("cuda", torch.cuda.default_generators[get_own_gpu()]))
        reached = [(path, value) for path, value in object_graph.walk(roots or {}) if _is_generator(value)]
        self._own = {id(value) for _, value in reached} - {id(value) for _, value in found}
        self._chosen = self._own - {id(value) for _, value in reached if _lacks_seed(value)}
        self._equal = set(map(id, equal))
        if roots is not None:
            found += reached + _search_modules()

        self.by_path: dict[str, Any] = {}
        for path, generator in found:
            if isinstance(generator, torch.Generator) and generator.device.type not in ("cpu", device):
                continue  # a loader can't call CUDA
            if not any(generator is known for known in self.by_path.values()):
                is_taken = path in self.by_path
                self.by_path[f"{path} {len(self.by_path)}" if is_taken else path] = generator
        self._seeders = [(repr(path), id(one), _choose_seeder(one)) for path, one in self.by_path.items()]

    def seed(self, *address: object) -> None:
        """Seeds all generators. The address consists of numbers and texts, such as a seed, a step and a shard."""
        text = repr(address)
        for path, _, seed in self._seeders:
            seed(_derive_seed(path, text))

    def seed_except_chosen(self, *address: object) -> None:
        """Like `seed`, but leaves out each generator that the roots reach, and whose seed the user has chosen."""
        text = repr(address)
        for path, key, seed in self._seeders:
            if key not in self._chosen:
                seed(_derive_seed(path, text))

    def seed_step(self, seed: int, step: int, shard: int) -> None:
        """Seeds all generators for a shard's part of a step. Any change to these texts changes all trained weights."""
        self._seed_shard((seed, step, "iteration"), shard)

    def seed_validation(self, shard: int) -> None:
        """Seeds all generators for a shard's validation. All validations of all trials get the same numbers."""
        self._seed_shard(("validation",), shard)

    def _seed_shard(self, address: tuple[object, ...], shard: int) -> None:
        own = repr((*address, shard))
        first = repr((*address, 0))
        for path, key, seed_one in self._seeders:
            seed_one(_derive_seed(path, first if key in self._equal else own))

    def get_states(self) -> dict[str, Any]:
        """Returns a copy of each generator's state, by its path."""
        return {path: objects.read_generator(generator) for path, generator in self.by_path.items()}

    def set_states(self, states: Mapping[str, Any]) -> None:
        for path, state in states.items():
            objects.write_generator(self.by_path[path], state)

    def hash_own(self) -> dict[str, str]:
        """Returns a checksum of the state of each generator that the roots reach, except for the global ones."""
        states = {path: objects.read_generator(one) for path, one in self.by_path.items() if id(one) in self._own}
        return {path: hashlib.sha256(pickle.dumps(state)).hexdigest() for path, state in states.items()}


@contextlib.contextmanager
def noting_unseeded() -> Iterator[None]:
    """Notes the generators that take their seeds from the operating system, as `random.Random()` does."""
    seed = random.Random.seed
    setstate = random.Random.setstate

    def seed_and_note(generator: random.Random, a: Any = None, version: int = 2) -> None:
        seed(generator, a, version)
        if a is None:
            _unseeded.add(generator)
        else:
            _unseeded.discard(generator)

    def setstate_and_note(generator: random.Random, state: Any) -> None:
        """A copy or a pickle first creates a generator without a seed."""
        setstate(generator, state)
        _unseeded.discard(generator)

    def draw_entropy(bits: int) -> int:
        entropy = random.SystemRandom().getrandbits(bits)
        if sys._getframe(1).f_globals.get("__name__") != "numpy.random._pickle":
            _entropies.add(entropy)
        return entropy

    with contextlib.ExitStack() as stack:
        stack.enter_context(mock.patch.multiple(random.Random, seed=seed_and_note, setstate=setstate_and_note))
        stack.enter_context(mock.patch.object(numpy.random.bit_generator, "randbits", draw_entropy))
        yield


def _lacks_seed(generator: Any) -> bool:
    if isinstance(generator, (random.Random, torch.Generator)):
        return generator in _unseeded
    entropy = getattr(generator._bit_generator._seed_seq, "entropy", None)
    return type(entropy) is int and entropy in _entropies


def seed_construction(seed: int) -> None:
    Generators().seed(seed, "construction")
    torch.cuda.manual_seed_all(seed)  # takes effect when CUDA starts


def seed_data() -> None:
    """All trials get the same data, even if load_data splits them at random."""
    Generators().seed("data")
    torch.cuda.manual_seed_all(torch.initial_seed())


def _derive_seed(path: str, address: str) -> int:
    digest = hashlib.blake2b(f"({path}, {address})".encode(), digest_size=8).digest()
    return int.from_bytes(digest, "little")


def _is_generator(value: object) -> bool:
    return issubclass(type(value), objects.GENERATORS) and type(value) is not random.SystemRandom


def _search_modules() -> list[tuple[str, object]]:
    found = []
    for name, module in sorted(sys.modules.items()):
        if name.partition(".")[0] not in _UNSEEDED_PACKAGES and type(module) is type(sys):
            found += [(f"{name}.{key}", value) for key, value in list(vars(module).items()) if _is_generator(value)]
    return found


def _choose_seeder(generator: Any) -> Callable[[int], object]:
    if isinstance(generator, torch.Generator):
        return generator.manual_seed
    if isinstance(generator, random.Random):
        return generator.seed
    if isinstance(generator, numpy.random.RandomState):
        return lambda seed: generator.seed(seed % 2**32)
    bits = generator.bit_generator
    return lambda seed: setattr(bits, "state", type(bits)(seed).state)
