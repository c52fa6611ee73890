"""Tests of the versions by which a trial notices that a library has changed."""

import importlib
import pathlib
import sys
import types
from unittest import mock

import pytest
import stand_in
from assertions import assert_mentions
from divco._child.process import tested_versions, user_warnings
from divco._child.training import construction, distributions
from shard_steps import Single


@pytest.fixture
def list_with(tmp_path_factory, monkeypatch):
    """Returns a function that lists the libraries of a new environment, after it has imported one module."""
    monkeypatch.setattr(distributions, "_inherited", None)  # the environments have modules of the same names

    def list_libraries(files, module):
        root = tmp_path_factory.mktemp("site-packages")
        for name, text in files.items():
            (root / name).parent.mkdir(parents=True, exist_ok=True)
            (root / name).write_text(text)
        with pytest.MonkeyPatch.context() as patch:
            patch.syspath_prepend(root)
            importlib.import_module(module)
            try:
                libraries = construction.list_libraries({}, [])
            finally:
                for name in [name for name in sys.modules if name.startswith("lab_")]:
                    del sys.modules[name]
        return {name: version for name, version in libraries.items() if name.startswith("lab_")}

    return list_libraries


@pytest.mark.parametrize(
    ("source", "metadata", "expected"),
    [
        ("", {"Lab_A-2.0.dist-info/RECORD": ""}, {"lab_a": "2.0"}),
        ("", {"lab_a-2.0-py3.12.egg-info": ""}, {"lab_a": "2.0"}),
        ("", {"lab_a.egg-info/PKG-INFO": "Name: lab_a\nVersion: 2.0\n"}, {"lab_a": "2.0"}),
        ("", {"lab_b-2.0.dist-info/RECORD": "lab_a/__init__.py,,\n"}, {"lab_b": "2.0"}),
        ("", {"lab_b-2.0.egg-info/top_level.txt": "lab_a\n"}, {"lab_b": "2.0"}),
        ("", {"lab_b-2.0.egg-info/top_level.txt": "lab_b\n", "lab_c-2.0.dist-info/METADATA": ""}, {}),
        ("__version__ = '0.1'", {"lab_a-2.0.dist-info/RECORD": ""}, {"lab_a": "2.0 (__version__ 0.1)"}),
        ("__version__ = '2.0+cpu'", {"lab_a-2.0.dist-info/RECORD": ""}, {"lab_a": "2.0+cpu"}),
        ("__version__ = '2.0'", {}, {"lab_a": "2.0"}),
    ],
)
def test_an_indirect_library_has_the_version_of_its_distribution(list_with, source, metadata, expected):
    assert list_with({"lab_a/__init__.py": source, **metadata}, "lab_a") == expected


def test_only_the_imported_parts_of_a_namespace_package_count(list_with):
    files = {"lab_space-1.0.dist-info/RECORD": ""}
    for part in ("used", "unused"):
        files[f"lab_space/{part}/__init__.py"] = ""
        files[f"lab_space.{part}-2.0.dist-info/top_level.txt"] = "lab_space\n"
        files[f"lab_space.{part}-2.0.dist-info/RECORD"] = f"lab_space/{part}/__init__.py,,\n"
    assert list_with(files, "lab_space.used") == {"lab_space": "1.0", "lab_space_used": "2.0"}


def test_a_fork_only_looks_at_its_own_imports(list_with):
    expected = distributions.find_versions()
    distributions.prepare_forks()
    with (
        mock.patch.object(distributions, "_read_file", wraps=distributions._read_file) as read_file,
        mock.patch.object(distributions, "_read_lines", wraps=distributions._read_lines) as read_lines,
    ):
        assert distributions.find_versions() == expected
    assert read_file.call_count <= len(expected)
    assert read_lines.call_count <= len(expected)

    files = {"lab_a/__init__.py": "", "lab_b-2.0.dist-info/RECORD": "lab_a/__init__.py,,\n"}
    assert list_with(files, "lab_a") == {"lab_b": "2.0"}


class TestTestedVersions:
    def list_warnings(self):
        user_warnings.take()
        stand_in.Trial(Single.main)
        return [warning for warning in user_warnings.take() if "tested" in warning]

    def test_those_of_these_tests_get_no_warning(self):
        importlib.import_module("lightning")
        assert self.list_warnings() == []

    def test_another_one_gets_a_warning(self, monkeypatch):
        lightning = types.ModuleType("pytorch_lightning")
        lightning.__version__ = "2.60.0rc1"
        monkeypatch.setitem(sys.modules, "pytorch_lightning", lightning)
        [warning] = self.list_warnings()
        assert_mentions(warning, "pytorch_lightning", "2.60.0rc1", "2.6")

    @pytest.mark.parametrize(("version", "count"), [("2.9.1", 1), ("2.11.0+cu128", 0), ("2.100.0", 1)])
    def test_all_between_the_oldest_and_the_newest_count_as_tested(self, monkeypatch, version, count):
        monkeypatch.setattr("torch.__version__", version)
        user_warnings.take()
        tested_versions.warn_of_others()
        assert len(user_warnings.take()) == count

    def test_the_page_on_the_installation_names_them(self):
        page = (pathlib.Path(__file__).parents[2] / "docs/install.md").read_text()
        assert_mentions(page, "PyTorch", *tested_versions._TESTED["torch"], *tested_versions._TESTED["lightning"])
