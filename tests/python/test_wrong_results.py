"""Tests that a call compares all of its data, that divco refuses known wrong results, and which warnings remain."""

import argparse
import ast
import copy
import functools
import math
import os
import pathlib
import time

import divco
import numpy
import pytest
import torch
from assertions import assert_mentions
from divco._child.data import whole_data
from divco._core.errors import StepError
from divco._script.calls import bind
from forked_shards import Shard, run_shards
from observed_project import Project, write_step
from stand_in import STEPS, Trial
from torch import nn
from torch.utils.data import DataLoader, Dataset, DistributedSampler, IterableDataset, SubsetRandomSampler

pytestmark = [pytest.mark.usefixtures("no_generators_of_libraries"), pytest.mark.filterwarnings("ignore")]

WARNINGS = {
    "speed": {
        "_child/data/iteration.py:_note",
        "_child/data/planning.py:_check_dealt_stream",
        "_child/process/compilations.py:check",
        "_child/process/device.py:_do_without_pinning",
        "_child/training/construction.py:_unwrap_step",
    },
    "the user may have meant it": {
        "_child/data/planning.py:_limit_epochs",
        "_child/data/planning.py:_warn_of_copies",
        "_child/training/loop/agreement.py:refuse_drift",
        "_child/worker.py:_create_source",
        "_child/worker.py:_warn_of_collectives",
    },
    "only curves and pictures": {
        "_child/training/results.py:read_curves",
        "_child/training/validation_results.py:read_results",
    },
    "nothing is known to be wrong": {
        "_child/process/device.py:_require_gpu",
        "_child/process/tested_versions.py:warn_of_others",
    },
    "load() and export refuse it": {"_child/stepping/validation.py:_read"},
}
"""Each function that warns during a training, by the reason why it doesn't refuse."""


def test_each_warning_has_a_reason_to_be_no_refusal():
    package = pathlib.Path(divco.__path__[0])
    found = {
        f"{file.relative_to(package)}:{node.name}"
        for file in package.rglob("*.py")
        if "user_warnings.add(" in (text := file.read_text())
        for node in ast.walk(ast.parse(text))
        if isinstance(node, ast.FunctionDef) and "user_warnings.add(" in ast.unparse(node)
    }
    assert found == set().union(*WARNINGS.values())


def create_loop(loader, read=lambda: None):
    model = nn.Linear(1, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.1)

    def train_step(batch):
        model(torch.ones(1)).backward()
        optimizer.step()

    return divco.Loop(train_step, loader, validate=lambda: read() and None, validate_every=2)


def read_number(index):
    """Only the example 150 depends on the file."""
    return torch.tensor([float(pathlib.Path("number").read_text()) if index == 150 else index])


class Numbers(Dataset):
    def __init__(self, seconds=0):
        self.seconds = seconds

    def __len__(self):
        return 200

    def __getitem__(self, index):
        time.sleep(self.seconds if index > 8 else 0)
        return read_number(index) + torch.rand(1)


class Stream(IterableDataset):
    def __iter__(self):
        return map(read_number, range(200))


class Wrapper:
    def __init__(self):
        self.loader = DataLoader(Numbers(), 64, shuffle=True, drop_last=True)

    def __iter__(self):
        return iter(self.loader)


def validating(held_out):
    return create_loop(DataLoader(torch.ones(4, 1)), lambda: held_out)


def choose():
    return [*range(150), int(read_number(150))]


DATA = {
    "a Dataset": lambda: create_loop(DataLoader(Numbers(), 4, shuffle=True)),
    "workers": lambda: create_loop(DataLoader(Numbers(), 4, num_workers=1)),
    "a stream": lambda: create_loop(DataLoader(Stream(), 4)),
    "a wrapper": lambda: create_loop(Wrapper()),
    "a collate_fn": lambda: create_loop(DataLoader(range(200), 4, collate_fn=lambda at: list(map(read_number, at)))),
    "a sampler": lambda: create_loop(DataLoader(torch.ones(200, 1), 1, sampler=SubsetRandomSampler(choose()))),
    "the validation's loader": lambda: validating(DataLoader(Numbers(), 4)),
    "the validation's Dataset": lambda: validating(Numbers()),
    "the validation's tensor": lambda: validating(read_number(150)),
}


def observe(main, number=1):
    pathlib.Path("number").write_text(str(number))
    trial = Trial(main)
    trial.worker._opened.source.describe_libraries = dict
    return {part["name"]: (part["content"], part["stamp"]) for part in trial.worker.observe()["parts"]}


class TestData:
    @pytest.mark.variants("slow")
    @pytest.mark.parametrize("case", DATA)
    def test_one_other_example_shows(self, case):
        first = observe(DATA[case])
        assert (None, None) not in first.values()
        assert observe(DATA[case]) == first != observe(DATA[case], number=2)

    def test_data_that_take_too_long_are_not_read_to_their_end(self):
        main = lambda: validating(DataLoader(Numbers(seconds=0.05), 4))  # noqa: E731
        start = time.monotonic()
        parts = observe(main)
        assert time.monotonic() - start < 190 * 0.05
        assert parts[whole_data.VALIDATION] == (None, None)
        assert parts[whole_data.TRAINING][0]

    def test_declared_data_are_not_read(self):
        assert observe(lambda: create_loop(divco.Data(DataLoader(Numbers()), version=1))) == {}

    def test_a_file_that_only_the_validation_opens_is_noted_unless_the_loop_writes_it(self):
        def read():
            pathlib.Path("log").write_text(pathlib.Path("log").read_text() + pathlib.Path("number").read_text())

        for name in ("log", "number"):
            pathlib.Path(name).write_text("1")
            os.utime(name, (1, 1))
        trial = Trial(lambda: create_loop(DataLoader(torch.ones(4, 1)), read)).train(2)
        reads = {read["name"]: read["digest"] for read in trial.worker.list_late_reads()}
        assert (reads["log"], len(reads["number"])) == ("written", 64)


def with_schedule(loader):
    return 3 * len(loader)


def with_print(loader):
    print(f"{len(loader)} batches")


def with_division(loader):
    return math.ceil(3 * len(loader) / 2)


def stepping(use, rows=lambda: torch.ones(24, 1), keep=lambda loader: None, **options):
    """Returns a main whose step calls `use` with its loader, its number and the result of `keep`."""

    def main():
        loader = DataLoader(rows(), 2)
        model = nn.Linear(1, 1)
        kept = keep(loader)

        def train_step(batch, step):
            use(loader, step, kept)
            return model(torch.ones(1)).sum()

        return divco.Loop(train_step, loader, **options)

    return main


class Mixed(Dataset):
    def __len__(self):
        return 24

    def __getitem__(self, index):
        return torch.tensor([len(self) - index])


def start_two_shards(main, steps=1, **options):
    def start(seat):
        try:
            return Shard(seat, main, **options).train(steps, audits=()).probed["warnings"][:0]
        except StepError as error:
            return str(error)

    return run_shards(2, start)[0]


class TestLengths:
    @pytest.mark.parametrize(
        ("use", "is_distributed", "is_refused"),
        [
            (with_schedule, False, True),
            (with_schedule, True, False),
            (with_print, False, True),
            (with_division, False, True),
        ],
    )
    def test_a_schedule_from_the_loader_of_two_shards_is_refused(self, use, is_distributed, is_refused):
        def main():
            rows = torch.ones(12, 1)
            loader = DataLoader(rows, 2, sampler=DistributedSampler(rows) if is_distributed else None)
            use(loader)
            return create_loop(loader)

        refusal = start_two_shards(main)
        assert bool(refusal) == is_refused
        if is_refused:
            assert_mentions(refusal, "test_wrong_results.py", "2 batches", "DistributedSampler", "takes_turns=True")

    @pytest.mark.parametrize(("length", "is_refused"), [(18, True), (9, False)])
    @pytest.mark.parametrize("is_lambda", [False, True])
    def test_a_scheduler_that_counts_the_batches_of_two_shards_is_refused(self, length, is_refused, is_lambda):
        def main(total_steps=length):
            model = torch.nn.Linear(1, 1)
            optimizer = torch.optim.SGD(model.parameters(), 0.1)
            if is_lambda:
                scheduler = torch.optim.lr_scheduler.LambdaLR(optimizer, lambda step: 1 - step / total_steps)
            else:
                scheduler = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, total_steps)

            def train_step(batch):
                model(batch).sum().backward()
                optimizer.step()
                scheduler.step()

            return divco.Loop(train_step, DataLoader(torch.ones(12, 1), 2))

        refusal = start_two_shards(main, epochs=3)
        assert bool(refusal) == is_refused
        if is_refused:
            assert_mentions(refusal, "total_steps" if is_lambda else "T_max", "18", "2 batches")

    @pytest.mark.parametrize(
        ("main", "words"),
        [
            (stepping(lambda loader, step, _: (step + 1) % len(loader) == 0), "DataLoader"),
            (stepping(lambda loader, step, _: step == 3 and len(loader)), "DataLoader"),
            (stepping(lambda loader, *_: len(loader.dataset) // 2), "Tensor"),
            (stepping(lambda loader, step, _: step == 3 and len(loader.dataset), Mixed), "Mixed"),
            (stepping(lambda *_: None, keep=lambda loader: len(loader.dataset) // 2), "kept is 12"),
        ],
    )
    def test_so_is_a_step_that_asks_for_a_length_or_has_the_batches_of_an_epoch(self, main, words):
        assert_mentions(start_two_shards(main, steps=4), words, "2 batches")

    def test_a_dataset_may_ask_for_its_own_length(self):
        assert not start_two_shards(stepping(lambda loader, *_: loader.dataset[0], Mixed), steps=2)

    def test_a_loop_that_confirms_the_turns_and_a_stored_sweep_may_use_the_length(self):
        def use(loader, *_):
            return len(loader)

        assert not start_two_shards(stepping(use, keep=len), steps=2, rules=1)
        assert not start_two_shards(stepping(use, keep=len, takes_turns=True), steps=2)

    def test_the_own_length_of_a_script_must_be_that_of_the_trial(self):
        def main(args=None, epochs=3):
            return create_loop(DataLoader(torch.ones(4, 1)))

        for call, options in [
            (bind(lambda args: main(), argparse.Namespace(steps=STEPS + 1)), {}),
            (main, {"epochs": 2}),
            (main, {"epochs": 3, "arguments": {"epochs": 2}}),
        ]:
            with pytest.raises(StepError, match="own argument (steps is 11|epochs is [23])"):
                Trial(call, **options)
        assert Trial(main, epochs=3).train(1).step == 1


def caching(compute, call=lambda memo, step: memo(step % 2)):
    """Only the step 2 calls the function, and no audit rehearses that."""

    def main():
        model = nn.Linear(1, 1)
        optimizer = torch.optim.SGD(model.parameters(), 0.1)

        @functools.lru_cache(typed=True)
        def scale(*arguments, **keywords):
            return compute(model, *arguments, **keywords)

        def train_step(batch, step):
            (model(batch).sum() * (call(scale, step) if step == 2 else 1)).backward()
            optimizer.step()

        return divco.Loop(train_step, DataLoader(torch.ones(20, 1)))

    return main


def call_with_autocast(memo, step):
    with torch.autocast("cpu"):
        return memo(2, power=3).sum()


class TestCaches:
    @pytest.mark.parametrize("compute", [lambda model, _: model.weight.item(), lambda *_: torch.rand(())])
    @pytest.mark.parametrize("check", [Trial.audit, Trial.prove])
    def test_a_result_that_the_function_no_longer_gives_is_refused(self, compute, check):
        trial = Trial(caching(compute)).train(3, audits=())
        with pytest.raises(StepError, match=r"scale\(\) has a functools cache"):
            check(trial)

    @pytest.mark.parametrize(
        ("compute", "call"),
        [
            (copy.deepcopy, lambda memo, _: memo().weight.item()),
            (lambda _: Numbers(), lambda memo, step: setattr(memo(), "seconds", step) or 1),
        ],
    )
    def test_so_is_a_copy_of_the_network_or_an_object_that_has_changed(self, compute, call):
        with pytest.raises(StepError, match="functools cache"):
            Trial(caching(compute, call)).train(3, audits=()).audit()

    def test_so_is_one_with_keywords(self):
        main = caching(lambda model, size, power: model.weight.detach() * size**power, call_with_autocast)
        with pytest.raises(StepError, match="functools cache"):
            Trial(main).train(3, audits=()).audit()

    def test_a_result_of_the_arguments_alone_passes_also_from_autocast(self):
        main = caching(lambda _, size, power: torch.eye(size) @ torch.eye(size) * power, call_with_autocast)
        assert Trial(main).train(9).hash() == Trial(main).train(9, audits=()).hash()


SETTINGS = """
import time, torch
WIDTH = 2
STAMP = time.time_ns()
MEAN = torch.zeros(2)
OPTIONS = {"rate": 1}
LOSSES = {}
def configure(width):
    global WIDTH
    WIDTH = width
NAMES = []
def override(**values):
    globals().update(values)
def scale(factor=1):
    return factor
def register(function):
    LOSSES[function.__name__] = 1
def read():
    return WIDTH, STAMP, MEAN, OPTIONS, LOSSES, NAMES, scale(), globals().get("EXTRA")
"""


ZOO = """
import torch
TABLE = {"default": torch.nn.ReLU(), "slope": torch.nn.LeakyReLU(0.1)}
MODE = "slow"
CACHE = {}
class Config:
    shared = {}
    rate = 1
    def go(self):
        self.rate = 2
    def choose(self, **values):
        for key, value in values.items():
            setattr(self, key, value)
    def hurry(self):
        _hurry()
config = Config()
def _hurry():
    global MODE
    MODE = "fast"
def entry(name):
    def add(function):
        TABLE[name] = function
    return add
def look_up(name):
    return CACHE.setdefault(name, 1)
"""


class TestImportedModules:
    def open(self, folder, top, construct="settings.read()"):
        project = Project(folder)
        project.write("settings.py", SETTINGS)
        project.write("../site-packages/zoo.py", ZOO)
        project.write("overrides.py", "import settings\nsettings.WIDTH = 3")
        project.write("train.py", write_step(f"import settings\n{top}", construct))
        return project.open(project.pack())

    @pytest.mark.variants("slow")
    @pytest.mark.parametrize(
        ("top", "name"),
        [
            ("settings.WIDTH = 64", "settings.WIDTH is 64"),
            ("settings.configure(64)", "settings.WIDTH is 64"),
            ("settings.override(WIDTH=64)", "settings.WIDTH is 64"),
            ("settings.__dict__.update(WIDTH=64)", "settings.WIDTH is 64"),
            ("names = settings.NAMES\nnames += [1]", "settings.NAMES"),
            ("settings.scale.__defaults__ = (2,)", "settings.scale.defaults"),
            ("import overrides", "settings.WIDTH is 3"),
            ("settings.EXTRA = 1", "settings.EXTRA is 1"),
            ("settings.MEAN += 1", "settings.MEAN"),
            ("from settings import OPTIONS as chosen\nchosen.update(rate=2)", "settings.OPTIONS['rate'] is 2"),
            ("@settings.register\ndef hinge(): pass", "settings.LOSSES"),
            ("for key in ['WIDTH']: setattr(settings, key, 64)", "settings.WIDTH is 64"),
            ("from zoo import TABLE as table\ntable.update(slope=nn.LeakyReLU(0.2))", "zoo.TABLE"),
            ("import zoo\n@zoo.entry('own')\ndef own(): pass", "zoo.TABLE"),
            ("import zoo\nzoo.Config.shared['a'] = 1", "zoo.Config.shared"),
            ("import zoo\nzoo.config.go()", "zoo.config"),
            ("from zoo import config\nconfig.choose(depth=3)", "zoo.config"),
            ("from zoo import config\nconfig.rate = 3", "zoo.config"),
            ("import zoo\ndef prepare(): zoo.config.hurry()\nprepare()", "zoo.MODE"),
            ("torch.set_autocast_cache_enabled(False); torch.set_autocast_cpu_dtype(torch.half)", "cpu_dtype()"),
            ("nn.functional.relu = torch.tanh", "torch.nn.functional.relu"),
            ("nn.Linear.reset_parameters = lambda self: None", "Linear.reset_parameters"),
            ("import numpy\nnumpy.seterr(over='raise')", "numpy."),
            ("import numpy\nold = numpy.seterr(over='raise')", "numpy."),
            ("from numpy import seterr as choose\nchoose(over='raise')", "numpy."),
            ("torch.hub.set_dir('/weights')", "torch.hub._hub_dir"),
            ("nn.modules.module.register_module_forward_hook(lambda *_: None)", "_global_forward_hooks"),
        ],
    )
    def test_a_change_from_the_top_of_a_script_is_refused(self, folder, top, name):
        with pytest.raises(StepError) as raised:
            self.open(folder, top)
        assert_mentions(raised.value, name, "inside main")

    def test_so_is_an_entry_in_the_table_of_a_library(self, folder):
        with pytest.raises(StepError, match="zoo.TABLE"):
            self.open(folder, "import zoo\nzoo.TABLE['default'] = nn.Tanh()")

    def test_setters_that_change_no_result_or_have_not_run_or_also_run_in_main_pass(self, folder):
        top = """import numpy
numpy.set_printoptions(precision=2); torch.set_printoptions(precision=2); torch.set_num_threads(1)
torch.set_float32_matmul_precision("high"); torch.multiprocessing.set_sharing_strategy("file_system")
if not settings.WIDTH: torch.set_grad_enabled(False)
import zoo
found = zoo.look_up("a"), zoo.TABLE["default"], sorted(nn.__dict__)
torch.manual_seed(0); numpy.random.seed(0); torch.cuda.empty_cache(); torch.save(found[0], "found.pt")
torch.distributions.Distribution.set_default_validate_args(False); torch.compiler.reset()
layer = nn.Linear(1, 1); nn.init.zeros_(layer.bias); descent = torch.optim.Adam(layer.parameters())
layer(torch.ones(1)).backward(); nn.utils.clip_grad_norm_(layer.parameters(), 1); descent.step(); layer.eval()
def prepare(): numpy.seterr(over="raise")
prepare()"""
        with numpy.errstate():
            assert self.open(folder, top, "prepare(); G.value = numpy.geterr()['over']").attribute == "raise"

    def test_so_is_one_in_a_module_that_main_imports_itself(self, folder):
        with pytest.raises(StepError, match="settings.WIDTH is 64"):
            self.open(folder, "settings.WIDTH = 64", construct="import settings; settings.read()")

    def test_a_time_in_a_module_is_no_refusal_and_the_flag_of_a_library_arrives(self, folder):
        top = "print(settings.STAMP)\ntorch.nn.init.CHOSEN = 7"
        assert self.open(folder, top, "settings.read(); G.value = nn.init.CHOSEN").attribute == 7
