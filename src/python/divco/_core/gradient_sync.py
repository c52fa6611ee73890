"""The switch with which a loop keeps its gradients from being averaged."""

import contextlib
from collections.abc import Iterator

is_on = True
"""False inside `no_sync`."""


@contextlib.contextmanager
def no_sync() -> Iterator[None]:
    """Leaves the gradients of a block's backward passes in their shard, like `DistributedDataParallel.no_sync`.

    The next pass outside such a block averages them too. With a DDP wrapper of your own, use that wrapper's method
    instead.
    """
    global is_on
    before = is_on
    is_on = False
    try:
        yield
    finally:
        is_on = before
