"""The start of the fork server, and so of every child. The program runs this file: see ForkServer.cs.

With the number of a socket as its argument, this process is itself a child.
"""

import contextlib
import faulthandler
import fcntl
import functools
import gc
import importlib
import os
import pathlib
import select
import signal
import site
import sys
import traceback
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from divco._child.worker import Worker

OLDEST_TORCH = (2, 10)


def main() -> None:
    sys.path[0] = str(pathlib.Path(__file__).parents[2])
    from divco._child.process import signals

    signals.ignore_here()
    faulthandler.enable()
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())

    socket = int(sys.argv.pop()) if len(sys.argv) > 1 else run_fork_server()
    run_child(socket)


def run_fork_server() -> int:
    """Imports PyTorch, and forks children. Returns only in those, with the socket to their server."""
    from divco._child.process import signals
    from divco._child.process.fork_server import ForkServer

    server = ForkServer(*sys.stdin.readline().split())
    lifeline = end_with_owner()
    name_process("divco-forks")
    has_imported = import_ahead()
    packages = stamp_packages()

    with signals.passing_on():
        socket = server.serve()
    os.close(lifeline)

    # CUDA doesn't survive a fork, and the imported modules may not fit those that were installed since.
    if not has_imported or sys.modules["torch"].cuda._is_in_bad_fork() or stamp_packages() != packages:
        os.set_inheritable(socket, True)
        with signals.passing_on():
            os.execv(sys.executable, [sys.executable, "-u", __file__, str(socket)])
    importlib.invalidate_caches()
    return socket


def run_child(socket: int) -> None:
    from divco._child.process import breakpoints, channel, interruption, slow_reads

    end_with_owner()
    name_process("divco-child")
    interruption.listen()
    breakpoints.install()
    slow_reads.start()
    connection = channel.adopt(socket)
    try:
        create_worker = import_worker()
    except Exception as error:  # a broken PyTorch raises all kinds
        channel.refuse(
            connection,
            f"{sys.executable} can't be used: {error}; install PyTorch 2.10 or later there, "
            "or name another Python with DIVCO_PYTHON or divco serve --python",
        )
    else:
        from divco._core import progress
        from divco._core.placement import keep_visible_gpus, take_gpu

        take_gpu(int(os.environ.pop("DIVCO_OWN_GPU", "0")))
        progress.listen(functools.partial(channel.report_progress, connection))
        worker = create_worker(functools.partial(channel.announce, connection))
        with keep_visible_gpus(report_ignored_gpus), contextlib.suppress(ConnectionError):
            channel.serve(connection, worker, worker.explain)
        try:
            worker.end()
        except Exception:
            traceback.print_exc()
        os._exit(0)  # taking PyTorch apart is slow and noisy


@functools.cache
def report_ignored_gpus(value: str) -> None:
    print(f"ignoring CUDA_VISIBLE_DEVICES={value}: a worker keeps its device; choose GPUs with --devices")


def import_worker() -> "type[Worker]":
    import torch

    if tuple(map(int, torch.__version__.split(".")[:2])) < OLDEST_TORCH:
        raise ImportError(f"it has PyTorch {torch.__version__}")
    from divco._child.worker import Worker
    from divco._core import openmp

    openmp.unregister()
    return Worker


def import_ahead() -> bool:
    """Prepares what all children need. Returns False if that fails; each child then tries it, and reports the error."""
    gc.disable()  # imports leave little garbage, and searching for it takes a fifth of their time
    try:
        import_worker()
        from divco._child.training import distributions

        distributions.prepare_forks()
    except Exception:
        return False
    finally:
        gc.freeze()  # a child's collector would touch all these objects, and so copy their memory
        gc.enable()
    return True


def stamp_packages() -> list[int]:
    """Returns numbers that change when somebody installs or removes a package."""
    folders = [*site.getsitepackages(), site.getusersitepackages()]
    return [os.stat(folder).st_mtime_ns for folder in folders if os.path.isdir(folder)]


def name_process(name: str) -> None:
    """Sets the name that top shows, because all these processes have the same command line."""
    with contextlib.suppress(OSError):
        pathlib.Path("/proc/self/comm").write_text(name)


def end_with_owner() -> int:
    """Makes the kernel kill this process and its group when the other end of the standard input closes.

    A thread couldn't do that while an extension holds the interpreter's lock. Returns the new number of that input.
    """
    if os.getpgrp() != os.getpid():
        os.setsid()
    lifeline = os.dup(sys.stdin.fileno())
    with open(os.devnull) as nothing:
        os.dup2(nothing.fileno(), sys.stdin.fileno())
    fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
    fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
    fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    if select.select([lifeline], [], [], 0)[0]:
        sys.exit("the server has ended")
    return lifeline


def stand_in_for_script() -> None:
    """A pool's spawned worker imports this file, and expects the definitions of the user's script in it."""
    from divco._bundle import bundle, script_names

    if path := os.environ.get(script_names.BUNDLE_VARIABLE):
        with open(path, "rb") as file:
            globals().update(bundle.load(file).load_definitions())


if __name__ == "__main__":
    main()
elif __name__ == "__mp_main__":
    stand_in_for_script()
