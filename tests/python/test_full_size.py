"""Tests metrics and `divco generate` on whole photos, clips and volumes."""

import ast
import pathlib
import re
import types

import divco
import numpy as np
import PIL.Image
import PIL.ImageOps
import pytest
import torch
from divco import _program
from divco._child.evaluation.tiling import read_tiling
from divco._core.errors import StepError
from minimizer import Minimizer
from test_step_results import command, read_image, run
from torch import nn
from torch.nn import functional as F
from trials import list_trials

ONCE = {"steps": 2, "checkpoint": {"every": 2}, "shards": {"data": 1}}
PATCHES = {"dataset": {"crop": "random"}, "model": {"image_size": 32}}


class Regression(Minimizer):
    """Predicts y from all other tensors."""

    goal = {"error": "minimize"}

    def __init__(self, axes=None, shrink=1, tiling=None):
        """Without `axes`, the network is a `Singer`."""
        super().__init__()
        self.G = Strided(axes, shrink) if axes else Singer()
        self.tiling = tiling or self.G.tiling

    def compute_loss(self, batch):
        return (self.sample(batch)["y"] - batch["y"]).square()

    def sample(self, batch):
        return {"y": self.G(*(batch[name] for name in ("x", "pitch") if name in batch))}

    def validate(self, batch, sample):
        return {"error": (sample["y"] - batch["y"]).square()}


class Strided(nn.Module):
    """Takes multiples of 4 along 1 to 3 axes, and reaches 6 values. With a factor of 2, its result is half as large."""

    tiling = {"multiple": 4, "largest": 128}

    def __init__(self, axes, shrink=1):
        super().__init__()
        down = getattr(nn, f"Conv{axes}d")
        up = getattr(nn, f"ConvTranspose{axes}d")
        self.inner = nn.Sequential(down(1, 2, 4, 2, 1), nn.Tanh(), down(2, 2, 4, 2, 1), up(2, 1, 4, 4))
        self.last = down(1, 1, shrink, shrink)

    def forward(self, x):
        return self.last(x + self.inner(x))


class Singer(nn.Module):
    """Makes 12 values from a frame of x and 3 values of pitch. It takes any length, but has a stride of 2."""

    tiling = {"multiple": 1, "largest": 600, "of": "pitch"}

    def __init__(self):
        super().__init__()
        self.down = nn.Conv1d(5, 4, 3, 2, 1)
        self.up = nn.ConvTranspose1d(4, 1, 24, 24)

    def forward(self, x, pitch):
        frames = torch.cat([x, F.avg_pool1d(pitch, 3)], 1)
        return self.up(self.down(frames).tanh())[..., : 12 * x.shape[2]]


class Measuring(Minimizer):
    def __init__(self, multiple=4):
        super().__init__()
        self.G = Strided(axes=1)
        self.tiling = {"multiple": multiple, "largest": 128}

    def compute_loss(self, batch):
        return self.G(batch["x"]).square()

    def validate(self, batch, sample):
        return {"length": self.G(batch["x"]).shape[2]}


class Copying(Minimizer):
    """Returns its inputs as their translations."""

    tiling = {"multiple": 1, "largest": 128}

    def __init__(self, **sources):
        super().__init__()
        self.G = nn.Linear(1, 1)
        self.sources = sources

    def compute_loss(self, batch):
        return self.G.weight.square() + self.G.bias

    def sample(self, batch):
        return {name: batch[source] + 0 for name, source in self.sources.items()}


class Upscaling(Minimizer):
    goal = {"psnr": "maximize"}
    tiling = {"multiple": 1, "largest": 128}

    def __init__(self):
        super().__init__()
        self.G = nn.Sequential(nn.Conv2d(3, 12, 3, padding=1), nn.PixelShuffle(2), nn.Tanh())

    def compute_loss(self, batch):
        return (self.G(batch["input"]) - batch["target"]).abs()

    def sample(self, batch):
        return {"target": self.G(batch["input"])}

    def validate(self, batch, sample):
        errors = (sample["target"] - batch["target"]).square().flatten(1).mean(1)
        return {"psnr": 10 * torch.log10(4 / errors)}


def write_photos(folder, scale=2, change=lambda image: image):
    """Writes pairs of different sizes. The middle of each large photo is flat, like the sky."""
    for split, count in {"train": 6, "test": 5}.items():
        for number in range(count):
            width, height = 45 + 3 * number, 50 - 2 * number
            image = F.interpolate(torch.rand(1, 3, 16, 16), (scale * height, scale * width), mode="bilinear")[0]
            image[:, scale * height // 2 - 18 :, scale * width // 2 - 18 :][:, :36, :36] = number / count
            large = PIL.Image.fromarray((255 * image).byte().permute(1, 2, 0).numpy())
            for side, picture in {"A": change(large.resize((width, height))), "B": large}.items():
                pathlib.Path(folder, split + side).mkdir(parents=True, exist_ok=True)
                picture.save(f"{folder}/{split}{side}/photo{number}.png")
    return folder


def join_pairs(folder, joined):
    """Writes the pairs of `write_photos` into files of one size, with A on the left. Returns the new folder."""
    for file in pathlib.Path(folder).glob("*A/*"):
        split = file.parent.name.removesuffix("A")
        halves = [PIL.Image.open(f"{folder}/{split}{side}/{file.name}").resize((48, 40)) for side in "AB"]
        pathlib.Path(joined, split).mkdir(parents=True, exist_ok=True)
        PIL.Image.fromarray(np.hstack(halves)).save(f"{joined}/{split}/{file.name}")
    return joined


def mirror(tensor, multiple):
    """Extends the axes after the channels to multiples."""
    ends = [(0, 0)] + [(0, -side % multiple) for side in tensor.shape[1:]]
    return torch.tensor(np.pad(tensor, ends, mode="symmetric"))


def train(data, **arguments):
    """Returns the trial of a `Regression`, and its network."""
    best = run(data, Regression, arguments=arguments, **ONCE).best
    return best, best.load().G.requires_grad_(False)


def generate(trial, folder, *options):
    """Returns the first result y, and all that the command has printed."""
    printed = command("generate", trial.id, "--output-dir", folder, *options)
    return torch.tensor(np.load(min(pathlib.Path(folder, "y").iterdir()))), printed


@pytest.mark.slow
class TestPhotos:
    def test_super_resolution_is_measured_and_generated_at_full_size(self):
        best = run(write_photos("photos"), Upscaling, model={"image_size": 32}, **ONCE).best
        loop = best.load()
        small = sorted(pathlib.Path("photos/testA").iterdir())
        results = [loop.sample({"input": read_image(file)})["target"].detach() for file in small]
        errors = [F.mse_loss(one, read_image(f"photos/testB/{file.name}")) for file, one in zip(small, results)]
        assert best.value == pytest.approx(np.mean([10 * np.log10(4 / error.item()) for error in errors]), abs=5e-4)
        assert "copied_share" not in best.metrics

        printed = command("generate", best.id, "--input", "photos/testA", "--output-dir", "out", "--tile", "32")
        assert re.search("photo0.* 4 tiles", printed)
        best.generate("whole", input=small[1])
        for folder in ("out", "whole"):
            torch.testing.assert_close(read_image(f"{folder}/target/photo1.png"), results[1], atol=0.004, rtol=0)


@pytest.mark.long
class TestImages:
    def test_image_distance_sees_the_borders_of_as_many_photos_as_the_limit_allows(self):
        def spoil_borders(photo):
            spoilt = photo.rotate(180)
            spoilt.paste(photo.crop((5, 4, photo.width - 5, photo.height - 4)), (5, 4))
            return spoilt

        write_photos("photos", scale=1, change=spoil_borders)
        settings = ONCE | PATCHES | {"arguments": {"target": "input"}}
        best = run("photos", Copying, validation_megapixels=0.008, **settings).best
        assert best.metrics["fit_gap"] > 0.02
        answer = _program.call("evaluate", best.id, "--metrics", "fit_gap")
        assert answer["figures"]["image_distance"] == best.metrics["image_distance"]
        assert re.search("3 of 5 validation examples", answer["sets"][0]["against"])
        answer = _program.call("evaluate", best.id, "--metrics", "fit_gap", "--samples", "100")
        assert re.search("windows of 5 validation examples", answer["sets"][0]["against"])

        cropped = run("photos", Copying, validation_megapixels=0, **settings).best
        assert cropped.metrics["fit_gap"] < 1e-4

    @pytest.mark.parametrize("layout", ["two scales", "side by side", "side by side, from B to A"])
    def test_generate_gives_a_loop_the_inputs_that_its_validation_got(self, layout):
        inputs = "photos/testA"
        write_photos("photos", scale=2 if layout == "two scales" else 1, change=PIL.ImageOps.invert)
        if layout != "two scales":
            inputs = f"{join_pairs('photos', 'joined')}/test"
        half = {"side by side": "left", "side by side, from B to A": "right"}.get(layout)
        switch = {"input_half": half} if half else {}
        dataset = {"crop": "center"} | switch
        settings = ONCE | {"task": "paired", "dataset": dataset, "model": {"image_size": 32}}
        best = run(inputs.partition("/")[0], Copying, arguments={"seen": "input"}, **settings).best
        best.generate("given", input=inputs, **switch)
        best.generate("held_out", condition="all")
        given, held_out = (sorted(pathlib.Path(folder, "seen").iterdir()) for folder in ("given", "held_out"))
        assert len(given) == 5
        for one, other in zip(given, held_out, strict=True):
            assert read_image(one).shape[-1] == (16 if layout == "two scales" else 32)
            torch.testing.assert_close(read_image(one), read_image(other))

    def test_two_domains_keep_their_own_sizes(self):
        sources = {"b": "a", "a": "b"}
        best = run(write_photos("photos"), Copying, arguments=sources, task="unpaired", **ONCE | PATCHES).best
        assert re.search("windows of 5 validation examples", command("evaluate", best.id, "--metrics", "fit_gap"))
        best.generate("out", input="photos/testB/photo1.png", tile=40, **{"from": "B"})
        torch.testing.assert_close(read_image("out/a/photo1.png"), read_image("photos/testB/photo1.png"))

    def test_built_in_tasks(self):
        write_photos("photos", scale=1)
        for task in ("paired", "unpaired"):
            settings = (
                ONCE | PATCHES | {"model": {"image_size": 32, "width": 4}, "batch_size": 2, "diversity_loss": "none"}
            )
            best = divco.run(data="photos", task=task, devices="cpu:1", progress=False, **settings).best
            answer = _program.call("evaluate", best.id, "--metrics", "fit_gap")
            assert answer["figures"]["image_distance"] == best.metrics["image_distance"]
            assert re.search("windows of 5 validation examples", answer["sets"][0]["against"])
            printed = command("generate", best.id, "--input", "photos/testA", "--output-dir", task, "--tile", "32")
            assert re.search("photo0 in 4 tiles", printed)
            assert read_image(f"{task}/photo0.png").shape == (1, 3, 50, 45)


@pytest.mark.long
class TestTiles:
    def assert_equal(self, found, expected):
        torch.testing.assert_close(found, expected, atol=1e-6, rtol=0)

    def test_a_strided_network_with_a_smaller_result(self):
        def create(height, width):
            return {"x": torch.randn(1, 2 * height, 2 * width), "y": torch.randn(1, height, width)}

        rows = [create(35, 27) | {"file": "../north/map 7.tif"}, create(13, 19) | {"file": "south.tif"}]
        best, network = train(divco.Data([create(8, 8) for _ in range(4)], validation=rows), axes=2, shrink=2)

        def translate(x):
            return network(mirror(x, 4)[None])[0, :, : (x.shape[1] + 1) // 2, : (x.shape[2] + 1) // 2]

        assert best.value == pytest.approx(np.mean([F.mse_loss(translate(r["x"]), r["y"]) for r in rows]), abs=5e-6)
        x = rows[0]["x"]
        found, printed = generate(best, "out", "--condition", "0", "--tile", "24", "32", "--overlap", "6")
        assert re.search(r"\d+ tiles", printed)
        self.assert_equal(found, translate(x))
        assert [file.name for file in pathlib.Path("out/y").iterdir()] == ["map 7.npy"]
        found, _ = generate(best, "seams", "--condition", "0", "--tile", "24", "--overlap", "0")
        assert (found - translate(x)).abs().max() > 1e-3
        with pytest.raises(ValueError, match="--overlap 12.*at most 10"):
            best.generate(tile=24, overlap=12)

    def test_sound_from_two_inputs_with_different_rates(self):
        def create(frames):
            return {"x": torch.randn(4, frames), "pitch": torch.randn(1, 3 * frames), "y": torch.randn(1, 12 * frames)}

        rows = [create(frames) for frames in (101, 10, 37, 64)]
        best, network = train(divco.Data([create(10) for _ in range(4)], validation=rows))
        results = [network(row["x"][None], row["pitch"][None])[0] for row in rows]
        assert best.value == pytest.approx(np.mean([F.mse_loss(y, r["y"]) for y, r in zip(results, rows)]), abs=5e-6)
        found, printed = generate(best, "out", "--condition", "0", "--tile", "17", "--overlap", "2")
        assert re.search(r"\d+ tiles", printed)
        self.assert_equal(found, results[0])

    def test_volumes_of_a_dataset(self):
        def create(*size):
            return {"x": torch.randn(1, *size), "y": torch.randn(1, *size), "text": "scan"}

        whole = [create(27, 9, 34), create(8, 13, 6)]
        best, network = train(divco.Data([create(8, 8, 8) for _ in range(4)], validation=whole), axes=3)
        results = [network(mirror(row["x"], 4)[None])[0][tuple(map(slice, row["x"].shape))] for row in whole]
        assert best.value == pytest.approx(np.mean([F.mse_loss(y, r["y"]) for y, r in zip(results, whole)]), abs=5e-6)
        found, printed = generate(best, "out", "--condition", "0", "--tile", "20", "--overlap", "6")
        assert re.search(r"\d+ tiles", printed)
        self.assert_equal(found, results[0])

    def test_a_loop_without_samples_measures_whole_rows_of_the_sizes_that_it_takes_or_is_told_the_size(self):
        rows = [{"x": torch.randn(1, length)} for length in (16, 16, 16, 16, 43, 64)]
        search = {"method": "grid", "parameters": {"arguments.multiple": [4, 1]}, "goal": "recent_loss"}
        right, wrong = list_trials(run(divco.Data(rows[:4], validation=rows[4:]), Measuring, **search, **ONCE))
        assert right.metrics["length"] == (40 + 64) / 2
        assert re.search("measure.* 43.*tiling = ", wrong.warning)
        assert "length" not in wrong.metrics

    def test_a_wrong_multiple_is_refused_with_a_line_that_works(self):
        rows = [{"x": torch.randn(1, length), "y": torch.randn(1, length)} for length in (16, 16, 16, 16, 301)]
        data = divco.Data(rows[:4], validation=rows[4:])
        with pytest.raises(divco.InputError, match="(?s)input of 18.*tiling = .*self.inner") as refusal:
            train(data, axes=1, tiling={"multiple": 2, "largest": 64})

        tiling = ast.literal_eval(re.search("tiling = ({.*?})", str(refusal.value))[1])
        best, network = train(data, axes=1, tiling=tiling)
        found, printed = generate(best, "out")
        assert "tiles of up to 128" in printed
        self.assert_equal(found, network(mirror(rows[4]["x"], 16))[:, :301])


class TestDeclarations:
    def read(self, tiling):
        loop = Regression.main(axes=1, tiling=tiling)
        return read_tiling(types.SimpleNamespace(module=loop, name="Loop"))

    def test_each_axis_may_have_its_own_multiple(self):
        assert self.read({"multiple": (2, 8), "largest": 64}) == {"multiple": [2, 8], "largest": [64], "of": None}

    @pytest.mark.parametrize(
        ("tiling", "named"),
        [
            (True, "True"),
            ({"multiple": 8}, "largest"),
            ({"multiple": 8, "largest": 64, "overlap": 4}, "overlap"),
            ({"multiple": 0, "largest": 64}, "multiple.*found 0"),
            ({"multiple": 8, "largest": 64.5}, "largest.*64.5"),
            ({"multiple": 64, "largest": 8}, "largest.*64.*8"),
            ({"multiple": 8, "largest": 64, "of": 0}, "of.*0"),
        ],
    )
    def test_a_wrong_declaration_is_refused(self, tiling, named):
        with pytest.raises(StepError, match=f"tiling.*{named}"):
            self.read(tiling)


@pytest.mark.long
@pytest.mark.needs("onnx", "onnxscript", "onnxruntime")
class TestOnnx:
    def test_the_export_of_a_loop_takes_any_size(self):
        import divco.onnx
        import onnxruntime

        best = run(write_photos("photos"), Upscaling, model={"image_size": 32}, **ONCE).best
        best.export("exported")
        with pytest.raises(ValueError, match="onnx.export.*module"):
            divco.onnx.export("exported")
        [file] = divco.onnx.export("exported", Upscaling.main())
        photo = read_image("photos/testA/photo1.png")
        [found] = onnxruntime.InferenceSession(file).run(None, {"input": photo.numpy()})
        torch.testing.assert_close(torch.tensor(found), best.load().G(photo), atol=1e-4, rtol=0)
