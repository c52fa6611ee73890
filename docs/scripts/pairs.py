#!/usr/bin/env python3
"""Compares the objectives for pairs, with the networks that `divco init` writes. Prints a table.

    docs/scripts/pairs.py results-of-outlines outlines
    docs/scripts/pairs.py results-of-outlines outlines --radii
    docs/scripts/pairs.py results-of-facades facades --size 64 --input-half right

The data are `outlines` or `noise`, which are made from Fashion-MNIST, or a folder with the pairs in train, val and
test. Each objective gets the same time to search on val. Then its best settings get new seeds, and are judged on test.
Run it where docs/scripts/mobilenet.py finds its package. Needs torch and torchvision.
"""

import argparse
import gzip
import os
import pathlib
import statistics

import judge
import torch
import trained
from torch.nn import functional as F
from torchvision.transforms.functional import to_pil_image

SEARCHED_TRIALS = 5
SPLITS = {"train": slice(0, 3600), "val": slice(3600, 3800), "test": slice(3800, 4000)}

# Each objective's search, and the time of its step relative to that of none.
OBJECTIVES = {
    "none": ({"lambda_l1": {"values": [1, 3, 10, 30, 100]}}, 1.0),
    "mode_seeking": ({"lambda_ms": {"values": [0.03, 0.06, 0.1, 0.2, 0.4]}}, 1.5),
    "divco": (
        {
            "lambda_contra": {"distribution": "log_uniform", "min": 0.1, "max": 2},
            "tau": {"distribution": "log_uniform", "min": 0.01, "max": 0.1},
            "radius": {"distribution": "log_uniform", "min": 0.1, "max": 2},
        },
        1.3,
    ),
}


def write_fashion(folder, kind):
    """Writes the 4,000 shoes and bags of Fashion-MNIST's test set, each to the right of its outline or a noisy copy."""
    source = pathlib.Path(os.environ.get("DIVCO_DATA", "/usr/share/datasets"), "fashion-mnist")

    def read(name, header):
        content = gzip.decompress((source / f"t10k-{name}-ubyte.gz").read_bytes())
        return torch.frombuffer(bytearray(content[header:]), dtype=torch.uint8)

    is_chosen = torch.isin(read("labels-idx1", 8).long(), torch.tensor([5, 7, 8, 9]))
    photos = F.pad(read("images-idx3", 16).view(-1, 1, 28, 28)[is_chosen].float(), (2,) * 4)
    if kind == "outlines":
        sobel = torch.tensor([[-1.0, 0, 1], [-2, 0, 2], [-1, 0, 1]])
        slopes = F.conv2d(photos, torch.stack([sobel, sobel.T])[:, None], padding=1)
        inputs = 255 * (slopes.norm(dim=1, keepdim=True) >= 256)
    else:
        inputs = photos + 25 * torch.randn(photos.shape, generator=torch.Generator().manual_seed(0))
    pairs = torch.cat([inputs, photos], 3).clamp(0, 255).byte()
    for split, rows in SPLITS.items():
        (folder / split).mkdir(parents=True, exist_ok=True)
        for number, pair in enumerate(pairs[rows]):
            to_pil_image(pair).save(folder / split / f"{number:04}.png")


def link_splits(options, held_out):
    """Returns a folder whose validation images are one of the two held-out splits."""
    is_fashion = options.data in ("outlines", "noise")
    source = options.results / "data" if is_fashion else pathlib.Path(options.data)
    if is_fashion and not source.exists():
        write_fashion(source, options.data)
    folder = options.results / f"data-{held_out}"
    if not folder.exists():
        folder.mkdir(parents=True)
        (folder / "train").symlink_to((source / "train").resolve())
        (folder / "val").symlink_to((source / held_out).resolve())
    return folder.resolve()


def create_trial(options, objective, held_out):
    steps = round(options.steps / OBJECTIVES[objective][1])
    is_grey = options.data in ("outlines", "noise")
    return {
        "task": "paired",
        "diversity_loss": objective,
        "dataset": {
            "name": "image-folder",
            "path": str(link_splits(options, held_out)),
            "load_size": options.size,
            "flip": True,
        }
        | ({"input_half": options.input_half} if options.input_half else {}),
        "model": {
            "architecture": "modulated_unet",
            "image_size": options.size,
            "channels": 1 if is_grey else 3,
            "width": 16,
        },
        "optimizer": {"ema_decay": 0.999},
        "batch_size": 8,
        "shards": {"data": 1},
        "extra_code": False,
        "augment": True,
        "adversarial": "hinge",
        "steps": steps,
        "checkpoint": {"every": steps},
    } | ({"negatives": 4} if objective == "divco" else {})


def train(options, name, trial, parameters):
    is_grid = all("values" in parameter for parameter in parameters.values())
    search = {"method": "grid"} if is_grid else {"method": "quasi_random", "limits": {"max_trials": SEARCHED_TRIALS}}
    return trained.train(
        options, name.replace("_", "-"), {"seed": 1, "parameters": parameters, "trial": trial} | search
    )


def print_radii(options):
    radii, taus = [0.001, 0.1, 0.5, 1, 2, 3], [0.01, 0.05, 0.25]
    trial = create_trial(options, "divco", "val") | {"lambda_contra": 0.5}
    trials = train(options, "radii", trial, {"radius": {"values": radii}, "tau": {"values": taus}})
    metrics = {(one["parameters"]["tau"], one["parameters"]["radius"]): one["metrics"] for one in trials}
    print(trained.row(["`tau`", *radii]))
    for tau in taus:
        cells = ["{image_distance:.2f} ({spread_ratio:.2f})".format(**metrics[tau, radius]) for radius in radii]
        print(trained.row([tau, *cells]))


def choose_settings(options, objective):
    if options.defaults:
        return {}
    trials = train(options, f"{objective}-search", create_trial(options, objective, "val"), OBJECTIVES[objective][0])
    print(objective, *(f"{trial['parameters']}: {trial['value']:.3f}" for trial in trials), sep="\n  ")
    return min(trials, key=lambda trial: trial.get("rank", len(trials) + 1))["parameters"]


def format_mean(values):
    return f"{statistics.fmean(values):.3f} ± {statistics.stdev(values) / len(values) ** 0.5:.3f}"


@torch.no_grad()
def print_objectives(options):
    checkpoints = {}
    rows = []
    for objective in options.objective or OBJECTIVES:
        settings = choose_settings(options, objective)
        trial = create_trial(options, objective, "test") | settings
        trials = train(options, objective, trial, {"seed": {"values": list(range(2, 2 + options.seeds))}})
        checkpoints[objective] = sorted(
            options.results.glob(f"{objective.replace('_', '-')}/trials/*/checkpoints/step-*")
        )
        ours = [[one["metrics"][name] for one in trials] for name in ("image_distance", "spread_ratio")]
        rows.append([objective, settings, trial["steps"], *map(format_mean, ours)])

    first = [paths[0] for paths in checkpoints.values()]
    referee = judge.Judge(options, judge.export(options.divco, first[0])[1])
    for row, paths in zip(rows, checkpoints.values(), strict=True):
        figures = [judge.measure(options, referee, path) for path in paths]
        print(trained.row([*row, format_mean([one["frechet"] for one in figures])]))
    judge.draw_variety(options, referee, first)


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("results", type=pathlib.Path, help="a folder for the sweeps; the same command continues them")
    parser.add_argument("data", help="outlines, noise or a folder")
    parser.add_argument("--size", type=int, default=32, help="pixels of a side (default: %(default)s)")
    parser.add_argument("--input-half", choices=["left", "right"], help="for files that hold both sides")
    parser.add_argument("--steps", type=int, default=800, help="those of none (default: %(default)s)")
    parser.add_argument("--seeds", type=int, default=5, help="(default: %(default)s)")
    parser.add_argument("--objective", action="append", choices=OBJECTIVES, help="(default: all)")
    parser.add_argument("--defaults", action="store_true", help="train the default weights, without a search")
    parser.add_argument("--radii", action="store_true", help="only print DivCo's goal for each radius and tau")
    trained.add_options(parser)
    options = parser.parse_args()
    options.network = f"{pathlib.Path(__file__).with_name('mobilenet.py')}:load"
    options.real = [(link_splits(options, "test") / "val").resolve()]
    options.samples = 200
    options.picture = options.results / "samples.png"
    (print_radii if options.radii else print_objectives)(options)


if __name__ == "__main__":
    main()
