"""Tests the metrics of `validate`, the end of a trial that no longer improves them, and the rank without any."""

import contextlib
import io
import math
import os
import pathlib
import re
import signal

import divco
import pytest
import torch
from minimizer import Minimizer
from test_step_results import command
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader, TensorDataset

pytestmark = [pytest.mark.long, pytest.mark.needs("pandas", "torchmetrics")]


class Unigram(Minimizer):
    def __init__(self):
        super().__init__()
        self.net = nn.ParameterList([torch.zeros(2)])

    def predict(self, tokens):
        return self.net[0].expand(*tokens.shape, 2)

    def create_optimizer(self):
        return torch.optim.SGD(self.parameters(), 2.0)

    def compute_loss(self, batch):
        return F.cross_entropy(self.predict(batch["tokens"]).mT, batch["tokens"])


class Fit(Minimizer):
    def __init__(self):
        super().__init__()
        self.net = nn.Conv1d(1, 1, 1)

    def compute_loss(self, batch):
        return (self.net(batch["x"]) - batch["x"]).square()


class Shifted(Fit):
    goal = {"x": "minimize"}

    def __init__(self, shift=0.0):
        super().__init__()
        self.shift = shift

    def validate(self, batch):
        return {"x": batch["row"] + self.shift, "x_error": 1e6}


class Collecting(Fit):
    goal = {"median": "minimize"}

    def sample(self, batch):
        return {"x": 2 * batch["x"]}

    def validate(self, batch, sample):
        return sample["x"].flatten(), batch["row"].tolist()

    def reduce_measures(self, results):
        numbers = [number for _, rows in results for number in rows]
        median = torch.cat([values for values, _ in results]).median()
        return {"median": median, "rows": len(numbers), "is_in_order": numbers == sorted(set(numbers))}


def overshoot(killed_step=None):
    """Its weight grows by 1 in each step, and the validation's targets have the mean 5."""
    weight = nn.Parameter(torch.zeros(()))
    optimizer = torch.optim.SGD([weight], 1.0)

    def train_step(batch, step):
        if step == killed_step and not os.path.exists("killed"):
            pathlib.Path("killed").touch()
            os.kill(os.getpid(), signal.SIGKILL)
        loss = -weight
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    def validate(batch, batch_idx):
        _, targets = batch
        return {"val_loss": (weight - targets).square(), "rows": len(targets), "batch_idx": batch_idx}

    rows = TensorDataset(torch.zeros(11, 2), torch.arange(11.0))
    validation = DataLoader(rows, batch_size=4)
    return divco.Loop(train_step, DataLoader(rows, batch_size=3), validate=validate, validation_data=validation)


def create_data(validation, length=lambda _: 8):
    rows = [{"x": torch.randn(1, length(row)), "row": row} for row in range(validation)]
    return divco.Data([{"x": torch.randn(1, 8), "row": row} for row in range(96)], validation=rows)


def run(data, trainer, workers=1, **settings):
    defaults = {"steps": 20, "batch_size": 96, "shards": {"data": 2}, "results": f"results{workers}", "progress": False}
    resources = {"devices": f"cpu:{workers}", "resources": {"workers": workers}}
    return divco.run(trainer.main, data=data, **resources, **defaults | settings)


class TestPerplexity:
    @pytest.fixture(autouse=True)
    def tokens(self):
        rows = [{"tokens": torch.tensor([1] * 30 if row % 2 else [0] * 2 + [-100] * 28)} for row in range(200)]
        self.data = divco.Data(rows[:96], validation=rows)

    def test_a_reduction_gives_the_perplexity_of_all_tokens_on_any_workers(self):
        from torchmetrics import text

        class Validated(Unigram):
            goal = {"perplexity": "minimize"}

            def __init__(self):
                super().__init__()
                self.perplexity = text.Perplexity(ignore_index=-100)

            def validate(self, batch):
                self.perplexity.update(self.predict(batch["tokens"]), batch["tokens"])

            def reduce_measures(self, results):
                return {"perplexity": self.perplexity.compute()}

        trials = [run(self.data, Validated, workers).best for workers in (1, 2)]
        assert {trial.value for trial in trials} == {trials[0].evaluate(metrics=["perplexity"])["perplexity"]}

        rare, common = trials[0].load().net[0].log_softmax(0).tolist()
        assert trials[0].value == pytest.approx(math.exp(-(2 * rare + 30 * common) / 32), abs=5e-6)
        assert round(trials[0].value, 2) == 1.26

    def test_a_mean_of_batches_gets_a_warning_and_a_running_value_is_refused(self):
        from torchmetrics import text

        class Called(Unigram):
            def __init__(self):
                super().__init__()
                self.metric = text.Perplexity(ignore_index=-100)

            def validate(self, batch):
                return {"called": self.metric(self.predict(batch["tokens"]), batch["tokens"])}

        class Running(Called):
            def validate(self, batch):
                return super().validate(batch) | {"running": self.metric.compute()}

        with contextlib.redirect_stderr(io.StringIO()) as notices:
            run(self.data, Called)
        assert re.search("warning.*metric.*reduce_measures", notices.getvalue())
        with pytest.raises(divco.InputError, match="earlier batches.*running.*reduce_measures"):
            run(self.data, Running)


class TestRows:
    def assert_median(self, trial, data):
        assert trial.value == 2 * torch.cat([row["x"][0] for row in data.validation]).median()
        assert (trial.metrics["rows"], trial.metrics["is_in_order"]) == (len(data.validation), 1)
        assert trial.evaluate().items() <= trial.history().iloc[-1].to_dict().items()

    def test_whole_rows_of_unequal_lengths_are_reduced(self):
        data = create_data(5, length=lambda row: 20 + row)
        self.assert_median(run(data, Collecting, workers=2, steps=2).best, data)

    def test_samples_are_made_for_256_rows_unless_the_trial_says_otherwise(self):
        data = create_data(300)
        usual = run(data, Collecting, workers=2, steps=2).best
        assert (usual.metrics["rows"], usual.metrics["is_in_order"]) == (256, 1)
        more = run(data, Collecting, steps=2, validation_examples=1000, results="results2", resume=True).best
        self.assert_median(more, data)
        assert more.weights_sha256 == usual.weights_sha256

    def test_a_mean_has_all_rows_and_a_result_that_ignores_the_seed_shows_no_lead(self):
        search = {"method": "grid", "parameters": {"arguments.shift": [0, 30]}}
        sweep = run(create_data(300), Shifted, steps=1, shards={"data": 1}, **search)
        table = command("get", sweep.id, "--results", "results1")
        assert re.search(rf"(?s)149\.5\d* +1 .*may be luck.*extend\s+{sweep.id}\s+--confirm", table)

        repeats = sweep.extend(confirm=True).trials().sort_values("rank")[:8]
        assert list(repeats["mean"]) == [149.5] * 4 + [179.5] * 4
        assert "ignore its seed" in sweep.verdict
        assert sweep.verdict in " ".join(command("get", sweep.id, "--results", "results1").split())

    def test_an_unknown_goal_is_refused_before_the_training(self):
        with pytest.raises(divco.InputError, match="loss_none.*median, rows, is_in_order, train_loss"):
            run(create_data(3), Collecting, goal="loss_none")


class TestPatience:
    def run(self, **settings):
        return divco.run(overshoot, epochs=20, early_terminate={"patience": 2}, **settings).best

    def test_a_trial_ends_at_the_same_step_on_two_workers_and_after_a_kill(self, capsys):
        trial = self.run(
            goal={"val_loss": "minimize"},
            arguments={"killed_step": 7},
            devices="cpu:2",
            shards={"data": 2},
            resources={"workers": 2},
        )
        assert os.path.exists("killed")

        # An epoch has two steps. The validation's batches have 4, 4 and 3 rows,
        # and the targets have the variance 10. The value of step 6 is only a tie.
        history = trial.history()
        assert history["val_loss"].dropna().to_dict() == pytest.approx({2: 19, 4: 11, 6: 11, 8: 19})
        assert (trial.metrics["rows"], trial.metrics["batch_idx"]) == pytest.approx((41 / 11, 10 / 11))
        assert (trial.state, history.index[-1], trial.load().weight.item()) == ("succeeded", 8, 8)
        assert re.search(
            r"step 8.*val_loss.*2 checkpoints.*early_terminate.patience.*11 at step 4", capsys.readouterr().err
        )

    def test_it_does_not_watch_the_training_loss_by_mistake(self):
        with pytest.raises(
            divco.InputError, match='patience.*val_loss, rows, batch_idx.*goal={"val_loss": "minimize"}'
        ):
            self.run(devices="cpu:1")


class TestLosses:
    def test_the_last_tenth_ranks_a_trial_however_it_has_trained(self):
        data = create_data(1)
        run(data, Fit, steps=47, report_every=1, results="results2")
        trial = run(data, Fit, steps=50, report_every=1, workers=2, resume=True).best
        assert trial.value == pytest.approx(trial.history()["train_loss"].loc[46:50].mean(), abs=5e-13)
