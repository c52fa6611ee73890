"""Prints the results of tests/gpu as one table in Markdown, for a bug report.

Usage: gpu-table.py FOLDER PART...
"""

import json
import pathlib
import sys


def read_rows(file):
    return [line.split("\t", 1) for line in file.read_text().splitlines()] if file.exists() else []


def describe_sides(file):
    """Yields a row for each side that ddp.py has measured."""
    lines = file.read_text().splitlines() if file.exists() else []
    for result in (json.loads(line) for line in lines if line.startswith("{")):
        yield "workers, precision", f"{result['workers']}, {result['precision']}"
        for name, side in result["sides"].items():
            run = side["runs"][0]
            facts = [f"{1000 * side['step_seconds']:.1f} ms per step"]
            facts += [f"{ratio:.2f} times {peer}" for peer, ratio in side["ratios"].items()]
            facts += [run.get("state_sha256", "")[:16], run.get("warning")]
            yield name, "; ".join(filter(None, facts))
        yield from ((name, f"failed: {error}") for name, error in result["failures"].items())


def find_unit(name):
    return " samples/s" if name.startswith(("divco-", "pytorch-")) else ""


def describe_part(folder, part):
    file = folder / f"{part}.json"
    if not file.exists():
        return [("outcome", "not run")]
    result = json.loads(file.read_text())
    rows = [("outcome", f"{result['outcome']} after {result['seconds']} s"), *read_rows(folder / f"{part}.rows")]
    rows += [(name, f"{number:g}{find_unit(name)}") for name, number in result["numbers"].items()]
    return [*rows, *describe_sides(folder / f"{part}.sides")]


def main(folder, parts):
    rows = [("versions", *row) for row in read_rows(folder / "versions.rows")]
    rows += [(part, *row) for part in parts for row in describe_part(folder, part)]
    print("| part | subject | result |\n|---|---|---|")
    for row in rows:
        print("|", " | ".join(cell.replace("|", "/") for cell in row), "|")


main(pathlib.Path(sys.argv[1]), sys.argv[2:])
