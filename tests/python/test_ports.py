"""A port is refused if its functions can't mean what the script's loop meant. A name that's only used again is fine."""

import contextlib
import functools
import itertools
import pathlib
import textwrap
import warnings

import divco
import pytest
import stand_in
import torch
from assertions import assert_mentions
from divco._bundle import bundle, sources
from divco._core.errors import StepError
from torch import nn
from torch.utils.data import DataLoader

SETUP = """
def main():
    model = nn.Linear(4, 4)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
"""


def create(body, top=""):
    """Calls a script's main as divco does. Its body follows the setup."""
    text = textwrap.dedent(top) + SETUP + textwrap.indent(textwrap.dedent(body), "    ")
    file = pathlib.Path("script.py").absolute()
    file.write_text(text)
    assert sources.is_own(file)
    script = {module.__name__: module for module in (contextlib, divco, functools, torch)}
    script |= {"__name__": "script", "nn": nn, "DataLoader": DataLoader}
    exec(compile(text, file, "exec"), script)
    return bundle.construct(script["main"], {}, "main")


def find_refusal(body, top=""):
    with pytest.raises(StepError) as error:
        create(body, top)
    return str(error.value)


class TestHiddenVariables:
    @pytest.mark.parametrize(
        "reader",
        [
            "def objective(): return weight",
            "objective = torch.no_grad()(lambda: [weight for _ in range(2)])",
            "objective = torch.optim.lr_scheduler.LambdaLR(optimizer, lambda _: weight).step",
            "model.register_forward_hook(lambda *_: weight)\nobjective = model",
            "class Scaled(nn.Module):\n    def forward(self): return weight\nobjective = Scaled()",
            "def make(): return lambda: weight\nobjective = make()",
        ],
    )
    def test_the_body_lacks_nonlocal_for_any_function_that_it_reaches(self, reader):
        body = """
        def train_step(x, epoch):
            weight = epoch / 2
            return objective(), weight
        return divco.Loop(train_step)
        """
        message = find_refusal(f"weight = 1.0\n{reader}{textwrap.dedent(body)}")
        assert_mentions(message, "train_step", "weight", "script.py:", "main", "`nonlocal weight`")

    def test_the_body_lacks_global(self):
        body = """
        def train_step(x, epoch):
            weight = epoch / 2
            return objective(), weight
        return divco.Loop(train_step)
        """
        assert_mentions(
            find_refusal(body, "weight = 0\ndef objective(): return weight"), "objective", "`global weight`"
        )

    def test_a_parameter_hides_a_variable(self):
        body = """
        epoch = 0
        def objective(): return epoch
        return divco.Loop(lambda x, epoch: objective())
        """
        assert_mentions(find_refusal(body), "parameter epoch", "objective", "main")

    @pytest.mark.parametrize(
        "body",
        [
            """
            scale = 1.0
            def validate():
                scale, other = model(torch.ones(4))[:2]
                return {"scale": scale}
            return divco.Loop(lambda x: scale, validate=validate)
            """,
            """
            scale = 0
            def train_step(x):
                nonlocal scale
                scale += 1
            def validate():
                scale = 0
            return divco.Loop(train_step, validate=validate)
            """,
            """
            scale = None
            def train_step(x):
                scale = model(x).mean()
                return scale
            return divco.Loop(train_step, validate=lambda: {"scale": scale})
            """,
            """
            scale = 1.0
            def end_epoch():
                scale = 0.5
            return divco.Loop(lambda x: (scale, end_epoch()))
            """,
            """
            scale = 1.0
            def train_step(x, epoch):
                scale = 2**epoch
                return scale
            return divco.Loop(train_step, DataLoader([1], collate_fn=lambda _: scale))
            """,
        ],
    )
    def test_the_validation_the_data_and_other_functions_count_too(self, body):
        assert_mentions(find_refusal(body), "`nonlocal scale`")

    @pytest.mark.parametrize(
        "body",
        [
            """
            for i, x in enumerate([torch.ones(4)]):
                loss = model(x).sum()
            sizes = [x.numel() * i for _ in range(2)]
            def train_step(x):
                for i in range(2):
                    loss = model(x).sum() * i
                return loss
            return divco.Loop(train_step)
            """,
            """
            width = 4
            def create_head(): return nn.Linear(width, 1)
            head = create_head()
            def train_step(x):
                count, width = x.shape
                return head(x) / width
            return divco.Loop(train_step)
            """,
            """
            def watch(name): return lambda *_: print(name)
            model.register_forward_hook(watch("model"))
            def train_step(x):
                for name, weight in model.named_parameters():
                    print(name, weight)
            return divco.Loop(train_step)
            """,
            """
            x, y = torch.ones(2, 4)
            def train_step(batch):
                x, y = batch
                return model(x)
            return divco.Loop(train_step, validate=lambda: {"error": model(x) - y})
            """,
            """
            loss = step = 0
            loader = DataLoader([1])
            def train_step(x):
                nonlocal loss, step
                loss, step = loss + len(loader), step + 1
            def validate(step):
                loader = DataLoader([2])
                loss = sum(loader)
                return {"loss": loss, "step": step}
            return divco.Loop(train_step, loader, validate=validate)
            """,
            """
            count = 2
            def objective(): return model, count
            def train_step(x, model=model):
                return [count for count in x], model, objective()
            return divco.Loop(train_step)
            """,
            """
            width = 2
            class Unused(nn.Module):
                def forward(self, x):
                    width = x.shape[1]
                    return x
            layer = Unused()
            return divco.Loop(lambda x: layer(x) / width)
            """,
            """
            count = 2
            def total(values):
                count = len(values)
                return count
            return divco.Loop(lambda x: total(x) / count)
            """,
        ],
    )
    def test_a_name_that_is_only_used_again_is_fine(self, body):
        create(body)


class TestBlocks:
    @pytest.mark.parametrize(
        "body",
        [
            """
            with torch.autocast("cpu"):
                return divco.Loop(lambda x: model(x))
            """,
            """
            with torch.autocast("cpu"):
                @torch.enable_grad()
                def train_step(x): return model(x)
            return divco.Loop(train_step)
            """,
            """
            def train():
                return divco.Loop(lambda x: model(x))
            with contextlib.ExitStack() as stack, torch.autocast("cpu"):
                if model:
                    loop = train()
            return loop
            """,
        ],
    )
    def test_a_with_block_would_end_before_the_training(self, body):
        assert_mentions(find_refusal(body), "torch.autocast('cpu')", "script.py:", "train_step")

    def test_one_message_names_a_block_and_a_hidden_variable(self):
        body = """
        weight = 1
        def objective(): return weight
        def train_step(x, epoch):
            weight = epoch / 2
            return objective(), weight
        with torch.autocast("cpu"):
            return divco.Loop(train_step)
        """
        assert_mentions(find_refusal(body), "nonlocal weight", "torch.autocast('cpu')")

    def test_so_would_a_finally(self):
        body = """
        try:
            return divco.Loop(lambda x: model(x))
        finally:
            model.eval()
        """
        assert_mentions(find_refusal(body), "script.py:6", "finally")

    @pytest.mark.parametrize("block", ['torch.autocast("cpu")', "torch.no_grad()", "contextlib.contextmanager(once)()"])
    def test_so_would_a_block_as_a_decorator(self, block):
        message = find_refusal("return divco.Loop(lambda x: model(x))", f"def once(): yield\n@{block}")
        assert_mentions(message, "main", "decorator", "train_step")

    def test_a_block_around_the_run_would_not_reach_the_workers(self):
        with torch.autocast("cpu"), pytest.raises(ValueError, match=r"inside torch\.autocast.*train_step"):
            divco.run(lambda: None, steps=1)

    def test_blocks_of_the_setup_and_of_the_body_are_fine(self):
        body = """
        with torch.no_grad():
            model.bias.zero_()
        def train_step(x):
            with torch.autocast("cpu"):
                return model(x)
        try:
            return divco.Loop(train_step)
        except KeyboardInterrupt:
            pass
        """
        create(body, "def logged(main): return functools.wraps(main)(lambda: main())\n@logged")

    def test_so_is_one_in_which_the_caller_trains_by_itself(self):
        def main():
            model = nn.Linear(4, 4)
            return divco.Loop(lambda x: model(x))

        with torch.autocast("cpu"):
            assert main().train_step(torch.ones(4)).dtype == torch.bfloat16


@pytest.mark.parametrize(
    ("settings", "draws", "advice"),
    [
        ({}, 0, ["seed=7"]),
        ({"seed": 7}, 0, []),
        ({"seed": 7}, 1, ["before you create"]),
        ({"parameters": {"seed": [1, 2]}}, 1, []),
    ],
)
def test_a_seed_outside_main_gets_a_warning_if_the_workers_would_miss_it(monkeypatch, settings, draws, advice):
    monkeypatch.setattr("divco._client.run.pack_step", lambda *_: 1 / 0)
    torch.manual_seed(7)
    torch.rand(draws)
    with warnings.catch_warnings(record=True) as warned, pytest.raises(ZeroDivisionError):
        divco.run(lambda: None, steps=1, **settings)
    for warning, words in zip(warned, advice, strict=True):
        assert_mentions(warning.message, words)
        assert warning.filename == __file__


def fit(steps):
    model = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)
    for _ in steps:
        with contextlib.suppress(Exception):
            model(torch.ones(1)).sum().backward()
            optimizer.step()
    return model


class TestSetupThatTrains:
    def test_it_is_stopped_early(self):
        with pytest.raises(StepError, match="trains by itself.*divco.Loop"):
            stand_in.Trial(lambda: fit(itertools.count()))

    def test_it_may_fit_something_before_it_creates_its_loop(self):
        def main():
            model = fit(range(30))
            return divco.Loop(lambda x: model(x).sum(), DataLoader(torch.ones(4, 1)))

        stand_in.Trial(main)
