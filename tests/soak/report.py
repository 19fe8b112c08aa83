"""Formats the soak test's progress lines and final table."""

from collections import Counter
from collections.abc import Mapping

from tests.soak.growth import Growth, Limit

Growths = Mapping[tuple[str, str], Growth]
"""The measured growth for each (server, quantity) pair."""


def largest(growths: Growths, limits: Mapping[str, Limit]) -> str:
    """Describe the growth that is largest relative to its limit.

    >>> found = {("n1", "threads"): Growth(9, 12, 6.0, 1.5, 6.0)}
    >>> largest(found, {"threads": Limit(12.0, 1.0)})
    'n1 threads +6/h (50% of the limit)'
    """
    if not growths:
        return "nothing to say yet of growth"

    def share(name: tuple[str, str]) -> float:
        limit, growth = limits[name[1]], growths[name]
        return min(growth.lasting_per_hour / limit.per_hour, growth.lasting / limit.noise)

    name = max(growths, key=share)
    return (
        f"{' '.join(name)} {growths[name].lasting_per_hour:+.3g}/h ({share(name):.0%} of the limit)"
    )


def table(growths: Growths) -> str:
    """Format a Markdown table of each server's start values, end values and hourly growth.

    >>> print(table({("n1", "threads"): Growth(9, 12, 6.0, 1.5, 6.0)}))
    | | threads |
    |---|---:|
    | n1 | 9 → 12, +6/h |
    """
    if not growths:
        return "too short to say anything of growth"
    quantities = list(dict.fromkeys(quantity for _, quantity in growths))
    rows = [["", *quantities], ["---", *["---:"] * len(quantities)]]
    for server in dict.fromkeys(server for server, _ in growths):
        cells = [_cell(growths.get((server, quantity))) for quantity in quantities]
        rows.append([server, *cells])
    return "\n".join(_row(row) for row in rows)


def _row(cells: list[str]) -> str:
    if cells[0] == "---":
        return f"|{'|'.join(cells)}|"
    return f"|{''.join(f' {cell} |' if cell else ' |' for cell in cells)}"


def _cell(growth: Growth | None) -> str:
    if growth is None:
        return ""
    return f"{_number(growth.start)} → {_number(growth.end)}, {round(growth.per_hour, 1):+,.4g}/h"


def _number(value: float) -> str:
    return f"{value:,.0f}" if value >= 100 else f"{value:.3g}"


def counted(counts: Counter[str]) -> str:
    """Format counts as a comma-separated list, largest first.

    >>> counted(Counter(gets=1200, puts=3))
    '1,200 gets, 3 puts'
    """
    return ", ".join(f"{number:,} {what}" for what, number in counts.most_common())
