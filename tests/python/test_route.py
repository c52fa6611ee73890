"""Tests the direct route with all ranks in this process. DirectRouteTests has real servers and kills."""

import concurrent.futures
import contextlib
import ctypes
import mmap
import os
import pathlib
import socket
import sys
import threading
import time
import uuid

import pytest
import torch
from divco._child.process.device import Device
from divco._child.training.exchange import direct_route, route_libraries
from divco._core.messages import RouteMembership
from route_steps import join_route_threads
from stand_in import create_files

PATIENCE_SECONDS = 120
DEVICES = ["cpu", pytest.param("cuda", marks=[pytest.mark.long, pytest.mark.null_gpu])]


def list_listeners():
    """Returns the host and the port of each."""
    addresses = []
    for file in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):
            one = socket.socket(fileno=file)
            try:
                if one.family != socket.AF_UNIX and one.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                    addresses.append(one.getsockname()[:2])
            finally:
                one.detach()
    return addresses


def describe_member(rank, ranks, order):
    hosts = ["127.0.0.1"] * ranks
    return RouteMembership(rank=rank, hosts=hosts, may_leave_machine=False, order=order, seconds=PATIENCE_SECONDS)


@contextlib.contextmanager
def connecting(device, ranks, order):
    os.environ["NCCL_MULTI_RANK_GPU_ENABLE"] = "1"
    routes = [direct_route.Route(Device(device), describe_member(rank, ranks, order)) for rank in range(ranks)]
    try:
        invitation = finish(routes)["invitation"]
        for route in routes:
            route.connect_route(invitation=invitation)
        finish(routes)
        yield routes
    finally:
        for route in routes:
            route.close()
    join_route_threads()


def finish(routes):
    tasks = [route.poll_route(seconds=PATIENCE_SECONDS) for route in routes]
    assert [(task["is_done"], task["fault"]) for task in tasks] == [(True, None)] * len(routes)
    return tasks[0]


def add_up(routes, vectors):
    """Replaces the vector of each rank with the total. Each rank needs a thread, because it waits for the others."""
    with concurrent.futures.ThreadPoolExecutor(len(routes)) as threads:
        list(threads.map(direct_route.Route.queue_sum, routes, vectors))


def start_proof(route, length=1000):
    """Starts to add up a vector of ones, and returns that vector."""
    with create_files(1) as [file]:
        os.ftruncate(file, 4 * length)
        vector = torch.frombuffer(mmap.mmap(file, 0), dtype=torch.float32).fill_(1)
        route.prove_route(file=file)
    return vector


@pytest.mark.parametrize("device", DEVICES)
class TestRoutes:
    def test_all_ranks_get_the_bits_of_the_given_order_for_any_length(self, device, monkeypatch, capfd):
        monkeypatch.setattr(direct_route, "_RECEIVED", 2000)
        with connecting(device, 4, [[0, [1, 2]], 3]) as routes:
            for length in (1, 65, 192, 1000, 3001):
                sums = torch.randn(4, length, generator=torch.Generator().manual_seed(length))
                sums[:, 0] = -0.0
                a, b, c, d = vectors = sums.to(device).unbind()
                expected = (a + (b + c)) + d
                add_up(routes, vectors)
                for total in vectors:
                    assert torch.equal(total.view(torch.int32), expected.view(torch.int32)), length
        assert "null GPU" not in capfd.readouterr().err

    def test_the_group_is_private_and_listens_only_on_the_loopback_address(self, device):
        with connecting(device, 2, [0, 1]):
            assert not torch.distributed.is_initialized()
            assert {host for host, _ in list_listeners()} == {"127.0.0.1"}


def test_a_late_peer_changes_nothing_after_the_route_is_closed():
    """An abort can't stop gloo, so the sum still arrives."""
    with connecting("cpu", 2, [0, 1]) as (early, late):
        own = start_proof(early)
        assert not early.poll_route(seconds=0)["is_done"]
        early.close()
        start_proof(late)
        assert early.poll_route(seconds=PATIENCE_SECONDS)["is_done"]
    assert own.tolist() == [1] * 1000


def test_a_fault_is_known_even_if_its_abort_hangs(monkeypatch):
    aborts, may_end = threading.Event(), threading.Event()
    monkeypatch.setattr(route_libraries.Gloo, "invite", lambda _: 1 / 0)
    monkeypatch.setattr(route_libraries.Gloo, "abort", lambda _: (aborts.set(), may_end.wait(PATIENCE_SECONDS)))
    route = direct_route.Route(Device("cpu"), describe_member(0, 2, [0, 1]))
    assert aborts.wait(PATIENCE_SECONDS)
    task = route.poll_route(seconds=0)
    may_end.set()
    route.close()
    join_route_threads()
    assert not task["is_done"]
    assert "division by zero" in task["fault"]


@pytest.mark.parametrize("start", ["\0", "/"], ids=["abstract", "file"])
def test_the_Unix_socket_of_NCCL_refuses_everybody_once_it_is_sealed(start):
    name = f"{start}tmp/nccl-socket-0-{uuid.uuid4().hex}"
    kind = (socket.AF_UNIX, socket.SOCK_DGRAM)
    with socket.socket(*kind) as own, socket.socket(*kind) as stranger:
        own.bind(name)
        stranger.connect(name)
        stranger.send(b"before")
        for _ in range(2):
            route_libraries.Nccl(describe_member(0, 2, [0, 1])).seal()
        with pytest.raises(PermissionError):
            stranger.send(b"after")
    assert not os.path.exists(name)


@pytest.mark.long
@pytest.mark.null_gpu
class TestNccl:
    def test_a_silent_peer_leaves_no_thread_no_memory_and_no_kernel_behind(self, capfd):
        def measure():
            torch.cuda.empty_cache()
            return torch.cuda.memory_allocated(), torch.cuda.mem_get_info()

        before = measure()
        with connecting("cuda", 2, [0, 1]) as (waiting, _):
            start_proof(waiting, length=1 << 20)
            assert not waiting.poll_route(seconds=0.1)["is_done"]
            waiting.close()
        assert measure() == before
        assert "null GPU" not in capfd.readouterr().err

    def test_the_environment_cannot_open_what_the_route_closes(self):
        os.environ.update(NCCL_COMM_ID="127.0.0.1:1234", NCCL_CUMEM_ENABLE="1", NCCL_SOCKET_IFNAME="eth0")
        with connecting("cuda", 2, [0, 1]):
            assert "NCCL_COMM_ID" not in os.environ
            assert (os.environ["NCCL_CUMEM_ENABLE"], os.environ["NCCL_SOCKET_IFNAME"]) == ("0", "=lo")

    def test_the_library_ends_its_first_thread_only_for_the_id(self):
        os.environ["NCCL_SOCKET_IFNAME"] = "=lo"
        nccl = ctypes.CDLL(str(pathlib.Path(sys.prefix, "lib", "libnccl.so.2")))
        group_id = ctypes.create_string_buffer(128)
        assert nccl.ncclGetUniqueId(group_id) == 0

        port = int.from_bytes(group_id.raw[10:12], "big")
        for _ in range(2):
            with socket.create_connection(("127.0.0.1", port), PATIENCE_SECONDS) as stranger:
                stranger.sendall(bytes(8) + (1).to_bytes(4, "little"))
                with contextlib.suppress(ConnectionResetError):
                    assert stranger.recv(1) == b""

        route_libraries._end_root(group_id.raw)
        deadline = time.monotonic() + PATIENCE_SECONDS
        while ("127.0.0.1", port) in list_listeners():
            assert time.monotonic() < deadline
