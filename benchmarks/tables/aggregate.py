"""`SELECT key, sum(value), count(*)` over 20 million rows of Parquet, by `Dataset.aggregate`.

The file is that of `sums`, once with 1,000 different keys and once with 100,000.
"""

import tempfile
from pathlib import Path

from benchmarks.support.contest import Aim, Contestant, hold, python
from benchmarks.tables import sums

ROWS = 20_000_000
KEYS = 1_000, 100_000
DUCKDB = Contestant("DuckDB", python("with_duckdb", "aggregate"), ("duckdb",))
DATASET = Contestant("`local` runner, aggregate", python("our_aggregate"), ("pyarrow",))


def main() -> None:
    for keys in KEYS:
        print(f"\n{keys:,} keys\n")
        with tempfile.TemporaryDirectory(prefix="benchmark-") as folder:
            path = Path(folder, "rows.parquet")
            sums.write(path, ROWS, keys)
            hold((DUCKDB, DATASET), [path], (Aim(DATASET.name, DUCKDB.name, 2.0),))


if __name__ == "__main__":
    main()
