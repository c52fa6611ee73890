"""All that divco knows about the streams of Hugging Face. It never imports that package.

`take` and `skip` split a stream by its order, often into a validation set and a training set. With another order below
them, the training would see examples of the validation.
"""

from divco._state import object_graph

_SUBSETS = ("SkipExamplesIterable", "TakeExamplesIterable")


def list_fixed_generators(stream: object) -> list[object]:
    """Returns the generators that decide which examples `take` and `skip` keep."""
    below = object_graph.walk({"subsets": _list_subsets(stream)})
    return [value for _, value in below if issubclass(type(value), object_graph.GENERATORS)]


def has_fixed_order(stream: object) -> bool:
    """Returns True if an epoch or a worker's number would change which examples `take` and `skip` keep."""
    return _is_of_package(stream) and bool(_list_subsets(stream))


def _list_subsets(stream: object) -> list[object]:
    reached = object_graph.walk({"stream": stream})
    return [value for _, value in reached if type(value).__name__ in _SUBSETS and _is_of_package(value)]


def _is_of_package(value: object) -> bool:
    return str(type(value).__module__).startswith("datasets.")
