"""Generates text from made-up words whose frequencies follow Zipf's law.

The bytes are the same on every machine, because Python's seeded random generator is reproducible.
"""

import itertools
import random
from collections.abc import Iterator
from pathlib import Path

from benchmarks.support import cache

VOCABULARY = 50_000
WORDS_IN_LINE = 12
WORDS_IN_DOCUMENT = 60
_PAGE_LINES = 4096
_SCATTER = 2_654_435_761
"""A multiplier that scrambles 32-bit numbers. It is odd, so distinct numbers remain distinct."""


def text(size_bytes: int, seed: int = 1, folder: Path = cache.FOLDER) -> Path:
    """Generate a text file of at least `size_bytes`, and return its path.

    Each line contains twelve words, drawn from `VOCABULARY` distinct words.
    """

    def write(path: Path) -> None:
        _write(path, size_bytes, _lines(random.Random(seed), WORDS_IN_LINE))

    return cache.made(f"zipf-{size_bytes}-{seed}.txt", write, folder)


def texts(size_bytes: int, files: int, vocabulary: int, folder: Path = cache.FOLDER) -> Path:
    """Generate the same kind of text as `text` in several files, and return their folder."""

    def write(path: Path) -> None:
        path.mkdir(exist_ok=True)
        lines = _lines(random.Random(1), WORDS_IN_LINE, vocabulary)
        for number in range(files):
            _write(path / f"{number}.txt", size_bytes // files, lines)

    return cache.made(f"zipf-{size_bytes}-{vocabulary}-in-{files}", write, folder)


def documents(size_bytes: int, seed: int = 1, folder: Path = cache.FOLDER) -> Path:
    """Generate a file of at least `size_bytes` with one document per line, and return its path.

    A line contains the document's name (eight hexadecimal digits, unsorted), a tab and sixty words.
    """

    def write(path: Path) -> None:
        texts = enumerate(_lines(random.Random(seed), WORDS_IN_DOCUMENT))
        lines = (f"{number * _SCATTER % 2**32:08x}\t{text}" for number, text in texts)
        _write(path, size_bytes, lines)

    return cache.made(f"documents-{size_bytes}-{seed}.txt", write, folder)


def _write(path: Path, size_bytes: int, lines: Iterator[str]) -> None:
    written = 0
    with path.open("wb") as file:
        while written < size_bytes:
            page = itertools.islice(lines, _PAGE_LINES)
            written += file.write(("\n".join(page) + "\n").encode())


def _lines(
    generator: random.Random, words_in_line: int, vocabulary: int = VOCABULARY
) -> Iterator[str]:
    """Yield lines of random words forever."""
    words = _words(generator, vocabulary)
    weights = list(itertools.accumulate(1 / rank for rank in range(1, len(words) + 1)))
    while True:
        count = _PAGE_LINES * words_in_line
        drawn = iter(generator.choices(words, cum_weights=weights, k=count))
        yield from map(" ".join, zip(*[drawn] * words_in_line))


def _words(generator: random.Random, count: int) -> list[str]:
    """Return distinct words. As in a natural language, the most frequent words are short."""
    syllables = [c + v for c in "bdfghklmnprstvwz" for v in "aeiou"]
    words: dict[str, None] = {}
    while len(words) < count:
        length = 1 + len(words) // 10 % 2 + (len(words) > 60) + (len(words) > 4000)
        words["".join(generator.choices(syllables, k=length))] = None
    return list(words)
