"""Generates the `everyday` benchmark's inputs from a seed and the standard library's source."""

import functools
import json
import random
import sysconfig
from collections.abc import Callable, Iterator
from pathlib import Path

from benchmarks.data import zipf
from benchmarks.support import cache

FILES = 8
LINKS_OF_A_PAGE = 8
REPEATED = 0.2
"""The fraction of documents that repeat the text of an earlier document."""
VOCABULARY = 160_000
KINDS = ("cab", "bus", "van")

Write = Callable[[Path, random.Random], None]


@functools.cache
def library_text() -> str:
    """Return the unindented source of the standard library's modules that are plain ASCII."""
    library = Path(sysconfig.get_path("stdlib"))
    paths = sorted([*library.glob("*.py"), *library.glob("*/*.py")])
    modules = (path.read_bytes() for path in paths if path.parent.name != "site-packages")
    usual = bytes(range(32, 127)) + b"\n"
    text = b"".join(one for one in modules if not one.translate(None, usual)).decode()
    return "".join(f"{line}\n" for line in map(str.strip, text.split("\n")) if line)


def links(count: int, folder: Path = cache.FOLDER) -> Path:
    """Generate a file of links, each a source page and a target page separated by a tab.

    Every page has an incoming and an outgoing link, and a few pages have very many incoming links.
    """
    pages = count // LINKS_OF_A_PAGE

    def write(path: Path) -> None:
        draw = random.Random(1).random
        ring = [(page, (page + 1) % pages) for page in range(pages)]
        others = [(int(draw() * pages), int(draw() ** 3 * pages)) for _ in range(count - pages)]
        path.write_text("".join(f"{page}\t{target}\n" for page, target in ring + others))

    return cache.made(f"links-{count}.txt", write, folder)


def trips(count: int, folder: Path = cache.FOLDER) -> Path:
    """Generate Parquet files of taxi trips with eight columns."""
    import numpy
    import pyarrow.parquet

    def write(path: Path, generator: random.Random) -> None:
        draw, rows = numpy.random.default_rng(generator.getrandbits(32)), count // FILES
        began = draw.integers(1_700_000_000, 1_730_000_000, rows) * 10**6
        columns = {
            "id": draw.integers(0, 1 << 40, rows),
            "zone": draw.integers(0, 260, rows),
            "kind": draw.choice(KINDS, rows),
            "people": draw.integers(1, 6, rows),
            "miles": draw.gamma(2, 2, rows).round(1),
            "fare": draw.gamma(3, 5, rows).round(2),
            "tip": draw.gamma(1, 2, rows).round(2),
            "began": pyarrow.array(began, pyarrow.timestamp("us")),
        }
        pyarrow.parquet.write_table(pyarrow.table(columns), path)

    return _files(f"trips-{count}", ".parquet", write, folder)


def documents(size_bytes: int, folder: Path = cache.FOLDER) -> Path:
    """Generate JSON Lines files with documents of 200 to 2,000 characters, some duplicated."""
    places: list[slice] = []

    def lines(generator: random.Random) -> Iterator[str]:
        text = library_text()
        while True:
            start = generator.randrange(len(text))
            place = slice(start, start + generator.randrange(200, 2000))
            is_repeated = places and generator.random() < REPEATED
            places.append(generator.choice(places) if is_repeated else place)
            row = {"id": len(places), "url": f"https://example.org/{start}"}
            yield json.dumps({**row, "text": text[places[-1]]}) + "\n"

    return _files(f"documents-{size_bytes}", ".jsonl", _filled(size_bytes, lines), folder)


def texts(size_bytes: int, folder: Path = cache.FOLDER) -> Path:
    """Generate text files that each contain a part of the standard library's source."""

    def lines(generator: random.Random) -> Iterator[str]:
        whole = library_text().splitlines(keepends=True)
        yield from whole[generator.randrange(len(whole)) :]
        while True:
            yield from whole

    return _files(f"library-{size_bytes}", ".txt", _filled(size_bytes, lines), folder)


def many_words(size_bytes: int, folder: Path = cache.FOLDER) -> Path:
    """Generate text files with a large vocabulary, so that tasks can combine only a few words."""
    return zipf.texts(size_bytes, FILES, VOCABULARY, folder)


def sales(size_bytes: int, folder: Path = cache.FOLDER) -> Path:
    """Generate CSV files with a header and the sales of 1,000 different shops."""

    def lines(generator: random.Random) -> Iterator[str]:
        yield "id,shop,day,kind,count,cents\n"
        while True:
            n = generator.getrandbits(40)
            day = f"2024-{n % 12 + 1:02}-{n % 23 + 1:02}"
            yield f"{n},shop{n % 1000},{day},{KINDS[n % 3]},{n % 7},{n % 9973}\n"

    return _files(f"sales-{size_bytes}", ".csv", _filled(size_bytes, lines), folder)


def requests(size_bytes: int, folder: Path = cache.FOLDER) -> Path:
    """Generate a web server's log as JSON Lines. Four in five requests have status 200."""

    def lines(generator: random.Random) -> Iterator[str]:
        while True:
            n = generator.getrandbits(40)
            yield (
                f'{{"id": {n}, "user": "User{n % 99_991}", "path": "/items/{n % 4999}?from=home", '
                f'"status": {200 if n % 5 else 404}, "bytes": {n % 65_521}, "ms": {n % 997 / 8}, '
                f'"tags": ["web", "{KINDS[n % 3]}"]}}\n'
            )

    return _files(f"requests-{size_bytes}", ".jsonl", _filled(size_bytes, lines), folder)


def _filled(size_bytes: int, lines: Callable[[random.Random], Iterator[str]]) -> Write:
    """Return a function that writes one file's share of `size_bytes`."""

    def write(path: Path, generator: random.Random) -> None:
        left = size_bytes // FILES
        with path.open("w", encoding="ascii", newline="\n") as file:
            for line in lines(generator):
                if (left := left - file.write(line)) <= 0:
                    break

    return write


def _files(name: str, suffix: str, write: Write, folder: Path) -> Path:
    def write_all(path: Path) -> None:
        path.mkdir(exist_ok=True)
        for number in range(FILES):
            write(path / f"{number}{suffix}", random.Random(number))

    return cache.made(name, write_all, folder)
