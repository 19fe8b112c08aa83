"""Randomly generated jobs write the same bytes as the sequential reference implementation."""

import operator
import tempfile
from pathlib import Path
from typing import Any

import pyarrow
import pyarrow.compute as pc
import pytest
from hypothesis import given
from hypothesis import strategies as st

from mapreduce import Input, Job, Mapper, Reducer, Step
from tests.mapreduce.conformance import sequential
from tests.mapreduce.conformance.jobs.common import Listed, Sum
from tests.mapreduce.conformance.jobs.keys import PLAIN_KEYS, shown
from tests.mapreduce.conformance.jobs.spills import first_of
from tests.support import lengths

LONG = "x" * 60_000
"""A string so long that several values of this size exceed a task's memory."""


class Drawn(Mapper):
    """A mapper that parses each line as an index into `PLAIN_KEYS` and an integer value."""

    def map(self, key, value):
        index, _, number = value.partition(" ")
        self.context.count("drawn")
        yield PLAIN_KEYS[int(index)], int(number)


class DrawnInPairs(Mapper):
    def map(self, key, value):
        index, _, number = value.partition(" ")
        yield (index, int(number) % 3), int(number)


class DrawnAtLength(Mapper):
    def map(self, key, value):
        index, _, number = value.partition(" ")
        yield index, LONG[: int(number) * 6000] + number


class Swapped(Mapper):
    def map(self, key, value):
        yield shown(value), key


class Sizes(Reducer):
    def reduce(self, key, values):
        yield shown(key), [(len(value), value[-1]) for value in values]


class ShownLists(Reducer):
    def reduce(self, key, values):
        yield shown(key), list(values)


def negative(value):
    return -value


class Lengths(Mapper):
    """A mapper that emits each line and its byte length, with the key None for blank lines."""

    def map(self, key, value):
        yield value or None, len(value.encode())


class LengthsOfTables(Mapper):
    def map_table(self, table):
        lines = table["line"]
        keys = pc.if_else(pc.equal(lines, ""), None, lines)
        return pyarrow.table({"line": keys, "bytes": pc.binary_length(lines)})


NAMES = ("sum", "count", "min", "max", "mean", "list")
REDUCERS = st.one_of(
    st.sampled_from([*NAMES, Listed]).map(lambda reducer: {"reducer": reducer}),
    st.sampled_from(NAMES).map(lambda name: {"reducer": name, "combiner": name}),
    st.just({"reducer": "sum", "combiner": "count"}),
    st.sampled_from(["sum", "min", "max", Sum]).map(
        lambda combiner: {"reducer": Listed, "combiner": combiner}
    ),
)
COMPARED_COUNTERS = (
    *("map_input_records", "map_output_records", "combine_input_records", "combine_output_records"),
    *("reduce_input_groups", "reduce_output_records", "output_bytes"),
)
"""The counters that must be equal for `map` and `map_table`.

The other counters depend on block sizes, or on how many values are pre-aggregated without a
combiner.
"""

ORDERS = st.fixed_dictionaries(
    {"reducers": st.integers(1, 3), "descending": st.booleans()},
    optional={"total_order": st.booleans()},
)
VALUES = st.sampled_from([False, True, negative])
FIRST_STEPS = st.one_of(
    st.builds(Step, mapper=st.just(Drawn)),
    st.builds(
        lambda order, values: Step(mapper=Drawn, reducer=ShownLists, sort_values=values, **order),
        ORDERS,
        VALUES,
    ),
    st.builds(
        lambda order, combiner: Step(mapper=Drawn, reducer=Sum, combiner=combiner, **order),
        ORDERS,
        st.sampled_from([None, operator.add, Sum]),
    ),
    st.builds(
        lambda reducers, descending, values: Step(
            mapper=DrawnInPairs,
            reducer=Listed,
            group_key=first_of,
            reducers=reducers,
            descending=descending,
            sort_values=values,
        ),
        st.integers(1, 3),
        st.booleans(),
        VALUES,
    ),
    st.builds(
        lambda order: Step(mapper=DrawnAtLength, reducer=Sizes, **order),
        ORDERS,
    ),
)
SECOND_STEPS = st.one_of(
    st.none(),
    st.just(Step(mapper=Swapped)),
    st.builds(lambda order: Step(mapper=Swapped, reducer=Listed, **order), ORDERS),
)
LINES = st.lists(
    st.builds("{} {}".format, st.integers(0, len(PLAIN_KEYS) - 1), st.integers(0, 9)), max_size=60
)


@lengths.fewer_examples
@given(
    first=FIRST_STEPS,
    second=SECOND_STEPS,
    files=st.lists(LINES, min_size=1, max_size=3),
    split_bytes=st.integers(5, 200),
)
@pytest.mark.slow
def test_random_job_on_inline_runner_matches_sequential_evaluation(
    first: Step, second: Step | None, files: list[list[str]], split_bytes: int
) -> None:
    steps = [first] if second is None else [first, second]
    job = Job("drawn", steps=steps, split_bytes=split_bytes, memory_bytes=1 << 20)
    content: dict[str, Any] = {
        f"in/{number}": "".join(f"{line}\n" for line in lines).encode()
        for number, lines in enumerate(files)
    }
    expected = sequential.evaluate(job, sequential.read(job, [Input("in")], content))
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "in").mkdir()
        for path, data in content.items():
            (Path(folder) / path).write_bytes(data)
        result = job.run(f"{folder}/in", output=f"{folder}/out", runner="inline")
        parts = [Path(folder, "out", name).read_bytes() for name in result.parts]
    written = [sequential.written_file("text", pairs) for pairs in expected.main]
    if expected.parts_are_known:
        assert parts == written
    assert b"".join(parts) == b"".join(written)
    assert {name: result.counters[name] for name in expected.counters} == expected.counters


@pytest.mark.slow
@lengths.fewer_examples
@given(
    content=st.lists(
        st.sampled_from([b"a", b"bb", b"c " * 99, "é".encode(), b"\xff", b"\n", b"\r\n"]),
        max_size=40,
    ).map(b"".join),
    reducer=REDUCERS,
    step=st.fixed_dictionaries({"reducers": st.integers(1, 3), "total_order": st.booleans()}),
    split_bytes=st.integers(1, 200),
)
def test_map_table_gives_same_output_and_counters_as_map(
    content: bytes, reducer: dict[str, Any], step: dict[str, Any], split_bytes: int
) -> None:
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "in").write_bytes(content)
        found = []
        for mapper in (Lengths, LengthsOfTables):
            job = Job(
                "lengths",
                mapper=mapper,
                input_format="text:errors=replace",
                split_bytes=split_bytes,
                **reducer,
                **step,
            )
            output = Path(folder, mapper.__name__)
            result = job.run(f"{folder}/in", output=output, runner="inline")
            counters = {
                name: result.counters[name] for name in COMPARED_COUNTERS if name in result.counters
            }
            found.append((counters, [(output / name).read_bytes() for name in result.parts]))
    assert found[0] == found[1]
