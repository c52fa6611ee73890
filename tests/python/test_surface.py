"""Guards the public names of the package. After a deliberate change, write the list anew:

PYTHONPATH=src/python python tests/python/test_surface.py
"""

import ast
import inspect
import pathlib
import subprocess
import sys

import divco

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


def list_names():
    modules = [*PACKAGE.glob("[a-z]*.py"), *(file.parent for file in PACKAGE.glob("[a-z]*/__init__.py"))]
    return sorted([*list_top_level(), *(name for path in modules for name in list_in_module(path))])


class TestSurface:
    def test_the_public_names_are_those_of_the_list(self):
        assert list_names() == LIST.read_text().splitlines(), __doc__

    def test_the_command_starts_without_the_large_libraries(self):
        code = "import divco, sys; print(*sorted({'torch', 'numpy', 'pandas'} & sys.modules.keys()))"
        assert subprocess.check_output([sys.executable, "-c", code], text=True).strip() == ""


if __name__ == "__main__":
    LIST.write_text("".join(f"{name}\n" for name in list_names()))
