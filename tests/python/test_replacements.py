"""Compares the child's replacements for GPU operators with PyTorch's kernels for CPUs."""

import functools
import itertools

import pytest
import torch
from divco._child.patches import deterministic_operators
from divco._child.process.device import Device
from torch.nn import functional as F
from torch.testing import assert_close
from torch.utils.checkpoint import checkpoint

SOUND, IMAGE, VOLUME = (2, 3, 11), (2, 3, 7, 9), (2, 2, 5, 6, 7)


def draw(shape, seed=0):
    return torch.randn(shape, dtype=torch.float64, generator=torch.Generator().manual_seed(seed))


def warp(x, **options):
    """The grid depends on the input, as in a spatial transformer, and reaches beyond the border."""
    axes = x.dim() - 2
    grid = draw((2, *[3] * axes, axes), seed=1).to(x) + x.mean()
    return F.grid_sample(x, grid, **options)


def classify(x, **options):
    labels = (draw((2, 7, 9), seed=2).abs() * 10).long() % 3
    weights = torch.tensor([0.5, 1, 2]).to(x)
    return F.cross_entropy(x, labels.to(x.device), weights, ignore_index=1, **options)


def unpool(x):
    if x.dim() == 4:
        return F.max_unpool2d(*F.max_pool2d(x, 2, return_indices=True), 2, output_size=x.shape)
    return F.max_unpool3d(*F.max_pool3d(x, 2, return_indices=True), 2, output_size=x.shape)


def pool_fractions(x):
    starts = draw((*x.shape[:2], x.dim() - 2), seed=3).sigmoid().to(x)
    pool = F.fractional_max_pool2d if x.dim() == 4 else F.fractional_max_pool3d
    return pool(x, 2, 3, _random_samples=starts)


def list_cases(is_thorough):
    """Yields the shape of an input and a function. Unless thorough, each operator gets one set of options."""

    def case(shape, function, **options):
        words = [function.__name__, *(f"{name}={value}" for name, value in options.items()), str(shape)]
        return pytest.param(shape, functools.partial(function, **options), id="-".join(words).replace(" ", ""))

    def choose(*choices):
        return itertools.islice(itertools.product(*choices), None if is_thorough else 1)

    sizes = [{"scale_factor": 1.7}, {"size": 4}, {"size": 1}, {"scale_factor": 0.6}]
    for size, align in choose(sizes, [False, True]):
        for shape, mode in [(SOUND, "linear"), (IMAGE, "bilinear"), (IMAGE, "bicubic"), (VOLUME, "trilinear")]:
            yield case(shape, F.interpolate, mode=mode, align_corners=align, **size)
        for mode in ("bilinear", "bicubic"):
            yield case(IMAGE, F.interpolate, mode=mode, align_corners=align, antialias=True, **size)
    for padding, align in choose(["zeros", "border", "reflection"], [True, False]):
        for shape, mode in [(IMAGE, "bilinear"), (IMAGE, "nearest"), (IMAGE, "bicubic"), (VOLUME, "bilinear")]:
            yield case(shape, warp, mode=mode, padding_mode=padding, align_corners=align)
    for ceil, counts, divisor in choose([True, False], [False, True], [None, 5]):
        options = {"ceil_mode": ceil, "count_include_pad": counts, "divisor_override": divisor}
        yield case(VOLUME, F.avg_pool3d, kernel_size=(2, 3, 3), stride=2, padding=1, **options)
    for (reduction,) in choose(["mean", "sum", "none"]):
        yield case(IMAGE, classify, reduction=reduction)
    for mode in ("reflect", "replicate"):
        yield case(SOUND, F.pad, pad=(3, 10), mode=mode)
        yield case(IMAGE, F.pad, pad=(1, 2, 3, 0), mode=mode)
        yield case(VOLUME, F.pad, pad=(1, 2, 0, 3, 2, 1), mode=mode)
    yield case(SOUND, F.pad, pad=(-2, 4), mode="reflect")
    yield case(IMAGE, F.interpolate, size=(3, 4), mode="area")
    yield case(SOUND, F.adaptive_avg_pool1d, output_size=4)
    yield case(IMAGE[1:], F.adaptive_avg_pool2d, output_size=(3, 12))
    yield case(VOLUME, F.adaptive_avg_pool3d, output_size=(2, 4, 3))
    yield case(SOUND, F.adaptive_max_pool1d, output_size=4)
    yield case(IMAGE, F.adaptive_max_pool2d, output_size=(3, 4))
    yield case(VOLUME, F.adaptive_max_pool3d, output_size=(2, 4, 3))
    yield case(VOLUME[1:], F.avg_pool3d, kernel_size=2)
    yield case(VOLUME, F.max_pool3d, kernel_size=3, stride=2, padding=1)
    for shape in (IMAGE, VOLUME):
        yield case(shape, unpool)
        yield case(shape, pool_fractions)


def differentiate(function, x, penalizes):
    """Returns the output and the input's gradient, and optionally the gradient of a penalty on that gradient."""
    x = x.detach().requires_grad_()
    output = function(x)
    loss = (output.square() * draw(output.shape, seed=4).to(output)).sum()
    (gradient,) = torch.autograd.grad(loss, x, create_graph=penalizes)
    second = torch.autograd.grad(gradient.square().sum(), x) if penalizes else []
    return [tensor.detach().cpu() for tensor in (output, gradient, *second)]


class TestOnCpu:
    @pytest.mark.slow
    @pytest.mark.parametrize(("shape", "function"), list(list_cases(is_thorough=True)))
    def test_the_first_two_derivatives_are_those_of_pytorch(self, shape, function):
        penalizes = function.func is not warp  # PyTorch has no second derivative for it
        expected = differentiate(function, draw(shape), penalizes)
        with deterministic_operators.register("CPU"):
            assert_close(differentiate(function, draw(shape), penalizes), expected)

    def test_grid_sample_gets_a_second_derivative(self):
        for mode in ("bilinear", "bicubic"):
            function = functools.partial(warp, mode=mode, align_corners=False)
            with deterministic_operators.register("CPU"):
                torch.autograd.gradgradcheck(function, draw((2, 1, 3, 4)).requires_grad_())

    def test_grid_sample_works_in_a_functional_gradient(self):
        gradient = torch.func.grad(lambda x: warp(x, align_corners=False).square().sum())
        expected = gradient(draw(IMAGE))
        with deterministic_operators.register("CPU"):
            assert_close(gradient(draw(IMAGE)), expected)

    @pytest.mark.filterwarnings("error")
    @pytest.mark.parametrize("mode", [torch.enable_grad, torch.inference_mode])
    def test_an_exact_device_unpools_in_each_mode(self, mode, request):
        expected = unpool(draw(IMAGE))
        torch.use_deterministic_algorithms(True)
        device = Device("cpu")
        request.addfinalizer(device.stop)
        device.start(is_exact=True)
        with mode():
            assert torch.equal(unpool(draw(IMAGE)), expected)


@pytest.mark.long
@pytest.mark.null_gpu
class TestOnGpu:
    @pytest.fixture(autouse=True)
    def deterministic_mode(self):
        torch.use_deterministic_algorithms(True)

    @pytest.mark.parametrize(("shape", "function"), list(list_cases(is_thorough=False)))
    def test_deterministic_mode_accepts_every_case(self, shape, function):
        x = draw(shape).float()
        with deterministic_operators.register("CPU"):
            expected = differentiate(function, x, penalizes=True)
        with deterministic_operators.register("CUDA"):
            found = differentiate(function, x.cuda(), penalizes=True)
        assert_close(found, expected, rtol=1e-3, atol=1e-3)

    @pytest.mark.parametrize(("shape", "function"), list(list_cases(is_thorough=False)))
    def test_autocast_keeps_its_types(self, shape, function):
        with torch.autocast("cuda", torch.bfloat16):
            x = draw(shape).bfloat16().cuda()
            torch.use_deterministic_algorithms(False)
            expected = differentiate(function, x, penalizes=False)
            torch.use_deterministic_algorithms(True)
            with deterministic_operators.register("CUDA"):
                found = differentiate(function, x, penalizes=False)
            assert [tensor.dtype for tensor in found] == [tensor.dtype for tensor in expected]

    def test_they_work_in_a_checkpoint_and_in_inference_mode(self):
        x = draw(IMAGE).float()
        function = functools.partial(checkpoint, warp, use_reentrant=False, align_corners=False)
        with deterministic_operators.register("CUDA"):
            assert_close(differentiate(function, x.cuda(), False), differentiate(function, x, False))
            with torch.inference_mode():
                assert_close(classify(x.cuda()).cpu(), classify(x))
                assert unpool(x.cuda()).shape == x.shape
