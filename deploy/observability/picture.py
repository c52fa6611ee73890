#!/usr/bin/env python3
"""Draws dashboards as PNG files, without Grafana: runs the queries of every panel on Prometheus, and draws the results
with headless Chromium.

deploy/observability/picture.py --prometheus http://127.0.0.1:9090 --minutes 5 --to pictures [sweeps training ...]
"""

import argparse
import json
import math
import pathlib
import re
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request

FOLDER = pathlib.Path(__file__).resolve().parent / "grafana" / "dashboards"
COLOURS = ["#5794f2", "#73bf69", "#f2cc0c", "#ff780a", "#b877d9", "#f2495c", "#37872d", "#8ab8ff", "#fade2a", "#c4162a"]
WIDTH = 640
HEIGHT = 250
PLOT = 130
LEFT = 56
UNITS = {
    "s": "s",
    "Bps": "B/s",
    "bytes": "B",
    "cps": "/s",
    "ops": "/s",
    "reqps": "/s",
    "cpm": "/min",
    "short": "",
    "percentunit": "%",
}


def ask(base, expression, start, end, step):
    expression = expression.replace("$__rate_interval", f"{max(15, 4 * step)}s").replace("$namespace", ".*")
    query = urllib.parse.urlencode({"query": expression, "start": start, "end": end, "step": step})
    with urllib.request.urlopen(f"{base}/api/v1/query_range?{query}", timeout=20) as answer:
        return json.load(answer)["data"]["result"]


def number(value, unit):
    if unit == "ms":
        return number(value / 1000, "s")
    if unit == "percentunit":
        return f"{100 * value:.3g} %"
    for limit, prefix in ((1e9, "G"), (1e6, "M"), (1e3, "k")) if unit != "s" else ():
        if abs(value) >= limit:
            return f"{value / limit:.3g} {prefix}{UNITS[unit]}"
    if unit == "s" and 0 < abs(value) < 1:
        return f"{1000 * value:.3g} ms"
    return f"{value:.3g} {UNITS[unit]}".strip()


def text(x, y, words, size=11, colour="#9a9da3", anchor="start"):
    words = words.replace("&", "&amp;").replace("<", "&lt;")
    return f'<text x="{x:.1f}" y="{y:.1f}" font-size="{size}" fill="{colour}" text-anchor="{anchor}">{words}</text>'


def draw(panel, lines, start, end, step):
    unit = panel["fieldConfig"]["defaults"]["unit"]
    shown = [
        f'<rect width="{WIDTH}" height="{HEIGHT}" rx="3" fill="#181b1f"/>',
        text(10, 20, panel["title"], 14, "#d8d9da"),
    ]
    values = [value for _, points in lines for _, value in points]
    if not values:
        return shown + [text(WIDTH / 2, 90, "no data", 16, anchor="middle")]
    low, high = (min(values), max(values)) if min(values) < 0 or panel["title"] == "Losses" else (0, max(values))
    high = high if high > low else low + 1

    def x(at):
        return LEFT + (at - start) / (end - start) * (WIDTH - LEFT - 12)

    def y(value):
        return 35 + PLOT - (value - low) / (high - low) * PLOT

    for tick in range(5):
        value = low + (high - low) * tick / 4
        shown += [
            f'<line x1="{LEFT}" x2="{WIDTH - 12}" y1="{y(value):.1f}" y2="{y(value):.1f}" stroke="#2c3235"/>',
            text(LEFT - 6, y(value) + 4, number(value, unit), 10, anchor="end"),
        ]
    for tick in range(5):
        at = start + (end - start) * tick / 4
        shown.append(
            text(
                x(at),
                50 + PLOT,
                time.strftime("%H:%M:%S", time.gmtime(at)),
                10,
                anchor="middle" if 0 < tick < 4 else "start" if tick == 0 else "end",
            )
        )
    for index, (_, points) in enumerate(lines):
        path = ""
        before = -math.inf
        for at, value in points:
            path += f"{'M' if at - before > 1.5 * step else 'L'}{x(at):.1f},{y(value):.1f}"
            before = at
        shown.append(
            f'<path d="{path}" fill="none" stroke="{COLOURS[index % len(COLOURS)]}" stroke-width="1.8" '
            'stroke-linecap="round"/>'
        )
    across = 10
    down = 70 + PLOT
    for index, (name, points) in enumerate(lines):
        words = f"{name}  {number(points[-1][1], unit)}"
        if across + 7 * len(words) > WIDTH - 20:
            across = 10
            down += 15
        if down > HEIGHT - 4:
            break
        shown += [
            f'<rect x="{across}" y="{down - 8}" width="12" height="3" fill="{COLOURS[index % len(COLOURS)]}"/>',
            text(across + 17, down - 3, words),
        ]
        across += 7 * len(words) + 30
    return shown


def lines_of(panel, base, start, end, step):
    for target in panel["targets"]:
        for series in ask(base, target["expr"], start, end, step):
            name = re.sub(
                r"{{(\w+)}}", lambda label, labels=series["metric"]: labels.get(label[1], ""), target["legendFormat"]
            )
            points = [(at, float(value)) for at, value in series["values"] if math.isfinite(float(value))]
            if points:
                yield name, points


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("dashboards", nargs="*", default=sorted(path.stem for path in FOLDER.glob("*.json")))
    parser.add_argument("--prometheus", default="http://127.0.0.1:9090")
    parser.add_argument("--minutes", type=float, default=5)
    parser.add_argument("--to", default=".", help="folder of the pictures")
    options = parser.parse_args()
    end = time.time()
    start = end - 60 * options.minutes
    step = max(1, round((end - start) / 200))
    pathlib.Path(options.to).mkdir(parents=True, exist_ok=True)
    for name in options.dashboards:
        board = json.loads((FOLDER / f"{name}.json").read_text())
        drawn = []
        empty = []
        for panel in board["panels"]:
            lines = list(lines_of(panel, options.prometheus, start, end, step))
            if not lines and panel["title"].startswith("GPUs"):
                continue
            empty += [] if lines else [panel["title"]]
            column = len(drawn) % 2
            row = len(drawn) // 2
            drawn.append(
                f'<g transform="translate({10 + column * (WIDTH + 10)},{50 + row * (HEIGHT + 10)})">'
                f"{''.join(draw(panel, lines, start, end, step))}</g>"
            )
        width = 2 * WIDTH + 30
        height = 50 + (len(drawn) + 1) // 2 * (HEIGHT + 10)
        page = (
            f'<body style="margin:0;background:#111217"><svg xmlns="http://www.w3.org/2000/svg" width="{width}" '
            f'height="{height}" font-family="DejaVu Sans, sans-serif">'
            f"{text(12, 32, board['title'], 20, '#d8d9da')}{''.join(drawn)}</svg></body>"
        )
        with tempfile.TemporaryDirectory() as folder:
            source = pathlib.Path(folder, "page.html")
            source.write_text(page)
            target = pathlib.Path(options.to, f"{name}.png").resolve()
            subprocess.run(
                [
                    "chromium",
                    "--headless",
                    "--no-sandbox",
                    "--disable-gpu",
                    "--hide-scrollbars",
                    f"--user-data-dir={folder}/profile",
                    f"--window-size={width},{height}",
                    f"--screenshot={target}",
                    source.as_uri(),
                ],
                check=True,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                timeout=90,
            )
        print(f"{target}: {len(drawn)} panels{', no data: ' + ', '.join(empty) if empty else ''}")
    return 0


if __name__ == "__main__":
    sys.exit(main())
