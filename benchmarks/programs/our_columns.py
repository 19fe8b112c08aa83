"""A columnar word count on the `local` runner. Unlike `our_jobs`, it needs pyarrow."""

import sys

import pyarrow
import pyarrow.compute as pc

from mapreduce import Job, Mapper

PROCESSES = 2


class Words(Mapper):
    def map_table(self, table):
        words = pc.list_flatten(pc.split_pattern(table["line"], " "))
        words = words.filter(pc.not_equal(words, ""))
        return pyarrow.table([words, words], ["key", "value"])


def run(output: str, path: str) -> None:
    job = Job("words", mapper=Words, reducer="count", reducers=4)
    job.run(path, output=output, processes=PROCESSES)


if __name__ == "__main__":
    run(*sys.argv[1:])
