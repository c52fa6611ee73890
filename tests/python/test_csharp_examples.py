"""Builds and runs the examples in C# that aren't in the solution, because they take long and need large packages."""

import concurrent.futures
import functools
import io
import json
import pathlib
import re
import subprocess
import urllib.error
import urllib.request

import divco
import pytest
import workspace
from divco._program import find_program

pytestmark = pytest.mark.long

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]


@functools.cache
def build(example):
    """Builds an example apart from the outputs that other tests use, and returns the command that starts it."""
    artifacts = REPOSITORY / "artifacts/examples"
    project = REPOSITORY / "examples/csharp" / example
    output = artifacts / example
    options = ["--artifacts-path", artifacts, "--output", output, "--disable-build-servers"]
    subprocess.check_call(["dotnet", "build", project, *options])
    return ["dotnet", output / f"{example}.dll"]


def test_the_loss_raises_the_variety_of_a_collapsed_generator():
    printed = subprocess.check_output(build("PlainGan"), text=True)
    variety = {name: float(value) for name, value in re.findall(r"(.+): variety ([\d.]+)", printed)}
    assert variety["trained on"] < variety["real images"] / 6
    assert variety["with DivCo"] > variety["real images"] / 3

    # Noise would have variety too.
    assert float(re.search(r"with DivCo: .* error ([\d.]+)", printed)[1]) < 0.06


@pytest.mark.needs("onnx", "onnxscript", "onnxruntime", "PIL")
def test_the_service_generates_with_an_exported_generator(folder):
    from PIL import Image

    export(REPOSITORY / "tests/DivCo.Training.Tests/Golden/Recorded/classes.yaml")
    address = start_service(folder / "log")

    def get(path):
        with urllib.request.urlopen(f"{address}/images/{path}", timeout=workspace.PATIENCE_SECONDS) as answer:
            return answer.read()

    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        (png,) = set(pool.map(get, ["1?seed=7"] * 16))
    assert Image.open(io.BytesIO(png)).size == (32, 32)
    assert len({png, get("1?seed=8"), get("0?seed=7")}) == 3
    with pytest.raises(urllib.error.HTTPError, match="400"):
        get("1000")


@pytest.mark.needs("onnx", "onnxscript", "onnxruntime", "PIL")
def test_the_service_prepares_inputs_as_the_training_does(folder):
    from PIL import Image, ImageChops

    (folder / "pairs").mkdir()
    for index in range(8):
        Image.effect_noise((64, 32), 80).save(folder / f"pairs/{index}.png")
    dataset = {"name": "image-folder", "path": "pairs", "images": "*", "input_half": "left", "crop": "center"}
    model = {"architecture": "modulated_unet", "image_size": 32, "width": 4, "channels": 1, "input_channels": 1}
    trial = {"task": "paired", "dataset": dataset, "model": model, "batch_size": 2, "negatives": 2}
    sweep = {"apiVersion": "divco/v1", "kind": "Sweep", "metadata": {"name": "pairs"}, "spec": {"trial": trial}}
    (folder / "pairs.yaml").write_text(json.dumps(sweep))
    export(folder / "pairs.yaml")
    address = start_service(folder / "log")

    def post(image):
        file = io.BytesIO()
        image.save(file, "png")
        with urllib.request.urlopen(f"{address}/images", file.getvalue(), workspace.PATIENCE_SECONDS) as answer:
            return Image.open(io.BytesIO(answer.read())).convert("L")

    def distance(one, other):
        return ImageChops.difference(post(one), post(other)).getextrema()[1]

    wide = Image.effect_noise((150, 90), 80)
    assert distance(wide, wide.crop((30, 0, 120, 90)).resize((32, 32), Image.BICUBIC)) <= 2
    assert distance(wide, wide.resize((32, 32), Image.BICUBIC)) > 10
    with pytest.raises(urllib.error.HTTPError, match="400"):
        urllib.request.urlopen(f"{address}/images", b"no image", workspace.PATIENCE_SECONDS)


def export(sweep):
    """Trains a sweep for a few steps, and converts its generator to ONNX in the folder `exported`."""
    settings = ["trial.steps=30", "trial.optimizer.lr=0.01", "trial.optimizer.ema_decay=0"]
    subprocess.check_call([find_program(), "run", sweep, "--id=tiny", *(f"--set={one}" for one in settings)])
    subprocess.check_call([find_program(), "export", "tiny/0", "--output-dir=exported"])
    divco.onnx.export("exported")


def start_service(log):
    """Starts the service, which ends with the test, and returns its address."""
    command = [*build("ImageService"), "--model=exported", "--urls=http://127.0.0.1:0"]
    with log.open("w") as output:
        service = subprocess.Popen(command, stdout=output)
    workspace.wait_until("the service listens", lambda: "started" in log.read_text() or service.poll() is not None)
    assert service.poll() is None
    return re.search(r"listening on: (\S+)", log.read_text())[1]
