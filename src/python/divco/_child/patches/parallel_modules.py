"""Fits PyTorch's own modules for several processes to a shard, which may run on any device, and repeat a step."""

import contextlib
import functools
from collections.abc import Callable, Iterator
from typing import Any
from unittest import mock

import torch
from torch import Tensor, distributed, nn
from torch.nn.parallel import DistributedDataParallel

_wrap = DistributedDataParallel.__init__
_create_buckets: Callable[..., None] = DistributedDataParallel._ddp_init_helper
_normalize_on_gpus = nn.SyncBatchNorm.forward


@contextlib.contextmanager
def adapting(device: str) -> Iterator[None]:
    @functools.wraps(_wrap)
    def wrap(
        wrapper: Any, module: nn.Module, device_ids: Any = None, output_device: Any = None, *rest: Any, **options: Any
    ) -> None:
        """A wrapper can't follow its network to the device later."""
        own = [device] if device_ids and device != "cpu" else None
        if options.pop("static_graph", False):
            # Its first step has other collectives, so it can't be repeated. This gives the same gradients.
            options["find_unused_parameters"] = True
        if distributed.get_world_size().bit_count() > 1:
            # DDP divides a view, but multiplies a restored gradient by the inverse. That rounds differently.
            options.pop("gradient_as_bucket_view", None)
        _wrap(wrapper, module.to(device), own, None, *rest, **options)

    methods: dict[str, Any] = {
        "__init__": wrap,
        "_ddp_init_helper": _create_final_buckets,
        "_set_static_graph": lambda *_: None,
        "_passing_sync_batchnorm_handle": lambda *_: None,  # it only refuses CPUs
    }
    with (
        mock.patch.multiple(DistributedDataParallel, **methods),
        mock.patch.object(nn.SyncBatchNorm, "forward", _normalize),
    ):
        yield


def _create_final_buckets(wrapper: Any, weights: list[Tensor], sparse: list[bool], names: Any, *rest: Any) -> None:
    """Orders a new wrapper's buckets from the last weight to the first.

    DDP would do that with a collective after its first backward pass, so a step that's repeated would differ.
    """
    if wrapper.find_unused_parameters:
        _create_buckets(wrapper, weights, sparse, names, *rest)
        return
    reversed_names = {len(weights) - 1 - position: name for position, name in names.items()}
    _create_buckets(wrapper, weights[::-1], sparse[::-1], reversed_names, *rest)
    wrapper.reducer._push_all_rebuilt_params()
    wrapper.reducer._rebuild_buckets()


class _Sum(torch.autograd.Function):
    """The sum over all shards, whose gradient is such a sum too."""

    @staticmethod
    def forward(context: Any, own: Tensor) -> Tensor:
        total = own.clone()
        distributed.all_reduce(total)
        return total

    @staticmethod
    def backward(context: Any, *gradients: Tensor) -> Any:
        return _add_up(*gradients)


_add_up: Callable[..., Tensor] = _Sum.apply


def _normalize(layer: Any, input: Tensor) -> Tensor:
    """Computes SyncBatchNorm on CPUs too, for which PyTorch has no kernels."""
    if input.is_cuda or not layer.training:
        return _normalize_on_gpus(layer, input)
    if distributed.get_world_size(layer.process_group) == 1:
        return nn.modules.batchnorm._BatchNorm.forward(layer, input)

    values = input.movedim(1, -1).to(torch.promote_types(input.dtype, torch.float32))
    rows = values.flatten(end_dim=-2)
    sums = _add_up(torch.cat([rows.sum(0), rows.new_tensor([len(rows)])]))
    count = sums[-1].detach()
    mean = sums[:-1] / count
    variance = _add_up((rows - mean).square().sum(0)) / count
    if layer.track_running_stats:
        _track(layer, mean, variance * count / (count - 1))

    values = (values - mean) * (variance + layer.eps).rsqrt()
    values = values if layer.weight is None else values * layer.weight
    values = values if layer.bias is None else values + layer.bias
    return values.movedim(-1, 1).to(input.dtype)


@torch.no_grad()
def _track(layer: Any, mean: Tensor, variance: Tensor) -> None:
    layer.num_batches_tracked.add_(1)
    share = 1 / int(layer.num_batches_tracked) if layer.momentum is None else layer.momentum
    layer.running_mean.lerp_(mean.to(layer.running_mean), share)
    layer.running_var.lerp_(variance.to(layer.running_var), share)
