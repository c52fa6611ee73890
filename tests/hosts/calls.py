"""Reads the call of a starting process, and decides whether a host can run it."""

import dataclasses
import os
import pathlib

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
MAX_CALL_BYTES = 1 << 15

OWN_PROCESS = "TEST_OWN_PROCESS"
"""A test sets this variable if it looks at a process itself: at its id, its parent, its memory or its start."""

READ_ONCE = (
    *("CUDA_", "DIVCO_LIBTORCH", "DOTNET_", "FAKETIME", "GLIBC_", "LANG", "LC_", "LD_"),
    *("MALLOC_", "NULLGPU_", "OTEL_", "SLURM_", "SSL_", "TZ"),
    *("ALL_PROXY", "HTTP_PROXY", "HTTPS_PROXY"),
)
"""The starts of the variables that a process only reads once. A hosted call has the pool's values."""

READ_BY_KERNELS = ("ATEN_", "CUBLAS_", "DNNL_", "KMP_", "MKL_", "ONEDNN_")
READ_BY_PYTHON = ("OMP_", "OPENBLAS_", "PYTHON", "PYTORCH_", "TORCH", *READ_BY_KERNELS)


@dataclasses.dataclass(frozen=True)
class Call:
    program: str
    arguments: list[str]
    folder: str
    variables: dict[str, str]
    surroundings: dict[str, str]
    """What a host can't take over, such as the user, the limits and the namespaces."""

    has_plain_files: bool
    """True if the process has inherited the standard streams and nothing else, and none of them is a terminal."""


@dataclasses.dataclass(frozen=True)
class Kind:
    """Calls of one kind share their hosts. A server's host is warm in other code than a command's."""

    role: str
    command: tuple[str, ...]
    variables: tuple[tuple[str, str], ...] = ()


def read_call(process: int, streams: list[int]) -> Call:
    folder = pathlib.Path(f"/proc/{process}")
    arguments, entries = (os.fsdecode((folder / name).read_bytes()).split("\0")[:-1] for name in ("cmdline", "environ"))
    inherited = [file.name for file in (folder / "fdinfo").iterdir() if not is_closed_on_exec(file)]
    return Call(
        program=os.readlink(folder / "exe"),
        arguments=arguments,
        folder=os.readlink(folder / "cwd"),
        variables=dict(entry.partition("=")[::2] for entry in entries),
        surroundings=read_surroundings(process),
        has_plain_files=sorted(inherited) == ["0", "1", "2"] and not any(map(os.isatty, streams)),
    )


def is_closed_on_exec(description: pathlib.Path) -> bool:
    return bool(int(read_fields(description)["flags"], 8) & os.O_CLOEXEC)


def read_fields(file: pathlib.Path) -> dict[str, str]:
    return dict(line.partition(":")[::2] for line in file.read_text().splitlines())


def read_surroundings(process: int) -> dict[str, str]:
    folder = pathlib.Path(f"/proc/{process}")
    status = read_fields(folder / "status")
    limits = [line.split() for line in (folder / "limits").read_text().splitlines()]
    return {
        **{name: status[name] for name in ("Umask", "Uid", "Gid", "Groups", "CapEff", "NoNewPrivs", "Cpus_allowed")},
        **{f"namespace {name}": os.readlink(folder / "ns" / name) for name in ("mnt", "net", "pid", "user", "uts")},
        "cgroup": (folder / "cgroup").read_text(),
        # .NET raises the soft limit on open files to the hard one.
        "limits": str([words[-2] if words[1] == "open" else words for words in limits]),
    }


def select(variables: dict[str, str], starts: tuple[str, ...]) -> dict[str, str]:
    return {name: value for name, value in variables.items() if name.upper().startswith(starts)}


def choose_kind(call: Call, usual: Call) -> Kind | str:
    """Returns the kind of a call's host, or the reason why it needs a process of its own.

    `usual` has the variables and the surroundings with which hosts start.
    """
    is_divco = os.path.basename(call.program) == "divco"
    fixed = (*READ_ONCE, *READ_BY_KERNELS, "DIVCO_CPU_INSTRUCTIONS") if is_divco else READ_ONCE
    changed = select(call.variables, fixed).items() ^ select(usual.variables, fixed).items()
    changed |= call.surroundings.items() ^ usual.surroundings.items()
    text = "".join([call.folder, *call.arguments, *call.variables, *call.variables.values()])
    if OWN_PROCESS in call.variables:
        return OWN_PROCESS
    if changed:
        return min(name for name, _ in changed)
    if not call.has_plain_files:
        return "a terminal, or further files"
    if len(text) > MAX_CALL_BYTES or any("\udc80" <= letter <= "\udcff" for letter in text):
        return "a long call, or one that isn't UTF-8"
    return choose_for_divco(call) if is_divco else choose_for_python(call, usual)


def choose_for_divco(call: Call) -> Kind | str:
    if not pathlib.Path(call.program).is_relative_to(REPOSITORY):
        return "an installed program"
    return Kind("server" if "--no-restart" in call.arguments else "command", (call.program,))


def choose_for_python(call: Call, usual: Call) -> Kind | str:
    python, main = call.arguments[0], call.arguments[-1]
    if os.path.dirname(python) != os.path.dirname(usual.variables.get("DIVCO_TEST_PYTHON", "")):
        return "another Python"

    folders = [main, *filter(None, call.variables.get("PYTHONPATH", "").split(os.pathsep))]
    if not all(pathlib.Path(folder).is_relative_to(REPOSITORY) for folder in folders):
        return "PYTHONPATH"
    return Kind("forks", tuple(call.arguments), tuple(sorted(select(call.variables, READ_BY_PYTHON).items())))
