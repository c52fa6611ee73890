"""Guards the order of the package's parts. Imports inside functions count too."""

import ast
import importlib.util
import pathlib

import divco
import pytest

PACKAGE = pathlib.Path(divco.__path__[0])
CHILD_PARTS = [
    "handlers",
    "checks",
    "evaluation",
    "stepping",
    "state",
    "data",
    "training",
    "files",
    "process",
    "patches",
]
"""Each part may import only itself and those after it."""


def list_imports(source, package):
    """Yields the full name of everything that a source imports."""
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            yield from (alias.name for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            base = importlib.util.resolve_name("." * node.level + (node.module or ""), package)
            yield from (f"{base}.{alias.name}" for alias in node.names)


def is_inside(name, module):
    return f"{name}.".startswith(f"{module}.")


def find_uses(pattern, module, allowed=()):
    """Returns the names from a module that some files import, by file. Leaves out those from the allowed modules."""
    files = sorted(PACKAGE.glob(pattern))
    assert files, f"no file matches {pattern}"
    uses = {}
    for file in files:
        package = ".".join(file.parent.relative_to(PACKAGE.parent).parts)
        for name in list_imports(file.read_text(), package):
            if is_inside(name, module) and not any(is_inside(name, one) for one in allowed):
                uses.setdefault(str(file.relative_to(PACKAGE)), []).append(name)
    return uses


@pytest.mark.parametrize("statement", ["import divco._child", "from divco import _child", "from .. import _child"])
def test_every_form_of_import_is_found(statement):
    assert list(list_imports(f"def late():\n    {statement}", "divco._core")) == ["divco._child"]


def test_only_the_workers_in_the_users_process_import_the_child():
    users = find_uses("**/*.py", "divco._child")
    outside = [file for file in users if not file.startswith("_child/")]
    assert outside == ["_client/loading.py", "_client/local_worker.py", "_client/replay.py"]


@pytest.mark.parametrize("folder", ["_bundle", "_child"])
def test_code_for_workers_does_not_import_the_client(folder):
    assert find_uses(f"{folder}/**/*.py", "divco._client") == {}


def test_the_core_and_the_program_import_nothing_above_them():
    assert find_uses("_core/**/*.py", "divco", allowed=["divco._core", "divco._program"]) == {}
    assert find_uses("_program.py", "divco") == {}


def test_the_stored_state_does_not_know_the_child():
    assert find_uses("_state/*.py", "divco", allowed=["divco._state", "divco._core", "divco._bundle.sources"]) == {}


def test_lightning_gets_only_the_core_and_what_a_user_has():
    allowed = ["divco._lightning", "divco._core", "divco.data"]
    assert find_uses("_lightning/**/*.py", "divco", allowed) == {}


@pytest.mark.parametrize("part", CHILD_PARTS)
def test_the_parts_of_the_child_import_only_downwards(part):
    below = CHILD_PARTS[CHILD_PARTS.index(part) :]
    allowed = [f"divco._child.{name}" for name in below]
    assert find_uses(f"_child/{part}/**/*.py", "divco._child", allowed) == {}
