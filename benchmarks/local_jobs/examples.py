"""Compares the time and code size of two pipelines in examples/ with Dask bags."""

import ast
import random
from collections.abc import Iterator
from pathlib import Path

from benchmarks.support import cache
from benchmarks.support.contest import Aim, Contestant, python, run_contest
from benchmarks.support.measured import ROOT

REQUESTS = 2_000_000
REQUESTS_OF_A_USER = 50
TEXTS = 100_000
WORDS_IN_TEXT = 60
COPIES = 0.2
"""The fraction of documents that copy an earlier document with one word changed."""


def log(count: int, folder: Path = cache.FOLDER) -> Path:
    """Generate a time-ordered log of (user, time, page), with about five requests per visit."""
    chance, requests = random.Random(1), list[tuple[int, int]]()

    def lines() -> Iterator[str]:
        while len(requests) < count:
            user = chance.randrange(count // REQUESTS_OF_A_USER)
            start = 1_700_000_000 + chance.randrange(30 * 86400)
            requests.extend(
                (start + chance.randrange(900), user) for _ in range(chance.randint(1, 9))
            )
        for time, user in sorted(requests):
            yield f"user{user:06d}\t{time}\t/page/{chance.randrange(1000)}\n"

    return _made(f"log-{count}.tsv", lines(), folder)


def users(requests: int, folder: Path = cache.FOLDER) -> Path:
    """Generate a table with the country of nine in ten users of the log."""
    numbers = (number for number in range(requests // REQUESTS_OF_A_USER) if number % 10)
    lines = (f"user{number:06d}\tcountry{number % 97}\n" for number in numbers)
    return _made(f"users-{requests}.tsv", lines, folder)


def texts(count: int, folder: Path = cache.FOLDER) -> Path:
    """Generate a file with a document's name and text on each line.

    Some documents are copies of copies, so grouping them takes several rounds.
    """
    chance, made = random.Random(1), list[list[int]]()

    def lines() -> Iterator[str]:
        for name in chance.sample(range(count), count):
            if made and chance.random() < COPIES:
                words = chance.choice(made).copy()
                words[chance.randrange(WORDS_IN_TEXT)] = chance.randrange(50_000)
            else:
                words = chance.choices(range(50_000), k=WORDS_IN_TEXT)
            made.append(words)
            yield f"{name:07d}\t{' '.join(f'w{word}' for word in words)}\n"

    return _made(f"texts-{count}.tsv", lines(), folder)


def _made(name: str, lines: Iterator[str], folder: Path) -> Path:
    return cache.made(name, lambda path: path.write_text("".join(lines)), folder)


def lines_of_code(path: Path) -> int:
    """Count a file's lines, excluding docstrings, comments and blank lines."""
    text = path.read_text()
    texts = (node for node in ast.walk(ast.parse(text)) if isinstance(node, ast.Expr))
    docstrings = (node for node in texts if isinstance(node.value, ast.Constant))
    skipped = {n for node in docstrings for n in range(node.lineno, (node.end_lineno or 0) + 1)}
    lines = (line.strip() for n, line in enumerate(text.splitlines(), 1) if n not in skipped)
    return sum(1 for line in lines if line and not line.startswith("#"))


def main() -> None:
    for name, inputs in (
        ("visits", [log(REQUESTS), users(REQUESTS)]),
        ("near_duplicates", [texts(TEXTS)]),
    ):
        ours = Contestant(f"examples/{name}.py", python("our_examples", name), ("numpy",))
        dask = Contestant("Dask, bag", python(f"dask_{name}"), ("dask", "numpy"))
        run_contest((ours, dask), inputs, [Aim(ours.name, dask.name, 0.5)])
        paths = ROOT / ours.name, ROOT / "benchmarks" / "programs" / f"dask_{name}.py"
        print("lines of code: {}, with Dask {}\n".format(*map(lines_of_code, paths)))


if __name__ == "__main__":
    main()
