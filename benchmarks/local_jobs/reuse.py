"""Measures the overhead and savings of reuse, and how planning time grows with the file count.

The job has two steps, reads 100 files, and spends most of its time in the maps. Relative to a run
without reuse, the aims are at most 1.05 for a first run with reuse, and 0.1 for a run after adding
one file. Planning time should grow linearly up to 100,000 files.
"""

import itertools
import os
import random
import statistics
import sys
import tempfile
from pathlib import Path
from unittest import mock

from benchmarks.support.measured import measure

FILES, LINES = 100, 14_000
"""The number of input files, and the lines per file. Each file is about 1 MB."""
ROUNDS = 1
PLANNED_FILES = 1_000, 10_000, 100_000
JOB = """
import hashlib
import mapreduce

class Words(mapreduce.Mapper):
    def map(self, key, line):
        hashlib.pbkdf2_hmac("sha256", line.encode(), b"", 100)  # stands for parsing, or a model
        return [(word, 1) for word in line.split()]

class ByCount(mapreduce.Mapper):
    def map(self, word, count):
        yield count, 1

job = mapreduce.Job("words", steps=[
    mapreduce.Step(mapper=Words, reducer="sum", reducers=2),
    mapreduce.Step(mapper=ByCount, reducer="sum"),
])
"""


class Runs:
    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._numbers = itertools.count()
        (folder / "words.py").write_text(JOB)

    def new_cache(self) -> None:
        os.environ["XDG_CACHE_HOME"] = str(self._folder / f"cache-{next(self._numbers)}")

    def seconds(self, inputs: Path, *flags: str) -> float:
        """Run the job with `mapreduce run`, and return the duration of the whole command."""
        output = self._folder / f"out-{next(self._numbers)}"
        arguments = "run", self._folder / "words.py", inputs, "-o", output, *flags
        return measure([sys.executable, "-m", "mapreduce", *map(str, arguments)]).seconds


def write_book(path: Path) -> None:
    words = random.Random(path.name).choices(range(5000), k=12 * LINES)
    lines = (" ".join(f"w{word}" for word in words[at::LINES]) for at in range(LINES))
    path.write_text("\n".join(lines))


def report_savings(runs: Runs, books: Path) -> None:
    books.mkdir()
    for number in range(FILES):
        write_book(books / f"{number:03}.txt")
    print("| splits | without reuse | first run with it | nothing changed | one new file |")
    print("|---|---|---|---|---|")
    for splits, flags in (("one for each file", ["--task-per-file"]), ("the default", [])):
        rounds = []
        for number in range(ROUNDS):
            runs.new_cache()
            times = [runs.seconds(books, *flags)]
            times += [runs.seconds(books, *flags, "--reuse") for _ in range(2)]
            write_book(new := books / f"{30 * number:03}-new.txt")
            rounds.append([*times, runs.seconds(books, *flags, "--reuse")])
            new.unlink()
        plain, *others = map(statistics.median, zip(*rounds))
        cells = " | ".join(f"{one:.2f} s ({one / plain:.3f})" for one in others)
        print(f"| {splits} | {plain:.2f} s | {cells} |", flush=True)


def report_planning(runs: Runs, folder: Path) -> None:
    """Time dry runs, which list the files, plan a task per file, and look up cached results."""
    folder.mkdir()
    runs.new_cache()
    print("\n| files and map tasks | dry run | for each further file |\n|---|---|---|")
    before = 0, 0.0
    for count in (1, *PLANNED_FILES):
        for number in range(before[0], count):
            (folder / f"{number}.txt").write_text("to be\n")
        seconds = runs.seconds(folder, "--task-per-file", "--dry-run")
        each = f"{(seconds - before[1]) / (count - before[0]) * 1e6:.0f} µs" if before[0] else ""
        print(f"| {count:,} | {seconds:.2f} s | {each} |", flush=True)
        before = count, seconds


def main() -> None:
    with tempfile.TemporaryDirectory(prefix="bench-reuse-") as name, mock.patch.dict(os.environ):
        runs = Runs(Path(name))
        report_savings(runs, Path(name, "books"))
        report_planning(runs, Path(name, "many"))


if __name__ == "__main__":
    main()
