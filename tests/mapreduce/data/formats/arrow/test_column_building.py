"""Converting whole numpy arrays to columns gives the same result as converting row by row."""

import tracemalloc

import numpy
import pytest

from mapreduce.data.formats.arrow.column_building import Fit, array
from mapreduce.data.formats.arrow.column_types import parse_types
from mapreduce.data.formats.arrow.row_tables import as_table


def picture(*shape):
    return numpy.arange(numpy.prod(shape)).astype("uint8").reshape(shape)


@pytest.mark.parametrize(
    "pictures",
    [
        [picture(2, 4, 3), None, picture(5, 4, 3)],
        [picture(2, 4, 3), picture(4, 2, 3)],
        [picture(3, 4, 2).T, picture(2, 4, 3)[::-1]],
        [picture(0, 4, 3), picture(2, 0, 3), picture(1, 1, 3)],
    ],
)
@pytest.mark.parametrize("name", ["", "list<list<fixed_size_list<int32>[3]>>"])
def test_multidimensional_arrays_become_nested_list_columns(pictures, name) -> None:
    [kind] = parse_types(name or "list<list<list<uint8>>>")
    column = array(pictures, kind, fit=Fit.DECLARED) if name else array(pictures)
    assert column.type == kind
    assert column.to_pylist() == [None if one is None else one.tolist() for one in pictures]


def test_image_arrays_are_converted_without_a_python_object_per_pixel() -> None:
    pictures = [picture(300, 300, 3), picture(300, 200, 3)]
    array([picture(1, 1, 3)])  # Warm up, because pyarrow imports modules on first use.
    tracemalloc.start()
    try:
        array(pictures)
        _, peak_bytes = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert peak_bytes < 3 * sum(one.nbytes for one in pictures)


@pytest.mark.parametrize(
    "values",
    [
        numpy.array([b"\x89PNG\0\1", b"\0id"]),
        numpy.array([["a\0b", "é"]]),
        numpy.ma.array([b"a\0b", b"hidden"], mask=[False, True]),
    ],
)
def test_strings_are_not_truncated_at_a_zero_byte(values) -> None:
    assert as_table({"data": values})["data"].to_pylist() == values.tolist()


@pytest.mark.parametrize("dtype", ["datetime64[10s]", "datetime64[7D]", "timedelta64[100ms]"])
def test_times_in_multiples_of_a_unit_keep_their_values(dtype) -> None:
    times = numpy.array([2000, "NaT"], dtype)
    assert as_table({"time": times})["time"].to_pylist() == times.tolist()
    assert array(list(times)).to_pylist() == times.tolist()
