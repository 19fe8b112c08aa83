"""The everyday workloads as native Polars expressions, which run no Python code per row."""

import os
import sys
from pathlib import Path

from benchmarks.programs import everyday_functions as user

os.environ["POLARS_MAX_THREADS"] = "2"  # Polars reads this variable on import

import polars
from polars import col

AS_TEXT = {"separator": "\t", "include_header": False, "quote_style": "never"}


def _lines(paths: str) -> polars.LazyFrame:
    schema = {"line": polars.String}
    return polars.scan_csv(paths, has_header=False, separator="\1", quote_char=None, schema=schema)


def pagerank(part: Path, path: str) -> None:
    links = polars.read_csv(path, has_header=False, separator="\t", new_columns=["page", "target"])
    links = links.with_columns(count=polars.len().over("page"))
    ranks = links.select("page").unique().with_columns(rank=1.0)
    for _ in range(user.ROUNDS):
        by_target = links.join(ranks, on="page").group_by(page="target")
        ranks = by_target.agg(rank=user.damped((col("rank") / col("count")).sum()))
    part.write_text("".join(f"{user.rank_line(*row)}\n" for row in ranks.iter_rows()))


def parquet(part: Path, folder: str) -> None:
    trips = polars.scan_parquet(f"{folder}/*")
    trips.with_columns(total=col("fare") + col("tip")).sink_parquet(part)


def distinct(part: Path, folder: str) -> None:
    polars.scan_ndjson(f"{folder}/*").unique("text", keep="first").sink_ndjson(part)


def words(part: Path, folder: str) -> None:
    found = _lines(f"{folder}/*").select(word=col("line").str.split(" ")).explode("word")
    found.filter(col("word") != "").group_by("word").len().sink_csv(part, **AS_TEXT)


def sort(part: Path, path: str) -> None:
    _lines(path).sort("line").sink_csv(part, **AS_TEXT)


def sums(part: Path, folder: str) -> None:
    totals = polars.scan_csv(f"{folder}/*").group_by("shop").agg(col("cents").sum())
    totals.sink_csv(part, **AS_TEXT)


def clean(part: Path, folder: str) -> None:
    served = polars.scan_ndjson(f"{folder}/*").filter(col("status") == 200)
    path = col("path").str.split("?").list.first()
    served.select("id", col("user").str.to_lowercase(), path, "bytes").sink_ndjson(part)


PROGRAMS = {one.__name__: one for one in (pagerank, parquet, distinct, words, sort, sums, clean)}

if __name__ == "__main__":
    name, output, source = sys.argv[1:]
    Path(output).mkdir()
    PROGRAMS[name](Path(output, "part-0"), source)
