"""The workloads as pipelines, on the `local` runner."""

import sys
from pathlib import Path

from benchmarks.programs.our_jobs import REDUCERS
from mapreduce import Dataset


def words(text: str) -> Dataset:
    return Dataset.read(text).flat_map(str.split).count_by(reducers=REDUCERS)


def postings(line: str) -> list[tuple[str, str]]:
    document, _, text = line.partition("\t")
    return [(word, document) for word in set(text.split())]


def index(documents: str) -> Dataset:
    lists = Dataset.read(documents).flat_map(postings).group_by_key(reducers=REDUCERS)
    return lists.map_values(lambda names: " ".join(sorted(names)))


def join(customers: str, orders: str, broadcast: bool | None = None) -> Dataset:
    left, right = (Dataset.read(path, format="pairs") for path in (orders, customers))
    joined = left.join(right, broadcast=broadcast, reducers=REDUCERS)
    return joined.map(lambda pair: f"{pair[0]}\t{pair[1][1]}\t{pair[1][0]}")


def join_shuffled(customers: str, orders: str) -> Dataset:
    return join(customers, orders, broadcast=False)


PIPELINES = {"words": words, "index": index, "join": join, "join-shuffled": join_shuffled}


def run(name: str, output: str | Path, *inputs: str | Path, processes: int = 2) -> None:
    PIPELINES[name](*map(str, inputs)).write(output, processes=processes)


if __name__ == "__main__":
    run(*sys.argv[1:])
