"""Tests that state in awkward places is saved, and that other objects return as placeholders that fail by name."""

import array
import collections
import copy
import dataclasses
import io
import os
import queue
import threading

import divco
import numpy
import pytest
import torch
from assertions import assert_mentions
from divco._core.errors import StepError
from divco._core.lost import Lost, LostError
from divco._state import descriptions
from stand_in import Trial
from torch import nn
from torch.utils.data import DataLoader

pytestmark = [pytest.mark.usefixtures("no_generators_of_libraries"), pytest.mark.filterwarnings("ignore")]


def loop_with(create, follow, network=lambda: nn.Linear(4, 4)):
    """Returns a main whose step scales its loss by the result of `follow(kept, model, step)`."""

    def main():
        model = network()
        optimizer = torch.optim.SGD(model.parameters(), 0.1)
        kept = create()

        def train_step(x, step):
            output = model(x)
            loss = output[0].square().mean() * (follow(kept, model, step) or 1)
            loss.backward()
            optimizer.step()
            optimizer.zero_grad()
            return loss

        return divco.Loop(train_step, DataLoader(torch.eye(4), 2))

    return main


def resume(main, step=3, until=6):
    """Returns the variable `kept` of a trial that was resumed, and has ended like an undisturbed one."""
    whole = Trial(main).train(step)
    resumed = Trial(main).load(step, whole.save()).train(until)
    assert resumed.hash() == whole.train(until).hash()
    assert (whole.warning, resumed.warning) == (None, None)
    return resumed.worker.step.module.kept


@dataclasses.dataclass(eq=False)
class Counter:
    stride: int
    count: int = 0


def count(counters, model, step):
    for counter in counters:
        counter.count += counter.stride
    return sum(counter.count for counter in counters) / 10


class TestContainers:
    @pytest.mark.parametrize("holder", [set, frozenset, dict.fromkeys])
    def test_an_object_in_a_set_or_a_key_is_saved(self, holder):
        kept = resume(loop_with(lambda: holder(map(Counter, range(1, 6))), count))
        assert sorted((one.stride, one.count) for one in kept) == [(stride, 6 * stride) for stride in range(1, 6)]

    @pytest.mark.parametrize(
        ("create", "key"),
        [
            (lambda: [[] for _ in range(300)], 250),
            (lambda: tuple([] for _ in range(300)), 250),
            (lambda: collections.deque([] for _ in range(300)), 250),
            (lambda: {(at, "left"): [] for at in range(300)}, (250, "left")),
        ],
    )
    def test_a_change_in_a_late_item_of_a_long_one_is_saved(self, create, key, monkeypatch):
        monkeypatch.setattr("divco._state.object_graph._MOST_ITEMS", 200)
        assert resume(loop_with(create, lambda kept, _, step: kept[key].append(step)))[key] == list(range(6))

    @pytest.mark.parametrize(
        ("create", "change", "read"),
        [
            (lambda: array.array("i"), lambda kept, step: kept.append(step), sum),
            (io.StringIO, lambda kept, step: kept.write("x" * step), lambda kept: len(kept.getvalue())),
            (lambda: numpy.zeros(2, object), lambda kept, step: kept.put(1, kept[1] + step), sum),
            (lambda: numpy.array([{}]), lambda kept, step: kept[0].update({step: 0}), lambda kept: sum(kept[0])),
        ],
    )
    def test_one_of_an_extension_is_saved(self, create, change, read):
        assert read(resume(loop_with(create, lambda kept, _, step: change(kept, step)))) == 15


class TestCopies:
    @pytest.mark.slow
    @pytest.mark.parametrize(
        "network",
        [
            lambda: nn.Sequential(nn.Linear(4, 4), nn.BatchNorm1d(4), nn.ReLU()),
            lambda: nn.LSTM(4, 4),
            lambda: nn.utils.parametrizations.weight_norm(nn.Linear(4, 4)),
        ],
    )
    def test_a_copy_of_a_network_is_saved_and_works(self, network):
        def keep_best(kept, model, step):
            if step == 1:
                kept["best"] = copy.deepcopy(model).eval()
            return kept["best"](torch.eye(4))[0].sum().item() if kept else 1

        best = resume(loop_with(dict, keep_best, network))["best"]
        assert isinstance(best, nn.Module)
        assert not best.training


class TestPlaceholders:
    @pytest.mark.parametrize("create", [queue.Queue, queue.SimpleQueue])
    def test_none_can_stand_for_a_queue_of_the_setup_so_its_items_get_a_warning(self, create):
        trial = Trial(loop_with(create, lambda kept, _, step: kept.put(1) if step == 3 else 1)).train(6)
        trial.audit()
        assert_mentions(trial.warning, "carries kept")

    def test_an_object_that_no_step_reads_keeps_the_trial_exact_and_its_neighbours_saved(self):
        def note(kept, model, step):
            if step == 1:
                kept.append([threading.Lock(), step])

        [[lock, step]] = resume(loop_with(list, note))
        assert step == 1
        with pytest.raises(LostError) as raised:
            lock.acquire()
        assert_mentions(raised.value, "kept.0.0", "lock", "main")
        with pytest.raises(LostError):
            isinstance(lock, int)

    def test_a_step_that_an_audit_misses_fails_by_name_after_a_resume(self):
        def read_late(kept, model, step):
            if step == 0:
                kept["limit"] = collections.UserList([2])
            return kept["limit"][0] if step == 5 else 1

        main = loop_with(dict, read_late)
        resumed = Trial(main).load(3, Trial(main).train(3).save())
        with pytest.raises(LostError, match="kept.limit.*UserList"):
            resumed.train(6, audits=())

    def test_a_secret_is_no_part_of_a_checkpoint_and_its_loss_is_loud(self, monkeypatch):
        monkeypatch.setenv("HUB_TOKEN", "a-long-value")

        def log_in(kept, model, step):
            kept.setdefault("header", f"Bearer {os.environ['HUB_TOKEN']}")
            return len(kept["header"])

        with pytest.raises(StepError, match="kept.header.*secret") as raised:
            Trial(loop_with(dict, log_in)).train(2)
        assert "a-long-value" not in str(raised.value)

    @pytest.mark.parametrize(
        "use", [bool, len, str, list, lambda one: one(), lambda one: 1 + one, lambda one: one == 1, "{}".format]
    )
    def test_each_use_fails(self, use):
        with pytest.raises(LostError, match="previews"):
            use(copy.deepcopy(Lost("previews", "an Image")))


class TestLibraries:
    def test_a_private_cache_keeps_its_value_from_the_setup(self):
        def fill(kept, model, step):
            kept._cache = getattr(kept, "_cache", None) or threading.Lock()
            kept._cache.locked()

        kept = resume(loop_with(lambda: torch.distributions.Normal(0, 1), fill))
        assert not kept._cache.locked()

    def test_a_private_hash_is_no_difference_between_two_modules(self):
        from _pytest.config.argparsing import Argument

        def describe(private, public):
            module = nn.Module()
            module.config = Argument.__new__(Argument)
            vars(module.config).update(_hash=private, width=public)
            return descriptions.describe(module)

        assert describe(1, 8) == describe(2, 8) != describe(1, 9)


@pytest.mark.parametrize("is_lazy", [False, True])
def test_a_nan_in_an_average_of_plain_tensors_is_found(is_lazy):
    def average(kept, model, step):
        kept += [] if kept else [weight.detach().clone() for weight in model.parameters()]
        kept[0].mul_(torch.nan if step == 1 else 0.5)

    trial = Trial(loop_with(lambda: [] if is_lazy else [torch.zeros(7)], average)).train(1)
    assert trial.worker.state.check_finite()["is_finite"]
    assert trial.examine()["fault"]["target"] == "kept.0"
    assert not trial.train(2).worker.state.check_finite()["is_finite"]
    assert trial.worker.state.inspect_state()["non_finite"] == ["kept.0"]
