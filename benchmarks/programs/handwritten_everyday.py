"""Handwritten versions of the everyday workloads, using a process pool with one task per file.

`pagerank` and `by_time` run in a single process.
"""

import csv
import functools
import json
import multiprocessing
import sys
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator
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


def _rows(*paths: Path) -> Iterator[dict]:
    for path in paths:
        with path.open() as file:
            yield from map(json.loads, file)


def _write(part: Path, lines: Iterable[str]) -> None:
    with part.open("w") as file:
        file.writelines(f"{line}\n" for line in lines)


def _folded(function: Callable, pairs: Iterable[tuple]) -> dict:
    held = {}
    for key, value in pairs:
        held[key] = function(held[key], value) if key in held else value
    return held


def _merged(function: Callable, results: list[dict]) -> dict:
    return _folded(function, (pair for result in results for pair in result.items()))


def _count_days(path: Path) -> Counter:
    with path.open() as file:
        return Counter(map(user.day_and_path, file))


def days(output: Path, folder: Path) -> None:
    totals = Counter()
    for of_file in _for_each_file(_count_days, folder):
        totals.update(of_file)
    _write(output / "part-0", map(user.day_line, totals.items()))


def _summarize(path: Path) -> dict[str, list[int]]:
    held = defaultdict(lambda: [0, 0, 0])
    with path.open() as file:
        for row in map(user.parsed, file):
            totals = held[row["path"]]
            totals[0] += 1
            totals[1] += row["size"]
            totals[2] = max(totals[2], row["size"])
    return dict(held)


def summary(output: Path, folder: Path) -> None:
    def combined(totals: list[int], others: list[int]) -> list[int]:
        return [totals[0] + others[0], totals[1] + others[1], max(totals[2], others[2])]

    merged = _merged(combined, _for_each_file(_summarize, folder))
    lines = (f"{path} {n} {sent} {most}" for path, (n, sent, most) in merged.items())
    _write(output / "part-0", lines)


@functools.cache
def _customers(folder: Path) -> dict[int, dict]:
    return {row["customer"]: row for row in _rows(*folder.iterdir())}


def _join_file(customers: Path, path: Path, part: Path) -> None:
    known = _customers(customers)
    matched = (row for row in _rows(path) if row["customer"] in known)
    _write(part, (user.order_line({**row, **known[row["customer"]]}) for row in matched))


def nested_join(output: Path, orders: Path, customers: Path) -> None:
    _for_each_file(functools.partial(_join_file, customers), orders, _parts(output, orders))


def _latest_in(path: Path) -> dict[int, dict]:
    return _folded(user.later, map(user.by_customer, _rows(path)))


def latest(output: Path, folder: Path) -> None:
    orders = _merged(user.later, _for_each_file(_latest_in, folder))
    _write(output / "part-0", map(user.latest_line, orders.items()))


def _unique_in(path: Path) -> dict[tuple, dict]:
    return {tuple(row.items()): row for row in map(user.normalized, _rows(path))}


def unique_rows(output: Path, folder: Path) -> None:
    rows = {}
    for of_file in _for_each_file(_unique_in, folder):
        rows.update(of_file)
    _write(output / "part-0", map(user.reading_line, rows.values()))


def _explode_file(path: Path) -> dict[int, tuple[int, int]]:
    sales = (sale for order in _rows(path) for sale in user.sales_of(order))
    return _folded(user.added, map(user.by_sku, filter(user.is_large, sales)))


def explode(output: Path, folder: Path) -> None:
    totals = _merged(user.added, _for_each_file(_explode_file, folder))
    _write(output / "part-0", map(user.mean_line, totals.items()))


def by_time(output: Path, folder: Path) -> None:
    events = sorted(_rows(*sorted(folder.iterdir())), key=user.time_of)
    _write(output / "part-0", map(user.event_line, events))


def _index_file(path: Path) -> dict[str, list[int]]:
    index = defaultdict(list)
    for article in _rows(path):
        for word, number in user.postings(article):
            index[word].append(number)
    return index


def postings(output: Path, folder: Path) -> None:
    index = defaultdict(list)
    for of_file in _for_each_file(_index_file, folder):
        for word, numbers in of_file.items():
            index[word] += numbers
    _write(output / "part-0", map(user.index_line, index.items()))


PROGRAMS = {
    program.__name__: program
    for program in (
        *(pagerank, parquet, distinct, sums, clean),
        *(days, summary, nested_join, latest, unique_rows, explode, by_time, postings),
    )
}

if __name__ == "__main__":
    name, output, *sources = sys.argv[1:]
    Path(output).mkdir()
    PROGRAMS[name](Path(output), *map(Path, sources))
