"""The start of a child. The server runs this file, and writes the address of its socket to the standard input."""

import faulthandler
import fcntl
import os
import pathlib
import select
import signal
import sys

OLDEST_TORCH = (2, 10)


def main() -> None:
    # Slurm and systemd signal all processes of a job. The server needs its children to save the last step.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP, signal.SIGUSR1, signal.SIGUSR2):
        signal.signal(number, signal.SIG_IGN)
    address, token = sys.stdin.readline().split()
    end_with_server()
    faulthandler.enable()
    os.dup2(sys.stderr.fileno(), sys.stdout.fileno())

    sys.path[0] = str(pathlib.Path(__file__).parents[2])
    from divco._child import channel

    connection = channel.connect(address, token)
    try:
        import torch

        if tuple(map(int, torch.__version__.split(".")[:2])) < OLDEST_TORCH:
            raise ImportError(f"it has PyTorch {torch.__version__}")
        from divco._child import worker
    except Exception as error:  # a broken PyTorch raises all kinds
        channel.refuse(
            connection,
            f"{sys.executable} can't be used: {error}; install PyTorch 2.10 or later there, "
            "or name another Python with DIVCO_PYTHON or divco serve --python",
        )
    else:
        channel.serve(connection, worker.Worker())


def end_with_server() -> None:
    """Makes the kernel kill this process and all that it starts when the server's end of the standard input closes.

    A thread couldn't do that while an extension holds the interpreter's lock.
    """
    if os.getpgrp() != os.getpid():
        os.setsid()
    lifeline = os.dup(sys.stdin.fileno())
    os.dup2(os.open(os.devnull, os.O_RDONLY), sys.stdin.fileno())
    fcntl.fcntl(lifeline, fcntl.F_SETOWN, -os.getpid())
    fcntl.fcntl(lifeline, fcntl.F_SETSIG, signal.SIGKILL)
    fcntl.fcntl(lifeline, fcntl.F_SETFL, os.O_ASYNC)
    if select.select([lifeline], [], [], 0)[0]:
        sys.exit("the server has ended")


if __name__ == "__main__":
    main()
