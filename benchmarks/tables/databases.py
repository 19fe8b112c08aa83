"""Copies a table within SQLite and within PostgreSQL, with a dataset and with pandas."""

import contextlib
import importlib.util
import sys
import tempfile

from benchmarks.programs.copy_table import connect
from benchmarks.support.measured import Measure, measure
from tests.support import postgres

ROW_COUNTS = 100_000, 1_000_000
COLUMNS = """
    id bigint, customer integer, price numeric(12, 2), weight double precision,
    ordered timestamp, town text, note text
"""
FILL = """
    with recursive s(n) as (select 1 union all select n + 1 from s where n < {count})
    insert into source
    select n, nullif(n % 5000, 0), n % 9973 / 100.0, n / 7.0, current_timestamp,
        'town ' || (n % 300), 'please leave parcel ' || n || ' at the door'
    from s
"""


def copy(tool: str, address: str, count: int) -> Measure:
    with contextlib.closing(connect(address)) as connection:
        connection.execute(f"create table target ({COLUMNS})")
        connection.commit()
        result = measure([sys.executable, "-m", "benchmarks.programs.copy_table", tool, address])
        assert connection.execute("select count(*) from target").fetchall() == [(count,)]
        connection.execute("drop table target")
        connection.commit()
    return result


def compare(database: str, address: str, count: int) -> None:
    with contextlib.closing(connect(address)) as connection:
        connection.execute("drop table if exists source")
        connection.execute(f"create table source ({COLUMNS})")
        connection.execute(FILL.format(count=count))
        connection.commit()
    ours, theirs = (copy(tool, address, count) for tool in ("dataset", "pandas"))
    print(
        f"| {database} | {count:,} | {ours.seconds:.1f} | {ours.seconds / theirs.seconds:.2f} "
        f"| {ours.peak_bytes >> 20} | {theirs.peak_bytes >> 20} |"
    )


def main() -> None:
    print("| database | rows | dataset, s | ÷ pandas | dataset, MiB | pandas, MiB |")
    print("|---|---:|---:|---:|---:|---:|")
    with tempfile.TemporaryDirectory(prefix="benchmark-") as folder:
        for count in ROW_COUNTS:
            compare("SQLite", f"{folder}/orders.db", count)
    if not (postgres.programs() and importlib.util.find_spec("sqlalchemy")):
        print("PostgreSQL is skipped, because the server or SQLAlchemy is not installed")
        return
    with postgres.server() as address:
        for count in ROW_COUNTS:
            compare("PostgreSQL", address, count)


if __name__ == "__main__":
    main()
