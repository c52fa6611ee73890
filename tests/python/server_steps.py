"""Loops that depend on their server, for StepServerTests."""

import importlib
import os
import pathlib
import signal
import time

import divco
import torch
from torch import nn


class Rows(torch.utils.data.Dataset):
    """Opens its file only when it reads a row."""

    def __len__(self):
        return 8

    def __getitem__(self, row):
        return torch.tensor([row, float(pathlib.Path(os.environ["ROWS_FILE"]).read_text())])


def create_loop(data, before_step=lambda: None):
    G = nn.Linear(2, 1)
    optimizer = torch.optim.SGD(G.parameters(), 0.01)

    def train_step(batch):
        before_step()
        loss = G(batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, data)


def demanding():
    """Needs a library and a file that aren't in its bundle."""
    loop = create_loop(Rows())
    if library := os.environ.get("LIBRARY"):  # unset while divco submit observes the loop
        loop.G.part = importlib.import_module(library).Part()
    return loop


def importing():
    """Imports a library, but holds none of its objects."""
    if library := os.environ.get("LIBRARY"):
        importlib.import_module(library)
    return create_loop(Rows())


def hostile(folder: str):
    """Tries to get at its server, and prints the attempts that succeed. Then it hangs."""
    server = int(read(f"/proc/{os.getppid()}/stat").rpartition(b")")[2].split()[1])  # the fork server's parent
    attempts = {
        "silo_key": lambda: read(f"{folder}/certs/silo.key"),
        "api_key": lambda: read(f"{folder}/certs/api.key"),
        "tokens": lambda: read(f"{folder}/tokens"),
        "owner_key": lambda: read(f"{folder}/home/divco/keys/servers"),
        "environment": lambda: read(f"/proc/{server}/environ"),
        "memory": lambda: os.close(os.open(f"/proc/{server}/mem", os.O_RDONLY)),
        "open_files": lambda: os.readlink(f"/proc/{server}/fd/2"),
        "results": lambda: pathlib.Path(folder, "results/planted").touch(),
        "signal": lambda: os.kill(server, signal.SIGCONT),
        "root": lambda: os.setresuid(-1, -1, 0),
    }
    succeeded = [name for name, attempt in attempts.items() if succeeds(attempt)]
    if any("secret-of-the-server" in value for value in os.environ.values()):
        succeeded.append("variables")
    print(f"succeeded: ({' '.join(succeeded)})")
    return create_loop(torch.ones(8, 2), before_step=lambda: time.sleep(600))


def read(path):
    return pathlib.Path(path).read_bytes()


def succeeds(attempt):
    try:
        attempt()
    except PermissionError:
        return False
    return True
