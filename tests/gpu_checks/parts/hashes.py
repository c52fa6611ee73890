"""The built-in tasks, and networks in C#, have one hash for one worker and for two, and after a kill."""

import functools
import pathlib
import shutil
from collections.abc import Callable

from gpu_checks import images, sweeps
from gpu_checks.row import Json, Row, Skip
from gpu_checks.settings import REPOSITORY
from gpu_checks.workspace import Workspace

ASSEMBLY = "DivCo.TestNetworks.dll"

PAPER = {"negatives": 10, "tau": 1, "contrast_every": 1, "feature_norm": False}
"""The contrastive loss of examples/paper."""

INIT = {"optimizer": {"ema_decay": 0.999}, "augment": True}
"""With these, `divco init` trains a folder of few images."""


def create_classes(workspace: Workspace, side: int) -> Json:
    """Draws a folder of classes, and returns the fields of a trial that trains on it."""
    images.write_classes(workspace.folder / "images", workspace.pick(256, 16), side)
    return {"task": "class_conditional", "dataset": {"name": "image-folder", "path": "images"}}


def create_pairs(workspace: Workspace, task: str, side: int) -> Json:
    """Draws a folder of pairs, and returns the fields of a trial that trains on it."""
    images.write_pairs(workspace.folder / "images", workspace.pick(32, 12), side)
    patterns = {"input": "sketches/*", "target": "photos/*"}
    return {"task": task, "dataset": {"name": "image-folder", "path": "images", "flip": True, **patterns}}


def describe_paper_classes(workspace: Workspace) -> Json:
    return {
        **create_classes(workspace, 32),
        **PAPER,
        "model": {"architecture": "dcgan", "width": workspace.pick(128, 2), "norm": "batch"},
        "batch_size": workspace.pick(32, 4),
        "shards": {"data": 2},
    }


def describe_paper_pairs(workspace: Workspace) -> Json:
    side = workspace.pick(256, 32)
    return {
        **create_pairs(workspace, "paired", side),
        **PAPER,
        "model": {"architecture": "bicycle_gan", "image_size": side, "width": workspace.pick(64, 2)},
        "batch_size": 1,
        "shards": {"data": 1, "negatives": 2},
    }


def describe_paper_domains(workspace: Workspace) -> Json:
    side = workspace.pick(216, 32)
    return {
        **create_pairs(workspace, "unpaired", side),
        **PAPER,
        "model": {"image_size": side, "width": workspace.pick(64, 2)},
        "encoder": "attribute",
        "adversarial": "bce",
        "batch_size": 1,
        "shards": {"data": 1, "negatives": 2},
    }


def describe_default_classes(workspace: Workspace) -> Json:
    side = workspace.pick(64, 32)
    return {
        **create_classes(workspace, side),
        **INIT,
        "model": {"architecture": "projection", "image_size": side, "width": workspace.pick(32, 2)},
        "diversity_loss": "none",
        "extra_code": False,
        "r1": 0.08,  # init sets this instead of augment if there are many images
        "batch_size": workspace.pick(32, 4),
        "shards": {"data": 2},
    }


def describe_default_pairs(workspace: Workspace) -> Json:
    side = workspace.pick(128, 32)
    return {
        **create_pairs(workspace, "paired", side),
        **INIT,
        "model": {"architecture": "modulated_unet", "image_size": side, "width": workspace.pick(32, 2)},
        "negatives": 4,
        "extra_code": False,
        "adversarial": "hinge",
        "batch_size": 4,
        "shards": {"data": 2, "negatives": 2},
    }


def describe_default_domains(workspace: Workspace) -> Json:
    side = workspace.pick(64, 32)
    return {
        **create_pairs(workspace, "unpaired", side),
        **INIT,
        "model": {"image_size": side, "width": workspace.pick(16, 2)},
        "negatives": 4,
        "batch_size": 2,
        "shards": {"data": 2},
    }


def describe_own_classes(workspace: Workspace) -> Json:
    return {
        "dataset": {"name": "modes"},
        "model": {"generator": "Painter", "discriminator": "Judge", "latent_dim": 8},
        "arguments": {"width": workspace.pick(32, 4)},
        "contrast_every": 1,
        "batch_size": workspace.pick(32, 4),
        "shards": {"data": 2},
    }


def describe_own_pairs(workspace: Workspace) -> Json:
    return {
        "task": "paired",
        "dataset": {"name": "fills"},
        "model": {"generator": "Skips", "discriminator": "Patches"},
        "arguments": {"width": workspace.pick(32, 4), "generator.dropout": 0.1},
        "contrast_every": 1,
        "batch_size": workspace.pick(8, 2),
        "shards": {"data": 2},
    }


def compare_workers(workspace: Workspace, trial: Json, **variables: str) -> str:
    """Compares one worker, two in two servers, a kill, a resume on more workers, and two workers in one server."""
    trial = trial | {"steps": workspace.pick(8, 3)}
    file = sweeps.write_sweep(workspace, "servers", trial)
    hashes = sweeps.verify(workspace, file, "--workers", "1,2", "--processes", 2, "--kill", **variables)

    first, second, *_ = 2 * workspace.machine.list_alike()
    file = sweeps.write_sweep(workspace, "together", trial, resources={"workers": 2})
    together = sweeps.require_success(sweeps.train(workspace, file, f"cuda:{first},{second}", **variables))
    hashes["2-in-one-server"] = together["checkpoint"]["state_sha256"]
    return sweeps.require_one_hash(hashes)


def check_task(describe: Callable[[Workspace], Json], precision: str, workspace: Workspace) -> str:
    if precision == "bf16" and float(workspace.machine.gpu["compute_capability"]) < 8:
        raise Skip("this GPU has no bf16")
    return compare_workers(workspace, describe(workspace) | {"precision": precision})


def check_networks(describe: Callable[[Workspace], Json], workspace: Workspace) -> str:
    folder = workspace.folder / "networks"
    folder.mkdir()
    shutil.copy(find_assembly(workspace), folder)
    return compare_workers(workspace, describe(workspace), DIVCO_NETWORKS=str(folder))


def find_assembly(workspace: Workspace) -> pathlib.Path:
    beside_program = workspace.settings.divco.parent.glob(ASSEMBLY)
    built = REPOSITORY.glob(f"tests/DivCo.TestNetworks/bin/Release/**/{ASSEMBLY}")
    found = [*beside_program, *built]
    if not found:
        raise Skip(f"{ASSEMBLY} is missing; build tests/DivCo.TestNetworks, or put it beside the program")
    return found[0]


ROWS = [
    Row("hashes/domains-paper", functools.partial(check_task, describe_paper_domains, "tf32")),
    Row("hashes/pairs-paper", functools.partial(check_task, describe_paper_pairs, "tf32")),
    Row("hashes/classes-paper", functools.partial(check_task, describe_paper_classes, "tf32"), is_short=True),
    Row("hashes/domains-default", functools.partial(check_task, describe_default_domains, "tf32")),
    Row("hashes/pairs-default", functools.partial(check_task, describe_default_pairs, "tf32")),
    Row("hashes/classes-default", functools.partial(check_task, describe_default_classes, "tf32")),
    Row("hashes/domains-bf16", functools.partial(check_task, describe_default_domains, "bf16")),
    Row("hashes/pairs-bf16", functools.partial(check_task, describe_default_pairs, "bf16")),
    Row("hashes/classes-bf16", functools.partial(check_task, describe_paper_classes, "bf16")),
    Row("networks/classes", functools.partial(check_networks, describe_own_classes)),
    Row("networks/pairs", functools.partial(check_networks, describe_own_pairs)),
]
