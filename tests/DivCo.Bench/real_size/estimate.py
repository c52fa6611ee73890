"""Estimates the time of an operator on an A100, from a line of the meter.

An operator takes the longer of its arithmetic and its memory traffic, and a fixed time for each launch.
This knows nothing of real kernels, so trust ratios more than milliseconds.
"""

import math

LAUNCH_SECONDS = 2e-6
BYTES_PER_SECOND = 1.6e12
OPERATIONS_PER_SECOND = {"bf16": 220e12, "tf32": 100e12, "float32": 17e12, "attention": 150e12}

_ADAM_BYTES = 28  # it reads a weight, its gradient and two moments, and writes all but the gradient
_OVERWRITING = {"copy_", "fill_", "zero_", "normal_", "uniform_", "bernoulli_", "_foreach_copy_", "_foreach_zero_"}
_PICKING = {"index_select", "gather", "index", "embedding", "nll_loss_forward"}

# For each operator, the positions of the query and of the causal flag, and the number of its matrix products.
_ATTENTION = {
    "_flash_attention_forward": (0, 8, 2),
    "_flash_attention_backward": (1, 11, 5),
    "_efficient_attention_forward": (0, 9, 2),
    "_efficient_attention_backward": (1, 14, 5),
}


def estimate_seconds(line):
    call = (line["name"].removeprefix("aten::"), line["inputs"], line["outputs"])
    operations, kind = _count_operations(*call)
    busy = max(operations / OPERATIONS_PER_SECOND[kind], _count_bytes(*call) / BYTES_PER_SECOND)
    return busy + LAUNCH_SECONDS * line["launches"]


def _count_operations(name, inputs, outputs):
    """Returns the floating-point operations of a product, a convolution or attention, and their kind."""
    is_half = any(tensor["type"] == "BFloat16" for tensor in _list_tensors(inputs))
    if name in ("mm", "bmm", "addmm", "baddbmm"):
        left, right = inputs[1:3] if "add" in name else inputs[:2]
        return 2 * _size(left) * right["shape"][-1], "bf16" if is_half else "float32"
    if name in ("cudnn_convolution", "cudnn_convolution_transpose"):
        maps = inputs[0] if "transpose" in name else outputs[0]
        return _count_convolution(maps, inputs[1]), "bf16" if is_half else "tf32"
    if name == "convolution_backward":
        gradient, given, weight, *_, is_transposed, _, _, wanted = inputs
        maps = given if is_transposed else gradient
        return sum(wanted[:2]) * _count_convolution(maps, weight), "bf16" if is_half else "tf32"
    if name in _ATTENTION:
        first, causal, products = _ATTENTION[name]
        query, key = inputs[first : first + 2]
        share = 0.5 if inputs[causal] else 1
        return 2 * products * share * _size(query) * key["shape"][1], "attention" if is_half else "float32"
    return 0, "float32"


def _count_convolution(maps, weight):
    return 2 * _size(maps) * math.prod(weight["shape"][1:])


def _count_bytes(name, inputs, outputs):
    if name.startswith("_fused_adam"):
        return _ADAM_BYTES * sum(map(_size, inputs[0]))
    is_in_place = name.endswith("_")
    read = _list_tensors(inputs)
    written = _list_tensors(inputs[0] if is_in_place else outputs)
    if name in _OVERWRITING or not is_in_place:
        targets = {tensor["id"] for tensor in written}
        read = [tensor for tensor in read if tensor["id"] not in targets]
    if name in _PICKING:
        read = read[1:] + written
    return sum(tensor["bytes"] for tensor in read + written)


def _list_tensors(value):
    if isinstance(value, list):
        return [tensor for part in value for tensor in _list_tensors(part)]
    return [value] if isinstance(value, dict) else []


def _size(tensor):
    return math.prod(tensor["shape"])
