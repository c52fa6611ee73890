"""Draws the axes and the legend of a plot as SVG. Needs no packages."""

from html import escape

STEPS = [digit * 10**power for power in range(-4, 4) for digit in (1, 2, 5)]


class Panel:
    """A plot with two axes that cover all given points, with a small margin."""

    def __init__(self, points, labels, place=(0, 0, 760, 440), title=""):
        self.left = place[0] + 64
        self.top = place[1] + 40
        self.width = place[2] - 80
        self.height = place[3] - 92
        self.low, self.high = zip(*(self._range([point[axis] for point in points]) for axis in (0, 1)))
        self.parts = (
            [f'<text x="{self.left}" y="{self.top - 10}" font-weight="bold">{escape(title)}</text>'] if title else []
        )
        bottom = self.top + self.height
        for axis in (0, 1):
            step = next(step for step in STEPS if (self.high[axis] - self.low[axis]) / step <= 7)
            for tick in range(int(self.low[axis] // step) + 1, int(self.high[axis] // step) + 1):
                at = (self.x, self.y)[axis](tick * step)
                text = f"{tick * step:.6g}"
                self.parts.append(
                    f'<path d="M{at:.1f} {self.top}V{bottom}" stroke="#eee"/><text x="{at:.1f}" y="{bottom + 18}" '
                    f'text-anchor="middle">{text}</text>'
                    if axis == 0
                    else f'<path d="M{self.left} {at:.1f}h{self.width}" stroke="#eee"/><text x="{self.left - 8}" '
                    f'y="{at + 4:.1f}" text-anchor="end">{text}</text>'
                )
        self.parts.append(
            f'<text x="{self.left + self.width / 2}" y="{bottom + 40}" text-anchor="middle">{escape(labels[0])}</text>'
            f'<text transform="translate({self.left - 48} {self.top + self.height / 2}) rotate(-90)" '
            f'text-anchor="middle">{escape(labels[1])}</text>'
        )

    @staticmethod
    def _range(values):
        room = (max(values) - min(values)) * 0.06 or 1
        return min(values) - room, max(values) + room

    def x(self, value):
        return self.left + (value - self.low[0]) / (self.high[0] - self.low[0]) * self.width

    def y(self, value):
        return self.top + self.height - (value - self.low[1]) / (self.high[1] - self.low[1]) * self.height


def svg(width, height, panels, legend):
    """Returns the whole picture. `legend` maps colours to names."""
    parts = [
        f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {width} {height}" font-family="sans-serif" '
        'font-size="13" fill="#333">',
        f'<rect width="{width}" height="{height}" fill="white"/>',
    ]
    room = min(200, (width - 64) // len(legend))
    parts += [
        f'<path d="M{64 + room * i} 14h20" stroke="{colour}" stroke-width="4"/><text x="{90 + room * i}" '
        f'y="18">{escape(name)}</text>'
        for i, (colour, name) in enumerate(legend.items())
    ]
    return "\n".join(parts + [part for panel in panels for part in panel.parts]) + "</svg>\n"
