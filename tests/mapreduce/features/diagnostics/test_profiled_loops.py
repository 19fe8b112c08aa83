"""A profiled task calls user code from Python loops, whose time is not charged to user code."""

import sys

from mapreduce.data import row_loops
from mapreduce.features.diagnostics.profiling import Profiler
from tests.mapreduce.engine.shuffle.pair_shuffle import Blocks


def test_profiled_combiner_is_called_from_a_python_frame():
    callers = []

    def combine(key, values):
        callers.append(sys._getframe(1).f_code.co_name)
        yield key, sum(values)

    with Profiler().sampling():
        Blocks().collect(0, 1, [("a", 1), ("a", 1)], combine=combine)
    assert callers == ["combined"]


def test_profiled_output_is_read_from_a_python_frame():
    def pairs():
        yield sys._getframe(1).f_code.co_name, sys._getframe(1).f_locals.get("batch")

    with Profiler().sampling():
        assert row_loops.taken(pairs(), 1) == [("taken", [])]
