"""Twelve pipelines that call a slow function: `slow_functions.py WORK_S NAME...`.

Each pipeline's calls sleep for WORK_S seconds in total. The program prints each pipeline's
duration.
"""

import random
import sys
import time
from pathlib import Path
from typing import Any, NamedTuple

import pandas  # preloaded for the tasks, because 64 imports on a few real cores would be slow

from mapreduce import Dataset

PORTIONS = 250
"""The number of portions per pipeline. By default, each portion takes about ten seconds."""


class Program(NamedTuple):
    about: str
    items: Dataset[Any]
    calls: int
    by: str = ""


_TABLE, _LINES = Dataset.read("reviews.parquet"), Dataset.read("reviews.jsonl")
_GRID = Dataset.range(4).flat_map(lambda row: [(row, column) for column in range(500)])
PROGRAMS = {
    "paths": Program("2,000 paths in a text file", Dataset.read("paths.txt"), 2000),
    "csv": Program("a CSV file of 8 MB", Dataset.read("reviews.csv"), 20_000),
    "parquet": Program("a Parquet file of pandas", _TABLE, 20_000),
    "gzip": Program("a .jsonl.gz", Dataset.read("reviews.jsonl.gz"), 20_000),
    "jsonl": Program("a .jsonl of 9 MB", _LINES, 20_000),
    "filter": Program("its last tenth", _LINES.filter(lambda row: row["id"] >= 18_000), 2000),
    "limit": Program("its first rows", _LINES.limit(2000), 2000),
    "distinct": Program("the result of `distinct`", _TABLE.distinct("text"), 20_000),
    "list": Program("a list in the program", Dataset.from_items(range(2000)), 2000),
    "grid": Program("a grid from `flat_map`", _GRID, 2000),
    "files": Program("2,000 files of 20 kB", Dataset.read("scans", format="whole:bytes=yes"), 2000),
    "groups": Program("1,000 groups", _TABLE, 1000, by="shop"),
}


def write_inputs(folder: Path) -> None:
    draw = random.Random(1)
    words = [draw.randbytes(3).hex() for _ in range(5000)]
    texts = (" ".join(draw.choices(words, k=56)) for _ in range(20_000))
    frame = pandas.DataFrame({"id": n, "shop": n % 1000, "text": t} for n, t in enumerate(texts))
    frame.to_csv(folder / "reviews.csv", index=False)
    frame.to_parquet(folder / "reviews.parquet")
    for name in ("reviews.jsonl", "reviews.jsonl.gz"):
        frame.to_json(folder / name, orient="records", lines=True)
    (folder / "scans").mkdir()
    for number in range(2000):
        (folder / f"scans/{number:05}.bin").write_bytes(draw.randbytes(20_000))
    (folder / "paths.txt").write_text("".join(f"recordings/{n:05}.wav\n" for n in range(2000)))


def seconds_of(program: Program, work_s: float) -> float:
    call_s, per_task = work_s / program.calls, program.calls // PORTIONS

    def slow(*_: object) -> dict[str, float]:
        time.sleep(call_s)
        return {"slept": call_s}

    if program.by:
        results = program.items.map_groups(slow, by=program.by, per_task=per_task)
    else:
        results = program.items.map(slow, per_task=per_task)
    began = time.monotonic()
    written = results.write("out.jsonl", overwrite=True, progress=False)
    seconds = time.monotonic() - began
    if len(written) != program.calls:
        raise SystemExit(f"{program.about}: {len(written):,} results of {program.calls:,} calls")
    return seconds


if __name__ == "__main__":
    for chosen in sys.argv[2:]:
        print(seconds_of(PROGRAMS[chosen], float(sys.argv[1])), flush=True)
