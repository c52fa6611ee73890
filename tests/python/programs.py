"""Draws random training scripts from the menus of program_parts.py, and writes their text."""

import dataclasses
import string
import sys
import textwrap
import types
from typing import NamedTuple

import file_parts
import program_parts as parts
from program_parts import Part

EPOCHS = 3
EPOCH_STEPS = 4
STEPS = EPOCHS * EPOCH_STEPS

WORKERS = {
    "none": {},
    "one": {"num_workers": 1, "prefetch_factor": 1},
    "three": {"num_workers": 3},
    "persistent": {"num_workers": 2, "persistent_workers": True},
}

TEMPLATE = string.Template("""\
import argparse, collections, contextlib, copy, dataclasses, enum, functools, io, random, time
import glob, os, pathlib, shutil, sys, zlib

import divco, numpy, torch
from torch import distributed, nn
from torch.nn.utils import parametrizations, prune
from torch.optim import swa_utils
from torch.optim.lr_scheduler import *

Phase = enum.Enum("Phase", "A B C", start=0)
Point = collections.namedtuple("Point", "x rest")

@dataclasses.dataclass
class Box:
    value: object = None

class Slots:
    __slots__ = ("value",)

class Own(nn.Module):
    def forward(self):
        pass

class Bare:
    pass

class Meter:
    total = 0
    count = 0

    def add(self, value):
        self.total += value
        self.count += 1

$file_helpers
def add_up(loss):
    total = loss.detach().clone()
    if $shards > 1:
        distributed.all_reduce(total)
    return total.item()

class Points(torch.utils.data.Dataset):
    def __init__(self, points):
        self.points = points
        self.chance = numpy.random.default_rng(3)

    def __len__(self):
        return len(self.points)

    def __getitem__(self, index):
        if not $has_transforms:
            return self.points[index]
        noise = torch.rand(4) + random.random() + numpy.random.rand() + self.chance.random()
        return self.points[index] + noise / 8

def seed_rank():
    # divco gives the shards of a script for one GPU numbers that no script has. These are the same under torchrun.
    for seed in (random.seed, numpy.random.seed, torch.manual_seed):
        seed(1 + distributed.get_rank())

def build():
    return nn.Sequential(nn.Linear(4, 4), $layer, nn.Linear(4, 4))

def main(has_ddp=$has_ddp):
    points = torch.linspace(-14, 14, $examples * 4).sin().view(-1, 4)
    model = build()
    wrapped = model
    if has_ddp:
        if not distributed.is_initialized():
            distributed.init_process_group("gloo")
        wrapped = nn.parallel.DistributedDataParallel(model, find_unused_parameters=True)
    options = {"shuffle": $shuffles, "generator": torch.Generator() if $has_generator else None}
    if $has_ddp:
        seed_rank()
        options["sampler"] = torch.utils.data.DistributedSampler(points, shuffle=options.pop("shuffle"))
    loader = torch.utils.data.DataLoader(Points(points), 4, **options, **$workers)
    groups = $groups
    optimizer = torch.optim.$optimizer
    scaler = torch.amp.GradScaler("cpu", 4.0, growth_interval=3, enabled=$has_scaler)
$setup

    def train_step(x, step, epoch, batch_idx, is_last_batch):
$declarations
        if $takes_turns and step == 0:
            seed_rank()
        shift = torch.zeros(4, 4)
$before
        is_due = (step + 1) % $accumulation == 0
        no_sync = wrapped.no_sync if has_ddp else divco.no_sync
        with contextlib.nullcontext() if is_due else no_sync():
            with torch.autocast("cpu", enabled=$has_autocast):
                output = wrapped(x)
            loss = (output.float() - x.cos() - shift.sin()).square().mean()
            overflow = float("inf") if $has_scaler and step == 5 else 1
            scaler.scale(loss * overflow).backward()
        if is_due:
            scaler.unscale_(optimizer)
            nn.utils.clip_grad_norm_(model.parameters(), 0.5)
            scaler.step(optimizer)
            scaler.update()
            optimizer.zero_grad(set_to_none=$sets_none)
$after
        return loss

    def validate(step, epoch):
$declarations
        model.train($validates_in_train_mode)
$before_validation
        with torch.no_grad():
            output = wrapped(points[:4].flip(1))
        loss = (output + torch.rand(()) + random.random() + numpy.random.rand()).square().mean()
        error = add_up(loss)
        x = points[:4]
$after_validation
        return {"error": error}

    return divco.Loop(train_step, loader, validate=validate, validate_every=$validate_every, takes_turns=$takes_turns)
""")


class Variable(NamedTuple):
    """A value that the loop carries. The fields are keys of PLACES, VALUES, WRITES and READS.

    Attributes:
        writer: The function that changes the value: "train_step" or "validate".
    """

    place: str
    value: str
    writes: str = "always"
    reads: str = "always"
    writer: str = "train_step"


@dataclasses.dataclass(frozen=True)
class Program:
    """The choices of one script. Its texts are keys of the menus, and the defaults give the simplest script."""

    shards: int = 1
    has_ddp: bool = False
    shuffles: bool = False
    has_transforms: bool = False
    has_generator: bool = False
    workers: str = "none"
    layer: str = "plain"
    optimizer: str = "sgd"
    groups: str = "one"
    schedule: str = "none"
    schedule_condition: str = "True"
    accumulation: int = 1
    has_scaler: bool = False
    has_autocast: bool = False
    sets_none: bool = True
    average: str = "none"
    extras: tuple[str, ...] = ()
    variables: tuple[Variable, ...] = ()
    validate_every: int | None = None
    validates_in_train_mode: bool = False
    steering: tuple[str, ...] = ()
    folder: str = "any"
    files: tuple[file_parts.Use, ...] = ()

    def __repr__(self):
        choices = ", ".join(f"{name}={value!r}" for name, value in self.list_choices().items())
        return f"Program({choices})"

    def list_choices(self):
        """Returns the fields that differ from their defaults."""
        defaults = vars(Program())
        return {name: value for name, value in vars(self).items() if value != defaults[name]}

    def list_simpler(self):
        """Yields each program that has one choice less."""
        for name, value in self.list_choices().items():
            if isinstance(value, tuple):
                for index in range(len(value)):
                    yield dataclasses.replace(self, **{name: value[:index] + value[index + 1 :]})
            else:
                yield dataclasses.replace(self, **{name: getattr(Program, name)})

    def write(self):
        """Returns the text of a file with a function `main`."""
        schedule = parts.SCHEDULES[self.schedule]
        chosen = [schedule._replace(after=_put_below(self.schedule_condition, schedule.after))]
        chosen.append(parts.AVERAGES[self.average])
        chosen += [parts.EXTRAS[name] for name in self.extras]
        chosen += [parts.STEERING[name] for name in self.steering]
        declarations = []
        for number, variable in enumerate(self.variables):
            name = f"held{number}"
            chosen.append(_create_part(variable, name))
            if keyword := parts.PLACES[variable.place].keyword:
                declarations.append(f"{keyword} {name}")
        if self.files:
            chosen.append(file_parts.create_start(self.folder))
            chosen += [file_parts.create_part(use, f"use{number}") for number, use in enumerate(self.files)]
            declarations.append("nonlocal from_files")

        # Only then does a plain script have the random numbers of shards that take turns.
        takes_turns = self.shards > 1 and not self.has_ddp
        return TEMPLATE.substitute(
            vars(self),
            file_helpers=file_parts.HELPERS,
            takes_turns=takes_turns,
            has_transforms=self.has_transforms and not takes_turns,
            has_generator=self.has_generator or takes_turns,
            workers=WORKERS[self.workers],
            examples=4 * EPOCH_STEPS * self.shards,
            layer=parts.LAYERS[self.layer],
            optimizer=parts.OPTIMIZERS[self.optimizer],
            groups=parts.GROUPS[self.groups],
            setup=_indent([part.setup for part in chosen], depth=1),
            declarations=_indent(declarations, depth=2),
            before=_indent([part.before for part in chosen], depth=2),
            after=_indent([part.after for part in chosen], depth=2),
            before_validation=_indent([part.before_validation for part in chosen], depth=2),
            after_validation=_indent([part.after_validation for part in chosen], depth=2),
        )


def draw(random):
    """Returns a program. `random` is a random.Random."""
    [shards] = random.choices([1, 2, 3], weights=[16, 3, 1])
    return Program(
        shards=shards,
        has_ddp=shards > 1 and random.random() < 0.5,
        layer=random.choice(list(parts.LAYERS)),
        optimizer=random.choice(list(parts.OPTIMIZERS)),
        groups=random.choice(list(parts.GROUPS)),
        schedule=random.choice(list(parts.SCHEDULES)),
        schedule_condition=random.choice(parts.SCHEDULE_CONDITIONS),
        accumulation=random.choice([1, 1, 2, 3]),
        has_scaler=random.random() < 0.25,
        has_autocast=random.random() < 0.25,
        sets_none=random.random() < 0.7,
        average=random.choice(list(parts.AVERAGES)) if random.random() < 0.4 else "none",
        extras=tuple(random.sample(list(parts.EXTRAS), random.randrange(4))),
        variables=tuple(_draw_variable(random) for _ in range(random.randrange(4))),
        validate_every=random.choice([None, None, 1, 3, 5]),
        validates_in_train_mode=random.random() < 0.25,
        steering=tuple(random.sample(list(parts.STEERING), random.randrange(3))),
        shuffles=random.random() < 0.7,
        has_transforms=random.random() < 0.7,
        has_generator=random.random() < 0.25,
        workers=random.choices(list(WORKERS), weights=[5, 1, 1, 1])[0],
    )


def add_files(program, random):
    """Returns a program that also uses files. Several shards would race for them."""
    if program.shards > 1:
        return program
    return dataclasses.replace(program, folder=random.choice(list(file_parts.FOLDERS)), files=file_parts.draw(random))


def import_main(file):
    """Returns the `main` of a file, with new global variables."""
    module = types.ModuleType("program")
    module.__file__ = str(file)
    sys.modules["program"] = module
    exec(compile(file.read_text(), str(file), "exec"), vars(module))
    return module.main


def _draw_variable(random):
    place = random.choice(list(parts.PLACES))
    value = random.choice(parts.GROUP_VALUES if place == "group" else list(parts.VALUES))
    reads = random.choice(list(parts.READS))
    if random.random() < 0.3:
        return Variable(place, value, reads=reads, writer="validate")
    return Variable(place, value, random.choice(list(parts.WRITES)), reads)


def _create_part(variable, name):
    place = parts.PLACES[variable.place]
    value = parts.VALUES[variable.value]
    setup = f"{place.setup}\nVALUE = {value.first}"
    before = _put_below(parts.READS[variable.reads], f"shift += float({value.number})")
    change = _put_below(parts.WRITES[variable.writes], value.change)
    part = Part(setup, before, after=change)
    if variable.writer == "validate":
        part = Part(setup, before, after_validation=change)
    return Part(*(text.replace("VALUE", place.expression).replace("NAME", name) for text in part))


def _put_below(condition, code):
    if condition == "True" or not code:
        return code
    return f"if {condition}:\n{_indent([code], depth=1)}"


def _indent(pieces, depth):
    lines = "\n".join(textwrap.dedent(piece).strip() for piece in pieces if piece)
    return textwrap.indent(lines, "    " * depth)
