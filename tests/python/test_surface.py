"""Guards the public names of the package. After a deliberate change, write the list anew:

PYTHONPATH=src/python python tests/python/test_surface.py
"""

import ast
import inspect
import pathlib
import pydoc
import subprocess
import sys

import divco
import pytest

PACKAGE = pathlib.Path(divco.__path__[0])
LIST = pathlib.Path(__file__).with_name("public_names.txt")


def list_top_level():
    """Yields the names in divco itself, with the members of its classes and the keywords of its functions."""
    for name in divco.__all__:
        value = getattr(divco, name)
        yield f"divco.{name}"
        if inspect.isclass(value):
            yield from (f"divco.{name}.{member}" for member in vars(value) if not member.startswith("_"))
        else:
            parameters = inspect.signature(value).parameters.values()
            yield from (f"divco.{name}({one.name}=)" for one in parameters if one.kind == one.KEYWORD_ONLY)


def list_in_module(path):
    """Yields a module's __all__. Reads its source, because some modules need packages that may be missing."""
    source = path / "__init__.py" if path.is_dir() else path
    assigned = (node for node in ast.parse(source.read_text()).body if isinstance(node, ast.Assign))
    names = next((node.value for node in assigned if ast.unparse(node.targets[0]) == "__all__"), None)
    if names is None:
        raise ValueError(f"{source} is public, so it needs an __all__")
    yield from (f"divco.{path.stem}.{name}" for name in ast.literal_eval(names))


def list_modules():
    return [*PACKAGE.glob("[a-z]*.py"), *(file.parent for file in PACKAGE.glob("[a-z]*/__init__.py"))]


def list_names():
    return sorted([*list_top_level(), *(name for path in list_modules() for name in list_in_module(path))])


class TestSurface:
    def test_the_public_names_are_those_of_the_list(self):
        assert list_names() == LIST.read_text().splitlines(), __doc__

    def test_the_command_starts_without_the_large_libraries(self):
        code = "import divco, sys; dir(divco); print(*sorted({'torch', 'numpy', 'pandas'} & sys.modules.keys()))"
        assert subprocess.check_output([sys.executable, "-c", code], text=True).strip() == ""

    def test_every_public_module_is_listed_for_completion_and_for_type_checkers(self):
        modules = [path.stem for path in list_modules()]
        assert dir(divco) == sorted([*divco.__all__, *modules])
        source = (PACKAGE / "__init__.py").read_text()
        assert [name for name in modules if f"from divco import {name} as {name}" not in source] == []

    @pytest.mark.slow
    def test_a_public_module_loads_on_its_first_use(self):
        code = "import divco; print(divco.losses.Contrastive.__name__, hasattr(divco, 'loss'))"
        assert subprocess.check_output([sys.executable, "-c", code], text=True).split() == ["Contrastive", "False"]

    def test_a_missing_library_is_named_and_does_not_break_the_help(self, monkeypatch):
        monkeypatch.delitem(vars(divco), "onnx", raising=False)
        monkeypatch.delitem(sys.modules, "divco.onnx", raising=False)
        monkeypatch.setitem(sys.modules, "onnx", None)
        with pytest.raises(AttributeError, match="divco.onnx needs the module onnx"):
            _ = divco.onnx
        assert "log_uniform" in pydoc.plain(pydoc.render_doc(divco))


if __name__ == "__main__":
    LIST.write_text("".join(f"{name}\n" for name in list_names()))
