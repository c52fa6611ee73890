"""Makes the table of DivCo's paper: trains a baseline, mode seeking and DivCo, and prints FID, NDB, JSD and LPIPS.

It downloads what's missing, and trains on all GPUs. After an interruption, repeat the command to continue.
The tables go to the standard output, and the progress to the standard error. See docs/paper.md.
"""

import argparse
import dataclasses
import hashlib
import json
import os
import pathlib
import sys
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

import divco
from divco._program import Json, call, execute, find_program, to_options, write_notice
from downloads import Download, DownloadError, fetch_file, fetch_folder, hash_file
from table import COLUMNS, Metrics, Table, format_table

Settings = Mapping[str, object]
"""Changes to a sweep file, as for `divco run --set`. None removes a field."""


@dataclasses.dataclass(frozen=True)
class Experiment:
    """One of the paper's data sets. Its sweep file trains DivCo and the baseline.

    Attributes:
        name: The name of the sweep file, without its ending.
        archive: The published images.
        folder: The folder that the archive contains.
        images: The number of JPEG files in that folder. None if divco checks the files' hashes itself.
        baseline: The published name of the file's second objective.
        samples: The number of generated images. With 100 for each input, LPIPS compares 50 of them, as MSGAN does.
        mode_seeking: The weights of MSGAN's released code, and the fields that only DivCo uses in this file.
        shrunk: The changes for --shrink that only this file needs.
        notes: Sentences for the table.
    """

    name: str
    archive: Download
    folder: str
    images: int | None
    baseline: str
    samples: int
    mode_seeking: Settings
    shrunk: Settings
    notes: Sequence[str] = ()

    @property
    def file(self) -> pathlib.Path:
        return pathlib.Path(__file__).with_name(f"{self.name}.yaml")


# A trial with mode seeking would get the contrastive loss too if it kept lambda_contra. So it has a sweep of its own.
MODE_SEEKING: Settings = {
    "diversity_loss": "mode_seeking",
    **dict.fromkeys(["negatives", "radius", "tau", "contrast_every", "feature_norm"]),
}
SHRUNK: Settings = {"steps": 10, "checkpoint.every": 10, "evaluation": None, "goal": "loss_g", "model.width": 4}
SHRUNK_TRANSLATION: Settings = {"model.image_size": 32, "dataset.load_size": 36, "optimizer.decay_from": 5}
SHRUNK_SAMPLES = 100

# The checksums are those of TensorFlow Datasets.
CIFAR_10 = Experiment(
    name="cifar-10",
    archive=Download(
        "https://www.cs.toronto.edu/~kriz/cifar-10-binary.tar.gz",
        "c4a38c50a1bc5f3a1c5537f2155ab9d68f9f25eb1ed8d9ddda3db29a59bca1dd",
    ),
    folder="cifar-10-batches-bin",
    images=None,
    baseline="cGAN",
    samples=50_000,
    # MSGAN's weight is 1. The file halves all weights, and says why.
    mode_seeking={"lambda_ms": 0.5, "lambda_contra": None, "contrastive_reduction": None, "model.feature_dim": None},
    shrunk={},
)
FACADES = Experiment(
    name="facades",
    archive=Download("http://efrosgans.eecs.berkeley.edu/pix2pix/datasets/facades.tar.gz", None),
    folder="facades",
    images=606,
    baseline="BicycleGAN",
    samples=10_000,
    mode_seeking={"lambda_ms": 1, "encoder": None},
    shrunk=SHRUNK_TRANSLATION,
    notes=["Our MSGAN has BicycleGAN's networks, like the other rows. The published one has those of pix2pix."],
)
YOSEMITE = Experiment(
    name="yosemite",
    archive=Download(
        "http://efrosgans.eecs.berkeley.edu/cyclegan/datasets/summer2winter_yosemite.zip",
        "167fe1726807a9d22bd106b4a6c0bd7953b688af924ac1bf967439c4961e49f9",
    ),
    folder="summer2winter_yosemite",
    images=2740,
    baseline="DRIT",
    samples=20_000,
    # MSGAN keeps DRIT's latent regression, and shows the images of both latents to the discriminators.
    mode_seeking={"lambda_ms": 1, "lambda_z": 10, "extra_code": True, "encoder": None},
    shrunk=SHRUNK_TRANSLATION,
    notes=["In the published images, A is summer and B is winter."],
)
EXPERIMENTS = {experiment.name: experiment for experiment in (CIFAR_10, FACADES, YOSEMITE)}

# The FID between CIFAR-10's 50,000 training and 10,000 test images, with the FID's original code. The source's own
# versions in PyTorch are within 0.02 of it: https://github.com/w86763777/pytorch-image-generation-metrics
KNOWN_FID = 3.1508
KNOWN_FID_TOLERANCE = 0.05


@dataclasses.dataclass(frozen=True)
class Options:
    """The command line. `parse_options` explains each field."""

    experiments: Sequence[Experiment]
    seeds: int
    data: pathlib.Path
    results: pathlib.Path
    images: Mapping[str, pathlib.Path]
    shrink: bool
    default_features: bool

    def locate_images(self, experiment: Experiment) -> pathlib.Path:
        return self.images.get(experiment.name, self.data / experiment.folder)


def parse_options(arguments: Sequence[str]) -> Options:
    names = ", ".join(EXPERIMENTS)
    parser = argparse.ArgumentParser(prog="examples/paper/run", description=__doc__)
    parser.add_argument("names", nargs="*", metavar="DATASET", help=f"any of {names} (default: all)")
    parser.add_argument("--seeds", type=int, default=3, help="trainings of each method; errors need 2 (default: 3)")
    parser.add_argument(
        "--data",
        default=os.environ.get("DIVCO_DATA") or "results/paper/data",
        help="folder of the downloads; what's there is used (default: $DIVCO_DATA, or results/paper/data)",
    )
    parser.add_argument("--results", default="results/paper", help="folder of the sweeps (default: results/paper)")
    parser.add_argument(
        "--images",
        action="append",
        default=[],
        metavar="DATASET=FOLDER",
        help="use your folder of image files instead of the published ones; can be repeated",
    )
    parser.add_argument("--shrink", action="store_true", help="try all stages in minutes on a CPU, with tiny networks")
    parser.add_argument(
        "--default-features",
        action="store_true",
        help="evaluate with divco's own features instead of downloading networks; this gives no FID and no LPIPS",
    )
    given = parser.parse_args(arguments)

    images = {name: folder for name, _, folder in (pair.partition("=") for pair in given.images)}
    errors = [f"unknown data set {name!r}; use {names}" for name in [*given.names, *images] if name not in EXPERIMENTS]
    errors += [f"--images {name}: no folder {path!r}" for name, path in images.items() if not os.path.isdir(path)]
    if not 1 <= given.seeds <= 100:
        errors.append(f"--seeds {given.seeds}: must be from 1 to 100")
    if errors:
        parser.error("\n".join(errors))
    return Options(
        experiments=[EXPERIMENTS[name] for name in dict.fromkeys(given.names or EXPERIMENTS)],
        seeds=given.seeds,
        data=pathlib.Path(given.data).resolve(),
        results=pathlib.Path(given.results).resolve(),
        images={name: pathlib.Path(folder).resolve() for name, folder in images.items()},
        shrink=given.shrink,
        default_features=given.default_features,
    )


def list_sweeps(experiment: Experiment, options: Options) -> dict[str, Settings]:
    """Returns the settings of the experiment's sweeps, by the methods that they train."""
    settings: dict[str, object] = {"parameters.seed": list(range(1, options.seeds + 1))}
    if experiment.name in options.images:
        settings |= {"dataset.name": "image-folder", "dataset.path": str(options.images[experiment.name])}
        settings["dataset.validation"] = 0  # the paper trains on the whole training set
        if experiment is CIFAR_10:  # the other files have their patterns
            settings["dataset.images"] = "{train|test}/{class}/*"
    if options.shrink:
        settings |= {**SHRUNK, **experiment.shrunk}
    return {
        f"DivCo and {experiment.baseline}": settings,
        "MSGAN": {**settings, **MODE_SEEKING, **experiment.mode_seeking},
    }


def list_deviations(experiment: Experiment, options: Options) -> list[str]:
    """Returns the reasons why the experiment's values can't be compared with published ones."""
    deviations = []
    if options.shrink:
        deviations.append(
            f"The run is shrunk: {SHRUNK['steps']} steps of tiny networks, and {SHRUNK_SAMPLES} samples. "
            "Its values say nothing about the methods."
        )
    if options.default_features:
        deviations.append("The features are divco's own, not InceptionV3's and AlexNet's. We have no FID and no LPIPS.")
    folder = options.locate_images(experiment)
    if experiment.name in options.images:
        deviations.append(f"The images come from {folder}, not from the published archive.")
    elif experiment.images is not None:
        found = sum(file.suffix == ".jpg" for file in list_files(folder))
        if found != experiment.images:
            deviations.append(f"{folder} has {found} JPEG files, but the published archive has {experiment.images}.")
    return deviations


def list_files(folder: pathlib.Path) -> list[pathlib.Path]:
    return sorted(
        pathlib.Path(parent, name) for parent, _, names in os.walk(folder, followlinks=True) for name in names
    )


def hash_files(files: Iterable[pathlib.Path]) -> str:
    """Returns one hash of the files' contents, and of their names and folders, which give images their roles."""
    entries = [(file.parts[-3:], hash_file(file)) for file in files if file.is_file()]
    return hashlib.sha256(json.dumps(entries).encode()).hexdigest()


def to_set_options(settings: Settings) -> list[str]:
    return to_options(set=[f"{field}={json.dumps(value, ensure_ascii=False)}" for field, value in settings.items()])


def prepare_networks(options: Options) -> dict[str, pathlib.Path]:
    """Fetches and converts the published networks. Returns their files by the options of `divco evaluate`."""
    if options.default_features:
        return {}
    try:
        import torchvision  # noqa: F401
        from divco import features
    except ImportError as error:
        raise RuntimeError(f"InceptionV3 and LPIPS need {error.name}; install it, or use --default-features") from error

    weights = {}
    for name, (sha256, url) in features.PUBLISHED.items():
        try:
            file = fetch_file(Download(url, sha256), options.data)
        except DownloadError as error:
            raise DownloadError(f"{error}. For a table without FID and LPIPS, use --default-features") from error
        weights[name] = features.read_published(name, file)
    files = {"features": options.results / "inception.safetensors", "perceptual": options.results / "lpips.safetensors"}
    features.save(features.InceptionV3().load_published(weights["InceptionV3"]), files["features"])
    features.save(features.Lpips().load_published(weights["AlexNet"], weights["LPIPS 0.1"]), files["perceptual"])
    return files


class Evaluator:
    """Runs `divco evaluate`, and keeps each result under a hash of the weights, images, networks, options and code."""

    def __init__(self, folder: pathlib.Path, images: pathlib.Path, networks: Mapping[str, pathlib.Path]):
        program = find_program()
        code = [program, *sorted(program.parent.glob("DivCo.*.dll"))]
        code += sorted(pathlib.Path(divco.__file__).parent.rglob("*.py"))
        self._folder = folder
        self._networks = networks
        self._inputs = hash_files([*code, *networks.values(), *list_files(images)])

    def evaluate(self, trial: Json, results: pathlib.Path, *arguments: str) -> Json:
        """Returns the evaluation of a trial's last checkpoint."""
        key = [self._inputs, trial["id"], trial["checkpoint"]["weights_sha256"], *arguments]
        file = self._folder / f"{hashlib.sha256(json.dumps(key).encode()).hexdigest()}.json"
        if file.exists():
            write_notice(f"{trial['id']} is already evaluated")
            return json.loads(file.read_text())

        write_notice(f"evaluating {trial['id']}")
        checkpoint = f"{trial['id']}@{trial['step']}"
        evaluation = call("evaluate", checkpoint, *to_options(results=results, **self._networks), *arguments)
        self._folder.mkdir(parents=True, exist_ok=True)
        part = file.with_suffix(".part")
        with part.open("w") as stream:
            json.dump(evaluation, stream)
            stream.flush()
            os.fsync(stream.fileno())
        part.replace(file)
        return evaluation


def train(experiment: Experiment, settings: Settings, results: pathlib.Path) -> list[Json]:
    """Trains, continues or finds a sweep, and returns its trials. Some of them may have failed."""
    answer = execute("run", experiment.file, "--resume", "--results", results, *to_set_options(settings))
    status = answer.result.get("status", {})
    if answer.errors or not status:
        answer.fail()
    if status["state"] != "STATE_SUCCEEDED":
        reasons = [f"{trial['id']}: {trial['reason']}" for trial in status["trials"]]
        raise RuntimeError("\n".join([f"{answer.result['id']} hasn't finished: {status['reason']}", *reasons]))
    return status["trials"]


def judge_known_fid(value: float | None, is_comparable: bool) -> str:
    """Returns a sentence on the distance between CIFAR-10's splits. Raises RuntimeError if it's not the known FID."""
    if not is_comparable:
        return (
            "The known FID isn't checked: that needs InceptionV3, and all of the published CIFAR-10. "
            f"In this run, the Fréchet distance between its training and test images is {value and round(value, 3)}."
        )
    if value is None or abs(value - KNOWN_FID) > KNOWN_FID_TOLERANCE:
        raise RuntimeError(
            f"the FID between CIFAR-10's training and test images should be {KNOWN_FID} ± {KNOWN_FID_TOLERANCE}, "
            f"but is {value}; please report this, and use --default-features meanwhile"
        )
    return f"The FID between CIFAR-10's training and test images is {value:.3f}. The known value is {KNOWN_FID}."


def check_known_fid(options: Options, networks: Mapping[str, pathlib.Path]) -> str:
    """Measures CIFAR-10's training images as if a generator had made them. Returns a sentence on the result."""
    if not networks and CIFAR_10 not in options.experiments:
        return "The known FID isn't checked: that needs InceptionV3."

    # `evaluate --real` takes its data set from a trial, so we train a tiny one.
    write_notice("comparing CIFAR-10's training images with its test images")
    fetch_folder(CIFAR_10.archive, options.locate_images(CIFAR_10))
    settings, _ = list_sweeps(CIFAR_10, dataclasses.replace(options, shrink=True, seeds=1)).values()
    results = options.results / "known-fid"
    (trial,) = train(CIFAR_10, {**settings, "parameters.diversity_loss": ["divco"]}, results)
    samples = SHRUNK_SAMPLES if options.shrink else CIFAR_10.samples
    evaluator = Evaluator(options.results / "evaluations", options.locate_images(CIFAR_10), networks)
    evaluation = evaluator.evaluate(trial, results, "--real", *to_options(samples=samples, metrics="frechet_distance"))
    return judge_known_fid(evaluation["figures"]["frechet_distance"], not list_deviations(CIFAR_10, options))


def split_directions(name: str, evaluation: Json) -> dict[str, Metrics]:
    """Returns the metrics by the title of their table. Each direction of a translation has its own."""
    directions: dict[str, dict[str, float | None]] = defaultdict(dict)
    for metrics in evaluation["sets"]:
        if metrics["direction"]:
            directions[f"{name} {metrics['direction']}"].update(metrics["figures"])
    return {**directions} or {name: evaluation["figures"]}


def run_experiment(experiment: Experiment, options: Options, networks: Mapping[str, pathlib.Path]) -> list[Table]:
    results = options.results / ("shrunk" if options.shrink else "full")
    evaluator = Evaluator(options.results / "evaluations", options.locate_images(experiment), networks)
    samples = SHRUNK_SAMPLES if options.shrink else experiment.samples
    arguments = to_options(against="train", samples=samples, metrics=[column.metric for column in COLUMNS])
    methods = [experiment.baseline, "MSGAN", "DivCo"]
    seeds: dict[str, dict[str, list[Metrics]]] = defaultdict(lambda: {method: [] for method in methods})
    notes = list(experiment.notes)
    for trained, settings in list_sweeps(experiment, options).items():
        write_notice(f"{experiment.name}: training {trained}; to watch it, run: divco board --results {results}")
        for trial in train(experiment, settings, results):
            objective = str(settings.get("diversity_loss") or trial["parameters"]["diversity_loss"])
            method = {"divco": "DivCo", "mode_seeking": "MSGAN"}.get(objective, experiment.baseline)
            if trial["state"] != "STATE_SUCCEEDED":
                notes.append(f"**A seed of {method} is missing**: {trial['id']}: {trial['reason']}")
                continue
            for data, metrics in split_directions(
                experiment.name, evaluator.evaluate(trial, results, *arguments)
            ).items():
                seeds[data][method].append(metrics)

    deviations = list_deviations(experiment, options)
    return [Table(data, by_method, bool(networks), deviations, notes) for data, by_method in seeds.items()]


def main(arguments: Sequence[str]) -> None:
    options = parse_options(arguments)
    os.environ["DIVCO_DATA"] = str(options.data)
    find_program()
    options.results.mkdir(parents=True, exist_ok=True)
    for experiment in options.experiments:
        fetch_folder(experiment.archive, options.locate_images(experiment))
    networks = prepare_networks(options)
    print(f"{check_known_fid(options, networks)}\n", flush=True)
    for experiment in options.experiments:
        for table in run_experiment(experiment, options, networks):
            print(format_table(table), flush=True)


if __name__ == "__main__":
    try:
        main(sys.argv[1:])
    except KeyboardInterrupt:
        write_notice("interrupted; repeat the command to continue")
        sys.exit(130)
    except (DownloadError, divco.InputError, OSError, RuntimeError) as error:
        sys.exit(f"examples/paper/run: {error}")
