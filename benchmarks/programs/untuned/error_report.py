"""Parse web server logs, and report requests, errors and bytes for each section and hour."""

import csv
import multiprocessing
import re
import sys
from collections import defaultdict
from functools import partial
from pathlib import Path
from typing import Any

INPUTS = ("access_logs",)
REQUEST = re.compile(r'\S+ \S+ \S+ \[[^:]+:(\d\d)[^\]]*\] "\w+ /(\w+)\S* [^"]+" (\d+) (\d+)')

Totals = dict[tuple[str, int], list[int]]


def parse(line: str) -> dict[str, Any] | None:
    """Return the fields of a log line, or None if the line is malformed."""
    match = REQUEST.match(line)
    if match is None:
        return None
    hour, section, status, size = match.groups()
    failed = int(int(status) >= 400)
    return {"section": section, "hour": int(hour), "failed": failed, "size": int(size)}


def ours(inputs: list[str], output: str, **options: Any) -> None:
    """Run the pipeline with the library."""
    from mapreduce import Dataset

    requests = Dataset.read(inputs[0]).map(parse).filter(lambda request: request is not None)
    report = requests.aggregate(
        ["section", "hour"], requests="count", errors=("failed", "sum"), bytes=("size", "sum")
    )
    report.write(output, format="csv", **options)


def _total_file(path: Path) -> Totals:
    totals: Totals = defaultdict(lambda: [0, 0, 0])
    with path.open() as file:
        for request in map(parse, file):
            if request is not None:
                total = totals[request["section"], request["hour"]]
                total[0] += 1
                total[1] += request["failed"]
                total[2] += request["size"]
    return dict(totals)


def by_hand(inputs: list[str], output: str) -> None:
    """Total each file in a pool, and merge the totals."""
    totals: Totals = defaultdict(lambda: [0, 0, 0])
    with multiprocessing.get_context("fork").Pool(2) as pool:
        for file_totals in pool.imap(_total_file, sorted(Path(inputs[0]).iterdir())):
            for key, values in file_totals.items():
                totals[key] = [a + b for a, b in zip(totals[key], values, strict=True)]
    Path(output).mkdir(parents=True)
    with Path(output, "part-00000.csv").open("w", newline="") as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow(["section", "hour", "requests", "errors", "bytes"])
        writer.writerows([*key, *values] for key, values in totals.items())


if __name__ == "__main__":
    side = {"ours": partial(ours, processes=2), "by_hand": by_hand}[sys.argv[1]]
    side(sys.argv[3:], sys.argv[2])
