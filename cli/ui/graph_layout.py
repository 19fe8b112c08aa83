"""Places the nodes of a graph in columns, so that all edges lead to the right and cross no node.

This is the layered drawing of Sugiyama, Tagawa and Toda (1981), with one pass to order the columns.
Each column is a picture of its own, so a page can wrap them like words.
"""

import itertools
import statistics
from collections.abc import Hashable, Mapping, Sequence
from typing import NamedTuple

LEAD = 34
"""The horizontal space for incoming edges, to the left of a column's nodes."""
WIDTH = 220
TAIL = 10
"""The horizontal space for outgoing edges, to the right of a column's nodes."""
ROW_GAP = 14


class Column(NamedTuple):
    tops: dict[Hashable, int]
    """The y coordinate of the top of each node in the column."""
    arrows: list[str]
    """SVG paths of the incoming edges, from the column's left side to its nodes."""
    lines: list[str]
    """SVG paths of the edges that leave the column's nodes or pass through the column."""


class Drawing(NamedTuple):
    columns: Sequence[Column]
    height: int


class _Passage(NamedTuple):
    """A dummy node that reserves space where the edges from `node` pass through a column."""

    node: Hashable
    column: int


def draw(reads: Mapping[Hashable, Sequence[Hashable]], heights: Mapping[Hashable, int]) -> Drawing:
    """Lay out a directed acyclic graph in columns.

    `reads` maps each node to its predecessors, and is in topological order. Every node must
    have a path to the last node.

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
    """Assign each node the rightmost column that is to the left of all its successors."""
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
    """Return the y coordinate of each node.

    Columns are placed from right to left. Each is sorted by the mean position of its nodes'
    successors, to reduce crossings, and then centred vertically.
    """
    top: dict[Hashable, int] = {}

    def pull(stop: Hashable) -> float:
        return statistics.fmean(
            [top[node] + heights.get(node, 0) / 2 for node in followers[stop]] or [0]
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
