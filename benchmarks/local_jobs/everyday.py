"""Compares everyday pipelines with handwritten programs, Polars and Ray Data.

`python -m benchmarks.local_jobs.everyday --help` lists the options.
"""

import argparse
import os
import statistics
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import NamedTuple

import msgspec

from benchmarks.data import everyday_data as data
from benchmarks.data import tables
from benchmarks.support.contest import (
    PROCESSES,
    ROUNDS,
    Answer,
    Check,
    Contestant,
    any_order,
    on_ray,
    pipeline,
    python,
    ratio,
    run_rounds,
    same_bytes,
    seconds_since_ready,
    warm_page_cache,
)
from benchmarks.support.measured import Measure

MB = 10**6
PEERS = {"polars": "Polars", "ray": "Ray Data"}


def same_json(folder: Path) -> Answer:
    """Count and hash the JSON lines in a folder, ignoring differences in spacing and escaping."""
    lines = (line for part in folder.glob("part-*") for line in part.read_bytes().splitlines())
    hashes = [hash(msgspec.json.encode(msgspec.json.decode(line))) for line in lines]
    return len(hashes), sum(hashes)


def same_rows(folder: Path) -> Answer:
    """Count and hash the Parquet rows in a folder, ignoring row order and timestamp units."""
    import pandas

    parts = map(pandas.read_parquet, folder.glob("part-*"))
    frames = (part.astype({"began": "datetime64[us]"}) for part in parts)
    hashes = [pandas.util.hash_pandas_object(frame, index=False) for frame in frames]
    return sum(map(len, hashes)), sum(int(one.sum()) for one in hashes) % (1 << 64)


class Work(NamedTuple):
    """An everyday workload.

    `make` generates an input of a given size. `aim` is the upper target for our time divided by the
    handwritten program's time.
    """

    title: str
    make: Callable[..., Path]
    size: int
    aim: float
    check: Check = any_order
    by_hand: tuple[str, ...] = ()
    """The handwritten program's command, if that program is not in `handwritten_everyday`."""
    program: str = ""
    """The name of the function that each contestant runs, if it differs from the workload's."""
    make_other: Callable[..., Path] | None = None
    """Generates a second input from the same size."""

    def inputs(self, size: int, **options: Path) -> list[Path]:
        return [make(size, **options) for make in (self.make, self.make_other) if make]


GNU_SORT = pipeline(f'sort -S 512M --parallel={PROCESSES} "$2" > "$1/part-0"')
WORDS = python("handwritten_words")
WITH_PEERS = {
    "pagerank": Work("PageRank, {:,} links, 10 rounds", data.links, 320_000, 4),
    "parquet": Work("{:,} Parquet rows through `map`", data.trips, 4_000_000, 1.0, same_rows),
    "distinct": Work("`distinct`, {:,} bytes of JSON", data.documents, 280 * MB, 1.7, same_json),
    "words": Work("words, {:,} bytes of source code", data.texts, 80 * MB, 1.1, by_hand=WORDS),
    "vocabulary": Work(
        "many words, {:,} bytes", data.many_words, 10 * MB, 1.1, by_hand=WORDS, program="words"
    ),
    "sort": Work("sort, {:,} lines", tables.records, 10_000_000, 1.4, same_bytes, GNU_SORT),
    "sums": Work("sums by key, {:,} bytes of CSV", data.sales, 200 * MB, 0.8),
    "clean": Work("filter and map, {:,} bytes of JSON", data.requests, 280 * MB, 0.8, same_json),
}
"""The workloads that also have programs for Polars and Ray Data."""
WORKS = {
    **WITH_PEERS,
    "days": Work("count by date, {:,} log lines", data.log_lines, 800_000, 1.35),
    "summary": Work("`aggregate`, {:,} parsed log lines", data.log_lines, 800_000, 1.35),
    "nested_join": Work(
        "join, {:,} nested rows", data.orders, 400_000, 1.35, make_other=data.customers
    ),
    "latest": Work("latest row by key, {:,} nested rows", data.orders, 400_000, 1.35),
    "unique_rows": Work("`distinct`, {:,} flat rows", data.readings, 400_000, 1.35),
    "explode": Work("means of dataclasses, {:,} nested rows", data.orders, 400_000, 1.35),
    "by_time": Work("sort by datetime, {:,} rows", data.events, 400_000, 1.35),
    "postings": Work("inverted index, {:,} articles", data.articles, 30_000, 1.35),
}


def contestants(name: str) -> dict[str, Contestant]:
    """Return the handwritten program, our pipeline and the other tools for a workload."""
    work = WORKS[name]
    program = work.program or name
    return {
        "hand": Contestant("by hand", work.by_hand or python("handwritten_everyday", program)),
        "ours": Contestant("ours", python("our_everyday", program)),
        "polars": Contestant(PEERS["polars"], python("with_polars", program), ("polars",)),
        "ray": on_ray(PEERS["ray"], "with_ray_data", program),
    }


def main(
    names: Sequence[str] = (),
    scale: float = 1.0,
    peers: Sequence[str] = tuple(PEERS),
    rounds: int = ROUNDS,
) -> None:
    heads = ["by hand, s", "ours ÷ by hand", "aim", "in CPU time", *map(PEERS.get, peers)]
    rows = [f"| work | {' | '.join(heads)} |", "|---|" + "---:|" * len(heads)]
    rows += [_row(name, scale, peers, rounds) for name in names or WORKS]
    print("\n".join(rows))


def _row(name: str, scale: float, peers: Sequence[str], rounds: int) -> str:
    work, known = WORKS[name], contestants(name)
    size = round(work.size * scale)
    inputs = work.inputs(size)
    warm_page_cache(inputs)
    compared = peers if name in WITH_PEERS else ()
    chosen = [known[one] for one in ("hand", "ours", *compared)]
    results = run_rounds([one for one in chosen if not one.missing], inputs, work.check, rounds)
    by_hand, ours, *others = (results.get(one, []) for one in chosen)
    cpu_ratio = statistics.median(one.cpu_s / other.cpu_s for one, other in zip(ours, by_hand))
    cells = [
        work.title.format(size),
        f"{statistics.median(one.seconds for one in by_hand):.1f}",
        f"{ratio(ours, by_hand):.2f}",
        str(work.aim),
        f"{cpu_ratio:.2f}",
        *(_peer_cell(measures, by_hand) for measures in others),
        *[""] * (len(peers) - len(compared)),
    ]
    return f"| {' | '.join(cells)} |"


def _peer_cell(measures: Sequence[Measure], by_hand: Sequence[Measure]) -> str:
    if not measures:
        return "not installed"
    ready_s = seconds_since_ready(measures[0].stdout)
    without = f" ({ready_s / by_hand[0].seconds:.1f} without its start)" if ready_s else ""
    return f"{ratio(measures, by_hand):.2f}{without}"


def _arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.local_jobs.everyday", description=__doc__
    )
    parser.add_argument("--only", dest="names", nargs="+", choices=WORKS, default=())
    parser.add_argument("--scale", type=float, default=1.0, help="factor for the input sizes")
    parser.add_argument(
        "--peers",
        nargs="*",
        choices=PEERS,
        default=tuple(PEERS),
        help="tools to compare with, if any",
    )
    parser.add_argument("--rounds", type=int, default=ROUNDS, help="Ray Data always runs only once")
    return parser.parse_args()


if __name__ == "__main__":
    os.environ.pop("PYTHONDONTWRITEBYTECODE", None)  # cache bytecode, like installed packages
    main(**vars(_arguments()))
