"""Places the nodes of a graph in columns, so that all edges lead to the right and cross no node.

This is the layered drawing of Sugiyama, Tagawa and Toda (1981), with one pass to order the columns.
Each column is a picture of its own, so a page can wrap them like words.
"""

import itertools
import statistics
from collections.abc import Hashable, Mapping, Sequence
from typing import NamedTuple

LEAD = 34
"""The width of the curves that come into a column. Its nodes follow them."""
WIDTH = 220
TAIL = 10
"""The width of the lines that leave a column."""
ROW_GAP = 14


class Column(NamedTuple):
    tops: dict[Hashable, int]
    """Node -> y of its top."""
    arrows: list[str]
    """Paths for SVG, from the left border to the nodes."""
    lines: list[str]
    """Paths to the right border: from the nodes, and past them from the left border."""


class Drawing(NamedTuple):
    columns: Sequence[Column]
    height: int


class _Passage(NamedTuple):
    """The place where the edges from `node` cross a column."""

    node: Hashable
    column: int


def draw(reads: Mapping[Hashable, Sequence[Hashable]], heights: Mapping[Hashable, int]) -> Drawing:
    """`reads` has for each node those with an edge to it; they come before it. All nodes lead to
    the last one.

    >>> print(*draw({"in": [], "map": ["in"]}, {"in": 20, "map": 60}).columns, sep="\\n")
    Column(tops={'in': 20}, arrows=[], lines=['M254 30h10'])
    Column(tops={'map': 0}, arrows=['M0 30C17 30 17 30 34 30'], lines=[])
    """
    column = _columns(reads)
    routes = [
        [source, *(_Passage(source, n) for n in range(column[source] + 1, column[node])), node]
        for node, sources in reads.items()
        for source in sources
    ]
    followers: dict[Hashable, list[Hashable]] = {node: [] for node in reads}
    for route in routes:
        for stop, next_stop in itertools.pairwise(route):
            followers.setdefault(stop, []).append(next_stop)
    column |= {stop: stop.column for stop in followers if isinstance(stop, _Passage)}
    top = _tops(column, followers, heights)

    middle = {stop: y + heights.get(stop, 0) // 2 for stop, y in top.items()}
    columns = [Column({}, [], []) for _ in range(max(column.values()) + 1)]
    for node in reads:
        columns[column[node]].tops[node] = top[node]
        if followers[node]:
            columns[column[node]].lines.append(f"M{LEAD + WIDTH} {middle[node]}h{TAIL}")
    for stop, next_stops in followers.items():
        for to in dict.fromkeys(next_stops):
            from_y = middle[stop]
            y = middle[to]
            curve = f"M0 {from_y}C{LEAD // 2} {from_y} {LEAD // 2} {y} {LEAD} {y}"
            if isinstance(to, _Passage):
                columns[column[to]].lines.append(f"{curve}h{WIDTH + TAIL}")
            else:
                columns[column[to]].arrows.append(curve)
    return Drawing(columns, max(y + heights.get(stop, 0) for stop, y in top.items()))


def _columns(reads: Mapping[Hashable, Sequence[Hashable]]) -> dict[Hashable, int]:
    """Each node is as far right as it can be: next to its first reader."""
    distance = dict.fromkeys(reads, 0)
    for node in reversed(list(reads)):
        for source in reads[node]:
            distance[source] = max(distance[source], distance[node] + 1)
    last = max(distance.values())
    return {node: last - steps for node, steps in distance.items()}


def _tops(
    column: Mapping[Hashable, int],
    followers: Mapping[Hashable, Sequence[Hashable]],
    heights: Mapping[Hashable, int],
) -> dict[Hashable, int]:
    """From right to left, orders each column by what follows its nodes, and centres it."""
    top: dict[Hashable, int] = {}

    def pull(stop: Hashable) -> float:
        return statistics.fmean(
            [top[one] + heights.get(one, 0) / 2 for one in followers[stop]] or [0]
        )

    right_first = sorted(column, key=lambda stop: -column[stop])
    for _, in_column in itertools.groupby(right_first, column.__getitem__):
        stops = sorted(in_column, key=pull)
        y = -(sum(heights.get(stop, 0) + ROW_GAP for stop in stops) - ROW_GAP) // 2
        for stop in stops:
            top[stop] = y
            y += heights.get(stop, 0) + ROW_GAP
    highest = min(top.values())
    return {stop: y - highest for stop, y in top.items()}
