"""Compares the recorded methods of a step with the user's own code, as PyTorch runs it."""

from __future__ import annotations

import warnings
from collections.abc import Mapping
from typing import NamedTuple

import torch
from torch import Tensor
from torch.nn.attention import SDPBackend, sdpa_kernel
from torch.utils._pytree import tree_leaves

from . import _parity
from ._graph import Graph, Input
from ._python_state import read_state
from ._recording import Constants, OnCpu
from ._step import STEP_NUMBER, Method, Step, find_network
from .networks import ExportError

# The second step is a late one, so that terms with a late start are compared too.
_STEP_NUMBERS = (0, 1_000_000)

KEPT_IN_PYTHON = (
    "Only tensor operations are saved, and methods share only parameters and buffers. Keep what changes in a buffer "
    '(register_buffer), use batch["step"] instead of a counter, and leave the optimizers to divco.'
)


class _Outcome(NamedTuple):
    results: dict[str, Tensor]
    tensors: dict[str, Tensor]
    gradients: dict[str, Tensor]


class Comparison:
    """Runs two steps, both with the user's code and with the graphs, and with the same random numbers."""

    def __init__(self, step: Step, graphs: Mapping[Method, Graph], constants: Constants):
        self._step = step
        self._graphs = graphs
        self._constants = constants
        self._unsaved: dict[str, None] = {}
        self.trained: set[str] = set()
        """The weights that have got a gradient."""
        self.reports: dict[Method, list[str]] = {}
        """The terms of each update that have no gradient."""

    def run(self, batch: Mapping[str, Tensor]) -> None:
        """Raises ExportError at the first difference. The user's code keeps its Python state from call to call."""
        module = self._step.module
        training = [method for method in self._graphs if method.kind in ("update", "after")]
        with self._step.borrowed(), sdpa_kernel(SDPBackend.MATH):  # the other kernels have no second derivative
            _parity._fill_zeros(module)
            attributes = []
            for number in _STEP_NUMBERS:
                for method in training:
                    self._compare(method, create_inputs(method, batch, number, {}))
                attributes.append(read_state(module))
                batch = {name: _vary(tensor) for name, tensor in batch.items()}

            sample: dict[str, Tensor] = {}
            for method in (method for method in self._graphs if method not in training):
                sample = self._compare(method, create_inputs(method, batch, _STEP_NUMBERS[-1], sample))

        _check_python_state(*attributes)
        if self._unsaved:
            warnings.warn(
                f"{self._step.name} is saved without {' and '.join(self._unsaved)}. "
                "The gradients were the same for the example batch, but may differ for others.",
                stacklevel=3,
            )

    def _compare(self, method: Method, inputs: Mapping[Input, Tensor]) -> dict[str, Tensor]:
        self._step.prepare(method)
        before = {name: tensor.detach().clone() for name, tensor in self._step.read_tensors().items()}
        seed = int(inputs[STEP_NUMBER])
        torch.default_generator.manual_seed(seed)
        expected = self._run_code(method, _parity._copied(dict(inputs)))
        torch.default_generator.manual_seed(seed)
        found = self._run_graph(method, inputs, before)

        start = f"{self._step.locate(method)} would compute something else than in PyTorch"
        if expected.results.keys() - found.results.keys():
            raise ExportError(f"{start}: it doesn't always return the same names. {KEPT_IN_PYTHON}")
        for ours, theirs in ((expected.results, found.results), (expected.tensors, found.tensors)):
            if difference := _parity._find_mismatch(ours, theirs):
                raise ExportError(f"{start}: {difference}. {KEPT_IN_PYTHON}")
        if difference := _parity._find_mismatch(expected.gradients, found.gradients, _parity.NOISE):
            cause = f"; it's saved without {' and '.join(self._unsaved)}" if self._unsaved else ""
            raise ExportError(f"{start}: the gradient of {difference}{cause}. {_parity.OWN_BACKWARD}")
        return expected.results

    def _run_code(self, method: Method, inputs: Mapping[Input, Tensor]) -> _Outcome:
        with _BackwardCalls() as calls, OnCpu():
            result = self._step.call(method, inputs)
        results = self._step.name_results(method, result, [loss.detach().sum() for loss in calls.losses])
        losses = [loss for loss in [*results.values(), *calls.losses] if loss.requires_grad]
        own_backward = _parity._own_backward_passes(self._step.module, losses)
        self._unsaved.update({what: None for what in own_backward if "CheckpointFunction" not in what})
        if calls.has_hook:
            self._unsaved["a hook on a tensor"] = None
        if calls.losses:
            del results[method.name]  # the gradients show whether the same was backpropagated

        tensors = self._step.read_tensors()
        _backpropagate(results)
        gradients = {name: _parity._take_gradient(tensors[name]) for name in self._step.list_trained(method)}
        for name, tensor in tensors.items():
            if find_network(name) in method.trains and tensor.is_leaf and tensor.grad is not None:
                raise ExportError(
                    f"{self._step.locate(method)} unfreezes {name}, which the step keeps frozen. To train it, call "
                    "requires_grad_(True) in __init__. Otherwise remove the call: divco.update chooses the networks."
                )
        return _Outcome(results, tensors, gradients)

    def _run_graph(self, method: Method, inputs: Mapping[Input, Tensor], tensors: dict[str, Tensor]) -> _Outcome:
        weights = {name: tensors[name].requires_grad_() for name in self._step.list_trained(method)}

        def find_input(source: Input) -> Tensor:
            if source.kind == "number":
                return torch.tensor(self._constants.numbers[source.name], dtype=torch.float32)
            if source.kind == "tensor":
                return tensors[source.name] if source.name in tensors else self._constants.tensors[source.name].clone()
            return inputs[source]

        results, written = self._graphs[method].run(find_input)
        self.reports[method] = [name for name, term in results.items() if not term.requires_grad]
        try:
            _backpropagate(results)
        except RuntimeError as error:
            raise ExportError(
                f"{self._step.locate(method)}: the saved step can't compute its gradients: {error}\n"
                "It has one backward pass, at the end. "
                "So clone a tensor before you change it in place or through .data."
            ) from error

        self.trained.update(name for name, weight in weights.items() if weight.grad is not None)
        for network in method.trains:
            if all(weights[name].grad is None for name in self._step.weights[network]):
                raise ExportError(
                    f"{self._step.locate(method)}: no term has a gradient for {network}; "
                    "look for detach() and no_grad, or name another network in divco.update"
                )
        gradients = {name: _parity._take_gradient(weight) for name, weight in weights.items()}
        return _Outcome(results, tensors | written, gradients)


class _BackwardCalls(torch.overrides.TorchFunctionMode):
    """Notices the losses that the user's code backpropagates itself, and its hooks."""

    def __init__(self) -> None:
        super().__init__()
        self.losses: list[Tensor] = []
        self.has_hook = False

    def __torch_function__(self, function, types, args=(), kwargs=None):
        if function in (Tensor.backward, torch.autograd.backward):
            self.losses += tree_leaves(args[0])
        self.has_hook |= function is Tensor.register_hook
        return function(*args, **(kwargs or {}))


def create_inputs(
    method: Method, batch: Mapping[str, Tensor], number: int, sample: Mapping[str, Tensor]
) -> dict[Input, Tensor]:
    """Returns copies of the tensors that a method gets. `sample` and `measure` get one row."""
    rows = slice(None if method.kind == "update" else 1)
    inputs = {STEP_NUMBER: torch.tensor(number, dtype=torch.float32)}
    inputs |= {Input("batch", name): tensor[rows] for name, tensor in batch.items()}
    inputs |= {Input("sample", name): tensor for name, tensor in sample.items() if method.kind == "measure"}
    return _parity._copied(inputs)


def _check_python_state(first: Mapping[str, object], second: Mapping[str, object]) -> None:
    """Compares the numbers in Python after two steps. The first step may fill caches, and floats may be a log."""
    changed = [path for path, value in first.items() if repr(value) != repr(second.get(path, value))]
    if counters := [path for path in changed if not isinstance(first[path], float)]:
        raise ExportError(f"{counters[0]} changes from step to step. {KEPT_IN_PYTHON}")
    if changed:
        warnings.warn(
            f"{changed[0]} changes from step to step, but the saved step keeps its first value. "
            "Unless it's only for a log, keep it in a buffer.",
            stacklevel=4,
        )


def _backpropagate(terms: Mapping[str, Tensor]) -> None:
    if losses := [term for term in terms.values() if term.requires_grad]:
        torch.autograd.backward(losses)


def _vary(rows: Tensor) -> Tensor:
    """Returns other rows with the same values, so that labels and masks stay valid."""
    return rows.roll(1, 0).flip(-1) if rows.ndim > 2 else rows.roll(1, 0)
