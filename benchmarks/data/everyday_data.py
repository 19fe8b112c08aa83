"""The inputs of the benchmark `everyday`, made from a seed and the text of Python's library."""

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
"""The share of documents whose text an earlier one has."""
VOCABULARY = 160_000
KINDS = ("cab", "bus", "van")

Write = Callable[[Path, random.Random], None]


@functools.cache
def library_text() -> str:
    """The modules of Python's library that have only printable ASCII, without their indentation."""
    library = Path(sysconfig.get_path("stdlib"))
    paths = sorted([*library.glob("*.py"), *library.glob("*/*.py")])
    modules = (path.read_bytes() for path in paths if path.parent.name != "site-packages")
    usual = bytes(range(32, 127)) + b"\n"
    text = b"".join(one for one in modules if not one.translate(None, usual)).decode()
    return "".join(f"{line}\n" for line in map(str.strip, text.split("\n")) if line)


def links(count: int, folder: Path = cache.FOLDER) -> Path:
    """Lines of a page, a tab and a page that it links to. Each page has a link to it and one from
    it, and a few have very many to them."""
    pages = count // LINKS_OF_A_PAGE

    def write(path: Path) -> None:
        draw = random.Random(1).random
        ring = [(page, (page + 1) % pages) for page in range(pages)]
        others = [(int(draw() * pages), int(draw() ** 3 * pages)) for _ in range(count - pages)]
        path.write_text("".join(f"{page}\t{target}\n" for page, target in ring + others))

    return cache.made(f"links-{count}.txt", write, folder)


def trips(count: int, folder: Path = cache.FOLDER) -> Path:
    """Parquet files with eight columns."""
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
    """JSON lines with texts of 200 to 2,000 characters, some of which occur several times."""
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
    """Text files, each a stretch of the library."""

    def lines(generator: random.Random) -> Iterator[str]:
        whole = library_text().splitlines(keepends=True)
        yield from whole[generator.randrange(len(whole)) :]
        while True:
            yield from whole

    return _files(f"library-{size_bytes}", ".txt", _filled(size_bytes, lines), folder)


def many_words(size_bytes: int, folder: Path = cache.FOLDER) -> Path:
    """Text files of generated words. In a small text most are rare, so tasks combine few."""
    return zipf.texts(size_bytes, FILES, VOCABULARY, folder)


def sales(size_bytes: int, folder: Path = cache.FOLDER) -> Path:
    """CSV files with a header, and 1,000 different shops."""

    def lines(generator: random.Random) -> Iterator[str]:
        yield "id,shop,day,kind,count,cents\n"
        while True:
            n = generator.getrandbits(40)
            day = f"2024-{n % 12 + 1:02}-{n % 23 + 1:02}"
            yield f"{n},shop{n % 1000},{day},{KINDS[n % 3]},{n % 7},{n % 9973}\n"

    return _files(f"sales-{size_bytes}", ".csv", _filled(size_bytes, lines), folder)


def requests(size_bytes: int, folder: Path = cache.FOLDER) -> Path:
    """JSON lines of a web server's log. Four of five have the status 200."""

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
    """Writes one file's share of `size_bytes`."""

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
