#!/usr/bin/env python3
"""Trains one trial on one worker, on two, and on two of which one is killed. Draws their progress and their hashes.

docs/scripts/kill.py docs/images/kill.svg
"""

import argparse
import hashlib
import json
import os
import pathlib
import signal
import subprocess
import sys
import tempfile
import time

import plot
import trained

STEPS = 120
PATIENCE_SECONDS = 600
WIDTH = 860
HEIGHT = 340
TRIAL = {"dataset": {"name": "modes"}, "model": {"width": 16}, "negatives": 4, "steps": STEPS, "report_every": 2}

# The name, the colour, the number of workers, and the step of the kill.
RUNS = [("1 worker", "#888", 1, None), ("2 workers", "#1f77b4", 2, None), ("2 workers, one killed", "#d62728", 2, 50)]


def train(divco, workers, kill_step):
    """Returns the seconds and the step of each report, and the hash of the weights."""
    with tempfile.TemporaryDirectory() as folder:
        trial = pathlib.Path(folder, "run/trials/0")
        options = ["--id=run", f"--results={folder}", f"--set=resources.workers={workers}", f"--processes={workers}"]
        process = subprocess.Popen([divco, "run", json.dumps(TRIAL), "--devices=cpu:1", *options])
        if kill_step:
            wait_for(process, trial, kill_step)
            ready = next(pathlib.Path(folder, ".divco").rglob("silo-1.json"))
            os.kill(json.loads(ready.read_text())["pid"], signal.SIGKILL)
        if process.wait(PATIENCE_SECONDS) != 0:
            sys.exit("divco has failed")
        reports = trained.report_times(trial)
        weights = max(trial.glob("checkpoints/*/weights.safetensors")).read_bytes()
        return [(at - reports[0][0], step) for at, step in reports], hashlib.sha256(weights).hexdigest()


def wait_for(process, trial, step):
    deadline = time.monotonic() + PATIENCE_SECONDS
    while not any(report["step"] >= step for report in trained.reports(trial)):
        if process.poll() is not None or time.monotonic() > deadline:
            sys.exit(f"divco didn't reach step {step}")
        time.sleep(0.05)


def draw(results):
    points = [point for curve, _ in results for point in curve]
    panel = plot.Panel(points, ("seconds", "step"), place=(0, 0, 600, HEIGHT))
    panel.parts.append('<text x="620" y="70" font-weight="bold">sha256sum weights.safetensors</text>')
    for row, ((name, colour, _, kill_step), (curve, sha256)) in enumerate(zip(RUNS, results)):
        line = " ".join(f"{panel.x(seconds):.1f},{panel.y(step):.1f}" for seconds, step in curve)
        panel.parts += [
            f'<polyline points="{line}" fill="none" stroke="{colour}" stroke-width="2.5"/>',
            f'<text x="620" y="{110 + 60 * row}" fill="{colour}">{name}</text>',
            f'<text x="620" y="{130 + 60 * row}" font-family="monospace" font-size="16">{sha256[:20]}…</text>',
        ]
        if kill_step:
            x = panel.x(next(seconds for seconds, step in curve if step >= kill_step))
            y = panel.y(kill_step)
            panel.parts += [
                f'<circle cx="{x:.1f}" cy="{y:.1f}" r="6" fill="{colour}"/>',
                f'<text x="{x - 16:.1f}" y="{y:.1f}" fill="{colour}" text-anchor="end">kill -9</text>',
            ]
    return plot.svg(WIDTH, HEIGHT, [panel], {colour: name for name, colour, *_ in RUNS})


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("picture", type=pathlib.Path)
    parser.add_argument("--divco", default=trained.PROGRAMS / "divco", help="the program")
    options = parser.parse_args()
    options.picture.write_text(draw([train(options.divco, workers, step) for *_, workers, step in RUNS]))


if __name__ == "__main__":
    main()
