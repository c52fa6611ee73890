"""Runs the program divco, which does all the work, and turns its answers into values and exceptions."""
import dataclasses
import json
import os
import pathlib
import queue
import re
import signal
import subprocess
import sys
import threading
from collections.abc import Callable
from typing import IO, Any, NoReturn, cast

Json = dict[str, Any]
AnyPath = str | os.PathLike[str]

_EXCEPTIONS: dict[int, type[Exception]] = {2: ValueError, 3: LookupError, 5: ConnectionError}       # by exit code
_ERROR = re.compile(r"divco: |.*:\d+:\d+: error: ")
_PLACE = re.compile(r"^.*\.json:\d+:\d+: (error: )?")      # users never see the sweep files that this package writes


@dataclasses.dataclass
class Answer:
    """The outcome of a command. `result` is its last line of JSON."""

    code: int = 0
    result: Json = dataclasses.field(default_factory=dict)
    errors: list[str] = dataclasses.field(default_factory=list)

    def fail(self, *details: str) -> NoReturn:
        """Raises the program's messages as the exception that fits its exit code."""
        messages = [*self.result.get("error", {}).get("messages", self.errors), *details]
        text = "\n".join(_PLACE.sub("", message.removeprefix("divco: ")) for message in messages)
        raise _EXCEPTIONS.get(self.code, RuntimeError)(text or f"divco ended with exit code {self.code}")


def main() -> NoReturn:
    """Replaces this process with the program: the one in the wheel, or else the one that was built in the repository."""
    package = pathlib.Path(__file__).resolve().parent
    folders = [package / "program", package / "../../../artifacts/divco"]
    folder = next((folder.resolve() for folder in folders if (folder / "divco").exists()), None)
    if folder is None:
        sys.exit(f"divco: {package} has no program; install the wheel, or run dotnet build src/DivCo.Cli -c Release")

    # The program uses the PyTorch of the first python3 on the path. In its hints, it calls itself divco if its folder is on the path.
    os.environ["PATH"] = os.pathsep.join([str(folder), os.path.dirname(sys.executable), os.environ.get("PATH", os.defpath)])
    os.execv(folder / "divco", ["divco", *sys.argv[1:]])


def to_options(**options: object) -> list[str]:
    """Returns the words for a command line. True is a flag, a list repeats the option, and None and False leave it out."""
    words = []
    for name, value in options.items():
        for one in value if isinstance(value, (list, tuple)) else [value]:
            if one is not None and one is not False:
                words += [f"--{name.replace('_', '-')}", *([] if one is True else [str(one)])]
    return words


def write_remark(line: str) -> None:
    print(_PLACE.sub("", line), file=sys.stderr, flush=True)


def call(*arguments: AnyPath, on_result: Callable[[Json], object] = lambda _: None) -> Json:
    """Runs a command, and returns its result. Raises its errors."""
    answer = execute(*arguments, on_result=on_result)
    if answer.code:
        answer.fail()
    return answer.result


def execute(*arguments: AnyPath, on_result: Callable[[Json], object] = lambda _: None, on_remark: Callable[[str], object] = write_remark) -> Answer:
    """Runs a command, and passes each line of JSON to `on_result` and each message, except errors, to `on_remark`.

    After KeyboardInterrupt, waits until the program has saved its work, and raises it again. A second one ends the program at once.
    """
    # In its own session, the program gets no Ctrl-C. With ours it would have two signals, and would quit without saving.
    process = subprocess.Popen(
        [sys.executable, "-I", "-S", __file__, *arguments, "--output", "json"],
        stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.PIPE, encoding="utf-8", errors="replace", start_new_session=True)
    answer, streams = Answer(), {process.stdout, process.stderr}
    lines: queue.SimpleQueue[tuple[IO[str], str | None]] = queue.SimpleQueue()

    def read(stream: IO[str]) -> None:
        with stream:
            for line in stream:
                lines.put((stream, line.rstrip("\n")))
        lines.put((stream, None))

    def follow() -> None:
        while streams:
            stream, line = lines.get()
            if line is None:
                streams.remove(stream)
            elif stream is process.stdout and line.startswith("{"):
                answer.result = json.loads(line)
                on_result(answer.result)
            elif answer.errors or _ERROR.match(line):
                answer.errors.append(line)
            else:
                on_remark(line)
        answer.code = process.wait()

    for stream in streams:
        threading.Thread(target=read, args=[stream], daemon=True).start()
    try:
        follow()
    except BaseException:
        process.terminate()
        try:
            follow()
        finally:
            process.terminate()
            process.wait()
        raise
    finally:
        cast(IO[str], process.stdin).close()
    if not answer.code:
        for line in answer.errors:
            on_remark(line)
    return answer


def _stop_with_caller() -> None:
    """Starts a process that stops this one when the caller's pipe closes. So trials save and stop if a notebook's kernel is restarted.

    PR_SET_PDEATHSIG wouldn't do: it sends a signal for each thread of the caller, and the second one ends the program without saving.
    """
    program = os.getpid()
    if os.fork() == 0:
        os.closerange(1, 3)     # the caller reads until the output ends
        os.read(0, 1)
        if os.getppid() == program:
            os.kill(program, signal.SIGTERM)
        os._exit(0)


if __name__ == "__main__":
    _stop_with_caller()
    main()
