"""PyTorch's global switches that choose kernels. They must be the same in all children, and in all steps."""

import contextlib
from collections.abc import Iterator

import torch
import torch._dynamo
import torch.fx.experimental._config

from divco._core import compiled, messages, switches
from divco._core.errors import StepError

_MOST_COMPILATIONS = 64
_EXACT = {"cudnn.benchmark": False, "use_deterministic_algorithms": True, "flush_denormal": False}


class Switches:
    """Sets the switches that a trial's settings decide. All others are the user's.

    Args:
        precision: The trial's setting. With float32, nothing may use TF32.
        is_exact: False to allow kernels that aren't deterministic, and any change of the switches.
        threads: The number of threads among which a kernel on the CPU divides its sums.
    """

    def __init__(self, precision: messages.Precision, is_exact: bool, threads: int):
        self._is_exact = is_exact
        self._threads = threads
        self._by_setting: dict[str, switches.Values] = {
            "precision: float32": switches.WITHOUT_TF32 if precision == "float32" else {},
            "exact: true": _EXACT if is_exact else {},
        }
        self._overruled: dict[str, str] = {}
        self.enforce()

    def enforce(self) -> None:
        """Sets them again, after a part of the step's construction."""
        torch.set_num_threads(self._threads)
        torch.set_grad_enabled(True)
        chosen = switches.list_chosen()
        for setting, values in self._by_setting.items():
            self._overruled |= {
                f"{name}={one}": setting for name, one in chosen.items() if values.get(name, one) != one
            }
            switches.write(values)

        # Otherwise, compiled code misses that a weight now requires a gradient, and a discriminator never trains.
        torch._dynamo.config.skip_tensor_guards_with_matching_dict_tags = False
        if self._is_exact:
            _require_equal_bits()
        self._values = _read()

    def describe(self) -> list[str]:
        """Returns lines about the switches that the user has set."""
        decided = {name for values in self._by_setting.values() for name in values}
        kept = [f"{name}={value}" for name, value in switches.list_chosen().items() if name not in decided]
        lines = [f"PyTorch's switches: {', '.join(kept)}"] if kept else []
        return lines + [f"{setting} overrules your {switch}" for switch, setting in self._overruled.items()]

    def check(self, method: str) -> None:
        """Raises StepError if a method of the step has changed a switch."""
        if self._is_exact and (values := _read()) != self._values:
            old, new = ({**switches.DEFAULTS, **one} for one in (self._values, values))
            name = next(name for name in new if new[name] != old[name])
            raise StepError(
                f"{method} changes {name} from {old[name]} to {new[name]}, so the weights would depend on "
                "the number of workers; move that line or import into main, or set exact: false"
            )


@contextlib.contextmanager
def one_thread() -> Iterator[None]:
    """Lets this process compute as its loaders do, so that a row doesn't depend on who reads it."""
    with contextlib.ExitStack() as stack:
        if (threads := torch.get_num_threads()) > 1:
            stack.callback(torch.set_num_threads, threads)
            torch.set_num_threads(1)
        yield


def _require_equal_bits() -> None:
    torch.backends.nnpack.set_flags(False)  # only some processors have it
    torch.utils.deterministic.fill_uninitialized_memory = False  # type: ignore[attr-defined]

    # TorchScript optimizes a function after its first calls in a process, and then rounds differently.
    torch._C._set_graph_executor_optimize(False)

    # By default, the kernels of compiled code depend on the shapes that its process has seen before.
    torch._dynamo.config.automatic_dynamic_shapes = False
    torch.fx.experimental._config.use_duck_shape = False  # two axes may be equal only in the first batch
    torch._dynamo.config.recompile_limit = max(torch._dynamo.config.recompile_limit, _MOST_COMPILATIONS)
    torch._dynamo.config.fail_on_recompile_limit_hit = not torch._dynamo.config.suppress_errors

    # Without automatic shapes, the copy of a compiled network must keep its dynamic=True.
    torch._dynamo.eval_frame.OptimizeContext.__reduce__ = compiled.reduce_compiler  # type: ignore[assignment]


def _read() -> dict[str, object]:
    chosen = switches.list_chosen()
    chosen.pop("cudnn.deterministic", None)  # use_deterministic_algorithms includes it
    return chosen | {"torch.get_num_threads()": torch.get_num_threads()}
