"""A user's script, with the call of each sweep. An archive has its own copy, which later builds run again.

It reads a JSON list of calls, each with the `kind` of its sweep and further keywords for divco.run.
It writes the id or the error of each call to answers.json.
"""

import argparse
import json
import pathlib
import sys
from typing import Any

import divco
import loops
import torch
from torch import Tensor, nn
from torch.nn.functional import mse_loss
from torch.utils.data import DataLoader

SHORT = {"steps": 10, "checkpoint": {"every": 4}}
VAL_LOSS = {"val_loss": "minimize"}


def with_namespace(args: argparse.Namespace) -> divco.Loop:
    return loops.plain(args.lr)


def with_command_line() -> divco.Loop:
    parser = argparse.ArgumentParser()
    parser.add_argument("--lr", type=float, required=True)
    return loops.plain(parser.parse_args().lr)


def noisy(lr: float = 0.01) -> divco.Loop:
    """The README's loop, and the only one that shuffles and draws noise."""
    waves = [torch.linspace(0, 6, 8).add(shift).sin() for shift in range(24)]
    model = nn.Sequential(nn.Linear(8, 16), nn.SiLU(), nn.Linear(16, 8))
    optimizer = torch.optim.Adam(model.parameters(), lr)

    def train_step(clean: Tensor) -> Tensor:
        loss = mse_loss(model(clean + 0.3 * torch.randn_like(clean)), clean)
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, DataLoader(waves, batch_size=4, shuffle=True))


def describe_lightning() -> dict[str, Any]:
    from regressor import Regressor

    loader = DataLoader(loops.create_examples(), batch_size=4)
    data = divco.Data(loader, validation=loader)
    return {"module": Regressor, "data": data, "trainer": {"gradient_clip_val": 1.0}, "goal": VAL_LOSS}


def describe_file(task: str, folder: str, **trial: Any) -> dict[str, Any]:
    """Unlike a call with a folder, a sweep file gets the defaults of the fields, and no suggestions."""
    images = {"name": "image-folder", "path": str(pathlib.Path(folder).resolve())}
    return {"spec": {"name": folder, "trial": {"task": task, "dataset": images, "negatives": 2, **trial}}}


def describe_networks(generator: str) -> dict[str, Any]:
    """The classes are in networks/Networks.cs, and DIVCO_NETWORKS names their build."""
    model = {"generator": generator, "discriminator": "Critic", "image_size": 16, "latent_dim": 4, "feature_dim": 4}
    return describe_file("class_conditional", "split", batch_size=4, model=model)


KINDS = {
    "classes": lambda: describe_file(
        "class_conditional", "classes", batch_size=8, model={"width": 2, "latent_dim": 4, "feature_dim": 4}
    ),
    "domains": lambda: describe_file("unpaired", "domains", batch_size=2, model={"width": 2, "image_size": 16}),
    "pairs": lambda: {
        "data": "pairs",
        "task": "paired",
        "dataset": {"input": "edges/*", "target": "photos/*"},
        "model": {"width": 2},
        "batch_size": 2,
    },
    "photos": lambda: {"data": "classes", "task": "class_conditional", "model": {"width": 2}, "batch_size": 8},
    "test-folder": lambda: {
        "data": "split",
        "task": "class_conditional",
        "model": {"width": 2, "latent_dim": 4},
        "batch_size": 4,
    },
    "networks": lambda: describe_networks("Painter"),
    "flawed-networks": lambda: describe_networks("FlawedPainter"),
    "namespace": lambda: {"module": with_namespace, "arguments": argparse.Namespace(lr=0.02)},
    "command-line": lambda: {"module": with_command_line, "arguments": ["--lr", "0.03"]},
    "lightning": describe_lightning,
    "noisy": lambda: {"module": noisy},
    "validating": lambda: {"module": "loops.py:validating", "goal": VAL_LOSS},
    "shards": lambda: {"module": "loops.py:plain", "shards": {"data": 2}},
    "scheduled": lambda: {"module": "loops.py:scheduled", "shards": {"data": 2}},
    "files": lambda: {"module": "writer.py:main", "goal": VAL_LOSS},
    "stream": lambda: {"module": "loops.py:stream"},
    "no-goal": lambda: {"module": "loops.py:plain", "parameters": {"lr": [0.01, 0.03]}},
    "search": lambda: {
        "module": "loops.py:validating",
        "arguments": {"pause": 0.4},
        "parameters": {"lr": [0.02, 0.006, 0.001, 0.0001]},
        "goal": VAL_LOSS,
        "early_terminate": {"type": "asha", "min_steps": 4, "eta": 2, "patience": 2},
        "confirm": True,
    },
}


def call(kind: str, **keywords: Any) -> dict[str, str]:
    try:
        return {"id": divco.run(**SHORT | KINDS[kind]() | keywords).id}
    except (divco.InputError, RuntimeError) as error:
        return {"error": str(error)}


if __name__ == "__main__":
    answers = [call(**keywords) for keywords in json.load(sys.stdin)]
    pathlib.Path("answers.json").write_text(json.dumps(answers))
