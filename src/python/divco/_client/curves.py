"""Draws the curves of a notebook as SVG, which needs no library. NotebookCurves.cs chooses the points."""

import html
import math

from divco._program import Json

_COLORS = ("#1f77b4", "#ff7f0e", "#2ca02c", "#d62728", "#9467bd", "#8c564b", "#e377c2", "#17becf")
_GREY = "#888"  # readable in light and dark themes
_COLUMNS = 3
_WIDTH = 900
_HEIGHT = 180
_LEFT = 76
_MARGIN = 10
_TOP = 26
_BOTTOM = _HEIGHT - 26
_LINE = 16
_LOGARITHMIC_RATIO = 20

_Points = list[list[float]]


def draw_curves(trials: list[Json]) -> str:
    """Returns a chart for each metric, with a line for each trial. Empty if no trial has a point."""
    names = list(dict.fromkeys(name for trial in trials for name, points in trial["points"].items() if points))
    if not names:
        return ""
    trials = sorted(trials, key=lambda trial: trial["trial"])
    width = _WIDTH // min(len(names), _COLUMNS)
    parts = []
    for index, name in enumerate(names):
        row, column = divmod(index, _COLUMNS)
        chart = _draw_chart(name, [trial["points"].get(name, []) for trial in trials], width)
        parts.append(f'<g transform="translate({column * width} {row * _HEIGHT})">{chart}</g>')

    height = math.ceil(len(names) / _COLUMNS) * _HEIGHT
    for trial, color in zip(trials, _COLORS):
        height += _LINE
        parts.append(_draw_text(f"━ trial {trial['trial']} {trial['parameters']}", _LEFT, height - 5, color=color))
    size = f'width="{_WIDTH}" height="{height}" viewBox="0 0 {_WIDTH} {height}"'
    font = 'font-family="sans-serif" font-size="12"'
    return f'<svg xmlns="http://www.w3.org/2000/svg" {size} {font}>{"".join(parts)}</svg>'


def _draw_chart(name: str, curves: list[_Points], width: int) -> str:
    right = width - _MARGIN
    values = [value for points in curves for _, value in points]
    last_step = max(step for points in curves for step, _ in points)
    low = min(values)
    high = max(values)
    is_logarithmic = low > 0 and high > low * _LOGARITHMIC_RATIO

    def place(step: float, value: float) -> tuple[str, str]:
        scale = math.log if is_logarithmic else float
        share = (scale(value) - scale(low)) / (scale(high) - scale(low)) if high > low else 0.5
        x = _LEFT + (right - _LEFT) * step / max(last_step, 1)
        return f"{x:.1f}", f"{_BOTTOM - (_BOTTOM - _TOP) * share:.1f}"

    parts = [
        _draw_text(f"{name} (log scale)" if is_logarithmic else name, _LEFT, _TOP - 10),
        f'<path d="M{_LEFT} {_TOP}V{_BOTTOM}H{right}" fill="none" stroke="{_GREY}"/>',
        _draw_text(f"{high:.4g}", _LEFT - 4, _TOP + 4, anchor="end"),
        _draw_text(f"{low:.4g}", _LEFT - 4, _BOTTOM + 4, anchor="end"),
        _draw_text("0", _LEFT, _BOTTOM + _LINE),
        _draw_text(f"step {last_step:.0f}", right, _BOTTOM + _LINE, anchor="end"),
    ]
    for points, color in zip(curves, _COLORS):
        if points:
            corners = " ".join(",".join(place(*point)) for point in points)
            x, y = place(*points[-1])
            parts.append(f'<polyline points="{corners}" fill="none" stroke="{color}" stroke-width="1.5"/>')
            parts.append(f'<circle cx="{x}" cy="{y}" r="2.5" fill="{color}"/>')
    return "".join(parts)


def _draw_text(text: str, x: int, y: int, anchor: str = "start", color: str = _GREY) -> str:
    return f'<text x="{x}" y="{y}" text-anchor="{anchor}" fill="{color}">{html.escape(text)}</text>'
