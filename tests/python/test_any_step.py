"""Opens steps without a checkpoint, for a built-in task, a loop with a folder, and one with a Dataset.

The reference is a trial that has saved every step.
"""

import contextlib
import hashlib
import io
import json
import os
import pathlib
import random
import re
import shutil
import sys
import tempfile
import traceback
from unittest import mock

import divco
import opened_steps
import pytest
import torch
import torch._dynamo  # a replay imports it, which sets an environment variable
from divco import _program
from divco._client.settings import to_changes
from opened_steps import SIZE, draw_image
from PIL import Image
from safetensors.torch import load_file

pytestmark = pytest.mark.long

FOLDER = {"task": "class_conditional", "dataset": {"name": "image-folder", "path": "images", "flip": True}}
STEPS = 12


def name_file(index):
    return f"{index % 2}/{index:02}.png"


def write_image(file, index):
    pathlib.Path(file).parent.mkdir(parents=True, exist_ok=True)
    Image.frombytes("L", (SIZE, SIZE), bytes(draw_image(index).flatten().tolist())).save(file)


def read_manifest(folder):
    return json.loads(pathlib.Path(folder, "manifest.json").read_text())


def find_checkpoint(sweep, step, index=0):
    [folder] = pathlib.Path("results", sweep.id).glob(f"trials/{index}/checkpoints/step-{step:06}-*")
    return folder


def hash_files(folder):
    return {file: hashlib.sha256(file.read_bytes()).digest() for file in folder.rglob("*") if file.is_file()}


@contextlib.contextmanager
def adding(file, write=pathlib.Path.touch):
    write(pathlib.Path(file))
    try:
        yield
    finally:
        os.remove(file)


class Way:
    """A way to train, with a trial that has saved every step, and the same trial with checkpoints at 5, 10 and 12."""

    own_settings: dict

    @pytest.fixture(scope="class", autouse=True)
    @classmethod
    def trained(cls, server):
        for index in range(24):
            write_image(f"images/{name_file(index)}", index)
        cls.server = server
        cls.reference = cls.train(checkpoint={"every": 1, "keep_last": STEPS})
        cls.sweep = cls.train()
        cls.trial = cls.sweep[0]

    @classmethod
    def train(cls, **settings):
        common = {"name": "open", "steps": STEPS, "batch_size": 4, "shards": {"data": 2}, "report_every": 4}
        common |= {"checkpoint": {"every": 5, "keep_last": 9}}
        return divco.run(server=cls.server, progress=False, **(common | cls.own_settings | settings))

    @pytest.fixture(autouse=True)
    def nothing_recomputed(self):
        shutil.rmtree("cache/recomputed", ignore_errors=True)

    def export(self, address, *options):
        """Returns the answer of divco export, and its messages."""
        notices = []
        place = [] if "--results" in options else ["--server", self.server]
        with tempfile.TemporaryDirectory() as folder:
            command = ["export", address, "--output-dir", folder, *place, *options]
            answer = _program.execute(*command, on_notice=notices.append)
        return answer, "\n".join(map(str, [*notices, *answer.errors]))

    def assert_opens(self, address, expected, *options):
        answer, messages = self.export(address, *options)
        assert answer.code == 0, messages
        found, saved = read_manifest(answer.result["checkpoint"]), read_manifest(expected)
        for field in ("step", "state_sha256", "skips", "inexact", "approximation"):
            assert saved.get(field) == found.get(field), field
        return messages

    def assert_only_approximates(self, address, reason):
        answer, messages = self.export(address)
        assert answer.code == 1, messages
        assert re.search(f"{reason}.*--inexact", messages)
        answer, messages = self.export(address, "--inexact")
        assert re.search(f"warning.*approximation.*{reason}", messages)
        assert re.search(reason, answer.result["approximation"])
        assert read_manifest(answer.result["checkpoint"])["inexact"]
        return answer.result["checkpoint"]


class Checkpoints(Way):
    def test_a_recomputed_step_has_the_hash_of_a_saved_one_and_leaves_the_trial_alone(self):
        trial = pathlib.Path("results", self.sweep.id, "trials/0/checkpoints")
        before = hash_files(trial)
        for step, first in [(9, 5), (4, 0)]:
            messages = self.assert_opens(f"{self.sweep.id}@{step}", find_checkpoint(self.reference, step))
            assert re.search(rf"from step {first} .* about \d+:\d\d", messages)
        again = self.assert_opens(f"{self.sweep.id}/0@9", find_checkpoint(self.reference, 9), "--results", "results")
        assert "recomputed before" in again
        assert before == hash_files(trial)

    def test_other_hardware_is_refused_but_another_build_with_the_same_bits_is_not(self):
        file = find_checkpoint(self.sweep, 10) / "manifest.json"
        original = file.read_text()
        shutil.copytree("results", "copy", ignore=shutil.ignore_patterns(".divco"), dirs_exist_ok=True)

        def export_with(old, new):
            unsigned = original.replace(old, new).replace(json.loads(original)["content_sha256"], "")
            signature = f'"content_sha256": "{hashlib.sha256(unsigned.encode()).hexdigest()}"'
            pathlib.Path("copy", *file.parts[1:]).write_text(unsigned.replace('"content_sha256": ""', signature))
            return self.export(f"{self.sweep.id}/0@11", "--results", "copy")

        answer, messages = export_with('"hardware_class": "cpu ', '"hardware_class": "cpu other; ')
        assert answer.code == 1, messages
        assert re.search("hardware class.*--inexact", messages)
        answer, messages = export_with('"build": "', '"build": "other ')
        assert answer.code == 0, messages


class TestBuiltIn(Checkpoints):
    own_settings = {
        "spec": FOLDER,
        "model": {"image_size": SIZE, "channels": 1, "width": 4},
        "negatives": 2,
        "optimizer": {"warmup": 9, "ema_decay": 0.9},
    }

    def test_other_images_give_only_an_approximation(self):
        address = f"{self.sweep.id}/0@6"
        with adding("images/0/new.png", lambda file: write_image(file, 99)):
            self.assert_only_approximates(address, "data in .*images")
            assert self.export(address)[0].code == 1
            with pytest.raises(RuntimeError, match="images.*inexact=True"):
                self.trial.batch(6)
        self.assert_opens(address, find_checkpoint(self.reference, 6))

    def test_a_batch_has_the_images_of_its_names(self):
        mirrored = 0
        batches = [self.trial.batch(step) for step in range(1, 7)]
        for batch in batches:
            for name, image, label in zip(batch.names, batch["image"], batch["label"], strict=True):
                index = int(pathlib.Path(name).stem)
                pixels = ((image[0] + 1) * 127.5).round().byte()
                assert index % 2 == label
                assert pixels.equal(draw_image(index)) or pixels.equal(draw_image(index).flip(1)), name
                mirrored += not pixels.equal(draw_image(index))
        assert sorted(map(name_file, range(24))) == sorted([name for batch in batches for name in batch.names])
        assert mirrored > 0

    def test_a_step_that_was_not_trained_is_refused(self):
        with pytest.raises(LookupError, match=f"13.*0 to {STEPS}"):
            self.trial.export("unused", at_step=13)
        with pytest.raises(LookupError, match=f"1 to {STEPS}"):
            self.trial.batch(0)

    def test_there_is_no_replay(self):
        with pytest.raises(divco.InputError, match=r"built-in.*trial.batch\(3\)"):
            self.trial.replay(3)

    def test_a_fork_that_changes_nothing_ends_with_the_hash_of_its_source(self):
        fork = self.train(start_from=f"{self.sweep.id}/0@7")
        assert (
            read_manifest(find_checkpoint(self.reference, STEPS))["state_sha256"]
            == read_manifest(find_checkpoint(fork, STEPS))["state_sha256"]
        )
        self.assert_opens(f"{fork.id}/0@8", find_checkpoint(self.reference, 8))
        answer, messages = self.export(f"{fork.id}/0@6")
        assert answer.code == 3
        assert re.search(f"7 to {STEPS}.*{self.sweep.id}/0", messages)

    def test_divco_run_forks_from_a_recomputed_step(self):
        shutil.copytree(pathlib.Path("results", self.sweep.id), pathlib.Path("own", self.sweep.id))
        start = to_changes([("start_from", f"{self.sweep.id}@3"), ("dataset.path", os.path.abspath("images"))])
        spec = f"own/{self.sweep.id}/spec.yaml"
        _program.call("run", spec, *start, *_program.to_options(id="fork", results="own", devices="cpu:1"))
        assert self.reference[0].weights_sha256 == divco.Sweep("own/fork")[0].weights_sha256


class TestLoop(Checkpoints):
    own_settings = {"module": opened_steps.main, "data": opened_steps.NoisyRows()}

    def test_a_replay_has_the_rows_and_the_weights_of_the_trial_and_leaves_the_process_alone(self):
        def describe_process():
            return {
                "threads": torch.get_num_threads(),
                "deterministic": torch.are_deterministic_algorithms_enabled(),
                "tf32": torch.backends.cudnn.allow_tf32,
                "torch": torch.get_rng_state().tolist(),
                "random": random.getstate(),
                "module": sys.modules["opened_steps"],
                "imports": [*sys.path, *sys.meta_path],
                "environment": dict(os.environ),
            }

        def watch(loop):
            train = loop.self.train_discriminator
            loop.self.train_discriminator = lambda batch: seen.append(batch["image"]) or train(batch)

        seen = []
        torch.set_num_threads(2)
        process = describe_process()
        replays = [self.trial.replay(8, before=watch, shard=shard) for shard in range(2)]
        assert process == describe_process()
        assert len(seen) == 2
        assert torch.cat(seen).equal(self.trial.batch(8)["image"])

        # A user's process may have other kernels than a child.
        saved = load_file(find_checkpoint(self.reference, 8) / "weights.safetensors")
        for replay in replays:
            torch.testing.assert_close(replay.module.G.weight, saved["G.weight"])
            assert replay.is_exact or "other bits" in replay.difference, replay.difference
        mean = sum(replay.losses["train_loss"] for replay in replays) / 2
        metrics = read_manifest(find_checkpoint(self.reference, 8))["metrics"]
        assert metrics["train_loss"] == pytest.approx(mean, abs=5e-6)

    def test_code_of_others_runs_only_with_permission(self):
        address = f"{self.sweep.id}/0@6"
        with mock.patch.dict(os.environ, DIVCO_TRUSTED_CODE=os.path.abspath("stranger")):
            answer, messages = self.export(address)
            assert answer.code == 2
            assert "--trust-code" in messages
            with pytest.raises(divco.InputError, match="trust_code"):
                self.trial.batch(6)
            self.assert_opens(address, find_checkpoint(self.reference, 6), "--trust-code")

    def test_a_changed_loop_gives_only_an_approximation(self):
        with adding("changed"):
            self.assert_only_approximates(f"{self.sweep.id}/0@6", "next step computes other values")

            # From the start, no checkpoint has a proof.
            answer, messages = self.export(f"{self.sweep.id}/0@1")
            assert answer.code == 1
            assert re.search("train_loss.* at step 4", messages)

    def test_an_inexact_trial_gives_only_an_approximation(self):
        sweep = self.train(steps=2, exact=False)
        self.assert_only_approximates(f"{sweep.id}/0@1", "inexact")

    def test_a_replay_with_the_kernels_of_a_child_has_the_bits_of_the_trial_unless_the_code_differs(self):
        """This process has those kernels from conftest.py."""

        class Other(opened_steps.Gan):
            def generate(self, batch):
                return 2 * super().generate(batch)

        def other():
            gan = Other(None, 1000)
            return divco.Loop(gan.train_step)

        single = self.train(shards={"data": 1}, steps=6)[0]
        assert single.replay(6, using=opened_steps.main).is_exact
        assert not single.replay(6, using=other).is_exact
        assert self.trial.replay(6).is_exact
        assert not self.trial.replay(6, using=other).is_exact

    def test_a_batch_names_its_rows(self):
        batch = self.trial.batch(3)
        assert [f"example {index}" for index in batch["index"].tolist()] == batch.names

    def test_a_trial_that_has_raised_an_error_raises_it_in_a_replay(self):
        sweep = self.train(arguments={"fails_in": 7}, checkpoint={"every": 20}, wait=False)
        with pytest.raises(RuntimeError, match="planted"):
            sweep.wait()
        self.assert_opens(f"{sweep.id}/0@5", find_checkpoint(self.reference, 5))
        with pytest.raises(ZeroDivisionError) as raised:
            sweep[0].replay(7)
        frame = traceback.extract_tb(raised.tb)[-1]
        assert (opened_steps.__file__, "train_step") == (frame.filename, frame.name)
        assert not torch.are_deterministic_algorithms_enabled()

    def test_the_steps_before_a_divergence_open(self):
        sweep = self.train(arguments={"diverges_in": 7}, checkpoint={"every": 40}, steps=40, wait=False)
        with pytest.raises(RuntimeError, match="Step 7 left a NaN"):
            sweep.wait()
        self.assert_opens(f"{sweep.id}/0@6", find_checkpoint(self.reference, 6))
        with contextlib.redirect_stderr(io.StringIO()) as printed:
            sweep[0].replay(7)
        assert re.search(r"(?s)step 7 left.*opened_steps\.py:\d+", printed.getvalue())
        last = sweep[0].step
        assert re.search(f"diverged.*{last}", self.export(f"{sweep.id}/0@{last + 1}")[1])
