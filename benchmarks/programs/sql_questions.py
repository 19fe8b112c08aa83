"""The queries of `benchmarks.tables.questions` in SQL, for DuckDB and Polars."""

import re
from pathlib import Path

TPCH = dict(enumerate(Path(__file__).with_name("tpch.sql").read_text().split(";")[:-1], 1))
TYPED = ("csv_to_parquet", "csv_to_parts")
CSV_FILES = {
    **dict.fromkeys(["csv_sum", *TYPED, "sorted_to_csv"], "sales.csv"),
    "csv_gzip": "sales.csv.gz",
    "csv_wide": "wide.csv",
}
OF_PERSON = "OVER (PARTITION BY person ORDER BY day, id)"
GAP = f"day - lag(day) {OF_PERSON}"
SESSION = f"count(*) FILTER (gap > 2) {OF_PERSON}"
IS_TOP = "row_number() OVER (PARTITION BY person ORDER BY price DESC) <= 3"
SQL = {
    "integers": "SELECT town, sum(items) AS items FROM visits GROUP BY town",
    "floats": "SELECT aisle, avg(price) AS price FROM visits GROUP BY aisle",
    "two_keys": "SELECT day, town, sum(price) AS price FROM visits GROUP BY day, town",
    "many_groups": """
        SELECT person, sum(items) AS items, avg(price) AS price FROM visits GROUP BY person""",
    "batches": "SELECT town, sum(items * price) AS cost FROM visits GROUP BY town",
    "small_join": "SELECT visits.*, owner FROM visits LEFT JOIN shops USING (shop)",
    "large_join": "SELECT visits.*, card, tip FROM visits JOIN payments USING (id)",
    "sort": "SELECT * FROM visits ORDER BY price",
    "partitions": "SELECT * FROM visits",
    "sessions": f"SELECT *, {SESSION} AS session FROM (SELECT *, {GAP} AS gap FROM visits)",
    "top_n": f"SELECT * FROM visits QUALIFY {IS_TOP}",
    **dict.fromkeys(
        ["csv_sum", "csv_gzip", "csv_wide"],
        "SELECT town, sum(price) AS price FROM sales GROUP BY town",
    ),
    **dict.fromkeys(TYPED, "SELECT * FROM sales"),
    "sorted_to_csv": "SELECT * FROM sales ORDER BY price",
    "parquet_to_csv": "SELECT * FROM sales",
    **{f"tpch{number}": TPCH[number] for number in (1, 3, 6)},
}


def tables_of(name, folder):
    """Return the file pattern of each table that a query reads, by table name."""
    if name in CSV_FILES:
        return {"sales": f"{folder}/{CSV_FILES[name]}"}
    tables = re.findall(r"\b(?:FROM|JOIN)\s+(\w+)", SQL[name])
    return {table: f"{folder}/{table}/*.parquet" for table in tables}
