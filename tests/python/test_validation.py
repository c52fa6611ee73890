"""Tests the metrics of `measure`, and the rank without any."""

import contextlib
import io
import math
import pathlib
import re
import statistics

import divco
import pytest
import torch
from test_step_results import command
from torch import nn
from torch.nn import functional as F

pytestmark = [pytest.mark.long, pytest.mark.needs("pandas", "torchmetrics")]

GUIDE = pathlib.Path(__file__).resolve().parents[2] / "docs/step-results.md"


class Unigram(nn.Module):
    def __init__(self):
        super().__init__()
        self.net = nn.ParameterList([torch.zeros(2)])

    def predict(self, tokens):
        return self.net[0].expand(*tokens.shape, 2)

    def create_optimizers(self):
        return torch.optim.SGD(self.parameters(), 2.0)

    @divco.update("net")
    def fit(self, batch):
        return F.cross_entropy(self.predict(batch["tokens"]).mT, batch["tokens"])


class Fit(nn.Module):
    def __init__(self):
        super().__init__()
        self.net = nn.Conv1d(1, 1, 1)

    @divco.update("net")
    def fit(self, batch):
        return {"error": (self.net(batch["x"]) - batch["x"]).square(), "kl": self.net(batch["x"]).square()}


class Shifted(Fit):
    goal = {"x": "minimize"}

    def __init__(self, shift=0.0):
        super().__init__()
        self.shift = shift

    def measure(self, batch, sample):
        return {"x": batch["row"] + self.shift, "x_error": 1e6}


class Collecting(Fit):
    goal = {"median": "minimize"}

    def sample(self, batch):
        return {"x": 2 * batch["x"]}

    def measure(self, batch, sample):
        return {"values": sample["x"].flatten(), "row": batch["row"].item(), "noise": torch.rand(())}

    def reduce_measures(self, rows):
        numbers = [row["row"] for row in rows]
        return {
            "median": torch.cat([row["values"] for row in rows]).median(),
            "is_in_order": numbers == sorted(set(numbers)),
            "noise": [row["noise"] for row in rows],
        }


def create_data(validation, length=lambda _: 8):
    rows = [{"x": torch.randn(1, length(row)), "row": row} for row in range(validation)]
    return divco.Data([{"x": torch.randn(1, 8), "row": row} for row in range(96)], validation=rows)


def run(data, step, workers=1, **settings):
    defaults = {"steps": 20, "batch_size": 96, "shards": {"data": 3}, "results": f"results{workers}", "progress": False}
    return divco.run(data, step=step, devices=f"cpu:{workers}", resources={"workers": workers}, **defaults | settings)


class TestPerplexity:
    @pytest.fixture(autouse=True)
    def tokens(self):
        rows = [{"tokens": torch.tensor([1] * 30 if row % 2 else [0] * 2 + [-100] * 28)} for row in range(200)]
        self.data = divco.Data(rows[:96], validation=rows)

    def test_the_step_of_the_guide_has_the_perplexity_of_all_tokens_on_any_workers(self):
        code = re.search(r"```python\n(from torchmetrics.*?)```", GUIDE.read_text(), re.DOTALL)[1]
        names = {"__name__": "__main__", "LanguageModel": Unigram}
        exec(code, names)
        trials = [run(self.data, names["Validated"], workers).best for workers in (1, 2)]
        assert {trial.value for trial in trials} == {trials[0].evaluate(metrics=["perplexity"])["perplexity"]}

        step = Unigram()
        trials[0].load_into(step)
        rare, common = step.net[0].log_softmax(0).tolist()
        assert trials[0].value == pytest.approx(math.exp(-(2 * rare + 30 * common) / 32), abs=5e-6)
        assert round(trials[0].value, 2) == 1.26

    def test_a_mean_of_single_rows_gets_a_warning_and_a_running_value_is_refused(self):
        from torchmetrics import text

        class Called(Unigram):
            def __init__(self):
                super().__init__()
                self.metric = text.Perplexity(ignore_index=-100)

            def measure(self, batch, sample):
                return {"called": self.metric(self.predict(batch["tokens"]), batch["tokens"])}

        class Running(Called):
            def measure(self, batch, sample):
                return super().measure(batch, sample) | {"running": self.metric.compute()}

        with contextlib.redirect_stderr(io.StringIO()) as remarks:
            run(self.data, Called)
        assert re.search("warning.*step.metric.*reduce_measures", remarks.getvalue())
        with pytest.raises(divco.InputError, match="earlier rows.*running.*reduce_measures"):
            run(self.data, Running)


class TestRows:
    def assert_median(self, trial, data):
        assert trial.value == 2 * torch.cat([row["x"][0] for row in data.validation]).median()
        assert (trial.metrics["measured_rows"], trial.metrics["is_in_order"]) == (len(data.validation), 1)
        assert trial.evaluate().items() <= trial.history().iloc[-1].to_dict().items()

    def test_whole_rows_of_unequal_lengths_are_reduced(self):
        data = create_data(5, length=lambda row: 20 + row)
        self.assert_median(run(data, Collecting, workers=2, steps=2).best, data)

    def test_only_the_last_checkpoint_gets_all_rows_also_after_more_steps(self):
        class Counted(Collecting):
            def sample(self, batch):
                return {"x": 2 * batch["x"] + 0 * self.net(batch["x"])}

        data = create_data(300)
        settings = {"checkpoint": {"every": 10}}
        short = run(data, Counted, workers=2, **settings).best
        self.assert_median(short, data)
        history = short.history()
        assert history["subset/noise"][20] == history["noise"][10]

        longer = run(data, Counted, steps=21, results="results2", resume=True, **settings).best
        assert longer.history()["measured_rows"].dropna().to_dict() == {0: 256, 10: 256, 20: 256, 21: 300}
        few = run(data, Counted, validation_rows=7, results="results2", **settings).best
        assert set(few.history()["measured_rows"].dropna()) == {7}
        assert few.weights_sha256 == short.weights_sha256

    def test_means_have_errors_but_only_seeds_show_a_lead(self):
        sweep = run(create_data(50), Shifted, steps=1, method="grid", parameters={"arguments.shift": [0, 30]})
        assert sweep.best.metrics["stderr/x"] == pytest.approx(statistics.stdev(range(50)) / math.sqrt(50), abs=5e-8)
        assert sweep.trials()["tied"].isna().all()
        table = command("get", sweep.id, "--results", "results1")
        assert re.search(rf"(?s)24\.5\d* +2\.06\d* +first.*trained once.*extend\s+{sweep.id}\s+--confirm", table)

        repeats = sweep.extend(confirm=True).trials().sort_values("rank")[:8]
        assert list(repeats["mean"]) == [24.5] * 4 + [54.5] * 4
        assert not repeats["tied"].any()
        assert "larger than the noise" in sweep.verdict
        assert sweep.verdict in " ".join(command("get", sweep.id, "--results", "results1").split())

    def test_an_unknown_goal_and_too_many_bytes_are_refused_before_the_training(self):
        class Large(Collecting):
            def measure(self, batch, sample):
                return super().measure(batch, sample) | {"logits": torch.zeros(1 << 17)}

        with pytest.raises(divco.InputError, match="loss_none.*noise, median, is_in_order, loss_fit"):
            run(create_data(3), Collecting, goal="loss_none")
        with pytest.raises(divco.InputError, match="validation_rows.*1024 MiB.*below 2047"):
            run(create_data(2100), Large, validation_rows=5000)


class TestLosses:
    def test_the_last_tenth_ranks_a_trial_however_it_has_trained(self):
        data = create_data(1)
        run(data, Fit, steps=47, report_every=1, results="results2")
        trial = run(data, Fit, steps=50, report_every=1, workers=2, resume=True).best
        assert trial.value == pytest.approx(trial.history()["loss_fit"].loc[46:50].mean(), abs=5e-13)

    def test_a_search_over_a_weight_needs_another_goal(self):
        class Sampling(Fit):
            def sample(self, batch):
                return self.net(batch["x"])

        for step in Fit, Sampling:
            with pytest.raises(divco.InputError, match="loss_weights.kl.*recent_loss.*measure.*goal"):
                run(create_data(1), step, method="grid", parameters={"loss_weights.kl": [0, 1]})
