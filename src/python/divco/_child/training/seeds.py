"""The only seeding of a trial. It ends with the setup; from then on, generators are state like any other."""

import contextlib
import functools
import os
import random
import sys
import traceback
import weakref
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import numpy
import torch

from divco._child.process.generators import GLOBAL, Generators
from divco._core import messages, tensors
from divco._state import object_graph

_SEEDING_FUNCTIONS = [
    (random, "seed", ["random"]),
    (numpy.random, "seed", ["numpy"]),
    (torch, "manual_seed", ["torch", "cuda"]),
    (torch.random, "manual_seed", ["torch", "cuda"]),
    (torch.cuda, "manual_seed", ["cuda"]),
    (torch.cuda, "manual_seed_all", ["cuda"]),
]
"""Each with the paths of the generators that it seeds."""


def seed_globals(seed: int) -> None:
    """Does what the first lines of a script do."""
    random.seed(seed)
    numpy.random.seed(seed % 2**32)
    torch.manual_seed(seed)


class SetupSeeds:
    """Notes how the setup seeds its generators, and gives a seed to those that need one afterwards.

    Attributes:
        places: For each global generator that the setup has seeded, the user's line that has done so last.
    """

    def __init__(self, seed: int):
        self.places: dict[str, str] = {}
        self._seed = seed
        self._unseeded: weakref.WeakSet[random.Random] = weakref.WeakSet()
        self._entropies: set[int] = set()

    @contextlib.contextmanager
    def watching(self) -> Iterator[None]:
        """Seeds the global generators, and surrounds the setup."""
        seed_globals(self._seed)
        os.environ.pop(
            "PL_GLOBAL_SEED", None
        )  # Lightning would return to the seed of a caller that only some workers have
        with contextlib.ExitStack() as stack:
            for owner, name, paths in _SEEDING_FUNCTIONS:
                stack.enter_context(mock.patch.object(owner, name, self._note_calls(getattr(owner, name), paths)))
            stack.enter_context(self._noting_unseeded())
            yield

    def describe_own_seed(self, device: str) -> messages.OwnSeed | None:
        """Call it at the end of the setup. Returns None unless that has seeded PyTorch itself."""
        if "torch" not in self.places:
            return None
        states = Generators.find(device=device).select(["torch", "cuda"]).read()
        return {"place": self.places["torch"], "generator": tensors.combine(state.hex() for state in states.values())}

    def seed_unseeded(self, generators: Generators, shard: int) -> None:
        """Seeds the generators that have taken their seeds from the operating system, as `random.Random()` does."""
        paths = [path for path, one in generators.by_path.items() if path not in GLOBAL and self._lacks_seed(one)]
        generators.select(paths).seed(self._seed, shard)

    def separate(self, generators: Generators, shard: int, is_for_torchrun: bool) -> None:
        """Gives a shard global numbers of its own, which still follow from the seeds so far.

        A script for torchrun keeps what it has seeded itself. Its other generators would differ in each process.
        """
        paths = [path for path in GLOBAL if not (is_for_torchrun and path in self.places)]
        for path, state in generators.select(paths).read().items():
            generators.select([path]).seed(state, shard)

    def _note_calls(self, function: Callable[..., Any], paths: list[str]) -> Callable[..., Any]:
        @functools.wraps(function)
        def seed_and_note(*arguments: Any, **keywords: Any) -> Any:
            self.places |= dict.fromkeys(paths, _locate_user())
            return function(*arguments, **keywords)

        return seed_and_note

    @contextlib.contextmanager
    def _noting_unseeded(self) -> Iterator[None]:
        seed = random.Random.seed
        setstate = random.Random.setstate

        def seed_and_note(generator: random.Random, a: Any = None, version: int = 2) -> None:
            seed(generator, a, version)
            if a is None:
                self._unseeded.add(generator)
            else:
                self._unseeded.discard(generator)

        def setstate_and_note(generator: random.Random, state: Any) -> None:
            """A copy or a pickle first creates a generator without a seed."""
            setstate(generator, state)
            self._unseeded.discard(generator)

        def draw_entropy(bits: int) -> int:
            entropy = random.SystemRandom().getrandbits(bits)
            if sys._getframe(1).f_globals.get("__name__") != "numpy.random._pickle":
                self._entropies.add(entropy)
            return entropy

        with (
            mock.patch.multiple(random.Random, seed=seed_and_note, setstate=setstate_and_note),
            mock.patch.object(numpy.random.bit_generator, "randbits", draw_entropy),
        ):
            yield

    def _lacks_seed(self, generator: Any) -> bool:
        if isinstance(generator, (random.Random, torch.Generator)):
            return generator in self._unseeded
        entropy = getattr(generator._bit_generator._seed_seq, "entropy", None)
        return type(entropy) is int and entropy in self._entropies


def _locate_user() -> str:
    """Returns the innermost running line of the user's own code. Empty if only libraries run."""
    for frame, line in traceback.walk_stack(sys._getframe()):
        if object_graph.is_own_file(frame.f_code.co_filename):
            return f"{os.path.basename(frame.f_code.co_filename)}:{line}"
    return ""
