"""Generates the `everyday` benchmark's inputs from a seed and the standard library's source."""

import functools
import json
import random
import sysconfig
from collections.abc import Callable, Iterator
from datetime import datetime, timedelta
from pathlib import Path

from benchmarks.data import zipf
from benchmarks.support import cache

FILES = 8
LINKS_OF_A_PAGE = 8
ORDERS_OF_A_CUSTOMER = 20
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


def log_lines(count: int, folder: Path = cache.FOLDER) -> Path:
    """Generate a web server's log as text, with 30 days of requests for 3,000 paths."""

    def line(draw: random.Random, _: int) -> str:
        address = f"10.0.{draw.randrange(256)}.{draw.randrange(256)}"
        request = f"GET /shop/item/{int(draw.random() ** 3 * 3000)} HTTP/1.1"
        status = draw.choice([200] * 8 + [304, 404])
        return f'{address} - [{_moment(draw)}] "{request}" {status} {draw.randrange(90_000)}'

    return _numbered_lines(f"log-{count}", ".txt", count, line, folder)


def events(count: int, folder: Path = cache.FOLDER) -> Path:
    """Generate page views in random order, as JSON Lines."""

    def row(draw: random.Random, number: int) -> dict:
        user = f"user{draw.randrange(20_000)}"
        page = f"/page/{draw.randrange(500)}"
        return {"id": number, "user": user, "time": _moment(draw), "page": page}

    return _rows("events", count, row, folder)


def orders(count: int, folder: Path = cache.FOLDER) -> Path:
    """Generate orders with two nested lines each. One in eleven has an unknown customer."""

    def row(draw: random.Random, number: int) -> dict:
        return {
            "id": number,
            "customer": draw.randrange(count // ORDERS_OF_A_CUSTOMER * 11 // 10),
            "shop": f"shop{draw.randrange(2000)}",
            "cents": draw.randrange(100_000),
            "lines": [{"sku": draw.randrange(5000), "cents": draw.randrange(9000)} for _ in "ab"],
        }

    return _rows("orders", count, row, folder)


def customers(order_count: int, folder: Path = cache.FOLDER) -> Path:
    """Generate the customers of `orders`, each with a nested address."""

    def row(draw: random.Random, number: int) -> dict:
        address = {"town": f"town{draw.randrange(300)}", "zip": draw.randrange(100_000)}
        return {"customer": number, "name": f"name{number}", "address": address}

    return _rows("customers", order_count // ORDERS_OF_A_CUSTOMER, row, folder)


def readings(count: int, folder: Path = cache.FOLDER) -> Path:
    """Generate flat rows, of which about a third repeat an earlier row."""

    def row(draw: random.Random, _: int) -> dict:
        sensor = draw.randrange(count // 2)
        return {"sensor": f"s{sensor}", "site": sensor % 50, "level": draw.randrange(2)}

    return _rows("readings", count, row, folder)


def articles(count: int, folder: Path = cache.FOLDER) -> Path:
    """Generate rows with a text of 40 words, from a vocabulary of 50,000 words."""

    def row(draw: random.Random, number: int) -> dict:
        words = (f"Word{int(draw.random() ** 4 * 50_000)}" for _ in range(40))
        return {"id": number, "text": ", ".join(words)}

    return _rows("articles", count, row, folder)


def _moment(draw: random.Random) -> str:
    return (datetime(2026, 3, 1) + timedelta(seconds=draw.randrange(30 * 86_400))).isoformat()


def _rows(name: str, count: int, row: Callable[[random.Random, int], dict], folder: Path) -> Path:
    def line(draw: random.Random, number: int) -> str:
        return json.dumps(row(draw, number))

    return _numbered_lines(f"{name}-{count}", ".jsonl", count, line, folder)


def _numbered_lines(
    name: str, suffix: str, count: int, line: Callable[[random.Random, int], str], folder: Path
) -> Path:
    def write(path: Path, draw: random.Random) -> None:
        numbers = range(int(path.stem), count, FILES)
        path.write_text("".join(f"{line(draw, number)}\n" for number in numbers))

    return _files(name, suffix, write, folder)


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
