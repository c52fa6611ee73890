"""Compares a module with what torch.export saves of it.

`arguments` are always a pair: the positional and the keyword arguments of a call.
"""

import collections
import contextlib
import copy
import itertools
import json
import numbers
import pickle
import random
import re
import sys
import traceback
import warnings

import torch
from torch.nn.modules.lazy import LazyModuleMixin
from torch.nn.utils.parametrizations import _SpectralNorm
from torch.nn.utils.spectral_norm import SpectralNorm
from torch.utils._pytree import tree_leaves, tree_map_only

MOST_LAYERS = 5

# Factors for the inputs and for the gradients of the outputs.
# The large ones reach the limits of clamped values and of clipped gradients.
SCALES = ((1, 1), (1, 1), (16, 2**20))

# A backward pass that is written by hand rounds differently.
# The second share is of the largest gradient in the network: it's for gradients
# that are only rounding errors, such as that of a bias before batch norm.
TOLERANCE = 1e-3
NOISE = 1e-5

OWN_BACKWARD = """Only the forward pass is saved, so express the gradient with detach():
    straight-through estimator:   f(x).detach() + (x - x.detach())
    gradient reversal or scaling: x.detach() + factor * (x - x.detach())
Remove what can't be written like this, such as gradient clipping."""
CHECKPOINTING = "Call the layers without torch.utils.checkpoint; to need less memory, raise shards.data."
OWN_STATE = (
    "Only tensor operations are saved. Keep what changes in a float32 buffer (register_buffer), "
    "and change it in place, with copy_() or +=."
)
DATA = (
    "Instead of .data, use detach() to read, and copy_() in a no_grad block to write. "
    "A straight-through estimator is f(x).detach() + (x - x.detach())."
)
OWN_CHANCE = "The export would keep one draw forever. Use torch.randn, torch.rand or dropout layers."
INFERENCE_MODE = "Remove torch.inference_mode from forward. Where no gradient should pass, use torch.no_grad."
OWN_TYPES = (
    "The network is saved with float32 weights, so their inputs must be float32 too. Look for casts such as .half(), "
    "for torch.autocast, and for constants that need .float(). For mixed precision, use precision: bf16."
)

Difference = collections.namedtuple("Difference", "what advice")


def export(module, arguments, dynamic_shapes=None, file=None, roles=None):
    """Returns the exported program as a module with its own tensors, and saves it to `file`, with the `roles` of its
    inputs and outputs.

    The comparison doesn't read the file, because torch.export.load fails on no_grad blocks without a result.
    """
    with _borrowed(module), warnings.catch_warnings():
        # Spectral norm and LSTMs cause this warning too. The comparison shows whether such an assignment matters.
        warnings.filterwarnings("ignore", "The tensor attribute.* assigned during export")
        program = torch.export.export(module, *_copied(arguments), dynamic_shapes=dynamic_shapes)
        for unused in program.graph.find_nodes(op="call_function", target=torch.ops.aten.empty.memory_format):
            if not unused.users:  # checkpointing leaves such a tensor, and the trainer would refuse it
                program.graph.erase_node(unused)
        if file:
            torch.export.save(program, file, extra_files={"divco.json": json.dumps(roles)} if roles else None)
        warnings.simplefilter("ignore")  # copying warns about PyTorch's own internals
        saved = copy.deepcopy(program.module(check_guards=False))
        saved._forward_pre_hooks.clear()  # like the trainer, take any number of rows
        return saved


def try_out(module, arguments):
    """Returns the result of one call, and leaves the module as it was."""
    with _borrowed(module), torch.no_grad():
        positional, keywords = _copied(arguments)
        try:
            return module(*positional, **keywords)
        except RuntimeError as error:
            if mixes_types(error):
                raise ValueError(f"{type(module).__name__}: {error}\n{OWN_TYPES}") from error
            raise


def mixes_types(error):
    """Returns True if an error of PyTorch says that float32 met another floating-point type."""
    if "mixed dtype" in str(error):
        return True
    words = set(re.findall(r"\w+", str(error).lower()))
    return "float" in words and not words.isdisjoint({"half", "bfloat16", "double"})


def find_changed_buffers(module, arguments):
    """Returns the names of the buffers that a call changes."""
    with _borrowed(module), torch.no_grad():
        before = {name: buffer.clone() for name, buffer in module.named_buffers()}
        _call(module, _varied(arguments))
        after = dict(module.named_buffers())
        return [
            name
            for name, old in before.items()
            if name not in after
            or old.shape != after[name].shape
            or not torch.allclose(old, after[name].to(old.dtype), 0, 0, equal_nan=True)
        ]


def mixes_rows(module, arguments):
    """Returns True if a module that returns one number for each row gives a row another number when it's alone."""
    with _borrowed(module), torch.no_grad():
        arguments = _varied(arguments)

        def compute(rows):
            return _call(module, _copied(tree_map_only(torch.Tensor, lambda tensor: tensor[rows], arguments)))[
                0
            ].flatten()

        together = compute(slice(None))
        if _find_mismatch({"values": together}, {"values": compute(slice(None))}):
            return False  # it draws noise, so a difference would prove nothing
        try:
            alone = torch.cat([compute(slice(row, row + 1)) for row in range(len(together))])
        except (RuntimeError, ValueError, IndexError):  # it needs several rows
            return True
        return bool(_find_mismatch({"values": together}, {"values": alone}))


def explain_failure(network, arguments):
    """Returns messages for a network that torch.export refused, if it uses .data.

    PyTorch's own message speaks only of fake tensors.
    """
    names = {layer: name for name, layer in network.named_modules()}
    lines = {}

    def notice(function):
        if getattr(function, "__self__", None) is torch.Tensor.data:
            frames = [frame for frame, _ in traceback.walk_stack(sys._getframe(2))]
            layer = next(
                frame.f_locals["self"] for frame in frames if isinstance(frame.f_locals.get("self"), torch.nn.Module)
            )
            lines[
                f"  {_describe(layer, names.get(layer))}: it uses .data in {frames[0].f_code.co_filename}, "
                f"line {frames[0].f_lineno}"
            ] = None

    with _borrowed(network), _Watcher(notice):
        _call(network, _copied(arguments))
    return [*list(lines)[:MOST_LAYERS], DATA] if lines else []


def check(network, batches, program):
    """Returns two lists of messages: where the saved network trains differently, and where it may differ although it
    trained the same.
    """
    for arguments in batches:
        difference, unsaved = _compare_training(network, arguments, program)
        if difference:
            with _borrowed(network):  # a layer that is exported alone keeps the mode that it has in the network
                found = list(
                    itertools.islice(
                        _blame(network, "", difference, _record_arguments(network, arguments)), MOST_LAYERS
                    )
                )
            return [f"  {place}: {one.what}" for place, one in found] + list(
                dict.fromkeys(one.advice for _, one in found)
            ), []
    doubts = []
    if unsaved:
        doubts.append(
            f"only the forward pass is saved, without {' and '.join(unsaved)}. "
            "The gradients were the same for the example inputs, but may differ for others."
        )
    if not _evaluates_alike(network, arguments, program):
        doubts.append(
            f"{type(network).__name__} computes something else after eval(). "
            "The saved network only switches dropout and norms, "
            "so its pictures and metrics come from the code that runs while self.training is True."
        )
    return [], doubts


def _blame(module, name, difference, calls):
    """Yields the innermost layers that differ when they're exported alone, each with its difference.

    `difference` is None if `module` wasn't compared.
    """
    is_explained = False
    for child_name, child in module.named_children():
        try:
            alone = _Alone(child)
            inner, _ = _compare_training(alone, calls[child], export(alone, calls[child]))
            if inner is None:
                continue
        except Exception:  # the layer is never called, like a ModuleList, or can't be exported alone
            inner = None
        for found in _blame(child, f"{name}.{child_name}".lstrip("."), inner, calls):
            is_explained = True
            yield found
    if difference and not is_explained:
        yield _describe(module, name), difference


def _describe(layer, name):
    return f"layer {name} ({type(layer).__name__})" if name else type(layer).__name__


class _Alone(torch.nn.Module):
    """A network of one layer. torch.export treats the outermost module differently: for example, it keeps assignments
    to its buffers.
    """

    def __init__(self, layer):
        super().__init__()
        self.self = layer  # so that messages say self.weight

    def forward(self, *args, **kwargs):
        return self.self(*args, **kwargs)


def _record_arguments(network, arguments):
    """Returns the arguments of each layer's first call."""
    calls = {}

    def record(layer, *given):
        calls.setdefault(layer, _copied(given))

    with _borrowed(network), torch.no_grad():
        for layer in network.modules():
            layer.register_forward_pre_hook(record, prepend=True, with_kwargs=True)
        _call(network, _copied(arguments))
    return calls


def _compare_training(module, arguments, program):
    """Calls both versions several times. Returns the first Difference or None, and the module's own backward passes."""
    unsaved = {}
    before = {}

    def notice(function):  # autograd's graph doesn't show these
        if function is torch.Tensor.register_hook:
            unsaved["a hook on a tensor"] = None
        if torch.is_inference_mode_enabled():
            unsaved["torch.inference_mode"] = None

    with _borrowed(module), _restored(program):
        for either in (module, program):
            _fill_zeros(either)
        untracked = {  # batch norm never reads its counter
            name: buffer.clone()
            for name, buffer in module.named_buffers()
            if not buffer.is_floating_point() and "num_batches_tracked" not in name
        }
        for number, scales in enumerate(SCALES):
            chance = _states_of_generators(module)
            with _Watcher(notice):
                expected = _step(module, arguments, number, *scales, unsaved)
            if chance != _states_of_generators(module):
                return Difference("it draws random numbers from Python or NumPy", OWN_CHANCE), unsaved

            # The first call may fill caches, such as the size of the input.
            after = _python_numbers(module)
            if changed := [name for name in before if before[name] != after.get(name)]:
                return Difference(f"its attribute {changed[0]} changes from call to call", OWN_STATE), unsaved
            before = after

            if lost := [name for name, start in untracked.items() if not torch.equal(start, expected[1][name])]:
                return Difference(
                    f"it changes the buffer {lost[0]}, but the trainer only updates float32 buffers", OWN_STATE
                ), unsaved

            outputs, state, gradients = _step(program, arguments, number, *scales, {})
            if what := _find_mismatch(expected[0], outputs) or _find_mismatch(expected[1], state):
                return Difference(f"in call {number + 1}, {what}", OWN_STATE), unsaved
            if what := _find_mismatch(expected[2], gradients, NOISE):
                cause = f"; the export drops {' and '.join(unsaved)}" if unsaved else ""
                return Difference(what + cause, _advise_on_gradients(unsaved)), unsaved
        return None, unsaved


def _advise_on_gradients(unsaved):
    """Returns advice for gradients that differ. `unsaved` describes the code that the export drops."""
    if any("CheckpointFunction" in code for code in unsaved):
        return CHECKPOINTING
    if "torch.inference_mode" not in unsaved:
        return OWN_BACKWARD
    return INFERENCE_MODE if len(unsaved) == 1 else f"{INFERENCE_MODE}\n{OWN_BACKWARD}"


def _step(module, arguments, number, input_scale, gradient_scale, unsaved):
    """Runs a forward and a backward pass.

    Returns outputs, state and gradients by name, and adds own backward passes to the keys of `unsaved`.
    """
    torch.default_generator.manual_seed(number)  # both versions get the same inputs and dropout masks
    leaves = []

    def vary(tensor):
        if not tensor.is_floating_point():
            return tensor
        # Examples are often all zeros. This mixture stays in their range, and keeps the class of a one-hot label.
        leaves.append((input_scale * tensor.lerp(torch.rand_like(tensor), 0.25 if number else 0)).requires_grad_())
        return leaves[-1].clone()

    outputs = _call(module, tree_map_only(torch.Tensor, vary, _copied(arguments)))
    values = {f"output {i + 1}": output.detach().clone() for i, output in enumerate(outputs)}
    buffers = {name: buffer.detach().clone() for name, buffer in module.named_buffers(remove_duplicate=False)}
    if trained := [output for output in outputs if output.requires_grad]:
        unsaved.update(dict.fromkeys(_own_backward_passes(module, trained)))
        torch.autograd.backward(
            trained, [gradient_scale * torch.randn(output.shape, dtype=output.dtype) for output in trained]
        )
    for name, buffer in module.named_buffers():  # checkpointing repeats the forward pass, and its updates
        buffer.data = buffers[name].clone()

    gradients = {f"the gradient of input {i + 1}": _take_gradient(leaf) for i, leaf in enumerate(leaves)}
    gradients.update({f"the gradient of {name}": _take_gradient(weight) for name, weight in _weights(module).items()})
    return values, {**buffers, **dict(module.named_parameters())}, gradients


def _evaluates_alike(network, arguments, program):
    """Returns False if images would differ from those of the module after eval()."""
    with _borrowed(network), torch.no_grad():
        training = [layer for layer in network.modules() if layer.training]
        network.eval()
        for layer in training:
            # The saved spectral norm always makes one more iteration, which only improves its estimate.
            if isinstance(layer, _SpectralNorm) or any(
                isinstance(hook, SpectralNorm) for hook in layer._forward_pre_hooks.values()
            ):
                layer.training = True
        results = []
        for either in (network, _for_evaluation(program)):
            _fill_zeros(either)
            torch.default_generator.manual_seed(0)
            results.append(dict(enumerate(_call(either, _copied(arguments)))))
        is_discriminator = len(results[1]) > 1  # it never runs in evaluation mode
        return is_discriminator or not _find_mismatch(*results)


def _for_evaluation(program):
    """Switches dropout off and norms to their running statistics, as the trainer does when it generates images."""
    for block in program.children():
        if isinstance(block, torch.fx.GraphModule):  # a no_grad block has a graph of its own
            _for_evaluation(block)
    for node in program.graph.nodes:
        names = [argument.name for argument in node.target._schema.arguments] if hasattr(node.target, "_schema") else []
        has_statistics = "running_mean" in names and node.args[names.index("running_mean")] is not None
        for name in ["train", "dropout_p"] + ["training", "use_input_stats"] * has_statistics:
            if name in names[: len(node.args)]:
                node.update_arg(names.index(name), 0.0 if name == "dropout_p" else False)
    program.recompile()
    return program


def _find_mismatch(expected, found, noise=0):
    """Describes the first tensor that differs by more than rounding. None if there is none."""

    def size(tensor):
        return float(tensor.detach().float().nan_to_num(0, 0, 0).abs().max()) if tensor.numel() else 0

    floor = noise * max(map(size, expected.values()), default=0)
    for name in filter(found.__contains__, expected):
        ours = expected[name].detach()
        theirs = found[name].detach()
        if ours.shape != theirs.shape:
            return f"{name} has the shape {list(ours.shape)} in PyTorch, but {list(theirs.shape)} in the saved network"
        if (error := size(ours.float() - theirs.float())) > TOLERANCE * size(ours) + floor or bool(
            ours.isfinite().all() > theirs.isfinite().all()
        ):
            return (
                f"{name} differs by up to {error:.3g} (largest value: {size(ours):.3g} in PyTorch, "
                f"{size(theirs):.3g} in the saved network)"
            )
    return None


def _own_backward_passes(module, outputs):
    """Yields a description of each autograd.Function that the outputs depend on, and of the hooks on layers and
    weights.
    """
    if any(layer._backward_hooks or layer._backward_pre_hooks for layer in module.modules()):
        yield "a backward hook"
    if any(weight._backward_hooks or weight._post_accumulate_grad_hooks for weight in module.parameters()):
        yield "a hook on a weight"
    waiting = [output.grad_fn for output in outputs]
    seen = {None}
    while waiting:
        if (node := waiting.pop()) not in seen:
            seen.add(node)
            waiting.extend(earlier for earlier, _ in node.next_functions)
            if hasattr(node, "_forward_cls") and node._forward_cls.__name__ != "BackwardHookFunction":
                yield f"the backward method of {node._forward_cls.__name__}"


class _Watcher(torch.overrides.TorchFunctionMode):
    """Passes each function that is called on a tensor to `notice`."""

    def __init__(self, notice):
        super().__init__()
        self.notice = notice

    def __torch_function__(self, function, types, args=(), kwargs=None):
        self.notice(function)
        return function(*args, **(kwargs or {}))


def _weights(module):
    """Returns the trained parameters by name. A tied weight has the same name in both versions."""
    names = {
        weight: name
        for name, weight in sorted(module.named_parameters(remove_duplicate=False), key=lambda named: named[0])
    }
    return {name: weight for weight, name in names.items() if weight.requires_grad}


def _fill_zeros(module):
    """Gives values to weights that start at zero, such as the gate of an attention layer.

    They would hide the layers before them.
    """
    generator = torch.Generator().manual_seed(0)
    for weight in _weights(module).values():
        if not weight.any():
            weight.data.uniform_(0.05, 0.1, generator=generator)


def _take_gradient(tensor):
    gradient = tensor.grad
    tensor.grad = None
    return torch.zeros_like(tensor) if gradient is None else gradient


def _python_numbers(module):
    return {
        f"{path}.{name}".lstrip("."): repr(value)
        for path, layer in module.named_modules()
        for name, value in vars(layer).items()
        if isinstance(value, numbers.Number)
    }


def _generators(module):
    """Returns a getter and a setter for the state of each generator of Python and NumPy: the global ones, and those of
    the module.
    """
    numpy = sys.modules.get("numpy.random")
    found = [(random.getstate, random.setstate)] + ([(numpy.get_state, numpy.set_state)] if numpy else [])
    for value in (value for layer in module.modules() for value in vars(layer).values()):
        value = value.bit_generator if numpy and isinstance(value, numpy.Generator) else value
        if isinstance(value, (random.Random, *([numpy.BitGenerator, numpy.RandomState] if numpy else []))):
            found.append((value.__getstate__, value.__setstate__))
    return found


def _states_of_generators(module):
    return _read_states(_generators(module))


def _read_states(generators):
    return pickle.dumps([get() for get, _ in generators])


@contextlib.contextmanager
def _borrowed(module):
    """Puts the module in training mode, with float32 tensors on the CPU, and restores it afterwards.

    If only some of its layers are in evaluation mode, such as a frozen batch norm, they stay so.
    """
    if any(map(_was_created_for_inference, module.parameters())):
        raise ValueError(
            f"{type(module).__name__} has weights that were created in torch.inference_mode, so it can't be exported; "
            "create and load it outside that block"
        )
    with _restored(module):
        is_mixed = any(layer.training for layer in module.modules())
        frozen = [layer for layer in module.modules() if is_mixed and not layer.training]
        module.float().train()
        for layer in frozen:
            layer.training = False
        yield module


def _was_created_for_inference(tensor):
    """Unlike is_inference(), this is False for a tensor that only got new data in inference mode. That one works."""
    try:
        _ = tensor._version
    except RuntimeError:
        return True
    return False


@contextlib.contextmanager
def _restored(module):
    """Gives the module copies of its tensors, on the CPU.

    Afterwards, restores its tensors and attributes, and the random state.

    A deep copy of the module wouldn't do: it loses the hooks on weights, and its closures still use the original.
    """
    for name, layer in module.named_modules():
        # The first call changes the class of a lazy layer and of its weights, which can't be restored.
        if isinstance(layer, LazyModuleMixin) and hasattr(layer, "_initialize_hook"):
            raise ValueError(f"{_describe(layer, name)} isn't initialised; call the network once before you pass it")
    attributes = [vars(layer) for layer in module.modules()]
    containers = attributes + [
        value for one in attributes for value in one.values() if isinstance(value, (dict, list, set, collections.deque))
    ]
    contents = [copy.copy(container) for container in containers]
    values = (
        value
        for container in containers
        for value in (container.values() if isinstance(container, dict) else container)
    )
    tensors = {value: (value.data, value.grad) for value in values if isinstance(value, torch.Tensor) and value.is_leaf}
    chance = [(put, get()) for get, put in _generators(module)]
    try:
        shared = {}  # tensors that share memory still do so
        for tensor, (data, _) in tensors.items():
            tensor.grad = None
            tensor.data = copy.deepcopy(data, shared) if data.is_cpu else data.cpu()
        with torch.random.fork_rng(devices=[]):
            yield
    finally:
        for tensor, (data, gradient) in tensors.items():
            tensor.grad = None
            tensor.data = data
            tensor.grad = gradient
        for container, content in zip(containers, contents):
            container.clear()
            (container.update if isinstance(container, (dict, set)) else container.extend)(content)
        for put, state in chance:
            put(state)


def _copied(arguments):
    """Copies each tensor to the CPU.

    The copies also keep torch.export from merging two inputs that are the same tensor.
    """

    def copied(tensor):
        return tensor.detach().to("cpu", torch.float32 if tensor.is_floating_point() else tensor.dtype, copy=True)

    return tree_map_only(torch.Tensor, copied, arguments)


def _varied(arguments):
    """Returns copies whose rows differ from each other and from zero, which those of an example may not."""
    generator = torch.Generator().manual_seed(0)

    def varied(tensor):
        return (
            tensor.lerp(torch.rand(tensor.shape, generator=generator), 0.25) if tensor.is_floating_point() else tensor
        )

    return tree_map_only(torch.Tensor, varied, _copied(arguments))


def _call(module, arguments):
    return [output for output in tree_leaves(module(*arguments[0], **arguments[1])) if isinstance(output, torch.Tensor)]
