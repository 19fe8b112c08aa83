"""A handwritten parallel word count with multiprocessing.Pool and Counter.

Each process counts the words in its slices of the file. The parent adds up the counters, and
partitions the words by hash into sorted files.
"""

import multiprocessing
import sys
import zlib
from collections import Counter
from pathlib import Path

from benchmarks.programs.slices import Slice, slices, text_of

PARTITIONS = 4


def count_slice(part: Slice) -> Counter[str]:
    """Count the words of a slice."""
    counts: Counter[str] = Counter()
    # Counting line by line is faster, because a list of all words would not fit in the CPU caches.
    for line in text_of(part).split("\n"):
        counts.update(line.split())
    return counts


def run(output: Path, path: Path, processes: int = 2) -> None:
    """Count the words of `path` into sorted files in the folder `output`."""
    total: Counter[str] = Counter()
    with multiprocessing.get_context("spawn").Pool(processes) as pool:
        for counts in pool.imap_unordered(count_slice, slices(path, processes)):
            total.update(counts)
    parts: list[list[str]] = [[] for _ in range(PARTITIONS)]
    for word in total:
        parts[zlib.crc32(word.encode()) % PARTITIONS].append(word)
    output.mkdir()
    for number, words in enumerate(parts):
        lines = [f"{word}\t{total[word]}\n" for word in sorted(words)]
        (output / f"part-{number:05d}").write_text("".join(lines))


if __name__ == "__main__":
    run(*map(Path, sys.argv[1:]))
