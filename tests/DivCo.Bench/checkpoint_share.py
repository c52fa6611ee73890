"""Prints the share of a built-in task's time that checkpoints and samples take, with the default `checkpoint.every`:

PYTHONPATH=src/python python tests/DivCo.Bench/checkpoint_share.py STEPS WORKERS NEW_FOLDER

A checkpoint counts from the report of its step until its metrics are recorded, even if steps run meanwhile.
"""

import datetime
import json
import pathlib
import sys

import divco


def main(steps, workers, results):
    settings = {"model": {"width": 4}, "batch_size": 16}
    settings |= {"steps": int(steps), "devices": f"cpu:{workers}", "resources": {"workers": int(workers)}}
    sweep = divco.run(spec={"dataset": {"name": "modes"}}, results=results, progress=False, **settings)
    report(pathlib.Path(results, sweep.id))


def report(folder):
    lines = [json.loads(line) for line in (folder / "trials/0/metrics.jsonl").read_text().splitlines()]
    [trial] = json.loads((folder / "sweep.json").read_text())["status"]["trials"]

    began = {0: read_time(trial, "started_at")}
    began |= {line["step"]: read_time(line) for line in lines if "image_distance" not in line["metrics"]}
    measured = [line for line in lines if "image_distance" in line["metrics"]]
    seconds = {line["step"]: round(read_time(line) - began[line["step"]], 2) for line in measured}
    total = read_time(lines[-1]) - read_time(trial, "started_at")
    print(f"{sum(seconds.values()) / total:.1%} of {total:.1f} s; seconds by step: {seconds}")


def read_time(entry, key="at"):
    return datetime.datetime.fromisoformat(entry[key]).timestamp()


if __name__ == "__main__":
    main(*sys.argv[1:])
