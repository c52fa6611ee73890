"""All that divco knows about the streams of Hugging Face. It never imports that package.

`take` and `skip` split a stream by its order, often into a validation set and a training set. With another order below
them, the training would see examples of the validation.
"""

from divco._state import object_graph

_SUBSETS = ("SkipExamplesIterable", "TakeExamplesIterable")


def has_fixed_order(stream: object) -> bool:
    """Returns True if an epoch or a worker's number would change which examples `take` and `skip` keep."""
    if not _is_of_package(stream):
        return False
    reached = object_graph.walk({"stream": stream})
    return any(type(value).__name__ in _SUBSETS and _is_of_package(value) for _, value in reached)


def _is_of_package(value: object) -> bool:
    return str(type(value).__module__).startswith("datasets.")
