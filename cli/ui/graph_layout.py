"""Places the nodes of a graph in columns, so that all edges lead to the right and cross no node.

This is the layered drawing of Sugiyama, Tagawa and Toda (1981), with one pass to order the columns.
"""

import itertools
import statistics
from collections.abc import Hashable, Mapping, Sequence
from typing import NamedTuple

WIDTH = 220
COLUMN_GAP = 44
ROW_GAP = 14


class Drawing(NamedTuple):
    corners: Mapping[Hashable, tuple[int, int]]
    """Node -> x and y of its top left corner."""
    edges: Sequence[str]
    """Paths for SVG, each from the right side of a node to the left side of another."""
    width: int
    height: int


class _Passage(NamedTuple):
    """The place where the edges from `node` cross a column."""

    node: Hashable
    column: int


def draw(reads: Mapping[Hashable, Sequence[Hashable]], heights: Mapping[Hashable, int]) -> Drawing:
    """`reads` has for each node those with an edge to it; they come before it. All nodes lead to
    the last one.

    >>> draw({"in": [], "map": ["in"]}, {"in": 20, "map": 60})
    Drawing(corners={'map': (264, 0), 'in': (0, 20)}, edges=['M220 30C242 30 242 30 264 30'], \
width=484, height=60)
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

    def middle(stop: Hashable) -> tuple[int, int]:
        return column[stop] * (WIDTH + COLUMN_GAP), top[stop] + heights.get(stop, 0) // 2

    return Drawing(
        corners={node: (middle(node)[0], y) for node, y in top.items() if node in reads},
        edges=[_path(list(map(middle, route))) for route in routes],
        width=max(column.values()) * (WIDTH + COLUMN_GAP) + WIDTH,
        height=max(y + heights.get(stop, 0) for stop, y in top.items()),
    )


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


def _path(left_sides: Sequence[tuple[int, int]]) -> str:
    """Curves between columns, and straight lines through those that the edge only crosses."""
    x, y = left_sides[0]
    curves = [
        f"C{to_x - COLUMN_GAP // 2} {from_y} {to_x - COLUMN_GAP // 2} {to_y} {to_x} {to_y}"
        for (_, from_y), (to_x, to_y) in itertools.pairwise(left_sides)
    ]
    return f"M{x + WIDTH} {y}" + f"h{WIDTH}".join(curves)
