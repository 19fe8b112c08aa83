"""Handwritten versions of the everyday workloads, using a process pool with one task per file.

PageRank runs in a single process.
"""

import csv
import json
import multiprocessing
import sys
from collections import Counter, defaultdict
from collections.abc import Callable
from pathlib import Path

from benchmarks.programs import everyday_functions as user

PROCESSES = 2


def _for_each_file(function: Callable, folder: Path, *more: list) -> list:
    with multiprocessing.get_context("spawn").Pool(PROCESSES) as pool:
        return pool.starmap(function, zip(sorted(folder.iterdir()), *more), chunksize=1)


def _parts(output: Path, folder: Path) -> list[Path]:
    return [output / f"part-{path.name}" for path in sorted(folder.iterdir())]


def pagerank(output: Path, path: Path) -> None:
    links = defaultdict(list)
    with path.open() as file:
        for line in file:
            page, target = line.split()
            links[int(page)].append(int(target))
    ranks = dict.fromkeys(links, 1.0)
    for _ in range(user.ROUNDS):
        received = defaultdict(float)
        for page, targets in links.items():
            share = ranks[page] / len(targets)
            for target in targets:
                received[target] += share
        ranks = {page: user.damped(total) for page, total in received.items()}
    (output / "part-0").write_text("".join(f"{user.rank_line(*one)}\n" for one in ranks.items()))


def _price_file(path: Path, part: Path) -> None:
    import pyarrow.parquet

    writer = None
    for batch in pyarrow.parquet.ParquetFile(path).iter_batches():
        table = pyarrow.Table.from_pylist([user.priced(row) for row in batch.to_pylist()])
        writer = writer or pyarrow.parquet.ParquetWriter(part, table.schema)
        writer.write_table(table)
    writer.close()


def parquet(output: Path, folder: Path) -> None:
    _for_each_file(_price_file, folder, _parts(output, folder))


def _digests(path: Path) -> list[bytes]:
    with path.open() as file:
        return [user.digest(json.loads(line)) for line in file]


def _copy_lines(path: Path, part: Path, are_kept: list[bool]) -> None:
    with path.open() as file, part.open("w") as kept:
        kept.writelines(line for line, is_kept in zip(file, are_kept) if is_kept)


def distinct(output: Path, folder: Path) -> None:
    """Remove duplicates in two passes: find the lines to keep, and then copy them."""
    seen, are_kept = set(), []
    for digests in _for_each_file(_digests, folder):
        are_kept.append([not (one in seen or seen.add(one)) for one in digests])
    _for_each_file(_copy_lines, folder, _parts(output, folder), are_kept)


def _sum_file(path: Path) -> dict[str, int]:
    totals = defaultdict(int)
    with path.open(newline="") as file:
        for row in csv.DictReader(file):
            totals[row["shop"]] += int(row["cents"])
    return totals


def sums(output: Path, folder: Path) -> None:
    totals = Counter()
    for of_file in _for_each_file(_sum_file, folder):
        totals.update(of_file)
    (output / "part-0").write_text("".join(f"{shop}\t{n}\n" for shop, n in totals.items()))


def _clean_file(path: Path, part: Path) -> None:
    with path.open() as file, part.open("w") as kept:
        for request in map(json.loads, file):
            if user.is_served(request):
                kept.write(json.dumps(user.cleaned(request)) + "\n")


def clean(output: Path, folder: Path) -> None:
    _for_each_file(_clean_file, folder, _parts(output, folder))


PROGRAMS = {one.__name__: one for one in (pagerank, parquet, distinct, sums, clean)}

if __name__ == "__main__":
    name, output, source = sys.argv[1:]
    Path(output).mkdir()
    PROGRAMS[name](Path(output), Path(source))
