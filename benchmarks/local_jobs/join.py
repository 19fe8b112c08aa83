"""Measures joining a million orders with their customers. A tenth of the orders have no match."""

from benchmarks.data import tables
from benchmarks.support.contest import Aim, Contestant, ours, pipeline, python, run_contest

ORDERS = 1_000_000
UNIX = """sort "$2" > "$1/customers"; sort "$3" > "$1/orders"
    join -t "$(printf '\\t')" "$1/customers" "$1/orders" > "$1/part-0" """
BY_HAND = Contestant("by hand, multiprocessing", python("handwritten_join"))
OURS = Contestant("`local` runner", ours("join"))
OTHERS = (
    Contestant("Unix: sort, join", pipeline(UNIX), ("sort", "join")),
    Contestant("DuckDB", python("with_duckdb", "join"), ("duckdb",)),
    Contestant("PySpark, DataFrame", python("with_pyspark", "join-frame"), ("pyspark", "java")),
    Contestant("PySpark, RDD", python("with_pyspark", "join"), ("pyspark", "java")),
    Contestant("Dask, bag", python("with_dask", "join"), ("dask",)),
)


def main() -> None:
    aims = (Aim(OURS.name, BY_HAND.name, 1.6),)
    run_contest((BY_HAND, OURS, *OTHERS), [tables.customers(ORDERS), tables.orders(ORDERS)], aims)


if __name__ == "__main__":
    main()
