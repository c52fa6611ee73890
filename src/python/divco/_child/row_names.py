"""Finds the names that users know for the rows of their Dataset, such as files."""

import bisect
import os
from collections.abc import Mapping, Sequence
from typing import Any

from torch.utils.data import ConcatDataset, Subset

_FIELDS = ("path", "file", "filename", "file_name", "name", "id")
_LISTS = ("path", "file", "name", "samples", "imgs", "images", "clips")
_LONGEST = 120


def find_listed_name(dataset: Any, index: int) -> str | None:
    """Returns a row's name if the Dataset has a list of them, as torchvision's ImageFolder does. Reads no row."""
    if isinstance(dataset, Subset):
        return find_listed_name(dataset.dataset, int(dataset.indices[index]))
    if isinstance(dataset, ConcatDataset):
        part = bisect.bisect_right(dataset.cumulative_sizes, index)
        start = dataset.cumulative_sizes[part - 1] if part else 0
        return find_listed_name(dataset.datasets[part], index - start)

    attributes = getattr(dataset, "__dict__", {})
    for word in _LISTS:
        for key, entries in attributes.items():
            if word in key.lower() and isinstance(entries, (list, tuple)) and len(entries) == len(dataset):
                entry = entries[index]
                first = entry[0] if isinstance(entry, (list, tuple)) and entry else entry
                if isinstance(first, (str, os.PathLike)):
                    return _shorten(first, attributes.get("root"))
    return None


def find_batch_names(batch: Mapping[str, Any], rows: int) -> list[str] | None:
    """Returns the names of a batch's rows, if the rows have a text such as "path" or "name"."""
    for field in _FIELDS:
        for key, texts in batch.items():
            is_named = str(key).lower().rstrip("s").endswith(field)
            is_list = isinstance(texts, Sequence) and not isinstance(texts, str) and len(texts) == rows
            if is_named and is_list and all(isinstance(text, (str, os.PathLike)) for text in texts):
                return [_shorten(text, root=None) for text in texts]
    return None


def _shorten(name: str | os.PathLike[str], root: object) -> str:
    """Keeps the end of a path, below the Dataset's folder."""
    text = os.fspath(name)
    if isinstance(root, (str, os.PathLike)):
        text = text.removeprefix(os.path.join(root, ""))
    return text if len(text) <= _LONGEST else f"...{text[-_LONGEST:]}"
