"""A row of the benchmark's table."""

import dataclasses
import statistics

HEADER = "| what | through | ours | peer | the peer's | ratio |\n| --- | --- | --: | --- | --: | --: |"


@dataclasses.dataclass(frozen=True)
class Row:
    feature: str
    interface: str
    seconds: float
    peer: str
    peer_seconds: float


def format_rounds(rounds: tuple[Row, ...]) -> str:
    """Returns a line of Markdown with the medians of one row's rounds."""
    ours = statistics.median(row.seconds for row in rounds)
    theirs = statistics.median(row.peer_seconds for row in rounds)
    ratio = statistics.median(row.seconds / row.peer_seconds for row in rounds)
    digits = 2 if ratio < 10 else 0
    row = rounds[0]
    cells = [row.feature, row.interface, _format_time(ours), row.peer, _format_time(theirs), f"{ratio:.{digits}f}"]
    return f"| {' | '.join(cells)} |"


def _format_time(seconds: float) -> str:
    return f"{seconds:.2f} s" if seconds >= 0.1 else f"{1000 * seconds:.3g} ms"
