"""Tests divco.run with the real program. PythonRunTests runs each class; by hand:

PYTHONPATH=src/python python tests/python/test_run.py Errors
"""

import contextlib
import copy
import importlib
import io
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import tempfile
import unittest
import unittest.mock

import divco
import numpy as np
import PIL.Image
import torch
from divco import _program, metrics
from torch import nn

PNG = b"\x89PNG"
SMALL = {"steps": 4, "batch_size": 4, "checkpoint": {"every": 2}, "report_every": 2}
BUILT_IN = {"model": {"width": 4}, **SMALL}


class Network(nn.Module):
    """Subclasses define forward with these layers."""

    def __init__(self, *layers):
        super().__init__()
        self.layers = nn.ModuleList(layers)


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
        self.project = nn.Linear(3, 8)

    def forward(self, x, y):
        hidden = self.first(x.flatten(1)).relu()
        return self.last(hidden)[:, 0] + (hidden * self.project(y)).sum(1)


class Brightness(nn.Module):
    def forward(self, generated):
        return generated.mean((1, 2, 3))


def translator():
    return nn.Sequential(nn.Conv2d(3, 3, 3, padding=1), nn.Tanh())


def write_images(folder, *subfolders):
    random = np.random.default_rng(0)
    for name in subfolders:
        pathlib.Path(folder, name).mkdir(parents=True)
        for number in range(12):
            PIL.Image.fromarray(random.integers(0, 256, (32, 32, 3), np.uint8)).save(f"{folder}/{name}/{number}.png")
    return folder


class InFolder(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(folder.name)
        os.environ["DIVCO_CACHE"] = f"{folder.name}/cache"
        os.environ["DIVCO_STEPS"] = f"{folder.name}/steps"
        torch.manual_seed(0)

    def assert_trained(self, before, after):
        self.assertTrue(
            all(
                not torch.equal(one, other)
                for one, other in zip(before.parameters(), after.parameters())
                if one.dim() > 1
            )
        )


class Budgets(InFolder):
    def count_processes(self, **settings):
        """Trains, and counts the started processes. The dynamic loader writes a file for each."""
        torch.manual_seed(0)
        with tempfile.TemporaryDirectory() as logs:
            with unittest.mock.patch.dict(os.environ, LD_DEBUG="libs", LD_DEBUG_OUTPUT=f"{logs}/process"):
                divco.run("photos", generator=Generator(), discriminator=Discriminator(), progress=False, **settings)
            return sum("libcoreclr" in file.read_text() for file in pathlib.Path(logs).iterdir())

    def test_the_program_starts_three_times(self):
        write_images("photos", "cats", "dogs", "owls")
        self.assertEqual(self.count_processes(**SMALL), len(["shapes", "run", "the server"]))

    def test_too_few_devices_are_refused_before_the_networks_are_packed(self):
        write_images("photos", "cats", "dogs", "owls")
        with self.assertRaisesRegex(divco.InputError, "resources.workers.*2.*cpu:1"):
            divco.run("photos", generator=Generator(), devices="cpu:1", resources={"workers": 2}, shards={"data": 2})
        self.assertFalse(os.path.exists("results"))


class FirstRun(InFolder):
    """The call that users make first. These tests are short enough for CI."""

    def test_own_networks_train_on_a_folder_with_two_starts_of_the_program(self):
        generator = Generator()
        with unittest.mock.patch("subprocess.Popen", wraps=subprocess.Popen) as start:
            sweep = divco.run(
                write_images("photos", "cats", "dogs", "owls"),
                generator=generator,
                discriminator=Discriminator(),
                devices="cpu:1",
                **SMALL,
            )
        commands = [call.args[0] for call in start.call_args_list if _program.__file__ in call.args[0]]
        self.assertEqual([words[words.index(_program.__file__) + 1] for words in commands], ["shapes", "run"])
        trained = Generator()
        sweep.best.load_into(trained)
        self.assert_trained(generator, trained)
        self.assertLess((trained.linear.weight - generator.linear.weight).abs().max(), 0.01)

    def test_a_trial_that_a_limit_cut_short_is_marked(self):
        status = {"id": "s/0", "state": "STATE_STOPPED", "reason": "", "step": 1, "parameters": {}, "metrics": {}}
        self.assertEqual("cut short", divco.Trial(None, {**status, "cut_short": True}).state)
        self.assertEqual("stopped", divco.Trial(None, {**status, "cut_short": False}).state)

    def test_errors_have_their_fields_and_places(self):
        pathlib.Path("sweep.yaml").write_text(
            "apiVersion: divco/v1\nkind: Sweep\nmetadata: {name: s}\nspec:\n  resources: "
            "{cuda_graphs: False}\n  trial: {tua: 1}\n"
        )
        with self.assertRaises(divco.InputError) as raised:
            divco.run("sweep.yaml", stpes=3)
        places = {error.field: (error.file, error.line, error.column) for error in raised.exception.errors}
        self.assertEqual(
            places, {"trial.stpes": (None, None, None), "trial.tua": (os.path.abspath("sweep.yaml"), 6, 11)}
        )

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

        self.assertIn("PATH", start("bin").stderr)
        self.assertIn("trial.steps", start("bin", str(_program.find_program().parent)).stdout)


class Errors(InFolder):
    def test_all_wrong_fields_are_named(self):
        with self.assertRaisesRegex(ValueError, r"(?s)(?=.*stpes.*steps)(?=.*parameters\.tau)"):
            divco.run({"trial": {"dataset": {"name": "modes"}}}, stpes=3, parameters={"tau": divco.log_uniform(0, 1)})

    def test_a_setting_of_the_user_is_never_dropped(self):
        with self.assertRaisesRegex(ValueError, r"trial\.negatives"):
            divco.run(write_images("photos", "cats", "dogs"), objective="none", negatives=4)

    def test_missing_things(self):
        self.assertRaises(FileNotFoundError, divco.run, "photos")
        self.assertRaises(FileNotFoundError, divco.Sweep, "results/absent")
        self.assertRaises(ConnectionError, divco.Sweep, "absent", server="http://127.0.0.1:9")

    def test_a_key_that_a_file_has_twice(self):
        pathlib.Path("twice.yaml").write_text("spec: {trial: {steps: 1, steps: 2}}")
        self.assertRaisesRegex(ValueError, "steps", divco.run, "twice.yaml")


class Tasks(InFolder):
    def test_classes_with_own_networks_and_all_that_a_sweep_can_do(self):
        def run():
            return divco.run(
                "photos",
                generator=generator,
                discriminator=discriminator,
                metrics={"dark": Brightness()},
                devices="cpu:1",
                parameters={"lambda_contra": divco.uniform(0, 1), "tau": np.array([0.1, 1])},
                trials=1,
                **SMALL,
            )

        write_images("photos", "cats", "dogs", "owls")
        generator = Generator()
        discriminator = Discriminator()
        first = run()
        sweep = divco.Sweep(f"results/{first.id}", devices="cpu:1").extend(1)
        self.assertEqual(list(sweep.trials()["state"]), ["succeeded"] * 2)
        self.assertEqual(run().id, first.id)
        self.assertEqual(list(sweep[1].history()["loss_g"].dropna().index), [2, 4])
        self.assertEqual(
            (sweep[0].picture().png[:4], sweep.generate(condition=["cats", "owls"], count=2).png[:4]), (PNG, PNG)
        )
        self.assertIn("G.safetensors", [file.name for file in sweep.export("exported")])
        self.assertRaisesRegex(ValueError, "mice", sweep.generate, condition="mice")
        self.assertRaises(LookupError, sweep.__getitem__, 2)
        trained = Generator(), Discriminator()
        sweep.best.load_into(*trained)
        self.assert_trained(generator, trained[0])
        self.assertLess((trained[0].linear.weight - generator.linear.weight).abs().max(), 0.01)

    def test_networks_without_labels_train_as_they_are_written(self):
        generator = nn.Sequential(nn.ConvTranspose2d(20, 3, 16), nn.Tanh())
        discriminator = nn.Sequential(nn.Conv2d(3, 1, 16), nn.Sigmoid())
        generator.spare = nn.Parameter(torch.ones(1))
        with contextlib.redirect_stderr(io.StringIO()) as lines:
            sweep = divco.run(
                write_images("flat", "."),
                generator=generator,
                discriminator=discriminator,
                objective="none",
                devices="cpu:1",
                **SMALL,
            )
        self.assertRegex(lines.getvalue(), "G.spare get no gradient")

        trained = copy.deepcopy(generator)
        sweep.best.load_into(trained)
        self.assert_trained(generator, trained)
        self.assertEqual(sweep.generate("generated", count=1).png[:4], PNG)

    def test_pairs_with_an_own_metric_as_the_goal(self):
        generator = translator()
        discriminator = nn.Sequential(nn.Conv2d(6, 1, 8, 8))
        with contextlib.redirect_stderr(io.StringIO()) as lines:
            sweep = divco.run(
                write_images("pairs", "A", "B"),
                generator=generator,
                discriminator=discriminator,
                metrics={"psnr": metrics.PSNR()},
                goal="psnr",
                devices="cpu:1",
                **SMALL,
            )
        self.assertIn("input images and images", lines.getvalue())
        self.assertEqual(sweep.best.value, sweep.best.metrics["psnr"])

    def test_a_frozen_norm_and_the_condition_first(self):
        class Judge(Network):
            def forward(self, condition, image):
                return self.layers[0](image) + 0 * condition.mean((1, 2, 3), keepdim=True)

        generator = nn.Sequential(nn.Conv2d(3, 3, 1), nn.BatchNorm2d(3), nn.BatchNorm2d(3), nn.Tanh())
        generator[1].eval().requires_grad_(False)
        discriminator = Judge(nn.Conv2d(3, 1, 8, 8))
        with contextlib.redirect_stderr(io.StringIO()) as lines:
            sweep = divco.run(
                write_images("pairs", "A", "B"),
                generator=generator,
                discriminator=discriminator,
                lambda_l1=0,
                optimizer={"weight_decay": 0},
                devices="cpu:1",
                **SMALL,
            )
        trained = copy.deepcopy(generator)
        sweep.best.load_into(trained, copy.deepcopy(discriminator))
        torch.testing.assert_close(trained[1].state_dict(), generator[1].state_dict(), rtol=0, atol=0)
        self.assertTrue(trained[2].running_mean.any())

        # The generator learns only if the discriminator gets its images as `image`.
        self.assertGreater((trained[0].weight - generator[0].weight).abs().max(), 1e-6)
        self.assertNotIn("forward", vars(discriminator))
        [chosen] = [line for line in lines.getvalue().splitlines() if "chosen by divco" in line]
        self.assertTrue("task=paired" in chosen and "shards" not in chosen and "steps" not in chosen, chosen)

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
        sweep = divco.run("project/sweep.yaml", model={"width": 2}, devices="cpu:1", **SMALL)
        self.assertEqual((sweep.id[:3], sweep.best.step), ("no-", 4))
        self.assertRaisesRegex(ValueError, "a_to_b, b_to_a", divco.run, "project/sweep.yaml", generator=translator())
        self.assertRaisesRegex(
            TypeError, "docs/steps.md", divco.run, "project/sweep.yaml", losses={"dark": Brightness()}
        )


class Interruptions(InFolder):
    CALL = (
        """divco.run("photos", generator=Generator(), discriminator=Discriminator(), """
        """devices="cpu:1", steps=1000, batch_size=4, results={!r})"""
    )

    def interrupt(self, how):
        """Starts the call in another Python, and sends it a signal while it trains. Returns its exit code."""
        script = (
            "from test_run import *; signal.signal(signal.SIGINT, signal.default_int_handler); torch.manual_seed(0); "
            f"{self.CALL.format('results')}"
        )
        paths = os.pathsep.join([os.path.dirname(__file__), os.path.dirname(divco.__path__[0])])
        with subprocess.Popen(
            [sys.executable, "-c", script], stderr=subprocess.PIPE, text=True, env=os.environ | {"PYTHONPATH": paths}
        ) as caller:
            for line in caller.stderr:
                print(line, end="", file=sys.stderr)
                if "/0 step " in line and " eta " in line:
                    break
            caller.send_signal(how)
            caller.communicate()
        return caller.returncode

    def test_the_same_call_continues_with_the_same_weights(self):
        write_images("photos", "cats", "dogs", "owls")
        self.assertEqual(self.interrupt(signal.SIGINT), -signal.SIGINT)
        [folder] = pathlib.Path("results").glob("photos-*")
        stopped = divco.Sweep(folder)[0]
        self.assertTrue(stopped.state == "stopped" and 0 < stopped.step < 1000 and stopped.weights_sha256)

        # If its caller dies, the program stops the sweep by itself.
        self.assertEqual(self.interrupt(signal.SIGKILL), -signal.SIGKILL)
        subprocess.run(["flock", "--wait", "120", "results/.divco/run.lock", "true"], check=True)
        self.assertEqual(divco.Sweep(folder).state, "stopped")

        # The module of a network's class belongs to the step's identity, and this file runs as __main__.
        imported = vars(importlib.import_module("test_run"))
        hashes = []
        for results in ("results", "undisturbed"):
            torch.manual_seed(0)
            with contextlib.redirect_stderr(io.StringIO()) as lines:
                hashes.append(eval(self.CALL.format(results), imported).best.weights_sha256)
            self.assertEqual(
                "/0 step 10/" in lines.getvalue() or "from the beginning" in lines.getvalue(), results == "undisturbed"
            )
        self.assertEqual(hashes[0], hashes[1])
        self.assertEqual(list(pathlib.Path("results").glob("photos-*")), [folder])


@unittest.skipUnless("DIVCO_SERVER" in os.environ, "needs a server")
class Cluster(InFolder):
    def test_images_and_networks_are_sent_and_results_come_back(self):
        def run(**options):
            return divco.run(
                "photos",
                generator=generator,
                parameters={"tau": divco.uniform(0.1, 1)},
                trials=1,
                server=server,
                **BUILT_IN,
                **options,
            )

        write_images("photos", "cats", "dogs", "owls")
        server = os.environ["DIVCO_SERVER"]
        generator = Generator()
        sweep = run(wait=False)
        self.assertEqual((run().id, sweep.state), (sweep.id, "succeeded"))
        self.assertEqual(len(sweep.extend(1).trials()), 2)
        self.assertEqual(sweep.best.picture().png[:4], PNG)
        self.assertEqual(sweep.download("copy").best.weights_sha256, sweep.best.weights_sha256)
        trained = Generator()
        divco.Sweep(sweep.id, server=server).best.load_into(trained)
        self.assert_trained(generator, trained)
        self.assertRaises(LookupError, divco.Sweep, "absent", server=server)


if __name__ == "__main__":
    unittest.main()
