"""Join settled payments with customers, and total them by country and payment method."""

import csv
import multiprocessing
import sys
from collections import Counter
from functools import partial
from pathlib import Path
from typing import Any

INPUTS = ("payments", "customers")

Totals = Counter[tuple[str, str]]


def is_settled(payment: dict[str, Any]) -> bool:
    """Return whether a payment counts as revenue."""
    return bool(payment["status"] == "settled")


def ours(inputs: list[str], output: str, **options: Any) -> None:
    """Run the pipeline with the library."""
    from mapreduce import Dataset

    payments = Dataset.read(inputs[0]).filter(is_settled)
    customers = Dataset.read(inputs[1]).select("customer_id", "country")
    revenue = payments.join(customers, on="customer_id").aggregate(
        ["country", "method"], payments="count", cents=("cents", "sum")
    )
    revenue.write(output, format="csv", **options)


def _read_countries(path: Path) -> dict[str, str]:
    with path.open(newline="") as file:
        return {row["customer_id"]: row["country"] for row in csv.DictReader(file)}


def _total_file(path: Path, countries: dict[str, str]) -> tuple[Totals, Totals]:
    counts: Totals = Counter()
    cents: Totals = Counter()
    with path.open(newline="") as file:
        for payment in filter(is_settled, csv.DictReader(file)):
            country = countries.get(payment["customer_id"])
            if country is not None:
                key = country, payment["method"]
                counts[key] += 1
                cents[key] += int(payment["cents"])
    return counts, cents


def by_hand(inputs: list[str], output: str) -> None:
    """Build a dict of the customers' countries, then total each payments file in a pool."""
    countries: dict[str, str] = {}
    counts: Totals = Counter()
    cents: Totals = Counter()
    with multiprocessing.get_context("fork").Pool(2) as pool:
        for file_countries in pool.imap(_read_countries, sorted(Path(inputs[1]).iterdir())):
            countries.update(file_countries)
        tasks = [(path, countries) for path in sorted(Path(inputs[0]).iterdir())]
        # The dict is pickled once for each chunk, so each process receives a single chunk.
        chunk_size = (len(tasks) + 1) // 2
        for file_counts, file_cents in pool.starmap(_total_file, tasks, chunk_size):
            counts.update(file_counts)
            cents.update(file_cents)
    Path(output).mkdir(parents=True)
    with Path(output, "part-00000.csv").open("w", newline="") as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow(["country", "method", "payments", "cents"])
        writer.writerows([*key, count, cents[key]] for key, count in counts.items())


if __name__ == "__main__":
    side = {"ours": partial(ours, processes=2), "by_hand": by_hand}[sys.argv[1]]
    side(sys.argv[3:], sys.argv[2])
