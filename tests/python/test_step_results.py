"""Tests what works with a trial that has its own loop."""

import base64
import contextlib
import importlib.util
import io
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import warnings
import wave

import divco
import numpy as np
import PIL.Image
import pytest
import torch
from assertions import assert_trained
from divco import _program
from divco._client.weights import read_file
from minimizer import Minimizer
from test_run import PNG, write_images
from torch import nn

SMALL = {"steps": 4, "batch_size": 4, "shards": {"data": 1}, "checkpoint": {"every": 2}, "report_every": 2}
MODES = {"trial": {"dataset": {"name": "modes"}, "model": {"channels": 1, "image_size": 32}}}
PAIRS = ("trainA", "trainB", "testA", "testB")


class Restoring(Minimizer):
    """Has each kind of tensor that an export must hold."""

    goal = {"psnr": "maximize"}

    def __init__(self, shift=0.0):
        super().__init__()
        self.G = nn.Sequential(nn.Conv2d(3, 3, 3, padding=1, bias=False), nn.BatchNorm2d(3), nn.Conv2d(3, 3, 1))
        self.G[2].bias.requires_grad_(False)
        self.G.register_buffer("prime", torch.tensor(2**31 - 1))
        self.gain = nn.Parameter(torch.ones(()))
        self.features = nn.Conv2d(3, 2, 4, 4).requires_grad_(False)
        self.features.load_state_dict({"weight": torch.linspace(-0.2, 0.2, 96).view(2, 3, 4, 4), "bias": torch.ones(2)})
        self.shift = shift

    def compute_loss(self, batch):
        error = self.sample(batch)["target"] - batch["target"] + self.shift
        return error.square().mean() + self.features(error).square().mean()

    def sample(self, batch):
        return {"target": self.gain * self.G(batch["input"])}

    def validate(self, batch, sample):
        errors = (sample["target"] - batch["target"]).square().flatten(1).mean(1)
        return {"psnr": -10 * torch.log10(errors / 4)}


class Drawing(Minimizer):
    """Makes an image from a class and noise."""

    def __init__(self):
        super().__init__()
        self.G = nn.Embedding(4, 32 * 32)

    def compute_loss(self, batch):
        return (self.draw(batch) - batch["image"]).square()

    def train_step(self, batch):
        """A built-in GAN with such a loss of its discriminator would have collapsed."""
        loss = super().train_step(batch)
        return {"contra": loss, "d": loss - 1000}

    def draw(self, batch):
        mean = self.G(batch["label"]).view(-1, 1, 32, 32)
        return mean + 0.1 * torch.randn_like(mean)


class Sampling(Drawing):
    def sample(self, batch):
        return {"image": self.draw(batch), "label": batch["label"]}


def draw_classes():
    return Sampling.main()


class Translating(Minimizer):
    """Its samples show what they were made from. It also has a buffer for each shard."""

    separate = ("self.last",)

    def __init__(self):
        super().__init__()
        self.G = nn.Conv2d(3, 3, 1)
        self.register_buffer("last", torch.zeros(3))

    def compute_loss(self, batch):
        self.last.copy_(batch["a"].amax((0, 2, 3)))
        return (self.G(batch["a"]) - batch["b"]).abs()

    def sample(self, batch):
        return {"b": self.G(batch["a"]), "a": -batch["b"]}


class Vocoder(Minimizer):
    goal = {"error": "minimize"}

    def __init__(self):
        super().__init__()
        self.G = nn.ConvTranspose1d(20, 1, 16, 16)

    def compute_loss(self, batch):
        return (self.G(batch["mel"]) - batch["wave"]).abs()

    def sample(self, batch):
        return {"wave": self.G(batch["mel"]), "peaks": batch["mel"].argmax(1)}

    def validate(self, batch, sample):
        return {"error": (sample["wave"] - batch["wave"]).abs()}


class Amplifier(Minimizer):
    """Swaps the channels of a sound, and doubles it."""

    sample_rate = 8000

    def __init__(self):
        super().__init__()
        self.G = nn.Conv1d(2, 2, 1)

    def compute_loss(self, batch):
        return self.G(batch["wave"]).abs()

    def sample(self, batch):
        return {"wave": 2 * batch["wave"].flip(1)}


class Adapter(nn.Module):
    def __init__(self, base):
        super().__init__()
        self.base = nn.Parameter(torch.load(base).repeat(456, 1), requires_grad=False)  # just above 64 MiB
        self.gain = nn.Parameter(torch.zeros((), dtype=torch.bfloat16))
        self.tied = self.gain
        self.level = 0

    def forward(self, labels):
        noise = (torch.randn(len(labels), 192) @ self.base[:192]).view(-1, 3, 8, 8)
        return labels.view(-1, 1, 1, 1) - 0.5 + noise * (0.002 + self.gain)

    def get_extra_state(self):
        return self.level

    def set_extra_state(self, state):
        self.level = state


class Adapting(Minimizer):
    """Has its own Dataset, a large frozen tensor from a file, a tied weight in bf16, and extra state."""

    def __init__(self, base):
        super().__init__()
        self.G = Adapter(base)

    def load_data(self):
        rows = [(0.03 * torch.randn(3, 8, 8) + row % 2 - 0.5, row % 2) for row in range(32)]
        return divco.Data(rows[:16], validation=rows[16:])

    def compute_loss(self, batch):
        images, labels = batch
        return (self.G(labels) - images).square()

    def train_step(self, batch):
        self.G.level += 1
        return super().train_step(batch)

    def sample(self, batch):
        _, labels = batch
        return {"image": self.G(labels)}

    def validate(self, batch, sample):
        return {"level": self.G.level}


def run(data, trainer, **settings):
    devices = None if "server" in settings else "cpu:1"
    return divco.run(trainer.main, data=data, **{"devices": devices, "progress": False} | SMALL | settings)


def command(*arguments):
    """Returns all that the program prints for a command that succeeds."""
    variables = os.environ | {"DIVCO_PYTHON": sys.executable}
    words = [_program.find_program(), *arguments]
    done = subprocess.run(words, env=variables, capture_output=True, text=True, timeout=1800)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout + done.stderr


def read_image(path):
    return torch.tensor(np.array(PIL.Image.open(path))).permute(2, 0, 1)[None] / 127.5 - 1


def read_sound(file):
    """Returns the sample rate of a WAV file, and its values as [channels, length]."""
    with wave.open(file) as sound:
        frames = np.frombuffer(sound.readframes(sound.getnframes()), "<i2").reshape(-1, sound.getnchannels())
        return sound.getframerate(), frames.T.tolist()


def write_sound(path, rate, frames):
    with wave.open(path, "wb") as sound:
        sound.setparams((2, 2, rate, 0, "NONE", ""))
        sound.writeframes(np.array(frames, "<i2").tobytes())


def list_files(folder):
    return sorted(str(file.relative_to(folder)) for file in pathlib.Path(folder).glob("*/**/*.*"))


def measure_folder(loop, split):
    """Returns the mean PSNR in plain PyTorch."""
    inputs = pathlib.Path(f"pairs/{split}A").iterdir()
    rows = [{"input": read_image(file), "target": read_image(f"pairs/{split}B/{file.name}")} for file in inputs]
    return np.mean([loop.eval().measure(row, loop.sample(row))["psnr"].item() for row in rows])


@pytest.mark.slow
class TestFirstLoop:
    def test_the_goal_and_the_samples_are_those_of_the_loaded_loop_in_pytorch(self):
        best = run(write_images("pairs", *PAIRS), Restoring, shards={"data": 2}).best
        assert best.picture().png[:4] == PNG

        trained = best.load()
        assert_trained(best.load(at_step=2).G, trained.G)
        assert (trained.G.prime, trained.G[1].num_batches_tracked) == (2**31 - 1, 4)
        assert best.value == pytest.approx(measure_folder(trained, "test"), abs=5e-5)

        best.generate("out", input="pairs/testA/3.png")
        expected = trained.sample({"input": read_image("pairs/testA/3.png")})["target"].clamp(-1, 1)
        torch.testing.assert_close(read_image("out/target/3.png"), expected, atol=0.004, rtol=0)


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestPairs:
    @pytest.fixture(scope="class")
    @classmethod
    def sweep(cls, shared_folder):
        return run(write_images("pairs", *PAIRS), Restoring)

    def test_commands(self, sweep):
        best = sweep.best
        assert best.generate().png == best.picture().png
        best.generate("all", condition="all")
        assert list_files("all") == sorted(f"target/{row}.png" for row in range(12))
        with pytest.raises(ValueError, match="(?s)--truncation.*--seed.*--count"):
            best.generate(truncation=0.5, seed=1, count=2)

        names = (
            "psnr",
            "image_distance",
            "image_distance_error",
            "realism_gap",
            "fit_gap",
            "spread_ratio",
            "copied_share",
        )
        figures = _program.call("evaluate", best.id, "--metrics", "psnr", "fit_gap")["figures"]
        assert figures == {name: best.metrics[name] for name in names}

        names = {file.name for file in best.export("exported")}
        assert names == {"G.safetensors", "features.safetensors", "module.own.safetensors", "module.json", "README.md"}
        network = Restoring().G
        best.load_into(G=network)
        torch.testing.assert_close(network.state_dict(), best.load().G.state_dict(), atol=0, rtol=0)
        with pytest.raises(ValueError, match="no discriminator.*by its name"):
            best.load_into(network, network)
        with pytest.raises(ValueError, match="no D.*are G"):
            best.load_into(D=network)

        PIL.Image.new("RGB", (21, 13)).save("odd.png")
        best.generate("scaled", input="odd.png")
        assert read_image("scaled/target/odd.png").shape == read_image("all/target/0.png").shape
        best.generate("sized", input="odd.png", size="input")
        assert read_image("sized/target/odd.png").shape == (1, 3, 13, 21)

        table = command("get", sweep.id)
        assert re.search("psnr.*train_loss", table, re.DOTALL)
        assert "loss_d" not in table + sweep._repr_html_()

    def test_other_held_out_rows_give_other_metrics(self, sweep, tmp_path, monkeypatch):
        first = sweep.best
        shutil.copytree("pairs", tmp_path / "pairs")
        monkeypatch.chdir(tmp_path)
        shutil.copy("pairs/testA/0.png", "pairs/testB/0.png")
        changed = run("pairs", Restoring).best
        assert changed.weights_sha256 == first.weights_sha256
        assert changed.value != first.value
        assert changed.value == pytest.approx(measure_folder(changed.load(), "test"), abs=5e-5)


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestCommands:
    def test_classes_with_random_samples(self):
        best = run(None, Sampling, spec=MODES).best
        assert best.value == best.metrics["image_distance"]
        assert best.metrics["diversity"] == pytest.approx(0.1 * 2**0.5, abs=5e-3)

        best.generate("two", condition=2, count=2)
        best.generate("three", condition=2, count=3)
        best.generate("seeded", condition=2, count=2, seed=77)
        first, second, label, _ = list_files("two")
        assert np.load(f"two/{label}") == 2
        images = [pathlib.Path(folder, first).read_bytes() for folder in ("two", "three", "seeded")]
        assert images[0] == images[1]
        assert images[0] not in (images[2], pathlib.Path("two", second).read_bytes())
        with pytest.raises(ValueError, match="--input.*label"):
            best.generate(input="two")

    def test_domains(self):
        best = run(write_images("domains", *PAIRS), Translating, task="unpaired", shards={"data": 2}).best
        best.generate("out", input="domains/testB/1.png", **{"from": "B"})
        assert list_files("out") == ["a/1.png"]
        torch.testing.assert_close(read_image("out/a/1.png"), -read_image("domains/testB/1.png"))
        loop = Translating.main()
        best.load_into(loop)
        assert loop.self.last.min() > 0.5

    def test_tensors(self):
        clips = [{"mel": torch.randn(20, 30), "wave": torch.randn(1, 480)} for _ in range(12)]
        best = run(divco.Data(clips[4:], validation=clips[:4]), Vocoder).best
        assert PIL.Image.open(io.BytesIO(best.picture().png)).format == "PNG"

        assert _program.call("evaluate", best.id)["figures"] == {"error": best.value}
        with pytest.raises(ValueError, match="recall.*image"):
            _program.call("evaluate", best.id, "--metrics", "recall")

        best.generate("out")
        trained = best.load()
        for name, expected in trained.sample({"mel": clips[0]["mel"][None]}).items():
            torch.testing.assert_close(torch.tensor(np.load(f"out/{name}/0000.npy")), expected[0])

        with pytest.raises(ValueError, match="--input.*WAV.*trial.load"):
            best.generate(input="mel.npy")

    def test_a_dataset_with_labels_and_an_adapter(self):
        torch.save(torch.randn(192, 192), "base.pt")
        best = run(None, Adapting, arguments={"base": os.path.abspath("base.pt")}).best
        assert best.metrics["level"] == 4
        assert best.metrics["fit_gap"] < 0.2
        assert best.generate().png == best.picture().png
        metrics = _program.call("evaluate", best.id, "--metrics", "level")["figures"]
        assert metrics == {name: best.metrics[name] for name in metrics}
        assert {"level", "image_distance"} <= metrics.keys()

        best.export("exported")
        stored = read_file(pathlib.Path("exported/G.safetensors"))
        assert {name: one.dtype for name, one in stored.items()} == dict.fromkeys(("gain", "tied"), torch.bfloat16)
        step = Adapting.main(base="base.pt")
        with warnings.catch_warnings():
            warnings.simplefilter("error")
            best.load_into(step)
        assert step.G.gain != 0
        assert step.G.level == 4

        torch.save(torch.randn(192, 192), "base.pt")
        with pytest.warns(UserWarning, match="frozen.*base"):
            best.load_into(G=Adapting("base.pt").G)
        with pytest.raises(RuntimeError, match="base.pt has changed"):
            best.generate()
        with pytest.raises(RuntimeError, match="weight.*gain"):
            best.load_into(G=nn.Linear(1, 1))

    def test_verify(self):
        trial = MODES["trial"] | SMALL | {"module": f"{os.path.abspath(__file__)}:draw_classes", "shards": {"data": 2}}
        sweep = {"apiVersion": "divco/v1", "kind": "Sweep", "metadata": {"name": "drawn"}, "spec": {"trial": trial}}
        pathlib.Path("sweep.yaml").write_text(json.dumps(sweep))
        command("verify", "sweep.yaml", "--kill", "--workers=2", "--devices=cpu:1")


@pytest.mark.long
class TestSounds:
    def test_sounds_play_in_a_notebook_and_in_tensorboard_and_generate_translates_files(self):
        row = {"wave": torch.tensor([[0.25], [-0.125]]).repeat(1, 50), "file": "take.wav"}
        whole = {"wave": row["wave"].repeat(1, 3), "file": "<new>.wav"}
        sweep = run(divco.Data([row] * 4, validation=[whole]), Amplifier)
        real = (8000, [[8192] * 150, [-4096] * 150])
        generated = (8000, [[-8192] * 150, [16384] * 150])

        picture = sweep.best.picture()
        PIL.Image.open(io.BytesIO(picture.png)).verify()
        clips = re.findall(r'<audio [^>]*src="data:audio/wav;base64,([^"]+)"', picture._repr_html_())
        assert [read_sound(io.BytesIO(base64.b64decode(clip))) for clip in clips] == [real, generated]
        assert "example 0 &lt;new&gt;.wav" in picture._repr_html_()

        os.makedirs("in/day")
        write_sound("in/day/short.wav", 8000, [[1, 2], [3, 4]])
        write_sound("in/loud.WAV", 8000, [[30000, 0]] * 3)
        write_sound("in/fast.wav", 44100, [[1, 2]])
        printed = command("generate", sweep.best.id, "--input", "in", "--output-dir", "out")
        assert list_files("out") == ["wave/day/short.wav", "wave/loud.wav"]
        assert read_sound("out/wave/day/short.wav") == (8000, [[4, 8], [2, 6]])
        assert re.search("(?s)fast.wav has 44100 Hz.*8000 Hz.*clipped 1 audio file", printed)

        if importlib.util.find_spec("tensorboard"):
            from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

            events = EventAccumulator(f"results/{sweep.id}/tensorboard/0/samples").Reload()
            heard = [
                (tag.partition("/")[2], clip.step, read_sound(io.BytesIO(clip.encoded_audio_string)))
                for tag in events.Tags()["audio"]
                for clip in events.Audio(tag)
            ]
            samples = [("wave sample 0", step, generated) for step in (0, 2, 4)]
            assert heard == [("wave data", 0, real), *samples]

    def test_a_wrong_name_is_refused_before_the_training(self):
        class Misnamed(Amplifier):
            sample_rate = {"audio": 8000}

        rows = [{"wave": torch.zeros(2, 50)}] * 4
        with pytest.raises(ValueError, match="sample_rate.*'audio'.*wave"):
            run(divco.Data(rows), Misnamed)


@pytest.mark.long
@pytest.mark.needs("pandas")
class TestSearches:
    def test_a_loop_without_samples_is_ranked_by_a_loss_that_is_no_sign_of_collapse(self):
        with pytest.raises(ValueError, match="diversity.*train_contra, train_d"):
            run(None, Drawing, spec=MODES, goal="diversity")
        best = run(None, Drawing, spec=MODES, steps=250, checkpoint={"every": 50}, on_collapse="stop").best
        assert (best.state, best.step, best.value) == ("succeeded", 250, best.metrics["recent_loss"])
        assert not _program.call("get", best.id).get("collapse")
        with pytest.raises(ValueError, match="has no .*sample"):
            best.generate()

    def test_early_stopping(self):
        search = {"method": "grid", "parameters": {"arguments.shift": [0, 0.01, 0.02, 0.03, 30]}}
        rule = {"type": "asha", "min_steps": 10}
        sweep = run(
            write_images("pairs", *PAIRS),
            Restoring,
            steps=3000,
            checkpoint={"every": 10},
            early_terminate=rule,
            limits={"max_concurrent": 1},  # otherwise the worst trial may get the device first
            **search,
        )
        assert sweep[4].step < 3000

        # A large shift may help in the first ten steps. At the second rung, it's far behind.
        assert re.search(r"stopped: rank (\d) of \1 at step [13]0;", command("why", sweep[4].id))


@pytest.mark.long
class TestHeldOutRows:
    def test_without_them_training_rows_are_measured_for_the_whole_sweep(self):
        write_images("pairs", *PAIRS[:2])
        search = {"parameters": {"arguments.shift": divco.uniform(0, 1)}, "trials": 1}
        with contextlib.redirect_stderr(io.StringIO()) as notices:
            sweep = run("pairs", Restoring, dataset={"load_size": 32}, **search)
        assert re.search("warning.*no validation examples", notices.getvalue())
        best = sweep.extend(1)[1]
        assert best.value == pytest.approx(measure_folder(best.load(), "train"), abs=5e-5)
        write_images("pairs", *PAIRS[2:])
        with pytest.raises((ValueError, RuntimeError), match="began with none"):
            sweep.extend(1)


@pytest.mark.long
class TestCluster:
    def test_the_loop_and_the_held_out_rows_are_sent_and_results_come_back(self, remote_server):
        sweep = run(write_images("pairs", *PAIRS), Restoring, server=remote_server)
        assert sweep.best.value == pytest.approx(measure_folder(sweep.best.load(), "test"), abs=5e-5)
        assert sweep.download("copy").generate() == sweep.best.picture()
