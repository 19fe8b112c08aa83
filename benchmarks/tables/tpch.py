"""Compares `Dataset` with DuckDB on the 22 TPC-H queries, on Parquet files with decimals.

Both run in one program. `python -m benchmarks.tables.tpch --help` lists the options.
"""

import argparse
import math
import os
import statistics
import sys
import time
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import duckdb

from benchmarks.data import questions_data
from benchmarks.programs import our_tpch
from benchmarks.programs.sql_questions import TPCH
from benchmarks.support import cache
from benchmarks.support.contest import warm_page_cache
from benchmarks.support.measured import ROOT, measure

Answer = list[tuple[Any, ...]]

# This program also runs in checkouts of earlier releases, which lack this module.
_OUR_PROGRAM = """
from benchmarks.programs import our_tpch
for number in {numbers}:
    query = getattr(our_tpch, f"tpch{{number}}")
    query(our_tpch.Tables({folder!r}, processes=2)).collect(processes=2)
"""
_DUCKDB_PROGRAM = """
from pathlib import Path
from benchmarks.tables.tpch import duckdb_answer
for number in {numbers}:
    duckdb_answer(number, Path({folder!r}))
"""


def our_answer(number: int, folder: Path | str, **options: Any) -> Answer:
    rows = getattr(our_tpch, f"tpch{number}")(our_tpch.Tables(folder, **options))
    return [tuple(row.values()) for row in rows.collect(**options)]


def duckdb_answer(number: int, folder: Path) -> Answer:
    with duckdb.connect(config={"threads": 2}) as database:
        for table in folder.iterdir():
            database.execute(f"CREATE VIEW {table.name} AS FROM '{table}/*.parquet'")
        rows = database.sql(TPCH[number]).fetchall()
    return [] if rows == [(None,)] else rows  # a `Dataset` returns no row for an empty sum


def agree(ours: Answer, theirs: Answer) -> bool:
    """Return whether two results match exactly, except for rounding in DuckDB's floats.

    DuckDB returns means and quotients as floats. The row order must be the same.
    """
    return len(ours) == len(theirs) and all(
        math.isclose(one, other, rel_tol=1e-12) if isinstance(other, float) else one == other
        for rows in zip(ours, theirs)
        for one, other in zip(*rows, strict=True)
    )


def main(
    numbers: Sequence[int] = tuple(TPCH), scale: float = 1.0, cpu: Sequence[Path] | None = None
) -> None:
    def write(path: Path) -> None:
        questions_data.write_tpch(path, scale, for_pandas=False)

    folder = cache.made(f"tpch-decimals-{scale}", write)
    warm_page_cache(list(folder.iterdir()))
    if cpu is None:
        _compare_queries(numbers, folder)
    else:
        _compare_cpu_times(numbers, folder, cpu)


def _compare_cpu_times(numbers: Sequence[int], folder: Path, checkouts: Sequence[Path]) -> None:
    """Run the queries in a separate program for us, for DuckDB and for each other checkout."""
    programs = {
        "ours": (ROOT, sys.executable, _OUR_PROGRAM),
        "DuckDB": (ROOT, sys.executable, _DUCKDB_PROGRAM),
        **{path.name: (path, ".venv/bin/python", _OUR_PROGRAM) for path in checkouts},
    }
    print("| | seconds | CPU seconds | our CPU time ÷ this | largest process, MiB |")
    print("|---|---:|---:|---:|---:|")
    results = {}
    for name, (checkout, python, program) in programs.items():
        code = program.format(numbers=list(numbers), folder=str(folder))
        result = results[name] = measure(["env", "-C", str(checkout), python, "-c", code])
        ratio = results["ours"].cpu_s / result.cpu_s
        times = f"{result.seconds:.1f} | {result.cpu_s:.1f} | {ratio:.2f}"
        print(f"| {name} | {times} | {result.peak_bytes >> 20} |", flush=True)


def _compare_queries(numbers: Sequence[int], folder: Path) -> None:
    print("| query | ours, s | DuckDB, s | ratio |\n|---|---:|---:|---:|")
    times = []
    for number in numbers:
        began = time.perf_counter()
        ours = our_answer(number, folder, processes=2)
        middle = time.perf_counter()
        theirs = duckdb_answer(number, folder)
        times.append((middle - began, time.perf_counter() - middle))
        if not agree(ours, theirs):
            raise SystemExit(f"the answers to query {number} differ")
        _print_row(number, *times[-1])
    _print_row("all", *map(sum, zip(*times)))
    print(f"\nmedian ratio: {statistics.median(ours / theirs for ours, theirs in times):.1f}")


def _print_row(name: object, ours_s: float, theirs_s: float) -> None:
    print(f"| {name} | {ours_s:.1f} | {theirs_s:.2f} | {ours_s / theirs_s:.0f} |", flush=True)


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # cache bytecode, like installed packages
    parser = argparse.ArgumentParser(prog="python -m benchmarks.tables.tpch", description=__doc__)
    parser.add_argument("--only", dest="numbers", nargs="+", type=int, choices=TPCH, default=TPCH)
    parser.add_argument("--scale", type=float, default=1.0, help="1 means six million line items")
    parser.add_argument(
        "--cpu",
        nargs="*",
        type=Path,
        metavar="CHECKOUT",
        help="compare CPU time and memory instead, also with other checkouts that have a .venv",
    )
    main(**vars(parser.parse_args()))
