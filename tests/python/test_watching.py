"""Tests what a person sees of a running sweep, in a terminal and in a notebook, and that a log gets no login."""

import http.client
import io
import json
import os
import pathlib
import pty
import re
import shutil
import struct
import subprocess
import sys
import types
from xml.etree import ElementTree

import divco
import pytest
import workspace
from assertions import assert_mentions
from divco._client.curves import draw_curves
from divco._program import Answer, Message

LOGIN = Message("login", "in a browser: http://127.0.0.1:1/login?key=secret&to=sweeps/new")
CURVES = [{"trial": 3, "parameters": "act=<relu>", "points": {"error": [[1, 4.0], [2, 2.0]], "late": []}}]
TRIAL = {"id": "new/3", "state": "STATE_RUNNING", "parameters": {}, "sample": "step-2.png"}
REPORT = {"step": 1, "metrics": {}}

SCRIPT = """
import divco, os, time, torch
from torch.utils.data import DataLoader

def main():
    model = torch.nn.Linear(1, 1)
    optimizer = torch.optim.SGD(model.parameters(), 0.01)

    def train_step(batch, step):
        while step == 11 and not os.path.exists({opened!r}):
            time.sleep(0.05)
        loss = model(batch).square().mean()
        loss.backward()
        optimizer.step()
        optimizer.zero_grad()
        return loss

    return divco.Loop(train_step, DataLoader(torch.ones(8, 1), 2))

divco.run(main, epochs=4, devices="cpu:1")
"""


class Screen(io.StringIO):
    """A terminal that understands the codes of `screens.Terminal`."""

    encoding = "utf-8"

    def isatty(self):
        return True

    def read_lines(self):
        lines = [""]
        row = column = 0
        saved = (0, 0)
        for code in re.findall(r"\x1b\[\??\d*[A-Za-z]|\x1b.|[\s\S]", self.getvalue()):
            match code:
                case "\x1b[J":
                    lines[row:] = [lines[row][:column]]
                case "\x1b[A":
                    row -= 1
                case "\x1bD":
                    row += 1
                case "\x1b7":
                    saved = (row, column)
                case "\x1b8":
                    row, column = saved
                case "\n":
                    row, column = row + 1, 0
                case _ if code.isprintable():
                    lines[row] = lines[row][:column] + code + lines[row][column + 1 :]
                    column += 1
            lines += [""] * (row + 1 - len(lines))
        return "\n".join(lines).rstrip().split("\n")


def play(monkeypatch, events, **keywords):
    """Calls divco.run with a program that sends messages and results, and calls functions. Returns its screen."""
    screens = []

    def execute(*_, on_result, on_notice, screen, **__):
        screens.append(screen)
        for event in events:
            if callable(event):
                event()
            else:
                (on_notice if isinstance(event, Message) else on_result)(event)
        return Answer(result={"id": "new"})

    monkeypatch.setattr("divco._client.sweep.execute", execute)
    divco.run(spec={}, **keywords)
    return screens[0]


def use_terminal(monkeypatch):
    screen = Screen()
    monkeypatch.setenv("TERM", "xterm")
    monkeypatch.setattr(sys, "stdout", screen)
    monkeypatch.setattr(sys, "stderr", screen)
    return screen


@pytest.fixture
def cell(monkeypatch):
    """The outputs of a notebook's cell."""
    outputs = []

    def display(content, **_):
        output = dict(content)
        outputs.append(output)

        def update(content, metadata, **_):
            output.clear()
            output.update(content, metadata=metadata)

        return types.SimpleNamespace(update=update)

    shell = types.SimpleNamespace(kernel=None)
    monkeypatch.setitem(sys.modules, "IPython", types.SimpleNamespace(get_ipython=lambda: shell))
    monkeypatch.setitem(sys.modules, "IPython.display", types.SimpleNamespace(display=display))
    return outputs


def test_prints_stay_above_the_table_of_a_terminal(monkeypatch):
    screen = use_terminal(monkeypatch)
    seen = []
    report = {"report": REPORT, "trial": TRIAL, "settings": {}, "picture": None, "run_id": "", "bookmark": "bookmark"}
    events = [
        Message("table", "a long first line\na long second line\nthird"),
        Message("notice", "trial 0: one\ntrial 0: two"),
        report,
        Message("table", "first\nsecond"),
        lambda: seen.extend(screen.read_lines()),
        Message("table", ""),
        Message("progress", "Finished"),
    ]
    assert play(monkeypatch, events, callback=lambda _: print("a\nb\nc", end="")) == "terminal 80 24"
    assert seen == ["trial 0: one", "trial 0: two", "a", "b", "c", "first", "second"]
    assert screen.read_lines() == ["trial 0: one", "trial 0: two", "a", "b", "cFinished"]


def test_an_interruption_leaves_no_table(monkeypatch):
    def interrupt():
        raise KeyboardInterrupt

    screen = use_terminal(monkeypatch)
    with pytest.raises(KeyboardInterrupt):
        play(monkeypatch, [LOGIN, Message("table", "running"), interrupt])
    assert screen.read_lines() == [LOGIN.message]


def test_a_log_and_a_quiet_call_ask_for_no_login(monkeypatch):
    monkeypatch.setattr(sys, "stderr", io.StringIO())
    assert play(monkeypatch, []) == ""
    use_terminal(monkeypatch)
    assert play(monkeypatch, [], progress=False) == ""


def test_a_notebook_keeps_the_last_table_the_curves_and_the_picture_but_not_the_login(monkeypatch, cell):
    pathlib.Path("step-2.png").write_bytes(bytes(16) + struct.pack(">II", 600, 1120))
    seen = []
    events = [
        LOGIN,
        Message("table", "running"),
        {"curves": CURVES},
        {"status": {"state": "STATE_RUNNING", "trials": [TRIAL]}},
        lambda: seen.append(dict(cell[0])),
        Message("table", "succeeded <1>"),
    ]
    assert play(monkeypatch, events).startswith("notebook ")
    assert 'href="http://127.0.0.1:1/login?key=secret&amp;to=' in seen[0]["text/html"]
    assert "secret" not in seen[0]["text/plain"] + json.dumps(cell)
    assert_mentions(json.dumps(cell), "succeeded &lt;1&gt;", "<polyline", "trial 3, step-2", '"width": 300')


def test_a_notebook_shows_only_warnings_in_red(monkeypatch, cell, capsys):
    play(monkeypatch, [Message("progress", "Finished"), Message("warning", "slow")])
    assert capsys.readouterr() == ("Finished\n", "warning: slow\n")


@pytest.mark.parametrize("points", [[[1, 4.0], [2, 2.0]], [[1, 1e3], [2, 1e-3]], [[1, 0], [2, -1]]])
def test_a_falling_curve_ends_at_the_bottom_right(points):
    svg = ElementTree.fromstring(draw_curves([CURVES[0] | {"points": {"error": points, "late": []}}]))
    [line] = svg.findall(".//{*}polyline")
    assert line.get("points") == "483.0,26.0 890.0,154.0"
    assert_mentions("".join(svg.itertext()), "error", "step 2", "trial 3 act=<relu>")


def test_a_single_point_is_drawn_and_none_is_not():
    assert "<circle" in draw_curves([CURVES[0] | {"points": {"error": [[0, 0]]}}])
    assert draw_curves([CURVES[0] | {"points": {"error": []}}]) == ""


def wait_for_title(address, text, profile):
    """Opens an address in Chromium, and waits for a page whose title begins with a text."""
    options = ["--headless", "--no-sandbox", "--no-proxy-server", "--disable-background-networking"]
    command = ["chromium", *options, "--remote-debugging-port=0", f"--user-data-dir={profile}", address]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as browser:
        try:
            ports = (re.search(r"DevTools listening on ws://127\.0\.0\.1:(\d+)", line) for line in browser.stderr)
            port = int(next(filter(None, ports))[1])
            connection = http.client.HTTPConnection("127.0.0.1", port, timeout=workspace.PATIENCE_SECONDS)

            def has_title():
                connection.request("GET", "/json/list")
                return any(page["title"].startswith(text) for page in json.load(connection.getresponse()))

            workspace.wait_until(f"a page has the title {text}", has_title)
        finally:
            browser.terminate()


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("chromium"), reason="needs Chromium")
def test_a_script_in_a_terminal_shows_the_table_and_a_link_that_logs_a_browser_in(folder, monkeypatch):
    monkeypatch.delenv("DIVCO_VERBOSE")
    monkeypatch.setenv("TERM", "xterm")
    pathlib.Path("train.py").write_text(SCRIPT.format(opened=str(folder / "opened")))
    terminal, side = pty.openpty()
    script = subprocess.Popen([sys.executable, "train.py"], stdin=side, stdout=side, stderr=side)
    os.close(side)
    shown = ""

    def read_until(pattern):
        nonlocal shown
        while not (found := re.search(pattern, shown, re.DOTALL)):
            shown += os.read(terminal, 65536).decode(errors="replace")
        return found

    link = read_until(r"in a browser: (\S+&to=sweeps/(\S+))\s")
    read_until(r"epoch +step +left.* 3/4 +10/16 ")
    wait_for_title(link[1], link[2], folder / "browser")
    (folder / "opened").touch()
    read_until(r"Finished 1 trial.*divco board")
    assert script.wait() == 0
    os.close(terminal)
