"""Random pipelines give the same results on Arrow tables as on rows with no column pruned.

With an empty input, the pipelines must still give the same columns.
"""

from pathlib import Path

import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from mapreduce import Dataset
from mapreduce.data.formats.parquet.writing import ParquetEncoder
from mapreduce.data.formats.wanted import Wanted
from mapreduce.dataset.base import operations
from mapreduce.dataset.plan import table_path
from mapreduce.dataset.shuffles import joins
from mapreduce.engine.shuffle import spill_files
from mapreduce.engine.shuffle.tables import item_collector, key_ranges
from tests.mapreduce.dataset.random_tables import (
    INLINE,
    KEYS,
    NUMBERS,
    PipelineGenerator,
    outcome,
    with_copy,
)
from tests.support import lengths


class Growing(PipelineGenerator):
    """A random pipeline over repeated rows, whose last input file has an extra column.

    The extra column makes a task fall back from tables to rows midway.
    """

    def __init__(self, seed: int, folder: Path) -> None:
        super().__init__(seed, folder)
        self.is_awkward = True

    def pipeline(self) -> Dataset:
        old = pa.table({name: self.column(pool, 2) for name, pool in self.pools.items()})
        old = old.take([0, 1] * self.pick(1, 10, 40))
        (folder := self.folder / "table").mkdir(exist_ok=True)
        for number, table in enumerate([old, old[:1], with_copy(old)]):
            pq.write_table(table, folder / f"{number}.parquet")
        verb = self.pick(self.join, self.sort, self.choose, self.distinct, self.distinct)
        return verb(Dataset.read(folder), {"reducers": 2})

    def distinct(self, data, options):
        return data.distinct(**options)


def drawing(seed: int, folder: Path) -> PipelineGenerator:
    return (PipelineGenerator if seed % 3 else Growing)(seed, folder)


def outcome_by_rows(drawn: PipelineGenerator, output: str):
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(table_path, "gains_from_tables", lambda operations: False)
        patch.setattr(Wanted, "includes", lambda wanted, name: True)
        return outcome(drawn, output)


def make_memory_tiny(patch: pytest.MonkeyPatch) -> None:
    """Shrink the task's buffers, so that a few rows fill each buffer.

    The size ratios are kept, so a task that falls back to rows still has tables in its later
    buffers.
    """
    for module, name in [
        *((operations, "FOLD_SHARE"), (item_collector, "RUN_SHARE")),
        *((key_ranges, name) for name in ("HELD_SHARE", "MERGE_SHARE", "PORTION_SHARE")),
    ]:
        patch.setattr(module, name, getattr(module, name) << 18)
    patch.setattr(spill_files, "FAN_IN", 3)
    patch.setattr(spill_files, "_MIN_BLOCK_BYTES", 1)


@pytest.mark.max_cases(quick=2, slow=30)
@pytest.mark.parametrize("seed", lengths.first(range(1000), quick=10, in_ci=70))
def test_random_pipeline_gives_same_result_on_tables_as_on_rows(seed, tmp_path, monkeypatch):
    monkeypatch.setattr(joins, "BLOCK_VALUES", 3)
    expected, failed = outcome_by_rows(drawn := drawing(seed, tmp_path), "by rows")
    if seed % 2:
        make_memory_tiny(monkeypatch)
    stays_in_tables = not (failed or drawn.is_awkward or drawn.limits_batches)
    if stays_in_tables:
        monkeypatch.setattr(key_ranges.KeyRange, "fits_into_memory", lambda keys: True)
        monkeypatch.delattr(ParquetEncoder, "add")
    found, notes = outcome(drawing(seed, tmp_path), "by tables")
    if found != expected and any("take the batches as lists" in error for error in failed):
        # The reference run failed because a filter batch mixed the column types of two files.
        # Repeat the run with a Python predicate, which needs no batches.
        drawn = drawing(seed, tmp_path)
        drawn.condition = lambda row: row["k"] is not None or row["v"] is None
        expected, _ = outcome_by_rows(drawn, "by a function")
    assert found == expected
    assert not (stays_in_tables and notes)


class ByNames(PipelineGenerator):
    """A random pipeline without user functions, over files that share one schema."""

    def __init__(self, seed: int, folder: Path, most_rows: int) -> None:
        super().__init__(seed, folder)
        self.is_awkward, self.most_rows = False, most_rows

    def pick(self, *choices):
        """Pick a choice other than the largest numbers, whose result types depend on the values."""
        largest = NUMBERS[-1], *KEYS[-2:]
        return super().pick(*(one for one in choices if not any(one is x for x in largest)))

    def batches(self, data):
        return data

    def groups(self, data, options):
        return data


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("seed", lengths.first(range(300), quick=4, in_ci=25))
def test_empty_input_gives_same_output_schema_as_full_input(seed, tmp_path):
    def schema(most_rows):
        output = tmp_path / f"{most_rows}.parquet"
        result = ByNames(seed, tmp_path, most_rows).pipeline().write(output, **INLINE)
        return pq.read_schema(output / result.parts[0])

    assert schema(0) == schema(99)
