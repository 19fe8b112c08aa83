"""Columnar workloads on the `local` runner. Unlike `our_jobs`, they need pyarrow."""

import sys
from pathlib import Path

import pyarrow
import pyarrow.compute as pc

from mapreduce import Job, Mapper

PROCESSES = 2


class Words(Mapper):
    def map_table(self, table):
        words = pc.list_flatten(pc.split_pattern(table["line"], " "))
        words = words.filter(pc.not_equal(words, ""))
        return pyarrow.table([words, words], ["key", "value"])


class Rows(Mapper):
    def map_table(self, table):
        return table


def words(text: str) -> Job:
    return Job("words", mapper=Words, reducer="count", reducers=4)


def sums(table: str) -> Job:
    return Job(
        "sums",
        mapper=Rows,
        combiner="sum",
        reducer="sum",
        reducers=4,
        input_format="parquet:columns=key,value:split=yes",
        split_bytes=Path(table).stat().st_size // PROCESSES + 1,
    )


JOBS = {"words": words, "sums": sums}


def run(name: str, output: str, path: str) -> None:
    JOBS[name](path).run(path, output=output, processes=PROCESSES)


if __name__ == "__main__":
    run(*sys.argv[1:])
