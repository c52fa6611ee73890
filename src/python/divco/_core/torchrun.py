"""The environment variables that torchrun gives its processes on one machine."""

import ast
import contextlib
import importlib
import os
import sys
from collections.abc import Iterator
from typing import Any
from unittest import mock

from torch import distributed


def list_variables(rank: int, ranks: int) -> dict[str, str]:
    """Returns the same values wherever the ranks run, and however often they have started."""
    variables = dict.fromkeys(("RANK", "LOCAL_RANK", "ROLE_RANK"), str(rank))
    variables |= dict.fromkeys(("WORLD_SIZE", "LOCAL_WORLD_SIZE", "ROLE_WORLD_SIZE"), str(ranks))
    return variables | {
        "GROUP_RANK": "0",
        "GROUP_WORLD_SIZE": "1",
        "ROLE_NAME": "default",
        "MASTER_ADDR": "127.0.0.1",
        "MASTER_PORT": "0",  # nothing listens
        "TORCHELASTIC_ERROR_FILE": "",
        "TORCHELASTIC_MAX_RESTARTS": "0",
        "TORCHELASTIC_RESTART_COUNT": "0",
        "TORCHELASTIC_RUN_ID": "none",
        "TORCHELASTIC_SIGNALS_TO_HANDLE": "SIGTERM,SIGINT,SIGHUP,SIGQUIT",
        "TORCHELASTIC_USE_AGENT_STORE": "False",
    }


NAMES = frozenset(list_variables(rank=0, ranks=1))


def find_top_level_read(source: bytes) -> int | None:
    """Returns the first line outside all functions that assigns a value from a rank or from the number of ranks.

    It leaves out a variable that nothing reads.
    """
    try:
        waiting: list[ast.AST] = [ast.parse(source)]
    except SyntaxError:  # a notebook's cell may have magics
        return None
    read = {node.id for node in ast.walk(waiting[0]) if isinstance(node, ast.Name) and isinstance(node.ctx, ast.Load)}
    for node in waiting:
        if isinstance(node, (ast.Assign, ast.AnnAssign)) and node.value:
            texts = [part.value for part in ast.walk(node.value) if isinstance(part, ast.Constant)]
            targets = node.targets if isinstance(node, ast.Assign) else [node.target]
            is_read = any(not isinstance(target, ast.Name) or target.id in read for target in targets)
            if is_read and any(text in NAMES and str(text).endswith(("RANK", "SIZE")) for text in texts):
                return node.lineno
        elif not isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            waiting += ast.iter_child_nodes(node)
    return None


@contextlib.contextmanager
def setting_variables(rank: int, ranks: int) -> Iterator[None]:
    """Afterwards, restores only these variables. The user's code may have set others."""
    before = {name: os.environ[name] for name in NAMES if name in os.environ}
    os.environ.update(list_variables(rank, ranks))
    try:
        yield
    finally:
        for name in NAMES:
            os.environ.pop(name, None)
        os.environ.update(before)


@contextlib.contextmanager
def being_only_rank() -> Iterator[None]:
    """Lets a file for torchrun be imported outside a trial. Its group opens no port, and ends with the block."""
    original = distributed.init_process_group
    had_group = distributed.is_initialized()

    def create_group(*arguments: Any, **keywords: Any) -> None:
        if distributed.init_process_group is original:  # somebody has imported this function by name
            original(*arguments, **keywords)
        elif not distributed.is_initialized():
            importlib.import_module("torch.testing._internal.distributed.fake_pg")
            with mock.patch.object(sys, "excepthook", sys.excepthook):  # PyTorch would add the rank to all tracebacks
                original("fake", store=distributed.HashStore(), rank=0, world_size=1)

    with setting_variables(rank=0, ranks=1), mock.patch.object(distributed, "init_process_group", create_group):
        try:
            yield
        finally:
            if distributed.is_initialized() and not had_group:
                distributed.destroy_process_group()
