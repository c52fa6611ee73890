"""Times divco's features beside what you would do without divco. Prints a table in Markdown.

A time is the processor time of all processes, unless its row says "elapsed". Use an idle machine, and the package
that pip has installed, because its program is precompiled. ../README.md explains the rows.
"""

import argparse
import os
import pathlib
import shutil
import sys
import tempfile

import built_in
import clocks
import jobs
import loops
import null_gpus
import results
import rows

PROGRAMS = pathlib.Path(__file__).resolve().parent / "programs"

GROUPS = {
    "search": loops.time_search,
    "resume": loops.time_resume,
    "trial": loops.time_trial,
    "tiny-step": loops.time_tiny_steps,
    "long-step": loops.time_long_steps,
    "small-checkpoint": loops.time_small_checkpoints,
    "large-checkpoint": loops.time_large_checkpoint,
    "results": results.time_local_results,
    "server": results.time_server,
    "built-in": built_in.time_commands,
    "tuners": jobs.time_sweep,
    "torchrun": jobs.time_kill,
    "one-gpu": null_gpus.time_one,
    "four-gpus": null_gpus.time_four,
}


def measure(group: str) -> list[rows.Row]:
    """Runs a group in a new folder, so that it finds nothing that an earlier run has computed."""
    with tempfile.TemporaryDirectory(prefix="divco-bench-") as folder:
        os.environ.update(DIVCO_CACHE=f"{folder}/cache", XDG_DATA_HOME=f"{folder}/data", DIVCO_PYTHON=sys.executable)
        os.mkdir(f"{folder}/data")
        os.chdir(shutil.copytree(PROGRAMS, f"{folder}/project"))
        try:
            return list(GROUPS[group]())
        finally:
            os.chdir(PROGRAMS)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("groups", nargs="*", metavar="GROUP", help=f"{', '.join(GROUPS)}; all by default")
    parser.add_argument("--rounds", type=int, default=1, help="the table has their medians")
    options = parser.parse_args()
    if unknown := [group for group in options.groups if group not in GROUPS]:
        parser.error(f"expected one of {', '.join(GROUPS)}, found {unknown[0]}")

    clocks.adopt_orphans()
    print(rows.HEADER)
    for group in options.groups or GROUPS:
        for rounds in zip(*(measure(group) for _ in range(options.rounds))):
            print(rows.format_rounds(rounds), flush=True)


if __name__ == "__main__":
    main()
