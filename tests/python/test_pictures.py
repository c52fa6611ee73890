"""Tests the pictures of a loop, and that images and inference belong to the built-in tasks."""

import io
import pathlib
import re

import divco
import PIL.Image
import pytest
import torch
from divco import _program
from divco.metrics import PSNR
from torch import nn
from torch.nn import functional as F
from torch.utils.data import DataLoader

QUIET = {"devices": "cpu:1", "progress": False}


def paint(draws_until=4):
    G = nn.Linear(2, 2)
    optimizer = torch.optim.SGD(G.parameters(), 0.1)

    def train_step(batch):
        loss = G(batch).square().mean()
        optimizer.zero_grad()
        loss.backward()
        optimizer.step()
        return loss

    def validate(step):
        red = torch.tensor([1.0, 0, 0]).view(1, 3, 1, 1).expand(4, 3, 8, 8)
        return {"size": G.weight.norm()} | ({"samples": red} if step <= draws_until else {})

    return divco.Loop(train_step, DataLoader(torch.ones(4, 2), 2), validate=validate)


def write_photos(folder):
    """Writes pairs of different sizes."""
    for split, count in {"train": 6, "val": 5}.items():
        for side in "AB":
            pathlib.Path(folder, split + side).mkdir(parents=True)
            for number in range(count):
                image = F.interpolate(torch.rand(1, 3, 16, 16), (50 - 2 * number, 45 + 3 * number), mode="bilinear")
                levels = (255 * image[0]).byte().permute(1, 2, 0).numpy()
                PIL.Image.fromarray(levels).save(f"{folder}/{split}{side}/photo{number}.png")
    return folder


@pytest.fixture(scope="class")
def sweep(shared_folder):
    return divco.run(paint, epochs=2, method="grid", parameters={"draws_until": [4, 0, 2]}, goal="recent_loss", **QUIET)


@pytest.mark.slow
class TestLoops:
    def test_the_picture_shows_the_images_of_the_validation(self, sweep):
        picture = PIL.Image.open(io.BytesIO(sweep[0].picture().png)).convert("RGB")
        assert (255, 0, 0) in {colour for _, colour in picture.getcolors()}

    def test_a_last_validation_without_images_leaves_the_earlier_picture(self, sweep):
        assert _program.call("get", sweep[2].id)["sample"].endswith("step-000002.png")
        assert sweep[2].picture() == sweep[0].picture()

    def test_a_loop_without_images_is_told_how_to_get_a_picture(self, sweep):
        with pytest.raises(LookupError, match="validate returns images"):
            sweep[1].picture()
        with pytest.raises((ValueError, LookupError, RuntimeError), match="validate returns images"):
            _program.call("download", sweep[1].id, "--picture")

    @pytest.mark.parametrize("step", [None, 3])
    def test_generate_and_evaluate_name_what_to_call_instead(self, sweep, step):
        with pytest.raises(ValueError, match=r"generate .*built-in.*load\(\)"):
            sweep[0].generate(at_step=step)
        with pytest.raises(ValueError, match=r"evaluate .*built-in.*validate\(\).*--against"):
            sweep[0].evaluate(at_step=step)

    def test_so_does_the_folder_of_a_checkpoint(self, sweep):
        folder = max(pathlib.Path(f"results/{sweep.id}/trials/0/checkpoints").glob("step-*"))
        with pytest.raises(ValueError, match=r"built-in.*load\(\)"):
            _program.call("generate", str(folder))

    @pytest.mark.parametrize(
        ("settings", "field"),
        [
            ({"evaluation": {}}, "evaluation"),
            ({"evaluation": {"samples": 100}}, "evaluation.samples"),
            ({"metrics": {"psnr": "divco.metrics:PSNR"}}, "metrics.psnr"),
        ],
    )
    def test_the_metrics_of_built_in_tasks_are_refused(self, settings, field):
        with pytest.raises(ValueError, match=f"{field}: .*built-in.*validate"):
            divco.run(paint, spec=settings, epochs=1, **QUIET)


@pytest.mark.long
class TestOtherTools:
    @pytest.mark.needs("tensorboard")
    def test_tensorboard_has_the_picture_of_each_validation(self, sweep):
        from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

        images = EventAccumulator(f"results/{sweep.id}/tensorboard/0/samples").Reload().Images("samples")
        assert [image.step for image in images] == [2, 4]
        assert images[-1].encoded_image_string == sweep[0].picture().png

    @pytest.mark.needs("onnx", "onnxruntime")
    def test_onnx_names_the_exporter_of_pytorch(self, sweep):
        import divco.onnx

        sweep[0].export("exported")
        with pytest.raises(ValueError, match="built-in.*torch.onnx.export"):
            divco.onnx.export("exported")


@pytest.mark.long
@pytest.mark.parametrize("task", ["paired", "unpaired"])
def test_a_built_in_task_on_patches_validates_on_crops_and_translates_whole_images(task):
    patches = {"dataset": {"crop": "random"}, "model": {"image_size": 32, "width": 4}}
    settings = {"steps": 2, "batch_size": 2, "diversity_loss": "none", "metrics": {"psnr": PSNR()}}
    if task == "unpaired":  # it has no real image to compare with
        del settings["metrics"]
    best = divco.run(data=write_photos("photos"), task=task, **patches, **settings, **QUIET).best
    assert "copied_share" not in best.metrics
    assert ("psnr" in best.metrics) == (task == "paired")

    answer = _program.call("evaluate", best.id, "--metrics", "fit_gap")
    assert answer["figures"]["image_distance"] == best.metrics["image_distance"]
    assert re.match(r"\d+ training images", answer["sets"][0]["against"])  # five are too few

    best.generate("out", input="photos/valA")
    assert PIL.Image.open("out/photo0.png").size == (45, 50)
