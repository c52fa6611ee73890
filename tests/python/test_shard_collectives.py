"""Compares each collective of a loop's process group with real gloo.

A case runs in every rank, and returns what that rank has afterwards. Its numbers are small and whole, so the order of a
sum doesn't matter.
"""

import functools
import pkgutil

import pytest
import torch
import torch.distributed.nn
from assertions import assert_equal, assert_mentions
from divco._core.errors import StepError
from forked_shards import WINDOW_BYTES, run_with_gloo, run_with_our_group
from torch import distributed
from torch.distributed import ReduceOp, get_rank, get_world_size
from torch.distributed import _functional_collectives as functional
from torch.distributed.device_mesh import init_device_mesh

OPERATIONS = sorted(ReduceOp.RedOpType.__members__.keys() - {"PREMUL_SUM", "UNUSED"})
FLOATS = [torch.float32, torch.float64, torch.float16, torch.bfloat16]
INTEGERS = [torch.int64, torch.int32, torch.uint8]


def create(*shape, dtype=torch.float32):
    """Returns other numbers in each rank and each call. Floats may be negative."""
    return torch.randint(-6 if dtype.is_floating_point else 0, 7, shape).to(dtype)


def create_parts(*shape, dtype=torch.float32):
    return [create(*shape, dtype=dtype) for _ in range(get_world_size())]


def is_gloo():
    return distributed.get_backend() == "gloo"


def list_types(operation):
    if operation == "AVG":
        return FLOATS
    return INTEGERS if operation in ("BAND", "BOR", "BXOR") else FLOATS + INTEGERS


def all_reduce(operation, dtype):
    tensor = create(4, 5, dtype=dtype)
    distributed.all_reduce(tensor, operation)
    return tensor


def all_reduce_later(operation, dtype):
    tensor = create(4, 5, dtype=dtype).T
    [result] = distributed.all_reduce(tensor, operation, async_op=True).get_future().wait()
    return tensor, result


def all_reduce_coalesced(operation, dtype):
    tensors = [create(7, dtype=dtype), create(2, 3, dtype=dtype)]
    distributed.all_reduce_coalesced(tensors, operation)
    return tensors


def reduce(operation, dtype):
    tensors = create_parts(20, dtype=dtype)
    for root, tensor in enumerate(tensors):
        distributed.reduce(tensor, root, operation)
    return tensors[get_rank()]  # gloo leaves partial results in the others


def reduce_scatter(operation, dtype):
    parts = create_parts(20, dtype=dtype)
    own = torch.empty_like(parts[0])
    distributed.reduce_scatter(own, parts, operation)
    return own


def reduce_scatter_tensor(operation, dtype):
    whole = torch.cat(create_parts(4, 5, dtype=dtype))
    own = whole.new_empty(4, 5)
    distributed.reduce_scatter_tensor(own, whole, operation)
    return own, whole


def broadcast(dtype):
    tensors = create_parts(2, 3, dtype=dtype)
    for root, tensor in enumerate(tensors):
        distributed.broadcast(tensor, root)
    return tensors


def scatter(dtype):
    received = create_parts(2, 3, dtype=dtype)
    sent = create_parts(2, 3, dtype=dtype)
    for root, tensor in enumerate(received):
        distributed.scatter(tensor, sent if root == get_rank() else None, root)
    return received


def gather(dtype):
    received = create_parts(2, 3, dtype=dtype)
    for root, tensor in enumerate(create_parts(2, 3, dtype=dtype)):
        distributed.gather(tensor, received if root == get_rank() else None, root)
    return received


def all_gather(dtype):
    received = create_parts(2, 3, dtype=dtype)
    distributed.all_gather(received, create(2, 3, dtype=dtype))
    return received


def all_gather_into_tensor(dtype):
    whole = torch.cat(create_parts(2, 3, dtype=dtype))
    distributed.all_gather_into_tensor(whole, create(2, 3, dtype=dtype))
    return whole


def all_gather_uneven(dtype):
    """Gloo lacks it, so each rank broadcasts its part there."""
    parts = [create(rank + 1, 2, dtype=dtype) for rank in range(get_world_size())]
    if is_gloo():
        for root, part in enumerate(parts):
            distributed.broadcast(part, root)
    else:
        distributed.all_gather(parts, parts[get_rank()].clone())
    return parts


def all_to_all(dtype):
    """Gloo only has the form for one tensor."""
    sent = torch.stack(create_parts(2, 3, dtype=dtype))
    received = torch.empty_like(sent)
    if is_gloo():
        distributed.all_to_all_single(received, sent)
    else:
        distributed.all_to_all(list(received), list(sent))
    return received


def all_to_all_single(dtype):
    sent = torch.cat(create_parts(2, 3, dtype=dtype))
    received = torch.empty_like(sent)
    distributed.all_to_all_single(received, sent)
    return received


def all_to_all_uneven(dtype):
    """Each rank sends as many rows as both ranks' numbers add up to."""
    sizes = [get_rank() + other for other in range(get_world_size())]
    sent = create(sum(sizes), 2, dtype=dtype)
    received = torch.empty_like(sent)
    distributed.all_to_all_single(received, sent, sizes, sizes)
    return received


def sum_complex_numbers():
    tensor = torch.complex(create(5), create(5))
    distributed.all_reduce(tensor)
    return tensor


def sum_sparse_tensors():
    tensor = (create(8, 2) * (create(8, 1) > 0)).to_sparse(1)
    distributed.all_reduce(tensor)
    return tensor.to_dense()


def exchange_scalars_and_empty_tensors():
    tensors = [create(), create(0)]
    for tensor in tensors:
        distributed.all_reduce(tensor)
        distributed.all_reduce(tensor, ReduceOp.MAX)
        distributed.broadcast(tensor, 1)
    return tensors


def exchange_more_than_a_window():
    summed, least, sent = (create(WINDOW_BYTES // 2 + 1) for _ in range(3))
    distributed.all_reduce(summed)
    distributed.all_reduce(least, ReduceOp.MIN)
    distributed.broadcast(sent, 1)
    return summed, least, sent


def exchange_objects():
    own = create(get_rank() + 1).tolist()
    everywhere = [None] * get_world_size()
    distributed.all_gather_object(everywhere, own)
    in_second = [[]] * get_world_size()
    distributed.gather_object(own, in_second if get_rank() == 1 else None, 1)
    from_second = [own]
    distributed.broadcast_object_list(from_second, 1)
    scattered = [None]
    distributed.scatter_object_list(scattered, everywhere[::-1], 1)
    return everywhere, in_second, from_second, scattered


def use_functional_collectives():
    """torch.compile turns the usual ones into these."""
    group = distributed.group.WORLD
    results = [
        functional.all_reduce(create(5), "max", group),
        functional.all_gather_tensor(create(2, 3), 0, group),
        functional.reduce_scatter_tensor(create(6, 2), "sum", 0, group),
        *functional.all_reduce_coalesced([create(2), create(3)], "sum", group),
        *functional.all_gather_into_tensor_coalesced([create(2), create(3)], group),
        *functional.reduce_scatter_tensor_coalesced([create(6), create(12)], "min", [0, 0], group),
    ]
    return [result.tolist() for result in results]


def differentiate_collectives():
    own = create(5).requires_grad_()
    results = torch.stack([distributed.nn.all_reduce(own), *distributed.nn.all_gather(own)])
    results.backward(create(*results.shape))
    return results.detach(), own.grad


def use_barriers_and_a_group_of_all_ranks():
    group = distributed.new_group(list(range(get_world_size())))
    distributed.barrier(group)
    distributed.monitored_barrier()
    group.monitored_barrier()  # as Fabric does in rank_zero_first
    tensor = create(5)
    distributed.all_reduce(tensor, group=group)
    return tensor, get_rank(group), get_world_size(group)


def reduce_each_type(collective, operation):
    return {str(dtype): collective(getattr(ReduceOp, operation), dtype) for dtype in list_types(operation)}


def move_each_type(collective):
    return {str(dtype): collective(dtype) for dtype in FLOATS + INTEGERS}


REDUCING = [all_reduce, all_reduce_later, all_reduce_coalesced, reduce, reduce_scatter, reduce_scatter_tensor]
MOVING = [broadcast, scatter, gather, all_gather, all_gather_into_tensor, all_gather_uneven]
MOVING += [all_to_all, all_to_all_single, all_to_all_uneven]
OTHERS = [
    sum_complex_numbers,
    sum_sparse_tensors,
    exchange_scalars_and_empty_tensors,
    exchange_more_than_a_window,
    exchange_objects,
    use_functional_collectives,
    differentiate_collectives,
    use_barriers_and_a_group_of_all_ranks,
]
CASES = {
    **{
        f"{collective.__name__}-{operation}": functools.partial(reduce_each_type, collective, operation)
        for collective in REDUCING
        for operation in OPERATIONS
    },
    **{collective.__name__: functools.partial(move_each_type, collective) for collective in MOVING},
    **{case.__name__: case for case in OTHERS},
}


def run_cases():
    torch.manual_seed(get_rank())
    return {name: case() for name, case in CASES.items()}


class TestAgainstGloo:
    @pytest.fixture(scope="class", params=[2, 3])
    @classmethod
    def results(cls, request):
        """Our results and gloo's, for each rank."""
        return list(zip(run_with_our_group(request.param, run_cases), run_with_gloo(request.param, run_cases)))

    @pytest.mark.parametrize("name", CASES)
    def test_each_rank_has_the_same_result(self, name, results):
        assert_equal([ours[name] for ours, _ in results], [theirs[name] for _, theirs in results])


def use_subgroups():
    """Runs collectives along both axes of a mesh, and in groups from new_group."""
    torch.manual_seed(get_rank())
    mesh = init_device_mesh("cpu", (2, 2))
    crossed = [distributed.new_group(ranks) for ranks in ([0, 3], [1, 2])]
    results = []
    for group in [*mesh.get_all_groups(), crossed[get_rank() in (1, 2)]]:
        summed, largest, sent, scattered, swapped = (create(4) for _ in range(5))
        gathered = torch.empty(8)
        objects = [None] * 2
        distributed.all_reduce(summed, ReduceOp.AVG, group)
        distributed.all_reduce(largest, ReduceOp.MAX, group)
        distributed.broadcast(sent, group=group, group_src=1)
        distributed.all_gather_into_tensor(gathered, create(4), group)
        distributed.reduce_scatter_tensor(scattered, create(8), group=group)
        distributed.all_to_all_single(swapped, create(4), group=group)
        distributed.all_gather_object(objects, get_rank(), group)
        results.append([summed, largest, sent, gathered, scattered, swapped, objects, get_rank(group)])
    return results


class TestSubgroups:
    def test_they_have_the_results_of_gloo(self):
        assert_equal(run_with_our_group(4, use_subgroups), run_with_gloo(4, use_subgroups))

    def test_a_shard_never_gets_what_was_meant_for_another_group(self):
        def work():
            mesh = init_device_mesh("cpu", (2, 2))
            distributed.all_reduce(create(4), group=mesh.get_group(get_rank() // 2))

        with pytest.raises(AssertionError, match="the shards disagree"):
            run_with_our_group(4, work)


class TestOwnRules:
    def test_a_sum_may_multiply_first(self):
        """Only NCCL has that, and FSDP uses it for another divisor."""

        def work():
            operation = distributed._make_nccl_premul_sum(0.25)
            summed = torch.tensor([4.0, 8.0]) * (get_rank() + 1)
            own = torch.empty(1)
            distributed.reduce_scatter_tensor(own, summed, operation)
            distributed.all_reduce(summed, operation)
            return own.tolist(), summed.tolist()

        assert run_with_our_group(2, work) == [([3], [3, 6]), ([6], [3, 6])]

    def test_libraries_that_split_a_training_in_other_ways_are_refused_by_name(self, folder, monkeypatch):
        (folder / "deepspeed/runtime").mkdir(parents=True)
        (folder / "deepspeed/runtime/config.py").write_text("class DeepSpeedConfig: pass")
        monkeypatch.syspath_prepend(folder)
        classes = {
            "DeepSpeed": "deepspeed.runtime.config:DeepSpeedConfig",
            "ZeroRedundancyOptimizer": "torch.distributed.optim:ZeroRedundancyOptimizer",
        }

        def work():
            for name, path in classes.items():
                with pytest.raises(StepError) as refusal:
                    pkgutil.resolve_name(path)()
                assert_mentions(refusal.value, __file__, name, "FSDP")
            with pytest.raises(StepError, match="pipeline"):
                pkgutil.resolve_name("torch.distributed.pipelining:PipelineStage")(torch.nn.Tanh(), 0, 1, "cpu")

        run_with_our_group(1, work)

    def test_the_average_of_whole_numbers_is_truncated(self):
        """NCCL does so, and Lightning averages its batch sizes. Gloo refuses."""

        def average():
            count = torch.tensor(5 + 3 * get_rank())
            distributed.all_reduce(count, ReduceOp.AVG)
            return count.item()

        assert run_with_our_group(2, average) == [6, 6]

    def test_sums_follow_the_tree_and_round_16_bits_once(self):
        parts = torch.randn(4, 100, dtype=torch.float64)

        def work():
            sums = [parts[get_rank()].clone(), parts[get_rank()].bfloat16()]
            for tensor in sums:
                distributed.all_reduce(tensor)
            return sums

        def add_up(a, b, c, d):
            return (a + b) + (c + d)

        expected = [add_up(*parts), add_up(*parts.bfloat16().float()).bfloat16()]
        assert_equal(run_with_our_group(4, work), [expected] * 4)

    def test_reduce_leaves_the_other_ranks_alone(self):
        def work():
            tensor = torch.tensor(get_rank() + 1)
            distributed.reduce(tensor, 1)
            return int(tensor)

        assert run_with_our_group(3, work) == [1, 6, 3]

    def test_what_the_group_lacks_is_refused_by_name(self):
        calls = {
            "send": lambda: distributed.send(create(2), 1 - get_rank()),
            "recv": lambda: distributed.recv(create(2), 1 - get_rank()),
            "different shapes": lambda: distributed.all_to_all([create(1), create(2)], [create(1), create(2)]),
        }

        def work():
            for name, call in calls.items():
                with pytest.raises(StepError) as refusal:
                    call()
                assert_mentions(refusal.value, __file__, name)

        run_with_our_group(2, work)
