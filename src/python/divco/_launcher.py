"""Becomes the program, which then stops when its caller ends: _launcher.py PROGRAM ARGUMENTS.

Each call of `_program.execute` waits for the start of this script, so it imports as little as possible.
"""

import os
import signal
import sys


def stop_with_caller() -> None:
    """Starts a process that stops this one when the caller's pipe closes.

    So trials save and stop if a notebook's kernel is restarted.

    PR_SET_PDEATHSIG wouldn't do: it sends a signal for each thread of the caller, and the second one ends the program
    without saving.
    """
    program = os.getpid()
    if os.fork() == 0:
        os.closerange(1, 3)  # the caller reads until the output ends
        os.read(0, 1)
        if os.getppid() == program:
            os.kill(program, signal.SIGTERM)
        os._exit(0)


if __name__ == "__main__":
    stop_with_caller()
    os.execv(sys.argv[1], ["divco", *sys.argv[2:]])
