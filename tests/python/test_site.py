"""Builds the documentation site, and searches it in Chromium."""

import functools
import http.server
import json
import pathlib
import subprocess
import threading

import pytest

pytestmark = pytest.mark.long

REPOSITORY = pathlib.Path(__file__).resolve().parents[2]
PLAYWRIGHT = REPOSITORY / "tests/DivCo.Board.Tests/bin/Release/net11.0/linux-x64/.playwright"
PATIENCE_SECONDS = 900
NO_MKDOCS = 69

ANSWERS = {
    "hyperparameter": "sweeps",
    "mixed precision": "multi-gpu",
    "AMP": "multi-gpu",
    "pruning": "sweeps",
    "Hydra": "sweeps",
    "gradient accumulation": "multi-gpu",
    "fine-tuning": "reuse",
    "multi-GPU": "multi-gpu",
    "multi-node": "cluster",
    "data parallel": "multi-gpu",
    "fault tolerance": "failures",
    "diffusion": "from-a-loop",
    "inference": "tasks",
    "num_workers": "datasets",
    "EMA": "loops",
    "DDP": "from-a-loop",
    "resume": "reuse",
    "early stopping": "sweeps",
    "LoRA": "from-a-loop",
    "OOM": "multi-gpu",
}


@pytest.fixture(scope="module")
def site(tmp_path_factory):
    folder = tmp_path_factory.mktemp("site")
    command = [REPOSITORY / "docs/site/build", "--site-dir", folder]
    build = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_SECONDS)
    if build.returncode == NO_MKDOCS:
        pytest.skip(build.stderr)
    assert build.returncode == 0, build.stderr
    return folder


@pytest.fixture(scope="module")
def address(site):
    handler = functools.partial(http.server.SimpleHTTPRequestHandler, directory=site)
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever).start()
        yield f"http://127.0.0.1:{server.server_port}/"
        server.shutdown()


@pytest.fixture(scope="module")
def visit(address):
    if not PLAYWRIGHT.exists():
        pytest.skip("needs Playwright; run dotnet build tests/DivCo.Board.Tests -c Release")
    script = pathlib.Path(__file__).with_name("search_site.js")
    command = [PLAYWRIGHT / "node/linux-x64/node", script, PLAYWRIGHT / "package", address, *ANSWERS]
    return json.loads(subprocess.check_output(command, timeout=PATIENCE_SECONDS))


@pytest.mark.parametrize("term", ANSWERS)
def test_the_search_has_the_answer_among_its_first_three_pages(visit, term):
    first_three = visit["pages"][term][:3]
    print(f"{term}: {first_three}")
    assert f"/docs/{ANSWERS[term]}.html" in first_three


def test_the_site_loads_nothing_from_other_hosts(visit, address):
    assert address in visit["requests"]
    assert [request for request in visit["requests"] if not request.startswith(address)] == []


def test_the_reference_has_every_public_name(site):
    page = (site / "docs/api.html").read_text()
    names = (REPOSITORY / "tests/python/public_names.txt").read_text().split()
    expected = [name for name in names if "(" not in name and not name.startswith("divco.data.")]  # also in divco
    assert [name for name in expected if not is_documented(name, page)] == []


def is_documented(name, page):
    """Returns True if a name has a heading, or is an attribute that the text below its class's heading names."""
    owner, _, attribute = name.rpartition(".")
    text_of_owner = page.partition(f'<h3 id="{owner}"')[2].partition("<h3")[0]
    return f'id="{name}"' in page or f">{attribute}<" in text_of_owner


def test_the_reference_has_every_field(site):
    page = (site / "docs/fields.html").read_text()
    schema = json.loads((REPOSITORY / "examples/sweep.schema.json").read_text())
    fields = list(list_fields(schema["properties"]["spec"]["properties"]["trial"], "trial"))
    assert "trial.optimizer.lr" in fields
    assert [field for field in fields if f"<td><code>{field}</code></td>" not in page] == []


def list_fields(schema, path):
    if "properties" in schema:
        for name, inner in schema["properties"].items():
            yield from list_fields(inner, f"{path}.{name}")
    elif "description" in schema:
        yield path


def test_the_reference_has_every_command_with_its_options(site):
    page = (site / "docs/commands.html").read_text()
    sections = dict(section.split('"', 1) for section in page.split('<h3 id="divco-')[1:])
    lines = (REPOSITORY / "tests/DivCo.Cli.Tests/commands.txt").read_text().splitlines()
    words = [line.split()[1:] for line in lines if not line.endswith("(hidden)")]
    commands = {line[0] for line in words if len(line) == 1 and not line[0].startswith("-")}
    assert set(sections) == commands

    options = [line for line in words if len(line) == 2 and line[0] in commands and line[1].startswith("-")]
    assert [(command, option) for command, option in options if option not in sections[command]] == []
