"""`SELECT key, sum(value)` over a Parquet file of 100 million rows with a million different keys.

The mapper returns its table unchanged, and "sum" is the combiner and the reducer. A third column is
not read. The file takes 1.5 GB, and is deleted at the end.
"""

import tempfile
from pathlib import Path

import pyarrow
import pyarrow.compute as pc
import pyarrow.parquet

from benchmarks.support.contest import Aim, Contestant, python, run_contest

ROWS = 100_000_000
KEYS = 1_000_000
GROUP_ROWS = 1_000_000
DUCKDB = Contestant("DuckDB", python("with_duckdb", "sums"), ("duckdb",))
COLUMNS = Contestant("`local` runner, map_table", python("our_columns", "sums"), ("pyarrow",))


def write(path: Path, rows: int = ROWS, keys: int = KEYS) -> None:
    """Write a Parquet file of seeded random rows, which are the same on every machine."""
    kinds = {"key": pyarrow.int64(), "value": pyarrow.int64(), "other": pyarrow.float64()}
    with pyarrow.parquet.ParquetWriter(path, pyarrow.schema(kinds)) as writer:
        for seed in range(0, 3 * rows // GROUP_ROWS, 3):
            columns = _numbers(keys, seed), _numbers(1000, seed + 1), _drawn(seed + 2)
            writer.write_table(pyarrow.table(dict(zip(kinds, columns))), row_group_size=GROUP_ROWS)


def _drawn(seed: int) -> pyarrow.Array:
    return pc.random(GROUP_ROWS, initializer=seed)


def _numbers(limit: int, seed: int) -> pyarrow.Array:
    return pc.floor(pc.multiply(_drawn(seed), limit)).cast(pyarrow.int64())


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="benchmark-") as folder:
        path = Path(folder, "sums.parquet")
        write(path)
        run_contest((DUCKDB, COLUMNS), [path], (Aim(COLUMNS.name, DUCKDB.name, 2.0),))


if __name__ == "__main__":
    main()
