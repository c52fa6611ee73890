"""The identity of a step's training, without the code and the attributes that only sample and measure.

Steps with the same one train to the same weights, so a trial continues from the other's checkpoints. In doubt, a part
counts. The workers must also reproduce a checkpoint's proof, which covers what this analysis can't see.
"""

from __future__ import annotations

import ast
import dis
import hashlib
import inspect
import itertools
import os
import types
from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import Any

from torch import nn

from divco._bundle.identity import CODE, Identity
from divco._bundle.own_modules import OwnModules, is_script, parse
from divco.steps import Update

_MEASURING = {"sample", "measure", "reduce_measures", "goal", "sample_rate", "tiling"}
_READ_BY_TRAINER = {
    "create_optimizers",
    "load_data",
    "optimizers",
    "per_shard",
    "replicated",
    "summed",
    "weights",
    *dir(nn.Module),
}
_VARYING = {"initial_seed", "manual_seed", "number", "seed"}
_READING_VARIABLES = {"eval", "exec", "globals"}
_ATTRIBUTE_READS = {"LOAD_ATTR", "LOAD_METHOD", "LOAD_SUPER_ATTR"}
_PASSED_ON = "the step itself"
"""Stands among the names that a method reads if it gives `self` to other code, which could read any attribute."""


class TrainingIdentity(Identity):
    """Describes a step as if it lacked some members. Use `describe_training`.

    Attributes:
        has_back_reference: True if something in the step refers to the step.
    """

    def __init__(self, whole: Identity, step: nn.Module, left_out: Collection[str]):
        super().__init__(whole.is_volatile)
        self.tensors = whole.tensors
        self.has_back_reference = False
        self._step = step
        self._classes = _list_classes(step)
        self._left_out = left_out
        self._imported = OwnModules()  # they count as a whole, because objects don't show what the step uses of them

    def list_files(self, own: OwnModules) -> dict[str, str]:
        """Returns a digest of each source file that the training uses. `own` has those of the whole step."""
        imported = self._imported
        imported.add(self.imports, self.texts | self.words, self.imports_by_name)
        files = {file: digest for file, digest in own.digests.items() if file not in own.texts}
        files |= {file: digest for file, text in own.texts.items() if (digest := self._describe_file(text))}
        files |= imported.digests if self.names.isdisjoint(_READING_VARIABLES) else own.digests
        return {os.path.relpath(file): digest for file, digest in files.items()}

    def list_parts(self, own: OwnModules, whole: Mapping[str, str]) -> dict[str, str]:
        """Returns its parts, and those of the whole step about data and versions. Call `list_files` first."""
        libraries = {module.partition(".")[0] for module in self.modules} | self._imported.libraries
        unused = {f"the version of {library}" for library in own.libraries - libraries}
        others = {part: digest for part, digest in whole.items() if part.startswith("the ") and part not in unused}
        others = {part: digest for part, digest in others.items() if not part.startswith(CODE)}
        return others | self.parts

    def _list_members(self, value: Any) -> tuple[str, list[tuple[str | None, Any]]]:
        token, members = super()._list_members(value)
        if value is self._step or self._is_class(value):
            members = [(name, member) for name, member in members if name not in self._left_out]
        self.has_back_reference |= any(member is self._step for _, member in members)
        return token, [(name, self._skip_empty_classes(member)) for name, member in members]

    def _is_class(self, value: Any) -> bool:
        return any(value is kind for kind in self._classes)

    def _skip_empty_classes(self, value: Any) -> Any:
        """Returns the base of a class that only changes how the step measures."""
        while self._is_class(value) and len(value.__bases__) == 1:
            if any(name not in self._left_out for name in self.list_class_members(value)):
                break
            value = value.__base__
        return value

    def _describe_file(self, text: bytes) -> str | None:
        """Returns a digest of the statements that the training may use. None if there are none.

        The objects aren't enough, because a notebook may have imported the file before its last change.
        """
        if (tree := parse(text)) is None:
            return hashlib.sha256(text).hexdigest()
        codes = [part.removeprefix(CODE) for part in self.parts if part.startswith(CODE)]
        used = self.names | {code.partition(".")[0] for code in codes}
        statements = [statement for statement in tree.body if _may_matter(statement, used)]
        classes = {kind.__name__ for kind in self._classes}
        for statement in statements:
            if isinstance(statement, ast.ClassDef) and statement.name in classes:
                statement.body = [one for one in statement.body if _find_name(one) not in self._left_out]
        return hashlib.sha256("".join(map(ast.dump, statements)).encode()).hexdigest() if statements else None


def describe_training(
    whole: Identity, step: nn.Module, target: Any, data: Any, arguments: Mapping[str, Any]
) -> TrainingIdentity:
    """Describes a step and its data, without the members that no update can reach.

    Args:
        whole: Has described them with all members.
        target: The instance, class or function that has created the step.
        arguments: Those that `target` has got.
    """
    # The constructor only counts if `step` doesn't show what it gives to each trial.
    may_vary = step is not target and (bool(arguments) or not whole.names.isdisjoint(_VARYING))
    reads = _list_reads(step)
    measuring = _follow(_MEASURING, reads) - _READ_BY_TRAINER - _list_trained(step) - {_PASSED_ON}
    constructor = set() if may_vary else {"__init__"}
    needed = reads.keys() - measuring - constructor
    while True:
        needed = _follow(needed, reads)
        identity = TrainingIdentity(whole, step, (measuring | constructor) - needed)
        identity.add("data", data)
        identity.add("step", step)
        if may_vary and not isinstance(target, type):
            identity.add("step", target)

        is_passed_on = identity.has_back_reference or _PASSED_ON in needed or (may_vary and inspect.isfunction(target))
        mentioned = (measuring - needed) & (identity.names | identity.words | identity.texts)
        if not is_passed_on or not mentioned:
            return identity
        needed |= mentioned


def _list_classes(step: nn.Module) -> list[type]:
    return [kind for kind in type(step).__mro__ if kind not in nn.Module.__mro__]


def _list_trained(step: nn.Module) -> set[str]:
    """Returns the names of the marked methods, and of the attributes that they train."""
    names = set()
    for owner in [*_list_classes(step), step]:
        for name, member in vars(owner).items():
            if isinstance(member, (types.FunctionType, types.MethodType)) and hasattr(member, "divco_method"):
                networks = member.divco_method.networks if isinstance(member.divco_method, Update) else ()
                names |= {name, *(network.partition(".")[0] for network in networks)}
    return names


def _list_reads(step: nn.Module) -> dict[str, set[str]]:
    """Returns the attributes of the step that each member of its classes reads."""
    reads: dict[str, set[str]] = {}
    for kind in _list_classes(step):
        for name, member in Identity.list_class_members(kind).items():
            reads.setdefault(name, set()).update(_list_attributes(member))
    return reads


def _follow(names: Iterable[str], reads: Mapping[str, set[str]]) -> set[str]:
    """Returns some names, and all that their members read, directly or not."""
    found = set(names)
    while more := {read for name in found for read in reads.get(name, ())} - found:
        found |= more
    return found


def _list_attributes(member: Any) -> Iterator[str]:
    if isinstance(member, property):
        for function in (member.fget, member.fset):
            yield from _list_attributes(function)
    elif hasattr(type(member), "__get__") and not isinstance(member, staticmethod):
        code = getattr(inspect.unwrap(member), "__code__", None)
        if code is None or code.co_argcount == 0:
            yield _PASSED_ON
        else:
            yield from _scan(code, code.co_varnames[0])


def _scan(code: types.CodeType, variable: str) -> Iterator[str]:
    """Yields the attributes that some code reads from a variable. So `unet(x).sample` isn't the step's method."""
    if "super" in code.co_names:
        yield from code.co_names
    is_cell = variable in code.co_cellvars + code.co_freevars  # then other loads only create closures
    instructions = [one for one in dis.get_instructions(code) if one.opname != "EXTENDED_ARG"]
    for load, following in itertools.pairwise(instructions):
        if ("LOAD_DEREF" if is_cell else "LOAD_FAST") not in load.opname:
            continue
        *earlier, last = load.argval if isinstance(load.argval, tuple) else [load.argval]
        if last == variable and following.opname in _ATTRIBUTE_READS:
            yield following.argval
        if variable in earlier or (last == variable and following.opname not in {*_ATTRIBUTE_READS, "STORE_ATTR"}):
            yield _PASSED_ON
    for inner in code.co_consts:
        if isinstance(inner, types.CodeType) and variable in inner.co_freevars:
            yield from _scan(inner, variable)


def _find_name(statement: ast.stmt) -> str | None:
    """Returns the only name that a statement defines. None if it does something else."""
    match statement:
        case ast.FunctionDef(name=name) | ast.ClassDef(name=name):
            return name
        case ast.Assign(targets=[ast.Name(id=name)]) | ast.AnnAssign(target=ast.Name(id=name)):
            return name
    return None


def _may_matter(statement: ast.stmt, used: Collection[str]) -> bool:
    if isinstance(statement, (ast.Import, ast.ImportFrom)) or is_script(statement):
        return False
    if isinstance(statement, ast.Expr) and isinstance(statement.value, ast.Constant):
        return False
    name = _find_name(statement)
    return name is None or name in used
