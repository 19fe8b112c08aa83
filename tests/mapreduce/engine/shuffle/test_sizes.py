"""Tests that size estimates include memory that native libraries allocate."""

import datetime
import pickle
import threading
from types import SimpleNamespace

import numpy
import polars
import pytest

from mapreduce import Job
from mapreduce.engine.shuffle.sizes import deep_size

VECTOR = numpy.arange(10_000.0)


@pytest.mark.parametrize(
    "value",
    [
        VECTOR,
        VECTOR.reshape(100, 100).T,
        {"row": [VECTOR]},
        SimpleNamespace(vector=VECTOR),
        polars.DataFrame({"x": VECTOR}),
    ],
)
def test_deep_size_includes_the_buffers_of_arrays_and_data_frames(value):
    assert 1 <= deep_size(pickle.loads(pickle.dumps(value, protocol=5))) / VECTOR.nbytes < 1.1


def test_deep_size_of_unpicklable_object_includes_its_attributes():
    assert deep_size(SimpleNamespace(lock=threading.Lock(), text="x" * 5000)) > 5000


def test_reduce_spills_numpy_arrays_that_exceed_its_memory():
    job = Job(
        "vectors",
        mapper=lambda key, value: [(datetime.date.min, VECTOR + value)],
        reducer=lambda key, values: [(key, sum(one[0] for one in values))],
        memory_bytes=1 << 20,
    )
    result = job.run("range:40:each=4", runner="inline")
    assert result[0][1] == sum(range(40)) and result.counters["spills"] >= 2


def test_size_does_not_depend_on_what_the_process_has_done_before():
    class Row:
        def __init__(self):
            self.name = "café".upper()

    size = deep_size(Row(), is_attribute=True)
    rows = [Row() for _ in range(100)]
    pickle.dumps(rows[-1].name)  # caches the string's UTF-8
    assert deep_size(rows[-1], is_attribute=True) == size
