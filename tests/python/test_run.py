"""Tests divco.run with the real program."""

import contextlib
import io
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
from unittest import mock

import divco
import numpy as np
import PIL.Image
import pytest
import torch
from assertions import assert_mentions, assert_trained
from divco import _program, metrics
from torch import nn
from torch.nn import functional as F
from torch.utils.data import StackDataset
from trials import load_exported

PNG = b"\x89PNG"
SMALL = {"steps": 4, "seed": 0, "batch_size": 4, "checkpoint": {"every": 2}, "report_every": 2}


class Generator(nn.Module):
    def __init__(self):
        super().__init__()
        self.embed = nn.Embedding(3, 5)
        self.linear = nn.Linear(7 + 5, 3 * 16 * 16)
        self.norm = nn.BatchNorm2d(3)

    def forward(self, z, y):
        return self.norm(self.linear(torch.cat([z, self.embed(y)], 1)).view(-1, 3, 16, 16)).tanh()


class Discriminator(nn.Module):
    def __init__(self):
        super().__init__()
        self.first = nn.Linear(3 * 16 * 16, 8)
        self.last = nn.Linear(8, 1)
        self.project = nn.Embedding(3, 8)

    def forward(self, x, y):
        hidden = self.first(x.flatten(1)).relu()
        return self.last(hidden)[:, 0] + (hidden * self.project(y)).sum(1)


def train_classes(lr=2e-4, noise=1.0, side=16):
    """Returns the loop of a GAN for three classes. Its networks need images of 16 x 16 pixels."""
    G = Generator()
    D = Discriminator()
    g_optimizer = torch.optim.Adam(G.parameters(), lr)
    d_optimizer = torch.optim.Adam(D.parameters(), lr)
    data = StackDataset(image=torch.rand(36, 3, side, side) * 2 - 1, label=torch.arange(36) % 3)

    def generate(labels):
        return G(noise * torch.randn(len(labels), 7), labels)

    @torch.no_grad()
    def validate():
        G.eval()
        return {"samples": generate(torch.arange(3))}

    def train_step(batch):
        labels = batch["label"]
        fake = generate(labels)
        d_loss = (F.softplus(-D(batch["image"], labels)) + F.softplus(D(fake.detach(), labels))).mean()
        descend(d_optimizer, d_loss)
        g_loss = F.softplus(-D(fake, labels)).mean()
        descend(g_optimizer, g_loss)
        return {"g": g_loss, "d": d_loss}

    return divco.Loop(train_step, data, validate=validate)


def descend(optimizer, loss):
    optimizer.zero_grad()
    loss.backward()
    optimizer.step()


def assert_generator_is_trained(trial):
    """Checks that a trial of `train_classes` has moved a few small steps from the weights of its seed."""
    divco.manual_seed(0)
    first = Generator()
    trained = Generator()
    load_exported(trial, G=trained)
    assert_trained(first, trained)
    assert (trained.linear.weight - first.linear.weight).abs().max() < 0.01


def write_images(folder, *subfolders):
    random = np.random.default_rng(0)
    for name in subfolders:
        pathlib.Path(folder, name).mkdir(parents=True)
        for number in range(12):
            PIL.Image.fromarray(random.integers(0, 256, (32, 32, 3), np.uint8)).save(f"{folder}/{name}/{number}.png")
    return folder


@pytest.mark.long
class TestBudgets:
    def count_processes(self, **settings):
        """Trains, and counts the started processes. The dynamic loader writes a file for each."""
        with tempfile.TemporaryDirectory() as logs:
            with mock.patch.dict(os.environ, LD_DEBUG="libs", LD_DEBUG_OUTPUT=f"{logs}/process"):
                divco.run(train_classes, progress=False, **settings)
            return sum("libcoreclr" in file.read_text() for file in pathlib.Path(logs).iterdir())

    def test_the_program_starts_twice_for_a_function(self):
        assert self.count_processes(**SMALL) == len(["run", "the server"])

    def test_too_few_devices_are_refused_before_anything_is_written(self):
        with pytest.raises(divco.InputError, match="resources.workers.*2.*cpu:1"):
            divco.run(train_classes, devices="cpu:1", resources={"workers": 2}, shards={"data": 2})
        assert not os.path.exists("results")


@pytest.mark.slow
class TestFirstRun:
    """The call that users make first. These tests are short enough for CI."""

    def test_a_loop_trains_with_one_start_of_the_program(self):
        with mock.patch("subprocess.Popen", wraps=subprocess.Popen) as start:
            sweep = divco.run(train_classes, devices="cpu:1", **SMALL)
        program = _program.find_program()
        commands = [call.args[0] for call in start.call_args_list if program in call.args[0]]
        assert [words[words.index(program) + 1] for words in commands] == ["run"]
        assert_generator_is_trained(sweep.best)

    def test_a_network_that_does_not_fit_is_refused_before_the_training(self):
        with pytest.raises(divco.InputError, match=r"(?s)cannot be multiplied.*test_run.py.*self.first"):
            divco.run(train_classes, devices="cpu:1", arguments={"side": 32}, **SMALL)
        assert not list(pathlib.Path().glob("results/train-classes-*"))

    def test_a_sweep_with_the_settings_of_the_built_in_tasks_is_refused_for_a_loop(self):
        settings = {"optimizer": {"lr": 0.1}, "precision": "bf16", "start_from": "first/0"}
        with pytest.raises(divco.InputError) as raised:
            divco.run(train_classes, spec=settings, steps=2, batch_size=4, devices="cpu:1")
        fixes = {"trial.optimizer.lr": "argument", "trial.precision": "autocast", "trial.start_from": "load_state_dict"}
        assert {error.field for error in raised.value.errors} == fixes.keys()
        for error in raised.value.errors:
            assert_mentions(error, fixes[error.field])

    def test_a_trial_that_a_limit_cut_short_is_marked(self):
        status = {"id": "s/0", "state": "STATE_STOPPED", "reason": "", "step": 1, "parameters": {}, "metrics": {}}
        assert divco.Trial(None, {**status, "state": "STATE_CUT_SHORT"}).state == "cut short"
        assert divco.Trial(None, status).state == "stopped"

    def test_errors_have_their_fields_and_places(self):
        pathlib.Path("sweep.yaml").write_text(
            "apiVersion: divco/v1\nkind: Sweep\nmetadata: {name: s}\nspec:\n  resources: "
            "{priority: 1}\n  trial: {tua: 1}\n"
        )
        with pytest.raises(divco.InputError) as raised:
            divco.run(spec="sweep.yaml", stpes=3)
        places = {error.field: (error.file, error.line, error.column) for error in raised.value.errors}
        assert places == {"trial.stpes": (None, None, None), "trial.tua": (os.path.abspath("sweep.yaml"), 6, 11)}

    def test_a_package_without_a_program_takes_the_one_on_the_path(self):
        shutil.copytree(divco.__path__[0], "site/packages/of/divco", ignore=shutil.ignore_patterns("program"))
        entry_point = pathlib.Path("bin/divco")
        entry_point.parent.mkdir()
        entry_point.write_text("#!/bin/false\nfrom divco._program import main\n")
        entry_point.chmod(0o755)

        def start(*folders):
            variables = os.environ | {"PYTHONPATH": "site/packages/of", "PATH": os.pathsep.join(folders)}
            return subprocess.run(
                [sys.executable, "-m", "divco", "explain", "trial.steps"], env=variables, capture_output=True, text=True
            )

        assert "PATH" in start("bin").stderr
        assert "trial.steps" in start("bin", str(_program.find_program().parent)).stdout


@pytest.mark.long
class TestErrors:
    def test_all_wrong_fields_are_named(self):
        with pytest.raises(ValueError, match=r"(?s)(?=.*stpes.*steps)(?=.*parameters\.tau)"):
            divco.run(
                spec={"trial": {"dataset": {"name": "modes"}}}, stpes=3, parameters={"tau": divco.log_uniform(0, 1)}
            )

    def test_a_setting_of_the_user_is_never_dropped(self):
        with pytest.raises(ValueError, match="negatives: "):
            divco.run(
                data=write_images("photos", "cats", "dogs"),
                task="class_conditional",
                diversity_loss="none",
                negatives=4,
            )

    def test_missing_things(self):
        with pytest.raises(FileNotFoundError):
            divco.run(data="photos")
        with pytest.raises(FileNotFoundError):
            divco.Sweep("results/absent")
        with pytest.raises(ConnectionError):
            divco.Sweep("absent", server="http://127.0.0.1:9")

    def test_a_key_that_a_file_has_twice(self):
        pathlib.Path("twice.yaml").write_text("spec: {trial: {steps: 1, steps: 2}}")
        with pytest.raises(ValueError, match="steps"):
            divco.run(spec="twice.yaml")


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestTasks:
    def test_a_loop_on_classes_and_all_that_a_sweep_can_do(self):
        def run():
            return divco.run(
                train_classes,
                devices="cpu:1",
                parameters={"lr": divco.uniform(1e-4, 2e-4), "noise": np.array([0.1, 1])},
                goal="recent_loss",
                trials=1,
                resume=True,
                **SMALL,
            )

        first = run()
        sweep = divco.Sweep(f"results/{first.id}", devices="cpu:1").extend(1)
        assert list(sweep.trials()["state"]) == ["succeeded"] * 2
        assert run().id == first.id
        assert list(sweep[1].history()["g"].dropna().index) == [2, 4]
        assert sweep[0].picture().png[:4] == PNG
        assert "G.safetensors" in [file.name for file in sweep.export("exported")]
        with pytest.raises(LookupError):
            sweep.__getitem__(2)
        assert_generator_is_trained(sweep.best)

    def test_pairs_with_an_own_metric_as_the_goal(self, capsys):
        pairs = write_images("pairs", "trainA", "trainB", "valA", "valB")
        sweep = divco.run(
            data=pairs,
            task="paired",
            metrics={"ssim": metrics.SSIM()},
            goal="ssim",
            model={"width": 2},
            evaluation={"samples": 100},
            devices="cpu:1",
            **SMALL,
        )
        assert sweep.best.value == sweep.best.metrics["ssim"]

        shown = capsys.readouterr().err
        [chosen] = [line for line in shown.splitlines() if "chosen by divco" in line]
        assert "model.image_size=32" in chosen
        assert "steps" not in chosen

    def test_two_domains_from_a_file_in_another_folder(self):
        write_images("project/domains", "trainA", "trainB")
        pathlib.Path("project/sweep.yaml").write_text(
            """
            apiVersion: divco/v1
            kind: Sweep
            metadata: {name: no}
            spec: {trial: {task: unpaired, dataset: {name: image-folder, path: domains},
                optimizer: {lr: 1e-3}, steps: 999}}
        """.replace("\n            ", "\n")
        )
        sweep = divco.run(spec="project/sweep.yaml", model={"width": 2}, devices="cpu:1", **SMALL)
        assert (sweep.id[:3], sweep.best.step) == ("no-", 4)


@pytest.mark.parametrize(
    ("name", "value"), [("generator", nn.Tanh()), ("discriminator", (nn.Tanh(),) * 2), ("losses", {"own": torch.dist})]
)
def test_a_module_as_a_setting_points_to_the_loops(name, value):
    with pytest.raises(TypeError, match=f"{name}.*: .*divco.Loop.*docs/loops.md"):
        divco.run(spec={}, **{name: value})


@pytest.mark.long
class TestInterruptions:
    CALL = """divco.run(train_classes, devices="cpu:1", steps=1000, batch_size=4, results={!r})"""

    def interrupt(self, how):
        """Starts the call in another Python, and sends it a signal while it trains. Returns its exit code."""
        script = (
            "from test_run import *; signal.signal(signal.SIGINT, signal.default_int_handler); "
            f"{self.CALL.format('results')}"
        )
        paths = os.pathsep.join([os.path.dirname(__file__), os.path.dirname(divco.__path__[0])])
        with subprocess.Popen(
            [sys.executable, "-c", script], stderr=subprocess.PIPE, text=True, env=os.environ | {"PYTHONPATH": paths}
        ) as caller:
            for line in caller.stderr:
                print(line, end="", file=sys.stderr)
                if "/0 step " in line:
                    break
            caller.send_signal(how)
            caller.communicate()
        return caller.returncode

    def test_the_same_call_continues_with_the_same_weights(self):
        assert self.interrupt(signal.SIGINT) == -signal.SIGINT
        [folder] = pathlib.Path("results").glob("train-classes-*")
        stopped = divco.Sweep(folder)[0]
        assert stopped.state == "stopped"
        assert 0 < stopped.step < 1000
        assert stopped.weights_sha256

        # If its caller dies, the program stops the sweep by itself.
        assert self.interrupt(signal.SIGKILL) == -signal.SIGKILL
        for lock in pathlib.Path("results/.divco/run").glob("*/lock"):
            subprocess.run(["flock", "--shared", "--wait", "120", lock, "true"], check=False)
        assert divco.Sweep(folder).state == "stopped"

        hashes = []
        for results in ("results", "undisturbed"):
            with contextlib.redirect_stderr(io.StringIO()) as lines:
                hashes.append(eval(self.CALL.format(results)).best.weights_sha256)
            assert ("/0 step 10/" in lines.getvalue() or "from the beginning" in lines.getvalue()) == (
                results == "undisturbed"
            )
        assert hashes[0] == hashes[1]
        assert list(pathlib.Path("results").glob("train-classes-*")) == [folder]


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestCluster:
    def test_code_is_sent_and_results_come_back(self, remote_server):
        def run(**options):
            return divco.run(
                train_classes,
                parameters={"noise": divco.uniform(0.1, 1)},
                goal="recent_loss",
                trials=1,
                server=remote_server,
                **SMALL,
                **options,
            )

        sweep = run(wait=False)
        assert (run(resume=True).id, sweep.state) == (sweep.id, "succeeded")
        assert len(sweep.extend(1).trials()) == 2
        assert sweep.best.picture().png[:4] == PNG
        copy = sweep.download("copy").best
        assert (copy.weights_sha256, copy.picture()) == (sweep.best.weights_sha256, sweep.best.picture())
        assert_generator_is_trained(divco.Sweep(sweep.id, server=remote_server).best)
        with pytest.raises(LookupError):
            divco.Sweep("absent", server=remote_server)
