"""Tests the direct route with gloo. All ranks are in this process; DirectRoutes has real servers and kills."""

import contextlib
import os
import socket

import torch
from divco._child.process.device import Device
from divco._child.training.direct_route import Route
from divco._core.messages import RouteMembership

PATIENCE_SECONDS = 120


def list_listening_hosts():
    hosts = []
    for file in map(int, os.listdir("/proc/self/fd")):
        with contextlib.suppress(OSError):
            one = socket.socket(fileno=file)
            if one.family != socket.AF_UNIX and one.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
                hosts.append(one.getsockname()[0])
            one.detach()
    return hosts


class TestRoutes:
    def connect(self, counts, pairs):
        hosts = ["127.0.0.1"] * len(counts)
        places = [
            RouteMembership(rank=rank, hosts=hosts, is_local=True, counts=counts, order=pairs, seconds=PATIENCE_SECONDS)
            for rank in range(len(counts))
        ]
        routes = [Route(Device("cpu"), place) for place in places]
        port = self.finish(routes)["port"]
        for route in routes:
            route.connect_route(port=port)
        self.finish(routes)
        return routes

    def finish(self, routes):
        tasks = [route.poll_route(seconds=PATIENCE_SECONDS) for route in routes]
        assert [(task["is_done"], task["fault"]) for task in tasks] == [(True, None)] * len(routes)
        return tasks[0]

    def test_all_ranks_get_the_bits_of_the_given_order_for_any_length(self, monkeypatch):
        monkeypatch.setattr("divco._child.training.direct_route._PIECE", 1000)
        routes = self.connect([2, 3, 1], [[0, [1, 2]], [3, [4, 5]]])
        for length in (1, 65, 192, 1000, 2001):
            sums = torch.randn(6, length, generator=torch.Generator().manual_seed(length))
            sums[:, 0] = -0.0
            a, b, c, d, e, f = sums
            expected = (a + (b + c)) + (d + (e + f))
            for route, own in zip(routes, ([a, b], [c, d, e], [f])):
                route.add_up(own)
            self.finish(routes)
            for total in (a, c, f):
                assert torch.equal(total.view(torch.int32), expected.view(torch.int32)), length

    def test_a_late_peer_changes_nothing_after_the_route_is_closed(self):
        early, late = self.connect([1, 1], [0, 1])
        own = torch.ones(1000)
        early.add_up([own])
        assert not early.poll_route(seconds=0)["is_done"]
        early.close()
        late.add_up([torch.ones(1000)])
        assert early.poll_route(seconds=PATIENCE_SECONDS)["is_done"]
        assert late.poll_route(seconds=PATIENCE_SECONDS)["is_done"]
        assert own.unique().tolist() == [1]

    def test_the_group_is_private_and_listens_only_on_loopback(self, request):
        for route in self.connect([1, 1], [0, 1]):
            request.addfinalizer(route.close)
        assert not torch.distributed.is_initialized()
        assert set(list_listening_hosts()) == {"127.0.0.1"}
