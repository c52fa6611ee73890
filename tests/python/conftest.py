"""Gives each test its own folder, undoes what it does to this process, and skips it if the machine lacks something."""

import ctypes
import importlib.util
import os
import pathlib
import sys
from unittest import mock

import pytest

# tests/run lays out a release for the long tests, with the program inside the package.
PACKAGE_ROOT = os.environ.get("DIVCO_TEST_RELEASE") or str(pathlib.Path(__file__).resolve().parents[2] / "src/python")
sys.path.insert(0, PACKAGE_ROOT)

import workspace  # noqa: E402
from divco._program import find_program  # noqa: E402

KERNEL_VARIABLES = {"ATEN_CPU_CAPABILITY": "avx2", "MKL_CBWR": "AVX2", "ONEDNN_MAX_CPU_ISA": "AVX2"}


def pytest_addoption(parser):
    if not importlib.util.find_spec("pytest_timeout"):
        parser.addini("timeout", "has no effect without pytest-timeout")


def pytest_configure():
    for name in ("DIVCO_SERVER", "DIVCO_TOKEN", "DIVCO_CA", "SLURM_JOB_ID"):
        os.environ.pop(name, None)
    os.environ.update(KERNEL_VARIABLES, PYTHONPATH=PACKAGE_ROOT, OMP_NUM_THREADS="1", DIVCO_CPU_INSTRUCTIONS="avx2")
    os.environ["DIVCO_VERBOSE"] = "1"  # the details explain failures; test_output.py has the brief output


def require_packages(*names):
    if missing := [name for name in names if not importlib.util.find_spec(name)]:
        pytest.skip(f"{sys.executable} lacks {', '.join(missing)}; use tests/run, or install tests/requirements*.txt")


class ModuleWithPyTorch(pytest.Module):
    """A file of tests that is skipped, instead of failing at its imports, if PyTorch is missing."""

    def collect(self):
        require_packages("torch", "cloudpickle", "numpy", "safetensors")
        return super().collect()


def pytest_pycollect_makemodule(module_path, parent):
    return ModuleWithPyTorch.from_parent(parent, path=module_path)


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items):
    """Applies the marker `variants`, before `-m` selects the tests."""
    seen = set()
    for item in items:
        function = (item.parent.nodeid, item.originalname)
        if function in seen and (marker := item.get_closest_marker("variants")):
            item.add_marker(marker.args[0])
        seen.add(function)


@pytest.hookimpl(tryfirst=True)
def pytest_runtest_setup(item):
    for marker in item.iter_markers("needs"):
        require_packages(*marker.args)

    if item.get_closest_marker("null_gpu"):
        if not has_null_gpu():
            pytest.skip("needs PyTorch for CUDA on a null GPU; see tests/null-gpu/README.md")
    elif not is_quick(item):
        try:
            find_program()
        except FileNotFoundError:
            pytest.skip("needs the program; run dotnet build src/DivCo.Cli -c Release")


def has_null_gpu():
    return hasattr(ctypes.CDLL(None), "nullgpu_counters")


def is_quick(item):
    return not item.get_closest_marker("slow") and not item.get_closest_marker("long")


@pytest.fixture(scope="session", autouse=True)
def kernels_of_the_program():
    """Gives plain loops the program's kernels: AVX-512 would change CycleGAN's gradients by 2.5e-4 within two steps.

    Each library reads its variable at its first use. The variables must go afterwards, or the program warns of them.
    """
    import torch

    torch.backends.cpu.get_cpu_capability()
    torch.ones(64, 64) @ torch.ones(64, 64)
    torch.conv2d(torch.ones(16, 8, 32, 32), torch.ones(8, 8, 5, 5))
    for name in KERNEL_VARIABLES:
        del os.environ[name]


@pytest.fixture(scope="session", autouse=True)
def no_real_gpu():
    """Hides real GPUs from this process. Autograd would start a thread for each, and then refuse to run in a fork.

    PyTorch counts the GPUs only once, so the processes that a test starts still get them.
    """
    import torch

    if not has_null_gpu():
        with mock.patch.dict(os.environ, CUDA_VISIBLE_DEVICES=""):
            torch.cuda.is_available()


@pytest.fixture(scope="module", autouse=True)
def known_versions():
    """Finds the versions of the imported libraries ahead, as the fork server does. Each trial would repeat that."""
    from divco._child.training import distributions

    distributions.prepare_forks()


@pytest.fixture(autouse=True)
def no_program_in_quick_tests(request, preserved_process, monkeypatch):
    """Otherwise, a quick test could pass only because an earlier build is lying around."""
    if is_quick(request.node):
        message = "this test needs the program, so mark it as slow or long"
        monkeypatch.setattr("divco._program.find_program", lambda: pytest.fail(message))


@pytest.fixture(autouse=True, scope="class")
def own_processes_of_class(request):
    """Applies the marker `own_process` of a class or a file before its servers start."""
    with pytest.MonkeyPatch.context() as patch:
        if request.node.get_closest_marker("own_process"):
            patch.setenv("TEST_OWN_PROCESS", "1")
        yield


@pytest.fixture(autouse=True)
def own_processes(request, preserved_process, monkeypatch):
    if request.node.get_closest_marker("own_process"):
        monkeypatch.setenv("TEST_OWN_PROCESS", "1")


@pytest.fixture(autouse=True)
def folder(request):
    """The working folder, which also gets the cache and the results. It's empty, unless the class shares one."""
    if "shared_folder" in request.fixturenames:
        yield request.getfixturevalue("shared_folder")
    else:
        with workspace.enter() as path:
            yield path


@pytest.fixture(autouse=True)
def preserved_process(folder):
    """Seeds PyTorch. Afterwards, restores the global flags that a worker sets, the environment and sys.path."""
    import torch
    from divco._client.local_worker import preserve_process

    with preserve_process("cpu"):
        torch.manual_seed(0)
        yield


@pytest.fixture(scope="class")
def shared_folder():
    """One working folder for all tests of a class."""
    with workspace.enter() as path:
        yield path


@pytest.fixture(scope="class")
def server(shared_folder):
    """The address of a server with two devices, for all tests of a class."""
    with workspace.serve("--devices=cpu:2") as address:
        yield address


@pytest.fixture(scope="class")
def remote_server(shared_folder):
    """The address of a server with TLS. It reads no files for a client with a token, so the data have to be sent."""
    with workspace.use_credentials() as options, workspace.serve("--devices=cpu:1", *options) as address:
        yield address


@pytest.fixture
def no_generators_of_libraries(monkeypatch):
    """Leaves out a worker's search of all imported modules for generators, which is much of a tiny trial's time."""
    monkeypatch.setattr("divco._child.process.generators._search_modules", list)
