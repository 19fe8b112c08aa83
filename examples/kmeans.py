"""K-means: groups points by assigning each to its nearest centre.

    mapreduce run examples/kmeans.py points.csv -o out/ --set start=start.csv --set rounds=10

Input: CSV, a point of any dimension in each row. `start` has the initial centres in the same form;
it is sent with the job as a side file. Output: JSON lines with the number of each group, its number
of points, and its centre.

Between the steps a pair is (group, point). In each round the mappers add up the points of each
group and send the sums to every partition, with keys that sort before the points (as in
pagerank.py). So a reducer knows the new centres before its first point. A counter shows how many
points changed their group; when it is 0, more rounds change nothing. A group that loses all its
points disappears. (Lloyd, "Least Squares Quantization in PCM", 1982.)
"""

import csv
import functools
import math
from pathlib import Path

from mapreduce import Job, Mapper, Reducer, Step

# These tags in the keys sort the sums before the points.
SUMS = 0
POINT = 1


def nearest(centres, point):
    return min(centres, key=lambda group: (math.dist(centres[group], point), group))


def added(left, right):
    """Combine the (count, vector sum) summaries of two sets of points."""
    return left[0] + right[0], tuple(map(sum, zip(left[1], right[1])))


def mean(count, total):
    return tuple(place / count for place in total)


class Start(Mapper):
    def setup(self):
        name = Path(self.context.params["start"]).name
        with self.context.file(name).open(newline="") as rows:
            self.centres = dict(enumerate(tuple(map(float, row)) for row in csv.reader(rows)))

    def map(self, key, value):
        point = tuple(map(float, value))
        yield nearest(self.centres, point), point


class Sums(Mapper):
    def setup(self):
        self.sums = {}

    def map(self, key, value):
        subtotal = (1, value)
        self.sums[key] = added(self.sums[key], subtotal) if key in self.sums else subtotal
        yield (POINT, key), value

    def cleanup(self):
        for partition in range(self.context.reducers):
            yield (SUMS, partition), self.sums


def partitioner(key, partitions):
    _, number = key
    return number % partitions


class Assign(Reducer):
    def setup(self):
        self.centres = {}
        self.changed = 0

    def reduce(self, key, values):
        kind, group = key
        if kind == SUMS:
            self.centres = centres_of(values)
            return
        for point in values:
            new_group = nearest(self.centres, point)
            self.changed += new_group != group
            yield new_group, point

    def cleanup(self):
        number = self.context.step - 1
        self.context.count(f"points that changed in round {number:2}", self.changed)


def centres_of(partial_sums):
    totals = {}
    for sums in partial_sums:
        for group, subtotal in sums.items():
            totals[group] = added(totals[group], subtotal) if group in totals else subtotal
    return {group: mean(*total) for group, total in totals.items()}


class Single(Mapper):
    def map(self, key, value):
        yield key, (1, value)


class Group(Reducer):
    def reduce(self, key, values):
        count, total = functools.reduce(added, values)
        yield key, {"points": count, "centre": mean(count, total)}


def job(start: str, rounds: int = 10, reducers: int = 1) -> Job:
    one_round = Step(mapper=Sums, partitioner=partitioner, reducer=Assign, reducers=reducers)
    groups = Step(mapper=Single, combiner=added, reducer=Group)
    return Job(
        "kmeans",
        steps=[Step(mapper=Start), *[one_round] * rounds, groups],
        files=[start],
        params={"start": start},
        input_format="csv",
        output_format="jsonlines",
    )
