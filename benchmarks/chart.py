"""Draws the README's chart from the table in its section "Speed".

Run `python -m benchmarks.chart` after changing that table. This module measures nothing.
"""

import math
import re
from collections.abc import Iterator, Sequence
from html import escape
from typing import NamedTuple

from benchmarks.support.measured import ROOT

README = ROOT / "README.md"
CHART = ROOT / "docs/_pictures/speed.svg"

TICKS = (0.1, 0.3, 1, 3, 10, 30)
MIN_RATIO = 0.07
MAX_RATIO = 70
# The layout, in pixels
WIDTH = 860
TOOL_LEFT = 292
PLOT_LEFT = 504
PLOT_RIGHT = 844
PLOT_TOP = 62
ROW_HEIGHT = 26

FASTER_COLOR = "#1d4ed8"
SLOWER_COLOR = "#b43c0b"
TITLE = "Our time ÷ the other tool's time"


class Comparison(NamedTuple):
    """A row of the table: our time divided by another tool's time, over a set of workloads."""

    work: str
    tool: str
    median: float
    low: float
    high: float


def comparisons(page: str, heading: str) -> list[Comparison]:
    """Parse the table in a section of a Markdown page. An empty first cell repeats the last one."""
    section = page.split(f"\n## {heading}\n")[1].partition("\n## ")[0]
    without_links = re.sub(r"\[(.*?)\]\(.*?\)", r"\1", section)
    rows: list[Comparison] = []
    for line in re.findall(r"(?m)^\|(.*)\|$", without_links)[2:]:
        work, tool, median, extent, *_ = (cell.strip() for cell in line.split("|"))
        low, high = (median, median) if extent == "one workload" else extent.split(" to ")
        rows.append(Comparison(work or rows[-1].work, tool, float(median), float(low), float(high)))
    return rows


def draw(rows: Sequence[Comparison]) -> str:
    """Return an SVG image with a dot for each median and a bar for each range."""
    bottom = PLOT_TOP + ROW_HEIGHT * len(rows)
    height = bottom + 32
    elements = [
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}"',
        f'viewBox="0 0 {WIDTH} {height}" role="img"',
        'font-family="Helvetica, Arial, sans-serif" font-size="13" fill="#1f2937">',
        f"<title>{TITLE}</title>",
        '<rect width="100%" height="100%" fill="#fff"/>',
        _text(16, 28, TITLE, 'font-size="16" font-weight="bold"'),
        _text(16, 50, "Dots are medians and bars are ranges, on a logarithmic scale."),
        *_axis(bottom),
    ]
    for index, row in enumerate(rows):
        top = PLOT_TOP + ROW_HEIGHT * index
        if index == 0 or row.work != rows[index - 1].work:
            elements.append(f'<path d="M16 {top}H{PLOT_RIGHT}" stroke="#cbd5e1"/>')
            elements.append(_text(16, top + ROW_HEIGHT // 2 + 4, row.work))
        elements += _comparison(row, top + ROW_HEIGHT // 2)
    return "\n  ".join(elements) + "\n</svg>\n"


def _axis(bottom: int) -> Iterator[str]:
    yield _text(_x(1) - 8, 50, "← we are faster", f'text-anchor="end" fill="{FASTER_COLOR}"')
    yield _text(_x(1) + 8, 50, "we are slower →", f'fill="{SLOWER_COLOR}"')
    for tick in TICKS:
        color = "#475569" if tick == 1 else "#e2e8f0"
        yield f'<path d="M{_x(tick)} {PLOT_TOP}V{bottom}" stroke="{color}"/>'
        yield _text(_x(tick), bottom + 18, f"{tick:g}", 'text-anchor="middle"')


def _comparison(row: Comparison, y: int) -> Iterator[str]:
    color = SLOWER_COLOR if row.median > 1 else FASTER_COLOR
    yield _text(TOOL_LEFT, y + 4, row.tool)
    yield _text(PLOT_LEFT, y + 4, f"{row.median:g}", f'text-anchor="end" fill="{color}"')
    yield (
        f'<line x1="{_x(row.low)}" x2="{_x(row.high)}" y1="{y}" y2="{y}" '
        f'stroke="{color}" stroke-width="6" opacity="0.35"/>'
    )
    yield f'<circle cx="{_x(row.median)}" cy="{y}" r="5" fill="{color}"/>'


def _x(ratio: float) -> int:
    if not MIN_RATIO <= ratio <= MAX_RATIO:
        raise ValueError(f"the ratio {ratio} is outside the axis: change MIN_RATIO or MAX_RATIO")
    fraction = math.log(ratio / MIN_RATIO) / math.log(MAX_RATIO / MIN_RATIO)
    return round(PLOT_LEFT + fraction * (PLOT_RIGHT - PLOT_LEFT))


def _text(x: int, y: int, content: str, attributes: str = "") -> str:
    return f'<text x="{x}" y="{y}" {attributes}'.rstrip() + f">{escape(content)}</text>"


if __name__ == "__main__":
    CHART.write_text(draw(comparisons(README.read_text("utf-8"), "Speed")), "utf-8")
