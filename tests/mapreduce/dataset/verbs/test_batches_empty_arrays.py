"""A batch function may return arrays with an empty dimension, such as zero detected objects."""

import numpy
import pytest

from mapreduce import Dataset

pytestmark = pytest.mark.slow


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("per_task", [1, 3])
@pytest.mark.parametrize("axis", [0, 1, 2])
def test_empty_array_dimension_becomes_empty_lists(axis, per_task, tmp_path):
    def boxes(count):
        shape = [2, 3, 4]
        shape[axis] = count
        return numpy.ones(shape, "float32")

    rows = Dataset.range(3, per_task=per_task).map_batches(
        lambda batch: {"boxes": boxes(batch["value"][0])}, size=1, format="numpy"
    )
    expected = [{"boxes": row} for count in range(3) for row in boxes(count).tolist()]
    assert rows.collect(runner="inline") == expected
    rows.write(tmp_path / "out.parquet", runner="inline")
    assert Dataset.read(tmp_path / "out.parquet").collect(runner="inline") == expected
