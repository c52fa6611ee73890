"""The tensors that an optimizer shares with the loop's variables, as after `best = optimizer.state_dict()`.

Both change together in the script, so they must also be one after a resume.
"""

from collections.abc import Callable, Mapping

from torch import Tensor

from divco._core import tensors
from divco._state.found import Saved
from divco._state.object_graph import find_view


def locate(own: Mapping[str, Tensor], found: Saved) -> dict[str, int]:
    """Returns the position among the found tensors for each of the optimizers' that is there too."""
    candidates = _list_tensors(found)
    if not candidates:
        return {}
    names = {view: name for name, tensor in own.items() if tensor.numel() and (view := find_view(tensor))}
    return {names[view]: position for position, view in enumerate(map(find_view, candidates)) if view in names}


def prefer(positions: Mapping[str, int], found: Saved, read: Callable[[str], Tensor]) -> Callable[[str], Tensor]:
    """Returns a function like `read`, which gives the found tensor wherever `locate` has seen one."""
    candidates = dict(enumerate(_list_tensors(found)))

    def read_shared(name: str) -> Tensor:
        stored = read(name)
        shared = candidates.get(positions.get(name, -1))
        if shared is None or shared.shape != stored.shape or shared.dtype != stored.dtype:
            return stored
        return shared if tensors.checksum(shared) == tensors.checksum(stored) else stored

    return read_shared


def _list_tensors(found: Saved) -> list[Tensor]:
    return [value for value in found.live if type(value) is Tensor]
