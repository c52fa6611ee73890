"""The rows for the start, the trials, the steps and the checkpoints of a `divco.Loop`."""

import json
from collections.abc import Iterator

from clocks import Timing, run_python
from rows import Row

_TRIALS = 12
_WARM_TRIALS = 3


def run_ours(**keywords: object) -> Timing:
    return run_python("with_divco.py", json.dumps({"devices": "cpu:1"} | keywords))


def run_script(function: str, *arguments: object) -> Timing:
    return run_python("without_divco.py", function, json.dumps(arguments))


def run_command(*arguments: object) -> Timing:
    return run_python("-m", "divco", *arguments, "--results", "results")


def time_search() -> Iterator[Row]:
    script = run_python("denoiser_script.py").seconds
    yield Row(
        "two trials of 320 tiny steps, and `load()`", "Python", run_python("denoiser.py").seconds, "script", script
    )
    yield Row("the same two trials", "command", run_command("run", "denoiser.yaml").seconds, "script", script)


def time_resume() -> Iterator[Row]:
    run_ours(steps=320, id="longer")
    ours = run_ours(steps=330, id="longer", resume=True)
    yield Row("resume for 10 more steps", "Python", ours.seconds, "script", run_script("train", "tiny", 10).seconds)


def time_trial() -> Iterator[Row]:
    def average(timing: Timing) -> float:
        starts = timing.list_times("main")[_WARM_TRIALS:]
        return (starts[-1] - starts[0]) / (len(starts) - 1)

    rates = [number / 1000 for number in range(1, _TRIALS + 1)]
    ours = run_ours(steps=32, parameters={"lr": rates})
    theirs = run_script("search", 32, _TRIALS)
    yield Row("one more trial of 32 tiny steps", "Python", average(ours), "Optuna", average(theirs))


def time_tiny_steps() -> Iterator[Row]:
    yield _compare_steps("a tiny step", "tiny", first=1030, last=2040)
    yield _compare_steps("a step of a small CNN", "cnn", first=66, last=124)


def time_long_steps() -> Iterator[Row]:
    yield _compare_steps("a step of ResNet-18", "resnet", first=9, last=15)


def time_small_checkpoints() -> Iterator[Row]:
    first, last = 270, 510

    def time_span(arguments: dict[str, int], **settings: object) -> float:
        timing = run_ours(steps=last + 2, arguments={"marked": [first, last]} | arguments, **settings)
        return timing.between(f"step {first}", f"step {last}")

    steps = time_span({}, checkpoint={"every": last + 2})
    validation = (time_span({"validate_every": 5}) - steps) * 5 / (last - first)
    checkpoint = (time_span({}, checkpoint={"every": 10}) - steps) * 10 / (last - first)
    saving = run_script("save", "tiny", 20).of("save") / 20
    yield Row("a validation with its checkpoint", "Python", validation, "`torch.save`", saving)
    yield Row("a small checkpoint with its audit", "Python", checkpoint, "`torch.save`", saving)


def time_large_checkpoint() -> Iterator[Row]:
    ours = run_ours(steps=28, arguments={"kind": "wide", "marked": [17, 21, 26]}, checkpoint={"every": 22})
    checkpoint = ours.between("step 21", "step 26") - ours.between("step 17", "step 21") * 5 / 4
    saving = run_script("save", "wide", 3).of("save") / 3
    yield Row("a checkpoint of 50 million weights with its audit", "Python", checkpoint, "`torch.save`", saving)


def _compare_steps(feature: str, kind: str, first: int, last: int) -> Row:
    """Audits come before the steps 1, 2, 4, 8 and so on, so none may lie between the two steps."""
    steps = last + 2
    sides = [
        run_ours(steps=steps, arguments={"kind": kind, "marked": [first, last]}, checkpoint={"every": steps}),
        run_script("train", kind, steps, [first, last]),
    ]
    ours, theirs = (side.between(f"step {first}", f"step {last}") / (last - first) for side in sides)
    return Row(feature, "Python", ours, "script", theirs)
