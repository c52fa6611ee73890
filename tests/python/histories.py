"""Trains a program of programs.py through stops, kills and validations, and compares it with plain PyTorch.

`python histories.py COUNT [FIRST_SEED]` tries that many random programs, and counts their results.
"""

import collections
import functools
import itertools
import os
import pathlib
import random
import sys
import tempfile
import warnings
import zlib
from typing import NamedTuple

import forked_shards
import plain_loop
import programs
import stand_in
import torch
from divco._core import tensors
from programs import EPOCH_STEPS, EPOCHS, STEPS

AUDITS = {0, 1, 2, 4, 8, EPOCH_STEPS - 1, EPOCH_STEPS}
"""Those of AuditSchedule.IsAudited."""


class Event(NamedTuple):
    """A checkpoint, and what follows it.

    Attributes:
        kind: "validate" is the validation that closes a run, after which the same processes train on. After "stop"
            and "kill", new ones do. The checkpoint of a kill is one of the recovery clock, so it has no audit.
        lost: The number of times that the process uses a file after the checkpoint, before it's killed.
    """

    step: int
    kind: str
    lost: int = 0


class Stage(NamedTuple):
    """The result of one process. Only that of the last stage has weights, and only the others have a checkpoint."""

    warning: str | None
    validations: dict[int, dict[str, float]]
    checkpoint: stand_in.Checkpoint | None = None
    weights: dict[str, str] | None = None


class Outcome(NamedTuple):
    """The checksums of each shard's weights, shard 0's validations by their steps, and the script's files."""

    weights: list[dict[str, str]]
    validations: dict[int, dict[str, float]]
    files: dict[str, int | None]


class Failure(NamedTuple):
    """The reason why a program doesn't pass. Shrinking keeps the kind."""

    kind: str
    details: str = ""


def draw(seed):
    """Returns a program, and its history: one event or two, in their order."""
    choices = random.Random(seed)
    program = programs.draw(choices)
    steps = choices.sample(range(1, STEPS - 1), choices.choice([1, 1, 2]))
    history = [Event(step, choices.choice(["stop", "kill", "validate"])) for step in sorted(steps)]
    program = programs.add_files(program, choices)
    return program, [_add_loss(event, choices) if program.files else event for event in history]


def draw_with_files(seed):
    """Like `draw`, for a program that hardly has anything but its files, and so is cheap. All its events are kills."""
    choices = random.Random(seed)
    program = programs.add_files(programs.Program(validate_every=choices.choice([None, 1, 3])), choices)
    steps = sorted(choices.sample(range(STEPS - 1), choices.choice([1, 2])))
    return program, [_add_loss(Event(step, "kill"), choices) for step in steps]


def list_features(seed):
    """Returns the choices that the program of a seed puts to the test.

    Lost state only shows in a new process, so the choices of a program don't count unless its history starts one.
    """
    program, history = draw(seed)
    layout = (program.shards, program.has_ddp)
    features = {(layout, event.kind) for event in history}
    features |= {(name, event.kind == "validate") for name in program.steering for event in history}
    if all(event.kind == "validate" for event in history):
        return features

    features.add((program.shards > 1, program.workers))
    for name, value in vars(program).items():
        if name == "variables":
            features |= {("variable", *choice) for variable in value for choice in variable._asdict().items()}
        elif name == "files":
            features |= {("file", choice) for use in value for choice in (use.action, use.place)}
        elif isinstance(value, tuple):
            features |= {(name, one) for one in value}
        else:
            features.add((name, value))
    return features


def complete(seeds, candidates):
    """Returns the seeds, and a few of the candidates that together have all features that the seeds lack."""
    features = {seed: list_features(seed) for seed in candidates}
    missing = set().union(*features.values()).difference(*map(list_features, seeds))
    chosen = list(seeds)
    while missing:
        chosen.append(max(features, key=lambda seed: len(features[seed] & missing)))
        missing -= features[chosen[-1]]
    return sorted(chosen)


def _add_loss(event, choices):
    return event._replace(lost=choices.randrange(16)) if event.kind == "kill" else event


@functools.cache
def warm_up():
    """Imports all that a first training needs, so that each fork has it."""
    with tempfile.TemporaryDirectory() as folder:
        file = pathlib.Path(folder, "program.py")
        file.write_text(programs.Program().write())
        stand_in.Trial(programs.import_main(file)).train(2).validate()


def find_failure(program, history):
    """Returns None if each shard has the weights and the metrics of the plain script, without a warning."""
    with tempfile.TemporaryDirectory() as folder:
        file = pathlib.Path(folder, "program.py")
        file.write_text(program.write())
        try:
            expected = _train_reference(file, program.shards)
        except AssertionError as error:
            return Failure("the reference fails", str(error))
        try:
            found, warned = _train(file, program.shards, history, AUDITS)
        except AssertionError as error:
            return Failure("divco refuses it" if "StepError" in str(error) else "the trial fails", str(error))

    if warned:
        return Failure("divco warns", "\n".join(warned))
    if found.weights != expected.weights:
        return Failure("the weights differ silently")
    if repr(found.validations) != repr(expected.validations):  # a NaN doesn't equal itself
        return Failure("the metrics differ", f"expected {expected.validations}, found {found.validations}")
    if found.files != expected.files:
        return Failure("the files differ", str(found.files.items() ^ expected.files.items()))
    return None


def shrink(program, history, failure):
    """Returns a program that fails in the same way, but not without any of its choices, and its failure."""
    for simpler in program.list_simpler():
        found = find_failure(simpler, history)
        if found and found.kind == failure.kind:
            return shrink(simpler, history, found)
    return program, failure


def _train_reference(file, shards):
    """Gloo adds three numbers in another order, so the outcome of three ranks comes from a calm trial."""

    project = _create_project(file)

    def train(rank):
        os.chdir(project)
        main = functools.partial(programs.import_main(file), has_ddp=shards > 1)
        validations = {}
        loop = plain_loop.train(main, STEPS, shards, rank, validations=validations)
        if hasattr(loop, "log"):
            loop.log.close()
        return Stage(None, validations, weights=_hash_weights(loop, rank))

    if shards == 1:
        ranks = forked_shards.run_shards(1, lambda _: train(0))
    elif shards == 2:
        ranks = forked_shards.run_with_gloo(2, lambda: train(torch.distributed.get_rank()))
    else:
        return _train(file, shards, history=[], audits=())[0]
    return Outcome([rank.weights for rank in ranks], ranks[0].validations, _hash_files(project))


def _train(file, shards, history, audits):
    """Returns the outcome, and all warnings."""
    validations = {}
    start = 0
    checkpoint = None
    warned = set()
    project = _create_project(file)
    waiting = list(history)
    for end in [event.step for event in history if event.kind != "validate"] + [STEPS]:
        events = [event for event in waiting if event.step <= end]
        waiting = waiting[len(events) :]
        work = functools.partial(_train_stage, file, project, start, checkpoint, events, audits)
        stages = forked_shards.run_shards(shards, work)
        warned.update(stage.warning for stage in stages if stage.warning)
        validations |= stages[0].validations
        start = end
        checkpoint = stages[0].checkpoint
    return Outcome([stage.weights for stage in stages], validations, _hash_files(project)), sorted(warned)


def _train_stage(file, project, start, checkpoint, events, audits, seat):
    """Runs in a new process for each shard."""
    os.chdir(project)
    folder = project.with_suffix(".trial")
    main = programs.import_main(file)
    if seat.shards == 1:
        trial = stand_in.Trial(main, epochs=EPOCHS, folder=folder)
        save = trial.save
    else:
        trial = forked_shards.Shard(seat, main, epochs=EPOCHS, folder=folder)
        save = trial.save_all
    if checkpoint:
        trial.load(start, checkpoint)

    for event in events:
        trial.train(event.step, audits)
        if event.kind != "kill":
            trial.audit()
        checkpoint = save() if event.step else None
        if event.kind != "validate":
            stage = Stage(trial.warning, trial.validations, checkpoint)
            if event.lost:
                _die_later(event.lost, functools.partial(seat.die, stage))
                trial.train(STEPS, audits)
            return stage
        if event.step not in trial.validations:  # a trial never validates a step again that has its result
            trial.validate()

    trial.train(STEPS, audits)
    stage = Stage(trial.warning, trial.validations, weights=_hash_weights(trial.worker.step.module, seat.shard))
    if os.path.exists("out"):
        save()
        trial.worker.cleanup.close()
    return stage


def _die_later(uses, die):
    """Uses an audit event, because divco would undo a counter that the program can reach."""
    counts = itertools.count(1)
    sys.addaudithook(lambda event, _: event == "program.interrupt" and next(counts) == uses and die())


def _create_project(file):
    return pathlib.Path(tempfile.mkdtemp(dir=file.parent))


def _hash_files(project):
    """Leaves out the files that a resume has put aside."""
    found = [path for path in project.rglob("*") if "divco-kept-" not in str(path)]
    return {str(path.relative_to(project)): zlib.crc32(path.read_bytes()) if path.is_file() else None for path in found}


def _hash_weights(loop, shard):
    """Includes the buffers of shard 0. Other shards get them at the end of a step, and DDP's ranks in the next one."""
    return tensors.checksum_each(loop.model.state_dict() if shard == 0 else dict(loop.model.named_parameters()))


def main(count, first=0):
    """Prints each program that isn't equal, and then the counts. Returns 1 if there is any."""
    warnings.simplefilter("ignore")
    torch.set_num_threads(1)  # as in a trial; batch norm rounds differently with more
    warm_up()
    counts = collections.Counter()
    for seed in range(first, first + count):
        program, history = draw(seed)
        failure = find_failure(program, history)
        counts[failure.kind if failure else "equal"] += 1
        if failure:
            print(f"seed {seed}: {failure.kind}: {failure.details[-600:]}\n{program}, {history}\n", flush=True)
    for kind, number in counts.most_common():
        print(f"{number} of {count}: {kind}")
    return int(counts["equal"] < count)


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
