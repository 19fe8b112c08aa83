"""The triangles of a graph: three nodes, each connected with the other two.

    mapreduce run examples/triangles.py edges.tsv -o out/ --set reducers=2

Input: TSV, the two nodes of an edge in each line. Repeated edges count once, and edges from a node
to itself not at all. Output: TSV, the three nodes of each triangle in alphabetical order. The
counter `triangles` has their number.

A node with n neighbours has n²/2 pairs of neighbours, so a node with many would keep its reducer
busy long after the others. Here each edge belongs to its end with fewer neighbours. Then no node
has more edges than the square root of twice their number. (Suri & Vassilvitskii, "Counting
Triangles and the Curse of the Last Reducer", WWW 2011: NodeIterator++.)

The steps: count the neighbours of each node; choose the end of each edge; find all pairs of edges
that meet at a node; keep those that a third edge connects. With `sort_values` that edge, None,
comes before the nodes that wait for it.
"""

from itertools import combinations

from mapreduce import Job, Mapper, Reducer, Step


class Ends(Mapper):
    def map(self, key, value):
        first, second = value
        if first != second:
            yield first, second
            yield second, first


class Degree(Reducer):
    def reduce(self, key, values):
        neighbours = sorted(set(values))
        for other in neighbours:
            yield edge(key, other), (len(neighbours), key)


class FromTheSmaller(Reducer):
    def reduce(self, key, values):
        (_, fewer), (_, more) = sorted(values)
        yield fewer, more


class Corners(Reducer):
    def reduce(self, key, values):
        neighbours = list(values)
        for other in neighbours:
            yield edge(key, other), None
        for pair in combinations(neighbours, 2):
            yield edge(*pair), key


class Closed(Reducer):
    def reduce(self, key, values):
        if next(values) is None:
            for corner in values:
                first, *others = sorted([*key, corner])
                self.context.count("triangles")
                yield first, others


def edge(left, right):
    return min(left, right), max(left, right)


def job(reducers: int = 1) -> Job:
    return Job(
        "triangles",
        steps=[
            Step(mapper=Ends, reducer=Degree, reducers=reducers),
            Step(reducer=FromTheSmaller, reducers=reducers),
            Step(reducer=Corners, reducers=reducers),
            Step(reducer=Closed, reducers=reducers, sort_values=True),
        ],
        input_format="tsv",
        output_format="tsv",
    )
