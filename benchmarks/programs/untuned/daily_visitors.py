"""List the distinct pairs of day and client address in web server logs."""

import multiprocessing
import re
import sys
from functools import partial
from pathlib import Path
from typing import Any

INPUTS = ("access_logs",)
REQUEST = re.compile(r'(\S+) \S+ \S+ \[([^:]+):[^\]]+\] "[^"]+" (\d+) ')


def visit(line: str) -> tuple[str, str] | None:
    """Return the day and address of a successful request, or else None."""
    match = REQUEST.match(line)
    if match is None or int(match[3]) >= 400:
        return None
    return match[2], match[1]


def ours(inputs: list[str], output: str, **options: Any) -> None:
    """Run the pipeline with the library."""
    from mapreduce import Dataset

    visits = Dataset.read(inputs[0]).map(visit).filter(lambda pair: pair is not None)
    visits.distinct().write(output, **options)


def _visits_in_file(path: Path) -> set[tuple[str, str]]:
    with path.open() as file:
        return {pair for pair in map(visit, file) if pair is not None}


def by_hand(inputs: list[str], output: str) -> None:
    """Build a set for each file in a pool, and write the union of the sets."""
    visits: set[tuple[str, str]] = set()
    with multiprocessing.get_context("fork").Pool(2) as pool:
        for file_visits in pool.imap(_visits_in_file, sorted(Path(inputs[0]).iterdir())):
            visits |= file_visits
    Path(output).mkdir(parents=True)
    with Path(output, "part-00000").open("w") as file:
        file.writelines(f"{day}\t{address}\n" for day, address in visits)


if __name__ == "__main__":
    side = {"ours": partial(ours, processes=2), "by_hand": by_hand}[sys.argv[1]]
    side(sys.argv[3:], sys.argv[2])
