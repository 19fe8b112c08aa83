"""Normalize a CSV export of customers, and drop the rows without a valid email address."""

import csv
import multiprocessing
import re
import sys
from functools import partial
from pathlib import Path
from typing import Any

INPUTS = ("customers",)
FIELDS = ("customer_id", "name", "email", "phone", "country")
EMAIL = re.compile(r"[\w.]+@\w+\.\w+")
NOT_DIGIT = re.compile(r"\D")


def normalize(row: dict[str, Any]) -> dict[str, Any]:
    """Return a customer with each field in its standard spelling."""
    last, comma, first = row["name"].partition(", ")
    return {
        "customer_id": row["customer_id"],
        "name": (f"{first} {last}" if comma else row["name"]).title(),
        "email": row["email"].strip().lower(),
        "phone": NOT_DIGIT.sub("", row["phone"]),
        "country": row["country"].upper(),
    }


def has_valid_email(row: dict[str, Any]) -> bool:
    """Return whether a customer's email address is well formed."""
    return EMAIL.fullmatch(row["email"]) is not None


def ours(inputs: list[str], output: str, **options: Any) -> None:
    """Run the pipeline with the library."""
    from mapreduce import Dataset

    customers = Dataset.read(inputs[0]).map(normalize).filter(has_valid_email)
    customers.write(output, format="csv", **options)


def _clean_file(source: Path, target: Path) -> None:
    with source.open(newline="") as infile, target.open("w", newline="") as outfile:
        writer = csv.DictWriter(outfile, FIELDS, lineterminator="\n")
        writer.writeheader()
        writer.writerows(filter(has_valid_email, map(normalize, csv.DictReader(infile))))


def by_hand(inputs: list[str], output: str) -> None:
    """Clean each file in a pool."""
    Path(output).mkdir(parents=True)
    sources = sorted(Path(inputs[0]).iterdir())
    tasks = [(path, Path(output, f"part-{n:05}.csv")) for n, path in enumerate(sources)]
    with multiprocessing.get_context("fork").Pool(2) as pool:
        pool.starmap(_clean_file, tasks)


if __name__ == "__main__":
    side = {"ours": partial(ours, processes=2), "by_hand": by_hand}[sys.argv[1]]
    side(sys.argv[3:], sys.argv[2])
