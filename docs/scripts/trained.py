"""Trains sweeps with divco and reads their results, for the other scripts."""

import datetime
import json
import math
import pathlib
import statistics
import subprocess
import sys

PROGRAMS = pathlib.Path(__file__).resolve().parents[2] / "artifacts/divco"

# 97.5 % quantiles of Student's t distribution, for 1, 2, 3... degrees of freedom
STUDENT = [
    12.706,
    4.303,
    3.182,
    2.776,
    2.571,
    2.447,
    2.365,
    2.306,
    2.262,
    2.228,
    2.201,
    2.179,
    2.160,
    2.145,
    2.131,
    2.120,
    2.110,
    2.101,
    2.093,
]


def add_options(arguments):
    arguments.add_argument("--devices", default="all", help="like --devices of divco run")
    arguments.add_argument(
        "--features",
        help="a .safetensors file with the features for evaluations, "
        "such as that of `python -m divco.features --classifier` (default: the built-in ones)",
    )
    arguments.add_argument(
        "--divco",
        default=str(PROGRAMS / "divco"),
        help="the divco program (default: the one that `dotnet build` puts in artifacts/divco)",
    )


def trials(folder):
    """Returns the trials of a finished sweep, or None if it hasn't finished."""
    file = folder / "sweep.json"
    status = json.loads(file.read_text())["status"] if file.exists() else {}
    return status["trials"] if status.get("state") == "STATE_SUCCEEDED" else None


def train(options, name, spec):
    """Trains a sweep, continues it, or does nothing if it has finished. Returns its trials."""
    results = options.results
    file = options.results / f"{name}.yaml"
    if options.features and "evaluation" in (trial := spec["trial"]):
        spec = spec | {
            "trial": trial
            | {"evaluation": trial["evaluation"] | {"features": str(pathlib.Path(options.features).resolve())}}
        }
    text = (
        json.dumps({"apiVersion": "divco/v1", "kind": "Sweep", "metadata": {"name": name}, "spec": spec}, indent=2)
        + "\n"
    )
    if file.exists() and file.read_text() != text:
        sys.exit(f"{file} was trained with other options; use the same ones, or another folder")
    if (done := trials(results / name)) is not None:
        return done
    results.mkdir(parents=True, exist_ok=True)
    file.write_text(text)
    divco = subprocess.Popen(
        [
            options.divco,
            "run",
            file,
            "--id",
            name,
            "--results",
            results,
            "--devices",
            options.devices,
        ]
    )
    while True:
        try:
            code = divco.wait()
            break
        except KeyboardInterrupt:  # divco gets the signal too, and saves a checkpoint
            pass
    return (
        trials(results / name)
        if code == 0
        else sys.exit(f"{name} ended with code {code}; run the same command to continue")
    )


def real_images(options, sweep, samples):
    """Returns the metrics of real images, measured like those of a sweep's first trial."""
    file = options.results / f"{sweep}-real-{samples}.json"
    if not file.exists():
        checkpoint = max((options.results / sweep / "trials/0/checkpoints").iterdir())
        answer = subprocess.run(
            [
                options.divco,
                "evaluate",
                checkpoint,
                "--real",
                "--samples",
                str(samples),
                "--features",
                options.features or "auto",
                "--output",
                "json",
            ],
            stdout=subprocess.PIPE,
            check=True,
        )
        file.write_bytes(answer.stdout)
    return json.loads(file.read_text())["figures"]


def number(metrics, name):
    """Returns a metric, or NaN if it's missing. JSON has no NaN, so the files contain null or "NaN" instead."""
    return math.nan if metrics.get(name) is None else float(metrics[name])


def reports(folder):
    """Returns the reports of a trial. A failed one may have none, or an unfinished last line, which is ignored."""
    file = folder / "metrics.jsonl"
    return [json.loads(line) for line in file.read_text().split("\n")[:-1]] if file.exists() else []


def judged(folder, metric):
    """Returns the metrics of a trial by step, for the steps at which the given metric was measured."""
    return {report["step"]: report["metrics"] for report in reports(folder) if metric in report["metrics"]}


def report_times(folder):
    """Returns the time in seconds and the step of each report of a trial's training."""
    return [
        (datetime.datetime.fromisoformat(report["at"]).timestamp(), report["step"])
        for report in reports(folder)
        if "samples_per_s" in report["metrics"]
    ]


def difference(values, others):
    """Returns the mean difference between results with the same seeds, and the margin of its 95 % confidence interval
    (paired t-test).
    """
    differences = [value - other for value, other in zip(values, others, strict=True)]
    return statistics.fmean(differences), STUDENT[len(differences) - 2] * statistics.stdev(differences) / math.sqrt(
        len(differences)
    )


def spread(values):
    values = [value for value in values if math.isfinite(value)]
    return f"{statistics.fmean(values):.3g} ± {statistics.stdev(values):.2g}" if len(values) > 1 else "-"


def row(cells):
    return f"| {' | '.join(map(str, cells))} |"
