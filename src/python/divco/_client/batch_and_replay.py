"""The results of `Trial.batch` and `Trial.replay`."""

from __future__ import annotations

import dataclasses
import io
from typing import TYPE_CHECKING, Any

from divco._program import Json

if TYPE_CHECKING:
    from torch.nn import Module


@dataclasses.dataclass(frozen=True)
class Batch:
    """The examples of one step, on the CPU. `batch["image"]` has the values of all shards, in the order of `names`.

    Attributes:
        step: The step's number, counted from 1.
        names: Each example's file, its number in the data, or both. The examples of two domains are joined by " + ".
        shards: The batch of each shard, in the form in which the loop got it. A built-in task has one dictionary
            with all its examples.
        approximation: Why these may not be the step's examples. None if nothing is known to have changed.
    """

    step: int
    names: list[str]
    shards: list[Any] = dataclasses.field(repr=False)
    approximation: str | None = None

    def keys(self) -> list[str]:
        """Returns the names of the values, such as image and label. The parts of a pair have such names too."""
        return list(_name_values(self.shards[0]))

    def __getitem__(self, name: str) -> Any:
        """Joins the shards' tensors or lists. Raises ValueError for other values, and for rows of unequal shapes."""
        import torch

        parts = [_name_values(shard)[name] for shard in self.shards]
        if len(parts) == 1:
            return parts[0]
        if all(isinstance(part, (list, tuple)) for part in parts):
            return [value for part in parts for value in part]
        if all(isinstance(part, torch.Tensor) and part.dim() for part in parts):
            if len({part.shape[1:] for part in parts}) == 1:
                return torch.cat(parts)
        raise ValueError(f"the shards' values of {name} can't be joined; read them from batch.shards[0] and so on")


@dataclasses.dataclass(frozen=True)
class Replay:
    """A step that has run again in this process.

    Attributes:
        step: The step's number, counted from 1.
        module: Your loop, with the weights after it.
        losses: The values that the replayed shard has returned, by their names. A single one is called "loss".
        is_exact: True if the state after the step has the bits that the trial had.
        difference: Why it doesn't, or why nobody can tell. None if `is_exact`.
    """

    step: int
    module: Module = dataclasses.field(repr=False)
    losses: dict[str, float]
    is_exact: bool
    difference: str | None


def _name_values(batch: Any) -> dict[str, Any]:
    from divco._core.batch import drop_form, name_values

    return drop_form(name_values(batch))


def read_batch(step: int, written: Json) -> Batch:
    """Reads the result of `divco batch`."""
    import torch

    from divco._core import messages, tensors
    from divco._core.batch import create_batch

    entries: list[list[messages.TensorEntry]] | None = written["shards"]
    with open(written["file"], "rb") as file:
        if entries is None:
            named = []
            while length := int.from_bytes(file.read(8), "little"):
                # The user's own Dataset has made these objects.
                named.append(torch.load(io.BytesIO(file.read(length)), "cpu", weights_only=False))
        else:
            named = [{one["name"]: tensors.read(file.fileno(), one) for one in shard} for shard in entries]
    shards = [create_batch(values) for values in named]
    return Batch(step, written["names"], shards, written["approximation"])
