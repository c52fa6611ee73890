"""A hook for MkDocs that adds what `divco explain` says about each field to docs/fields.md."""

import itertools
import json
import subprocess
from pathlib import Path

PROGRAM = Path(__file__).resolve().parents[2] / "artifacts/divco/divco"
HEADINGS = {"trial": "The trial", "parameters": "A searched parameter"}


def on_page_markdown(markdown: str, page, config, files) -> str:
    if page.file.src_uri != "docs/fields.md":
        return markdown

    answer = subprocess.check_output([PROGRAM, "explain", "--output", "json"], text=True, timeout=120)
    blocks = [markdown]
    for heading, fields in itertools.groupby(json.loads(answer)["fields"], key=choose_heading):
        rows = ["| field | values | default | what it is |", "|---|---|---|---|", *map(format_row, fields)]
        blocks += [f"## {heading}", "\n".join(rows)]
    return "\n\n".join(blocks)


def choose_heading(field: dict) -> str:
    return HEADINGS.get(field["field"].partition(".")[0], "The sweep")


def format_row(field: dict) -> str:
    only = f" Only {field['only']}." if field["only"] else ""
    cells = [f"`{field['field']}`", field["values"], field["default"] or "", field["help"] + only]
    return "| " + " | ".join(cell.replace("|", r"\|").replace("*", r"\*") for cell in cells) + " |"
