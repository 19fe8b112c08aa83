"""Flatten nested JSON orders into one JSON line for each item sold."""

import json
import multiprocessing
import sys
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from typing import Any

INPUTS = ("orders",)


def is_active(order: dict[str, Any]) -> bool:
    """Return whether an order has not been cancelled."""
    return not order["cancelled"]


def flatten(order: dict[str, Any]) -> Iterator[dict[str, Any]]:
    """Yield a row for each item of an order, with its price after the discount."""
    for item in order["items"]:
        gross_cents = item["quantity"] * item["cents"]
        yield {
            "order": order["id"],
            "country": order["customer"]["country"],
            "sku": item["sku"],
            "quantity": item["quantity"],
            "net_cents": gross_cents * (100 - order["discount_percent"]) // 100,
        }


def ours(inputs: list[str], output: str, **options: Any) -> None:
    """Run the pipeline with the library."""
    from mapreduce import Dataset

    rows = Dataset.read(inputs[0]).filter(is_active).flat_map(flatten)
    rows.write(output, format="jsonlines", **options)


def _flatten_file(source: Path, target: Path) -> None:
    encode = json.JSONEncoder(separators=(",", ":")).encode
    with source.open() as infile, target.open("w") as outfile:
        for order in filter(is_active, map(json.loads, infile)):
            outfile.writelines(encode(row) + "\n" for row in flatten(order))


def by_hand(inputs: list[str], output: str) -> None:
    """Flatten each file in a pool."""
    Path(output).mkdir(parents=True)
    sources = sorted(Path(inputs[0]).iterdir())
    tasks = [(path, Path(output, f"part-{n:05}.jsonl")) for n, path in enumerate(sources)]
    with multiprocessing.get_context("fork").Pool(2) as pool:
        pool.starmap(_flatten_file, tasks)


if __name__ == "__main__":
    side = {"ours": partial(ours, processes=2), "by_hand": by_hand}[sys.argv[1]]
    side(sys.argv[3:], sys.argv[2])
