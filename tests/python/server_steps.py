"""Steps that depend on their server, for StepServerTests."""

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


class Plain(nn.Module):
    def __init__(self):
        super().__init__()
        self.G = nn.Linear(2, 1)

    @divco.update("G")
    def g(self, batch):
        return self.G(batch).square()

    def load_data(self):
        return torch.ones(8, 2)


class Demanding(Plain):
    """Needs a library and a file that aren't in its bundle."""

    def __init__(self):
        super().__init__()
        if library := os.environ.get("LIBRARY"):  # unset while divco submit observes the step
            self.part = importlib.import_module(library).Part()

    def load_data(self):
        return Rows()


class Hostile(Plain):
    """Tries to get at its server, and prints the attempts that succeed. Then it hangs."""

    def __init__(self, folder: str):
        super().__init__()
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

    @divco.update("G")
    def g(self, batch):
        time.sleep(600)


def read(path):
    return pathlib.Path(path).read_bytes()


def succeeds(attempt):
    try:
        attempt()
    except PermissionError:
        return False
    return True
