"""The state that a step leaves on the module beside its values: gradients, `requires_grad` and modes."""

from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.parallel import DistributedDataParallel

from divco._child.patches.fsdp import Units
from divco._core import cuda_graphs, split
from divco._core.compiled import name_layers
from divco._state import object_graph

GRADIENTS = "gradients"
"""The start of the names of pending gradients in checkpoints."""


class Leftovers:
    """Create it when the step is constructed. Flags and modes are stored only where they have changed since."""

    def __init__(self, module: nn.Module, parameters: Mapping[str, Tensor], units: Units):
        self._weights = [(name, weight, weight.requires_grad) for name, weight in parameters.items()]
        self._layers = [(path, layer, layer.training) for path, layer in name_layers(module).items()]
        self.wrappers = find_wrappers(module)
        """Each remembers whether its next call broadcasts the buffers."""

        self._flags = [(key, owner, name, getattr(owner, name)) for key, (owner, name) in units.flags.items()]
        self.unsynced: set[str] = set()
        """The weights that backward passes have reached under `no_sync`, since the last mean."""

    def capture(self) -> dict[str, dict[str, Any]]:
        """Returns the leftovers by their kinds, with the live gradients.

        Nothing shows whether a later step adds to a gradient or clears it, so all of them count.
        """
        self.rescue_gradients()
        flags = {key: getattr(owner, name) for key, owner, name, first in self._flags if getattr(owner, name) != first}
        return {
            GRADIENTS: {
                name: _pack(weight.grad, weight) for name, weight, _ in self._weights if weight.grad is not None
            },
            "unsynced": dict.fromkeys(sorted(self.unsynced), True),
            "broadcasts": {path: one.require_forward_param_sync for path, one in self.wrappers.items()},
            "requires_grad": {
                name: not first for name, weight, first in self._weights if weight.requires_grad != first
            },
            "training": {path: not first for path, layer, first in self._layers if layer.training != first},
            **({"fsdp": flags} if flags else {}),
        }

    def rescue_gradients(self) -> None:
        """Keeps the next run of a CUDA graph from destroying the gradients."""
        cuda_graphs.rescue_gradients(weight for _, weight, _ in self._weights)

    def install(self, captured: Mapping[str, Mapping[str, Any]]) -> None:
        """Reverses `capture`."""
        self.unsynced = set(captured.get("unsynced", ()))
        for path, wrapper in self.wrappers.items():
            wrapper.require_forward_param_sync = bool(captured.get("broadcasts", {}).get(path, True))
        for name, weight, first in self._weights:
            weight.grad = _unpack(captured[GRADIENTS].get(name), weight)
            weight.requires_grad_(captured["requires_grad"].get(name, first))
        for path, layer, first in self._layers:
            mode = bool(captured["training"].get(path, first))
            if layer.training != mode:
                layer.training = mode
        for key, owner, name, flag in self._flags:
            setattr(owner, name, captured.get("fsdp", {}).get(key, flag))


def find_wrappers(module: nn.Module) -> dict[str, DistributedDataParallel]:
    """Returns the wrappers of DDP that a step reaches, by their paths."""
    reached = object_graph.walk({"": module})
    return {path: one for path, one in reached if issubclass(type(one), DistributedDataParallel)}


def _pack(gradient: Tensor, weight: Tensor) -> Any:
    if gradient.is_sparse:
        return [gradient._indices(), gradient._values(), gradient.is_coalesced()]
    return split.take_part(gradient, weight)


def _unpack(packed: Tensor | list[Any] | None, weight: Tensor) -> Any:
    if not isinstance(packed, list):
        return split.split_like(packed, weight)
    indices, values, is_coalesced = packed
    return torch.sparse_coo_tensor(
        indices, values, weight.shape, device=values.device, check_invariants=True, is_coalesced=is_coalesced
    )
