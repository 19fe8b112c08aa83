"""Compares three `Dataset` pipelines with equivalent class-based jobs.

The broadcast join is also compared with a handwritten program.
"""

from pathlib import Path

from benchmarks.data import tables, zipf
from benchmarks.local_jobs import index, join, words
from benchmarks.support import cache
from benchmarks.support.contest import Aim, Contestant, ours, python, run_contest

PIPELINE, CLASSES = "pipeline", "classes"
AS_CLASSES = Aim(PIPELINE, CLASSES, 1.1)


def beside_classes(pipeline: str, job: str) -> tuple[Contestant, ...]:
    return Contestant(CLASSES, ours(job)), Contestant(PIPELINE, python("our_pipelines", pipeline))


def main() -> None:
    print("Word count:\n")
    run_contest(
        beside_classes("words", "words-folding"), [zipf.text(words.SIZE_BYTES)], [AS_CLASSES]
    )
    print("\nAn inverted index:\n")
    run_contest(beside_classes("index", "index"), [zipf.documents(index.SIZE_BYTES)], [AS_CLASSES])
    print("\nA join:\n")
    customers = tables.customers(join.ORDERS)
    small_side = Contestant("pipeline, small side sent", python("our_pipelines", "join"))
    by_hand = Aim(small_side.name, join.BY_HAND.name, 1.2)
    run_contest(
        (join.BY_HAND, small_side, *beside_classes("join-shuffled", "join")),
        [customers, tables.orders(join.ORDERS)],
        [by_hand, AS_CLASSES],
    )
    print("\nThe same with each order ten times, where starting and loading count less:\n")
    orders = cache.made(f"orders-{join.ORDERS}-ten-times.txt", _write_ten_times)
    run_contest((join.BY_HAND, small_side), [customers, orders], [by_hand])


def _write_ten_times(path: Path) -> None:
    path.write_bytes(tables.orders(join.ORDERS).read_bytes() * 10)


if __name__ == "__main__":
    main()
