"""Formats the metrics of all seeds as a table in Markdown."""

import dataclasses
import math
import statistics
from collections.abc import Mapping, Sequence

Metrics = Mapping[str, float | None]
"""Values by their names in `divco evaluate`. None if a value isn't finite."""


@dataclasses.dataclass(frozen=True)
class Column:
    metric: str
    published_name: str
    default_name: str  # without the published networks
    arrow: str
    decimals: int


COLUMNS = (
    Column("frechet_distance", "FID", "Fréchet distance", "↓", 2),
    Column("ndb", "NDB", "NDB", "↓", 1),
    Column("jsd", "JSD", "JSD", "↓", 3),
    Column("perceptual_diversity", "LPIPS", "perceptual diversity", "↑", 4),
)


@dataclasses.dataclass(frozen=True)
class Table:
    """The results on one data set, or in one direction of translation.

    Attributes:
        data: The title, such as "facades" or "yosemite AtoB".
        methods: The metrics of each seed, by method.
        has_published_networks: True if InceptionV3 and LPIPS have computed the metrics.
        deviations: The reasons why no value can be compared with a published one.
        notes: Other sentences for the reader.
    """

    data: str
    methods: Mapping[str, Sequence[Metrics]]
    has_published_networks: bool
    deviations: Sequence[str]
    notes: Sequence[str]


def format_mean(values: Sequence[float | None], decimals: int) -> str:
    """Returns the mean and its standard error. A seed without a value isn't left out: it could be the worst."""
    finite = [value for value in values if value is not None]
    if not finite or len(finite) < len(values):
        return "no value"
    mean = f"{statistics.mean(finite):.{decimals}f}"
    if len(finite) == 1:
        return mean
    return f"{mean} ± {statistics.stdev(finite) / math.sqrt(len(finite)):.{decimals}f}"


def format_table(table: Table) -> str:
    rows = [["method", "seeds"]]
    for column in COLUMNS:
        name = column.published_name if table.has_published_networks else column.default_name
        rows[0].append(f"{name} {column.arrow}")
    for method, seeds in table.methods.items():
        means = [format_mean([seed.get(column.metric) for seed in seeds], column.decimals) for column in COLUMNS]
        rows.append([method, str(len(seeds)), *means])

    notes = [
        *_explain_columns(table.deviations),
        *table.notes,
        "The values are means over seeds ± their standard errors.",
    ]
    return "\n".join([f"## {table.data}", "", *_align(rows), "", *(f"* {note}" for note in notes), ""])


def _explain_columns(deviations: Sequence[str]) -> list[str]:
    if deviations:
        return ["**No column can be compared with the published values**, only between our rows.", *deviations]
    return [
        "FID and LPIPS can be compared with the published values, within the limits in docs/paper.md.",
        "NDB and JSD can only be compared between our rows, because we don't know the papers' bins.",
    ]


def _align(rows: Sequence[Sequence[str]]) -> list[str]:
    widths = [max(map(len, cells)) for cells in zip(*rows)]
    lines = [rows[0], ["-" * width for width in widths], *rows[1:]]
    return [f"| {' | '.join(map(str.ljust, line, widths))} |" for line in lines]
