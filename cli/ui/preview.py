"""Shows the beginning of a value or file as text or as a table."""

import contextlib
import csv
import io
import itertools
import json
import re
from collections.abc import Iterator, Sequence
from typing import Any, NamedTuple

import msgspec

from dynamo.errors import DynamoError
from mapreduce.data import formats
from mapreduce.data.formats.ranges import BlocksReader, whole_file

TEXT_BYTES = 64 << 10
"""How many bytes of a text file are read for its preview."""
PARQUET_BYTES = 16 << 20
"""The size limit for previews of Parquet files, which are read in full."""
ROWS = 50
CELL_CHARACTERS = 300
_JSON_SCALAR = re.compile(r""""(?:[^"\\]|\\.)*"|[^\s",:\[\]{}]+""")
"""Matches a string, number or constant in valid JSON."""


class Preview(NamedTuple):
    """A preview as a table or as text. `note` says what is omitted, or why nothing is shown."""

    columns: Sequence[str] = ()
    rows: Sequence[Sequence[str]] = ()
    text: str = ""
    note: str = ""


def wanted_bytes(name: str, size_bytes: int) -> int:
    """Return how many bytes to read from the start of the file `name` for its preview."""
    if name.endswith(".parquet"):
        return size_bytes if size_bytes <= PARQUET_BYTES else 0
    return min(size_bytes, TEXT_BYTES)


def preview(name: str, content: bytes, size_bytes: int) -> Preview:
    """Build the preview of a file or value from `content`, its first `wanted_bytes` bytes."""
    if not size_bytes:
        return Preview(note="It is empty.")
    if name.endswith(".parquet"):
        return _parquet(name, content)
    is_whole = len(content) == size_bytes
    text = _decoded(content)
    if text is None:
        return Preview(note="Binary data has no preview.")
    if not is_whole:
        text = text[: text.rfind("\n") + 1] or text
    if name.endswith(".json") and is_whole:
        return Preview(text=_indented(text))
    parsed = _csv(text) if name.endswith(".csv") else (x.split("\t") for x in text.splitlines())
    rows = [list(map(_cut, row)) for row in itertools.islice(filter(None, parsed), ROWS + 1)]
    if len({len(row) for row in rows}) == 1 and len(rows[0]) > 1:
        has_more = len(rows) > ROWS or not is_whole
        return Preview(rows=rows[:ROWS], note=f"The first {ROWS} lines." * has_more)
    return Preview(text=text, note="The beginning of the file." * (not is_whole))


def _decoded(content: bytes) -> str | None:
    """Decode UTF-8 whose last character may be cut off, or return None for binary data."""
    text = content.decode(errors="replace")
    if "\0" in text or "\N{REPLACEMENT CHARACTER}" in text[:-3]:
        return None
    return text


def _indented(text: str) -> str:
    """Indent JSON, or return `text` unchanged if it is not valid JSON.

    Only the brackets and commas are reformatted, because decoding and encoding the values would
    round long numbers and drop repeated keys.
    """
    try:
        json.loads(text, parse_int=str)
        outline = msgspec.json.format(_JSON_SCALAR.sub('""', text), indent=2)
    except (ValueError, RecursionError):
        return text
    scalars = map(_readable, _JSON_SCALAR.findall(text))
    return re.sub('""', lambda _: next(scalars), outline)


def _readable(scalar: str) -> str:
    """Decode the escaped letters in a JSON string. Lone surrogates remain escaped."""
    if not scalar.startswith('"'):
        return scalar
    unescaped = json.dumps(json.loads(scalar), ensure_ascii=False)
    return unescaped.encode(errors="backslashreplace").decode()


def _csv(text: str) -> Iterator[list[str]]:
    with contextlib.suppress(csv.Error):
        yield from csv.reader(io.StringIO(text))


def _parquet(name: str, content: bytes) -> Preview:
    if not content:
        return Preview(note="This Parquet file is too large for a preview.")
    reader = BlocksReader(iter([content]))
    try:
        batches = formats.reading("parquet").read(whole_file(name), reader)
        parsed = itertools.islice((row for batch in batches for _, row in batch.pairs), ROWS + 1)
        rows: list[dict[str, Any]] = list(parsed)
    except DynamoError as error:
        return Preview(note=str(error))
    columns = list(rows[0]) if rows else []
    return Preview(
        columns=columns,
        rows=[[_cut(str(row[column])) for column in columns] for row in rows[:ROWS]],
        note=f"The first {ROWS} rows." * (len(rows) > ROWS),
    )


def _cut(text: str) -> str:
    return text if len(text) <= CELL_CHARACTERS else f"{text[:CELL_CHARACTERS]}…"
