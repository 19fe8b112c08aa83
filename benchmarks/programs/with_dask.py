"""The benchmark workloads as Dask bags in two processes, except the sort, which bags lack.

`python -m benchmarks.programs.with_dask words OUTPUT INPUT`
"""

import sys

import dask
from dask import bag

PROCESSES = 2
BLOCK = "16MiB"
Fields = tuple[str, ...]


def words(text: str, block: str = BLOCK) -> bag.Bag:
    return bag.read_text(text, blocksize=block).str.split().flatten().frequencies()


def index(documents: str) -> bag.Bag:
    postings = _table(documents).map(_postings).flatten()
    found = postings.foldby(0, _append, list, _extend, list)
    return found.map(lambda row: (row[0], " ".join(sorted(row[1]))))


def join(customers: str, orders: str) -> bag.Bag:
    """Join orders with customers, which Dask needs as one partition that it sends to each task."""
    joined = _table(orders).join(_table(customers, block=None), 0, 0)
    # Each joined item is a (customer row, order row) pair.
    return joined.map(lambda rows: (*rows[0], rows[1][1]))


def save(rows: bag.Bag, output: str) -> None:
    """Compute the rows, and write them to part files as tab-separated lines."""
    lines = rows.map(lambda row: "\t".join(map(str, row)))
    lines.to_textfiles(f"{output}/part-*", last_endline=True)


def _table(path: str, block: str | None = BLOCK) -> bag.Bag:
    """Read a file as (key, rest) pairs, splitting each line at its first tab."""
    return bag.read_text(path, blocksize=block).map(_fields)


def _fields(line: str) -> Fields:
    key, _, rest = line.rstrip("\n").partition("\t")
    return key, rest


def _postings(document: Fields) -> list[Fields]:
    name, text = document
    return [(word, name) for word in set(text.split())]


def _append(names: list[str], posting: Fields) -> list[str]:
    names.append(posting[1])
    return names


def _extend(names: list[str], more: list[str]) -> list[str]:
    names.extend(more)
    return names


WORKLOADS = {"words": words, "index": index, "join": join}


def run(name: str, output: str, *inputs: str) -> None:
    with dask.config.set(scheduler="processes", num_workers=PROCESSES):
        save(WORKLOADS[name](*inputs), output)


if __name__ == "__main__":
    run(*sys.argv[1:])
