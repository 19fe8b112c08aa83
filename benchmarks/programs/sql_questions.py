"""The questions of `benchmarks.questions` in SQL, for DuckDB and Polars. The three of TPC-H are
derived from that benchmark's specification (tpc.org); the results are not official ones."""

from itertools import pairwise

CSV_FILES = {
    **dict.fromkeys(["csv_sum", "csv_to_parquet", "sorted_to_csv"], "sales.csv"),
    "csv_gzip": "sales.csv.gz",
    "csv_wide": "wide.csv",
}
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
    **dict.fromkeys(
        ["csv_sum", "csv_gzip", "csv_wide"],
        "SELECT town, sum(price) AS price FROM sales GROUP BY town",
    ),
    "csv_to_parquet": "SELECT * FROM sales",
    "sorted_to_csv": "SELECT * FROM sales ORDER BY price",
    "parquet_to_csv": "SELECT * FROM sales",
    "tpch1": """
        SELECT l_returnflag, l_linestatus, count(*) AS count_order,
            sum(l_quantity) AS sum_qty, sum(l_extendedprice) AS sum_base_price,
            sum(l_extendedprice * (1 - l_discount)) AS sum_disc_price,
            sum(l_extendedprice * (1 - l_discount) * (1 + l_tax)) AS sum_charge,
            avg(l_quantity) AS avg_qty, avg(l_extendedprice) AS avg_price,
            avg(l_discount) AS avg_disc
        FROM lineitem WHERE l_shipdate <= DATE '1998-09-02'
        GROUP BY l_returnflag, l_linestatus ORDER BY l_returnflag, l_linestatus""",
    "tpch3": """
        SELECT l_orderkey, o_orderdate, o_shippriority,
            sum(l_extendedprice * (1 - l_discount)) AS revenue
        FROM customer JOIN orders ON customer.c_custkey = orders.o_custkey
            JOIN lineitem ON orders.o_orderkey = lineitem.l_orderkey
        WHERE c_mktsegment = 'BUILDING'
            AND o_orderdate < DATE '1995-03-15' AND l_shipdate > DATE '1995-03-15'
        GROUP BY l_orderkey, o_orderdate, o_shippriority ORDER BY revenue DESC LIMIT 10""",
    "tpch6": """
        SELECT sum(l_extendedprice * l_discount) AS revenue FROM lineitem
        WHERE l_shipdate >= DATE '1994-01-01' AND l_shipdate < DATE '1995-01-01'
            AND l_discount > 0.045 AND l_discount < 0.075 AND l_quantity < 24""",
}


def tables_of(name, folder):
    """The name and the files of each table in a question."""
    if name in CSV_FILES:
        return {"sales": f"{folder}/{CSV_FILES[name]}"}
    words = SQL[name].split()
    tables = (table for word, table in pairwise(words) if word in ("FROM", "JOIN"))
    return {table: f"{folder}/{table}/*.parquet" for table in tables}
