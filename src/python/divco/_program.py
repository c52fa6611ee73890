"""Runs the program divco, which does all the work, and turns its answers into values and exceptions."""

import contextlib
import ctypes
import dataclasses
import functools
import json
import os
import pathlib
import queue
import re
import subprocess
import sys
import threading
from collections.abc import Callable, Iterator, Sequence
from types import TracebackType
from typing import IO, Any, NoReturn, cast

Json = dict[str, Any]
AnyPath = str | os.PathLike[str]

_LAUNCHER = os.path.join(os.path.dirname(__file__), "_launcher.py")
_INVALID_INPUT = 2
_EXCEPTIONS: dict[int, type[Exception]] = {3: LookupError, 5: ConnectionError}  # by exit code


@dataclasses.dataclass(frozen=True)
class Message:
    """Something that the program tells its user.

    Attributes:
        kind: One of error, warning, notice and progress.
        message: The text, without the field and its place.
        field: The field that the message is about, such as "trial.steps", or None.
        file: The sweep file that the field comes from, or None.
        line: The field's line in that file, counted from 1, or None.
        column: The field's column in that line, counted from 1, or None.
    """

    kind: str
    message: str
    field: str | None = None
    file: str | None = None
    line: int | None = None
    column: int | None = None

    def __str__(self) -> str:
        place = self.file and f"{self.file}:{self.line}:{self.column}"
        severity = "warning" if self.kind == "warning" else None
        field = self.field if self.file or not self.field else _name_keyword(self.field)
        text = self.message if self.file else _name_keywords_in(self.message)
        return ": ".join(part for part in (place, severity, field, text) if part)


def _name_keywords_in(text: str) -> str:
    """Returns the program's advice with the keywords of `divco.run` instead of its fields and options."""
    text = re.sub(r"(^|\buse |\bor with |\bnot using )--devices (\w+(?::\w+(?:,\d+)*)?)", r'\1devices="\2"', text)
    text = text.replace("GPUs with --devices", "GPUs with devices=")
    text = re.sub(r"\btrial\.shards\.data: (\d+)", r'shards={"data": \1}', text)
    text = re.sub(r"\btrial\.(batch_size|epochs|steps|threads): (\d+)", r"\1=\2", text)
    return re.sub(r"\btrial\.(?=(batch_size|epochs|steps|threads|shards\.data)\b)", "", text)


def _name_keyword(field: str) -> str:
    """Returns a field of a sweep file as a call of `divco.run` has it."""
    if field == "limits.max_trials":
        return "trials"
    if field.startswith("parameters.arguments."):
        return field.replace("arguments.", "", 1)
    return field.removeprefix("trial.").removeprefix("metadata.")


class InputError(ValueError):
    """Settings, images or networks that the program refuses. `errors` has a `Message` for each problem."""

    def __init__(self, text: str, errors: Sequence[Message] = ()):
        super().__init__(text)
        self.errors = tuple(errors)


@dataclasses.dataclass
class Answer:
    """The outcome of a command. `result` is the last line of its output."""

    code: int = 0
    result: Json = dataclasses.field(default_factory=dict)
    errors: list[Message] = dataclasses.field(default_factory=list)

    def fail(self, *details: str) -> NoReturn:
        """Raises the program's errors as the exception that fits its exit code."""
        text = "\n".join([*map(str, self.errors), *details]) or f"divco ended with exit code {self.code}"
        if self.code == _INVALID_INPUT:
            raise InputError(text, self.errors)
        raise _EXCEPTIONS.get(self.code, RuntimeError)(text)


def find_program() -> pathlib.Path:
    """Returns the program: the one in the wheel, the one whose children run this copy of the package, the one that
    was built in the repository, or else the first one on the PATH.

    Raises FileNotFoundError if there is none.
    """
    package = pathlib.Path(__file__).resolve().parent
    nearby = [package / "program", package / "../..", package / "../../../artifacts/divco"]
    for folder in [*nearby, *map(pathlib.Path, os.get_exec_path())]:
        program = folder / "divco"
        if os.access(program, os.R_OK | os.X_OK) and program.is_file() and not _is_entry_point(program):
            return program.resolve()
    raise FileNotFoundError(
        f"{package} has no program divco, and the PATH has none either; "
        "install the wheel, add the folder of a release to the PATH, or run dotnet build src/DivCo.Cli -c Release"
    )


def _is_entry_point(file: pathlib.Path) -> bool:
    """Returns True for the script that pip writes for `main`. Starting it would be an endless loop."""
    with file.open("rb") as stream:
        return b"divco._program" in stream.read(4096)


def main() -> NoReturn:
    """Replaces this process with the program."""
    try:
        program = find_program()
    except FileNotFoundError as error:
        sys.exit(f"divco: {error}")
    os.execve(program, ["divco", *sys.argv[1:]], _create_environment(program))


def _create_environment(program: pathlib.Path) -> dict[str, str]:
    # The program uses the PyTorch of the first python3 on the path.
    # In its hints, it calls itself divco if its folder is on the path.
    folders = [os.path.dirname(sys.executable), *os.get_exec_path()]
    if not (program.parent / "python3").exists():
        folders.insert(0, str(program.parent))
    python = os.environ.get("DIVCO_PYTHON") or sys.executable
    return os.environ | {"PATH": os.pathsep.join(folders), "DIVCO_PYTHON": python}


def has_arguments() -> bool:
    """Returns True if the user's script has arguments. Those of a notebook's kernel aren't the user's."""
    return len(sys.argv) > 1 and "ipykernel" not in sys.modules


def to_options(**options: object) -> list[str]:
    """Returns the words for a command line.

    True is a flag, a list repeats the option, and None and False leave it out.
    """
    words = []
    for name, value in options.items():
        for one in value if isinstance(value, (list, tuple)) else [value]:
            if one is not None and one is not False:
                words += [f"--{name.replace('_', '-')}", *([] if one is True else [str(one)])]
    return words


def write_notice(notice: str | Message) -> None:
    """A notebook shows standard error in red, so there only warnings go to it."""
    is_plain = isinstance(notice, Message) and notice.kind != "warning" and is_notebook()
    print(notice, file=sys.stdout if is_plain else sys.stderr, flush=True)


def is_notebook() -> bool:
    return "IPython" in sys.modules and hasattr(sys.modules["IPython"].get_ipython(), "kernel")


def call(
    *arguments: AnyPath,
    on_result: Callable[[Json], object] = lambda _: None,
    meanwhile: Callable[[], object] = lambda: None,
    switches: str = "",
    weights: str = "",
) -> Json:
    """Runs a command, and returns its result. Raises its errors."""
    answer = execute(*arguments, on_result=on_result, meanwhile=meanwhile, switches=switches, weights=weights)
    if answer.code:
        answer.fail()
    return answer.result


def execute(
    *arguments: AnyPath,
    on_result: Callable[[Json], object] = lambda _: None,
    on_notice: Callable[[Message], object] = write_notice,
    meanwhile: Callable[[], object] = lambda: None,
    switches: str = "",
    callback: str = "",
    screen: str = "",
    weights: str = "",
) -> Answer:
    """Runs a command, and passes each line of JSON to `on_result` and each message, except errors, to `on_notice`.

    Calls `meanwhile` once the program has started, so that slow work of this process runs beside it.
    After KeyboardInterrupt, waits until the program has saved its work, and raises it again.
    A second one ends the program at once. A step that the program packs gets the `switches`.
    With the name of a `callback`, a command that follows a sweep also prints the reports for it.
    With the description of a `screen`, its messages include the live table and an address that logs in.
    With the hash of some `weights`, a command that uses a trial's checkpoint fails unless those are the trial's last.
    """
    program = find_program()
    command = [program, *arguments, "--output", "json", "--message-format", "json"]
    caller = {
        "DIVCO_CALLER_HAS_ARGUMENTS": str(int(has_arguments())),
        "DIVCO_CALLER_SWITCHES": switches,
        "DIVCO_CALLER_CALLBACK": callback,
        "DIVCO_CALLER_SCREEN": screen,
        "DIVCO_CALLER_WEIGHTS": weights,
    }

    # In its own session, the program gets no Ctrl-C.
    # With ours it would have two signals, and would quit without saving.
    with _on_all_cores():
        process = subprocess.Popen(
            [sys.executable, "-I", "-S", _LAUNCHER, *command],
            env=_create_environment(program) | caller,
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            encoding="utf-8",
            errors="replace",
            start_new_session=True,
        )
    answer = Answer()
    streams = {process.stdout, process.stderr}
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
            elif (message := _read_message(line)).kind == "error":
                answer.errors.append(message)
            else:
                on_notice(message)
        answer.code = process.wait()

    for stream in streams:
        threading.Thread(target=read, args=[stream], daemon=True).start()
    try:
        meanwhile()
        follow()
    except BaseException as reason:
        if isinstance(reason, KeyboardInterrupt):
            _hide_our_frames(reason)
        process.terminate()
        try:
            follow()
        finally:
            process.terminate()
            process.wait()
            for error in answer.errors:  # such as a checkpoint that couldn't be saved
                write_notice(error)
        raise
    finally:
        cast(IO[str], process.stdin).close()
    if not answer.code:
        for error in answer.errors:
            on_notice(error)
    return answer


@contextlib.contextmanager
def _on_all_cores() -> Iterator[None]:
    """Lets this thread run on all of OpenMP's places. With OMP_PROC_BIND it has only one, which a child inherits."""
    openmp = ctypes.CDLL(None)
    bound = os.sched_getaffinity(0)
    cores = set(bound)
    if hasattr(openmp, "omp_get_num_places") and openmp.omp_get_proc_bind():
        for place in range(openmp.omp_get_num_places()):
            numbers = (ctypes.c_int * openmp.omp_get_place_num_procs(place))()
            openmp.omp_get_place_proc_ids(place, numbers)
            cores.update(numbers)
    os.sched_setaffinity(0, cores)
    try:
        yield
    finally:
        os.sched_setaffinity(0, bound)


def _hide_our_frames(interrupt: KeyboardInterrupt) -> None:
    """Makes the traceback of Ctrl-C end at the user's call, in a script and in a notebook."""
    vars(interrupt)["_render_traceback_"] = lambda: ["KeyboardInterrupt"]  # IPython asks for this
    _install_excepthook()


@functools.cache
def _install_excepthook() -> None:
    show = sys.excepthook
    package = os.path.dirname(__file__) + os.sep

    def show_without_our_frames(kind: type[BaseException], error: BaseException, first: TracebackType | None) -> None:
        entry = first if issubclass(kind, KeyboardInterrupt) else None
        while entry and entry.tb_next:
            if entry.tb_next.tb_frame.f_code.co_filename.startswith(package):
                entry.tb_next = None
                error.__suppress_context__ = True  # the first of two
            else:
                entry = entry.tb_next
        show(kind, error, first)

    sys.excepthook = show_without_our_frames


def _read_message(line: str) -> Message:
    try:
        return Message(**json.loads(line))
    except (ValueError, TypeError):
        return Message("notice", line)  # libtorch and .NET print plain text
