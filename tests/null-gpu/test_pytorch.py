"""Tests the null GPU itself with PyTorch for CUDA: tests/null-gpu/run PYTHON tests/null-gpu/test_pytorch.py"""

import copy
import ctypes
import json
import pathlib
import tempfile
import unittest

import torch
from torch import nn

null_gpu = ctypes.CDLL(None)


def configure(name, value):
    null_gpu.nullgpu_set(name.encode(), value.encode())


def counters(gpu):
    text = ctypes.create_string_buffer(1024)
    null_gpu.nullgpu_counters(gpu, text, ctypes.c_size_t(len(text)))
    return json.loads(text.value)


def capture(graph, **options):
    return torch.cuda.graph(graph, capture_error_mode="thread_local", **options)


class NullGpuTest(unittest.TestCase):
    def setUp(self):
        self.folder = pathlib.Path(self.enterContext(tempfile.TemporaryDirectory()))
        self.addCleanup(null_gpu.nullgpu_reset)
        configure("log", str(self.folder))

    def logged(self, *kinds):
        events = [json.loads(line) for file in self.folder.iterdir() for line in file.read_text().splitlines()]
        return [event for event in events if event["kind"] in kinds]

    def problems(self):
        return [event["kind"] for event in self.logged("refused", "no_values", "escaped", "race")]


class Training:
    """A small network that trains on fixed device memory, as a graph needs it."""

    def __init__(self, network, device):
        self.network = copy.deepcopy(network).to(device)
        self.adam = torch.optim.Adam(self.network.parameters(), 0.01, fused=True, capturable=device == "cuda")
        self.images = torch.zeros(4, 1, 8, 8, device=device)

    def backward(self):
        self.adam.zero_grad()
        self.network(self.images).square().mean().backward()

    def weights(self):
        return torch.cat([tensor.flatten().float().cpu() for tensor in self.network.state_dict().values()])


class GraphTests(NullGpuTest):
    def test_sizes_that_depend_on_values_are_right(self):
        values = torch.tensor([0.0, 2, 0, 3], device="cuda")
        self.assertEqual([[1], [3]], values.nonzero().tolist())
        self.assertEqual([2, 3], values.masked_select(values > 0).tolist())

    def test_two_graphs_in_one_pool_train_like_eager_steps_and_like_the_cpu(self):
        torch.manual_seed(1)
        network = nn.Sequential(
            nn.Conv2d(1, 4, 3, bias=False), nn.BatchNorm2d(4), nn.ReLU(), nn.Flatten(), nn.Linear(144, 1)
        )
        batches = torch.randn(5, 4, 1, 8, 8)
        on_cpu, eager, graphed = (Training(network, device) for device in ("cpu", "cuda", "cuda"))
        for training, steps in ((on_cpu, batches), (eager, batches), (graphed, batches[:1])):
            for batch in steps:
                training.images.copy_(batch)
                training.backward()
                training.adam.step()

        before = graphed.weights()
        backward = torch.cuda.CUDAGraph()
        update = torch.cuda.CUDAGraph()
        with capture(backward):
            graphed.backward()
        with capture(update, pool=backward.pool()):
            graphed.adam.step()
        self.assertTrue(torch.equal(before, graphed.weights()), "the capture has computed something")

        for batch in batches[1:]:
            graphed.images.copy_(batch)
            backward.replay()
            update.replay()
        self.assertTrue(torch.equal(eager.weights(), graphed.weights()))
        torch.testing.assert_close(graphed.weights(), on_cpu.weights())
        self.assertEqual([], self.problems())

        # Each step has one mark, with and without graphs.
        marks = [event["counters"] for event in self.logged("update")]
        self.assertEqual(10, len(marks))
        self.assertEqual(2, marks[-1]["graph_launches"] - marks[-2]["graph_launches"])
        self.assertEqual(0, marks[-1]["cudnn"] - marks[-2]["cudnn"])

    def test_a_graph_freezes_host_scalars_but_reads_pinned_memory_again(self):
        scalar = torch.tensor(2.0)
        pinned = torch.ones(3).pin_memory()
        graph = torch.cuda.CUDAGraph()
        with capture(graph):
            result = pinned.to("cuda", non_blocking=True) * scalar
        scalar.fill_(100)
        pinned.fill_(5)
        graph.replay()
        self.assertEqual([10, 10, 10], result.tolist())

    def test_a_replay_overwrites_memory_that_was_freed_and_used_again(self):
        target = torch.zeros(1 << 17, device="cuda")
        address = target.data_ptr()
        graph = torch.cuda.CUDAGraph()
        with capture(graph):
            target.fill_(7)
        del target
        innocent = torch.zeros(1 << 17, device="cuda")
        graph.replay()
        self.assertEqual((address, 7), (innocent.data_ptr(), innocent[0].item()))

    def test_work_in_another_stream_escapes_the_graph(self):
        count = torch.zeros(1, device="cuda")
        graph = torch.cuda.CUDAGraph()
        with capture(graph):
            count + 1
            with torch.cuda.stream(torch.cuda.default_stream()):
                count += 1
        graph.replay()
        self.assertEqual(1, count.item())
        self.assertEqual(["escaped"], self.problems())

    def test_memory_can_run_out_during_a_capture(self):
        configure("fail", "captured_malloc:2")
        with self.assertRaises(torch.OutOfMemoryError), capture(torch.cuda.CUDAGraph()):
            torch.ones(10, device="cuda")


class FailedCaptureTests(NullGpuTest):
    """Uses the runtime directly, because PyTorch's allocator and generator don't recover from a failed capture."""

    def setUp(self):
        super().setUp()
        self.tensor = torch.ones(1, device="cuda")
        self.stream = torch.cuda.Stream()
        self.other = torch.cuda.Stream()
        torch.cuda.synchronize()

    def end_of_capture(self, work):
        """Returns the code with which a capture of the work ends."""
        handle = ctypes.c_void_p(self.stream.cuda_stream)
        thread_local = 1
        with torch.cuda.stream(self.stream):
            self.assertEqual(0, null_gpu.cudaStreamBeginCapture(handle, thread_local))
            try:
                work()
            except RuntimeError:
                pass
            code = null_gpu.cudaStreamEndCapture(handle, ctypes.byref(ctypes.c_void_p()))
        null_gpu.cudaGetLastError()
        return code

    def test_forbidden_calls_invalidate_the_capture(self):
        def copy_from_pageable_memory():
            pointers = ctypes.c_void_p(self.tensor.data_ptr()), ctypes.byref(ctypes.c_float())
            null_gpu.cudaMemcpyAsync(*pointers, ctypes.c_size_t(4), 1, ctypes.c_void_p(self.stream.cuda_stream))

        self.assertEqual(0, self.end_of_capture(self.tensor.neg_))
        for name, work in {
            "a read": self.tensor.item,
            "a wait for the GPU": torch.cuda.synchronize,
            "a wait for another stream": self.other.synchronize,
            "a pageable copy": copy_from_pageable_memory,
            "the default stream joins": lambda: torch.cuda.default_stream().wait_stream(self.stream),
            "work outside of the capture": lambda: self.stream.wait_stream(self.other),
        }.items():
            with self.subTest(name):
                self.assertEqual(901, self.end_of_capture(work))

    def test_a_forked_stream_must_join_again(self):
        def fork(joins):
            self.other.wait_stream(self.stream)
            with torch.cuda.stream(self.other):
                self.tensor.neg_()
            if joins:
                self.stream.wait_stream(self.other)

        self.assertEqual(0, self.end_of_capture(lambda: fork(joins=True)))
        self.assertEqual(904, self.end_of_capture(lambda: fork(joins=False)))

    def test_a_failure_can_be_injected(self):
        configure("fail", "captured_launch:900:2")
        self.assertEqual([0, 901, 0], [self.end_of_capture(self.tensor.neg_) for _ in range(3)])


class OrderTests(NullGpuTest):
    def read_in_another_stream(self, waits):
        written = torch.ones(100, device="cuda")
        other = torch.cuda.Stream()
        if waits:
            other.wait_stream(torch.cuda.current_stream())
        with torch.cuda.stream(other):
            written.sum()
        return written

    def tearDown(self):
        torch.cuda.synchronize()

    def test_a_read_that_waits_is_no_race(self):
        self.read_in_another_stream(waits=True)
        self.assertEqual([], self.problems())

    def test_a_read_that_does_not_wait_is_a_race(self):
        self.read_in_another_stream(waits=False)
        self.assertEqual(["race"], self.problems())

    def test_memory_that_is_reused_while_another_stream_reads_it_is_a_race(self):
        self.read_in_another_stream(waits=True)
        torch.zeros(100, device="cuda")
        self.assertEqual(["race"], self.problems())

    def test_only_copies_that_wait_for_each_other_form_a_chain(self):
        tensors = [torch.ones(4, device=gpu) for gpu in range(4)]
        tensors[0].to(1), tensors[2].to(3)
        self.assertEqual(4, tensors[1].to(2).sum().item())
        self.assertEqual((2, 16), (counters(2)["chain"], counters(2)["peer_bytes"]))


if __name__ == "__main__":
    unittest.main()
