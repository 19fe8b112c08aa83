"""Choose depot sites with five rounds of k-means, and count the deliveries near each site."""

import csv
import math
import multiprocessing
import sys
from collections import Counter
from collections.abc import Iterable
from functools import partial
from pathlib import Path
from typing import Any

INPUTS = ("deliveries",)
ROUNDS = 5
FIRST_SITES = [(east, north) for east in (20_000, 50_000, 80_000) for north in (30_000, 70_000)]

Point = tuple[int, int]
Sums = tuple[int, int, int]

_points: list[Point] = []  # The twin's forked processes inherit this list.


def location(row: dict[str, Any]) -> Point:
    """Return a delivery's coordinates."""
    return int(row["east"]), int(row["north"])


def nearest(point: Point, sites: list[Point]) -> Point:
    """Return the site that is closest to a point."""
    return min(sites, key=partial(math.dist, point))


def assign(point: Point, sites: list[Point]) -> tuple[Point, Sums]:
    """Return a point's nearest site, paired with the point's coordinates and a count of one."""
    return nearest(point, sites), (*point, 1)


def add(left: Sums, right: Sums) -> Sums:
    """Add up coordinates and counts."""
    return left[0] + right[0], left[1] + right[1], left[2] + right[2]


def centroids(sums: Iterable[tuple[Point, Sums]]) -> list[Point]:
    """Return the center of each site's points."""
    return sorted((east // count, north // count) for _, (east, north, count) in sums)


def ours(inputs: list[str], output: str, **options: Any) -> None:
    """Run the loop with the library."""
    from mapreduce import Dataset

    points = Dataset.read(inputs[0]).map(location).persist(**options)
    sites = FIRST_SITES
    for _ in range(ROUNDS):
        sums = points.map(partial(assign, sites=sites)).reduce_by_key(add)
        sites = centroids(sums.collect(**options))
    counts = points.count_by(partial(nearest, sites=sites))
    counts.map(lambda pair: (*pair[0], pair[1])).write(output, **options)


def _read_points(path: Path) -> list[Point]:
    with path.open(newline="") as file:
        return [location(row) for row in csv.DictReader(file)]


def _add_by_site(pairs: Iterable[tuple[Point, Sums]]) -> dict[Point, Sums]:
    totals: dict[Point, Sums] = {}
    for site, sums in pairs:
        totals[site] = add(totals[site], sums) if site in totals else sums
    return totals


def _sum_half(half: int, sites: list[Point]) -> dict[Point, Sums]:
    return _add_by_site(assign(point, sites) for point in _points[half::2])


def _count_half(half: int, sites: list[Point]) -> Counter[Point]:
    return Counter(nearest(point, sites) for point in _points[half::2])


def by_hand(inputs: list[str], output: str) -> None:
    """Read the points once, and give each process half of them in every round."""
    fork = multiprocessing.get_context("fork")
    with fork.Pool(2) as pool:
        files = pool.map(_read_points, sorted(Path(inputs[0]).iterdir()))
    _points[:] = [point for points in files for point in points]
    sites = FIRST_SITES
    with fork.Pool(2) as pool:
        for _ in range(ROUNDS):
            first, second = pool.map(partial(_sum_half, sites=sites), range(2))
            sites = centroids(_add_by_site([*first.items(), *second.items()]).items())
        counts = sum(pool.map(partial(_count_half, sites=sites), range(2)), Counter[Point]())
    Path(output).mkdir(parents=True)
    with Path(output, "part-00000").open("w") as file:
        file.writelines(f"{east}\t{north}\t{count}\n" for (east, north), count in counts.items())


if __name__ == "__main__":
    side = {"ours": partial(ours, processes=2), "by_hand": by_hand}[sys.argv[1]]
    side(sys.argv[3:], sys.argv[2])
