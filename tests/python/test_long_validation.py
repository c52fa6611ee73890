"""Tests that the shards wait for a long validation of shard 0, as long as that makes progress."""

import threading
import time

import divco
import markers
import pytest
import torch
import workspace
from assertions import assert_mentions

pytestmark = pytest.mark.long

STALL_SECONDS = 12


def main(hang=""):
    """Shard 0 validates alone. After six steps, that takes too long, or hangs if it can remove the folder `hang`."""
    net = torch.nn.Linear(2, 2)
    optimizer = torch.optim.SGD(net.parameters(), 0.1)

    def train_step(batch):
        loss = net(batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    @torch.no_grad()
    def validate(step):
        if step == 6 and torch.distributed.get_rank() == 0:
            for _ in range(2 if hang else 3 * STALL_SECONDS):
                time.sleep(1)  # the server's limit counts real time
                net(torch.ones(2))
            if markers.take(hang):
                threading.Event().wait()
        torch.distributed.barrier()
        return 0.0

    return divco.Loop(train_step, list(torch.randn(128, 2)), validate=validate, validate_every=6)


@pytest.fixture(scope="class")
def server(shared_folder):
    with workspace.serve("--python-only", "--devices=cpu:2", f"--stall-minutes={STALL_SECONDS / 60}") as address:
        yield address


def train(server, name, shards, route, **arguments):
    layout = {"batch_size": 6, "shards": {"data": shards}, "resources": {"workers": 2, "route": route}}
    trial = divco.run(main, name=name, server=server, steps=7, arguments=arguments, **layout)[0]
    assert trial.state == "succeeded"
    return trial


class TestTwoWorkers:
    @pytest.mark.parametrize(("shards", "route"), [(2, "direct"), (3, "grpc")])
    def test_progress_in_one_shard_counts_for_those_at_a_barrier(self, server, shards, route):
        assert not train(server, route, shards, route).warning

    def test_a_hang_after_some_progress_names_its_line(self, server, shared_folder):
        mark = shared_folder / "hang"
        mark.mkdir()
        trial = train(server, "hang", 2, "grpc", hang=str(mark))
        assert not mark.exists()
        assert_mentions(trial.warning, "shard 0", "hung")
