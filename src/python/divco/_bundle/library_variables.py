"""Names the variables of libraries that a worker must have as the caller has them."""

import sys
import types
from collections.abc import Iterable, Iterator

from divco._bundle.sources import is_own

Place = tuple[str, str]
"""The name of a module, and a dotted path in it."""

CALL = "()"
"""Ends the path of a getter."""

_LOGS = ("absl.", "comet_ml.", "IPython.", "loguru.", "mlflow.", "rich.", "torch._logging.", "tqdm.", "wandb.")
_HUB_LOGS = ("datasets.utils.", "diffusers.utils.logging.", "huggingface_hub.", "transformers.utils.logging.")
_FORMATS = ("matplotlib.", "numpy.set_printoptions", "pandas.", "plotly.", "seaborn.", "torch._tensor_str.")
_SPEED = ("cv2.ocl.", "cv2.getNumThreads", "numba.", "torch.autograd.", "torch.get_num_", "torch.multiprocessing.")
_CHECKS = ("torch._dynamo.", "torch.distributions.distribution.")
_SEEDS_AND_DEVICES = ("numpy.random.", "torch.accelerator.", "torch.cuda.", "torch.distributed.", "torch.random.")
_SWITCHES = ("torch.set_default_", "torch.set_float32_matmul_precision", "torch.use_deterministic_algorithms")


def is_harmless(name: str) -> bool:
    """Returns True for a function or a variable that changes no weight, or whose value divco chooses or sends."""
    return name.startswith(_LOGS + _HUB_LOGS + _FORMATS + _SPEED + _CHECKS + _SEEDS_AND_DEVICES + _SWITCHES)


def is_library(module: str) -> bool:
    """Leaves out Python's own modules, which describe this process, and PyTorch's switches, which travel anyway."""
    package = module.partition(".")[0]
    file = getattr(sys.modules.get(package), "__file__", None)
    is_other = package in (*sys.stdlib_module_names, "__main__", "divco") or module.startswith("torch.backends")
    return bool(file) and not is_other and not is_own(file)


def locate_attribute(holder: object, key: str) -> Place | None:
    """Returns None unless the holder is a library's module, or a class that a worker can import from one."""
    if isinstance(holder, types.ModuleType) and is_library(holder.__name__):
        return holder.__name__, key
    if isinstance(holder, type) and "<" not in holder.__qualname__ and is_library(holder.__module__):
        return holder.__module__, f"{holder.__qualname__}.{key}"
    return None


def locate_objects(ids: Iterable[int]) -> Iterator[tuple[Place, object]]:
    """Yields each of some objects with its variable, if the first module that has it is a library."""
    missing = set(ids)
    for name, module in list(sys.modules.items()):
        variables = vars(module) if type(module) is types.ModuleType and not name.startswith("__") else {}
        if found := missing.intersection(map(id, variables.values())):
            missing -= found
            yield from (((name, key), one) for key, one in variables.items() if id(one) in found and is_library(name))
