"""Sort CSV files of payments by customer, with each customer's largest payment first."""

import csv
import multiprocessing
import sys
from functools import partial
from pathlib import Path
from typing import Any

INPUTS = ("payments",)
FIELDS = ("payment_id", "customer_id", "method", "status", "cents")


def ledger_order(payment: dict[str, Any]) -> tuple[int, int]:
    """Return a payment's sort key."""
    return int(payment["customer_id"]), -int(payment["cents"])


def ours(inputs: list[str], output: str, **options: Any) -> None:
    """Run the pipeline with the library."""
    from mapreduce import Dataset

    Dataset.read(inputs[0]).sort(ledger_order).write(output, format="csv", **options)


def _sort_file(path: Path) -> list[tuple[tuple[int, int], tuple[str, ...]]]:
    with path.open(newline="") as file:
        rows = [(ledger_order(row), tuple(row.values())) for row in csv.DictReader(file)]
    return sorted(rows, key=lambda pair: pair[0])


def by_hand(inputs: list[str], output: str) -> None:
    """Sort each file in a pool, and merge the sorted runs."""
    rows = []
    with multiprocessing.get_context("fork").Pool(2) as pool:
        for run in pool.imap(_sort_file, sorted(Path(inputs[0]).iterdir())):
            rows.extend(run)
    rows.sort(key=lambda pair: pair[0])
    Path(output).mkdir(parents=True)
    with Path(output, "part-00000.csv").open("w", newline="") as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow(FIELDS)
        writer.writerows(fields for _, fields in rows)


if __name__ == "__main__":
    side = {"ours": partial(ours, processes=2), "by_hand": by_hand}[sys.argv[1]]
    side(sys.argv[3:], sys.argv[2])
