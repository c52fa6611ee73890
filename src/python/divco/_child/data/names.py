"""Names the examples of a batch for messages and for `Trial.batch`."""

from collections.abc import Sequence
from typing import Any

from divco._child.data import whole_batches
from divco._child.data.examples import Reader
from divco._child.data.passes import Item
from divco._child.data.source import Source
from divco._core.batch import name_values
from divco._core.row_names import find_batch_names


def name_examples(source: Source, item: Item, number: int) -> list[str]:
    """Returns texts such as "example 29 (cat/7.png)", or "example 3 of batch 17" for one that has no index.

    Args:
        number: That of the batch, through all steps and shards. A batch that shows no examples has one text.
    """
    named = name_values(item.batch)
    if source.is_indexed:
        places = Reader(source.loader).name(item.indexes)
        if any(place.endswith(")") and " (" in place for place in places):
            return places
    elif count := whole_batches.count_rows(named):
        places = [f"example {place} of batch {number}" for place in range(count)]
    else:
        return [f"batch {number}"]
    return _add_names(places, named)


def _add_names(places: Sequence[str], named: dict[str, Any]) -> list[str]:
    texts = {"name": named["__key__"]} if "__key__" in named else named  # WebDataset's name for an example
    names = find_batch_names(texts, len(places))
    return [f"{place} ({name})" for place, name in zip(places, names)] if names else list(places)
