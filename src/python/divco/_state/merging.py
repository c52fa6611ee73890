"""Combines states that have changed separately. It works on fingerprints, whose trees show all values."""

from collections.abc import Callable, Iterator, Mapping
from typing import Any

from torch import Tensor

from divco._core import tensors
from divco._core.compiled import respell
from divco._state.captured import Captured, is_same_tree


class ConflictError(Exception):
    def __init__(self, path: str):
        self.path = path


def fingerprint(state: Captured) -> Captured:
    """Appends the shape and the checksum of each tensor to its name."""
    checksums = tensors.checksum_each(state.tensors)
    names = {name: f"{name} {list(tensor.shape)} {checksums[name]}" for name, tensor in state.tensors.items()}
    tree = {path: _rename(node, names.__getitem__) for path, node in state.tree.items()}
    return Captured(tree, {names[name]: tensor for name, tensor in state.tensors.items()})


def list_tensors(node: Any) -> Iterator[str]:
    if type(node) is dict:
        if "tensor" in node:
            yield node["tensor"]
        node = list(node.values())
    if type(node) is list:
        for part in node:
            if type(part) in (dict, list):
                yield from list_tensors(part)


def collect(tree: dict[str, Any], read: Callable[[str], Tensor]) -> Captured:
    """Returns the nodes of some paths with their tensors."""
    return Captured(tree, {name: read(name) for name in dict.fromkeys(list_tensors(list(tree.values())))})


def repeat_change(initial: Mapping[str, Any], old: Captured, new: Captured, other: Captured) -> Captured:
    """Returns `other` with the change from `old` to `new`. All arguments are fingerprints.

    Raises ConflictError if a changed part has another value in `other`, unless the change resets that part.
    """

    def merge(path: str, first: Any, before: Any, after: Any, own: Any) -> Any:
        if is_same_tree(before, after):
            return own
        if is_same_tree(before, own) or _is_blank(after, new.tensors) or _has_same_content(after, first):
            return after
        keys = _list_shared_keys(before, after, own)
        if keys is None:
            raise ConflictError(path)
        has_first = _list_shared_keys(first, after) is not None
        parts = after.copy()
        for key in keys:
            inner = path + key if str(key).startswith(".") else path
            parts[key] = merge(inner, first[key] if has_first else None, before[key], after[key], own[key])
        return parts

    tree = {path: merge(path, initial[path], old.tree[path], new.tree[path], own) for path, own in other.tree.items()}
    return _restore_names(tree, other.tensors | new.tensors)


def continue_from(initial: Mapping[str, Any], source: Captured, own: Captured) -> tuple[Captured, list[str]]:
    """Returns a new trial's state with what another trial has learned, and the paths that it can't take.

    All arguments are fingerprints, and `initial` is the source's. A number or a string that the source's training has
    never changed may come from an argument, such as an EMA's decay, and so keeps the new trial's value.
    """
    tree = dict(own.tree)
    misfits = []
    for path in own.tree:
        if path not in source.tree:
            misfits.append(path)
        elif _list_shapes(initial[path]) == _list_shapes(own.tree[path]):
            tree[path] = _keep_constants(initial[path], source.tree[path], own.tree[path])
        elif not is_same_tree(initial[path], source.tree[path]):
            misfits.append(path)
    return _restore_names(tree, own.tensors | source.tensors), misfits


def list_checksums(initial: Mapping[str, Mapping[str, Any]]) -> dict[str, str]:
    """Returns the checksum of each tensor in the fingerprints of some rules, by its name."""
    names = list_tensors([list(nodes.values()) for nodes in initial.values()])
    return {name.partition(" ")[0]: name.rpartition(" ")[2] for name in names}


def list_differences(path: str, one: Any, other: Any) -> Iterator[str]:
    """Yields the paths of the attributes in which two nodes differ, apart from their tensors."""
    if is_same_tree(one, other) or (type(one) is dict and "tensor" in one):
        return
    keys = _list_shared_keys(one, other)
    if keys is None:
        yield path
    for key in keys or ():
        yield from list_differences(path + key if str(key).startswith(".") else path, one[key], other[key])


def _keep_constants(first: Any, last: Any, own: Any) -> Any:
    """Takes all tensors from `last`, because they may be random."""
    if is_same_tree(first, last) and not _list_shapes(last):
        return own
    if type(last) is list and _list_shared_keys(first, last, own) is not None:
        return list(map(_keep_constants, first, last, own))
    if not _are_alike(first, last, own):
        return _keep_constant_items(first, last, own) if all(map(_has_plain_keys, (first, last, own))) else last
    added = {key: part for key, part in own.items() if key not in first}
    shared = {key: _keep_constants(first[key], last[key], own[key]) for key in last if key in first and key in own}
    return last | added | shared


def _keep_constant_items(first: Any, last: Any, own: Any) -> Any:
    """Like `_keep_constants`, for a dictionary that has gained or lost keys."""
    new = dict(zip(own["keys"], own["items"]))
    old, trained = (dict(zip(respell(node["keys"], new), node["items"])) for node in (first, last))
    items = trained | {key: part for key, part in new.items() if key not in old and key not in trained}
    for key in trained.keys() & old.keys() & new.keys():
        items[key] = _keep_constants(old[key], trained[key], new[key])
    return last | {"keys": list(items), "items": list(items.values())}


def _has_plain_keys(node: Any) -> bool:
    if type(node) is not dict or "class" not in node:
        return False
    are_lists = type(node.get("keys")) is list and type(node["items"]) is list
    return are_lists and not any(type(key) is dict for key in node["keys"])


def _are_alike(*nodes: Any) -> bool:
    """Returns True for objects of one class, or dictionaries with the same keys."""
    if any(type(node) is not dict or node.keys() & {"tensor", "content", "link", "same", "absent"} for node in nodes):
        return False
    return all(node.get(key) == nodes[0].get(key) for node in nodes for key in ("class", "keys"))


def _list_shared_keys(*nodes: Any) -> list[Any] | None:
    """Returns the keys or the positions of the nodes' parts. None unless all have the same."""
    first = nodes[0]
    if all(type(node) is list and len(node) == len(first) for node in nodes):
        return list(range(len(first)))
    return list(first) if _are_alike(*nodes) and all(node.keys() == first.keys() for node in nodes) else None


def _is_blank(node: Any, found: Mapping[str, Tensor]) -> bool:
    if type(node) is not dict:
        return not node
    if "tensor" in node:
        return not found[node["tensor"]].any()
    return node.get("items") == []


def _has_same_content(one: Any, other: Any) -> bool:
    if type(one) is dict and type(other) is dict:
        return is_same_tree(one | {"origin": None}, other | {"origin": None})
    return is_same_tree(one, other)


def _list_shapes(node: Any) -> list[str]:
    return [name.rpartition(" ")[0] for name in list_tensors(node)]


def _restore_names(tree: dict[str, Any], found: Mapping[str, Tensor]) -> Captured:
    names = {name: name.partition(" ")[0] for name in list_tensors(list(tree.values()))}
    plain = {path: _rename(node, names.__getitem__) for path, node in tree.items()}
    return Captured(plain, {short: found[name] for name, short in names.items()})


def _rename(node: Any, rename: Callable[[str], str]) -> Any:
    if type(node) is dict:
        return {key: rename(part) if key == "tensor" else _rename(part, rename) for key, part in node.items()}
    return [_rename(part, rename) for part in node] if type(node) is list else node
