"""Shows the beginning of a value or file as text or as a table."""

import csv
import io
import itertools
import json
import re
from codecs import getincrementaldecoder
from collections.abc import Sequence
from typing import Any, NamedTuple

import msgspec

from dynamo.cli.views import show
from dynamo.errors import DynamoError
from mapreduce.data import codecs, formats
from mapreduce.data.formats.by_ending import format_of
from mapreduce.data.formats.parquet.opening import first_row_group_bytes
from mapreduce.data.formats.ranges import BlocksReader, whole_file
from mapreduce.data.formats.text import encodings
from mapreduce.errors import BadRecord

TEXT_BYTES = 64 << 10
"""How many bytes of text a preview shows at most."""
COMPRESSED_BYTES = 2 * codecs.OUTPUT_BYTES
"""How many bytes of a compressed file are read: enough for the first decompressed block."""
PARQUET_BYTES = 16 << 20
"""The size limit for previews of Parquet files, which are read in full."""
ROW_GROUP_BYTES = 128 << 20
"""The limit for the uncompressed size of such a file's first row group."""
ROWS = 50
_LIMIT = f"a preview is limited to {TEXT_BYTES >> 10} KiB"
_CONTROL = re.compile(r"[\x00-\x08\x0b-\x1f\x7f]")
"""Matches a control character that a browser would hide, or would show as a line break."""
_JSON_SCALAR = re.compile(r""""(?:[^"\\]|\\.)*"|[^\s",:\[\]{}]+""")
"""Matches a string, number or constant in valid JSON."""


class Preview(NamedTuple):
    """A preview as a table or as text. `note` says what is omitted, or why nothing is shown."""

    columns: Sequence[str] = ()
    rows: Sequence[Sequence[str | None]] = ()
    text: str = ""
    note: str = ""


class _NotATable(Exception):
    """A CSV file can't be shown as a table. The message is the reason."""


def wanted_bytes(name: str, size_bytes: int) -> int:
    """Return how many bytes to read from the start of the file `name` for its preview."""
    if _format(name) == "parquet":
        return size_bytes if size_bytes <= PARQUET_BYTES else 0
    return min(size_bytes, COMPRESSED_BYTES if codecs.codec_of(name) else TEXT_BYTES)


def preview(name: str, content: bytes, size_bytes: int) -> Preview:
    """Build the preview of a file or value from `content`, its first `wanted_bytes` bytes."""
    if size_bytes and _format(name) == "parquet":
        return _parquet(name, content)
    is_whole = len(content) == size_bytes
    try:
        content, _ = codecs.peek(codecs.decompressed(name, [content]), TEXT_BYTES + 1)
    except BadRecord as error:
        return Preview(note=str(error) if is_whole else "Its beginning can't be decompressed.")
    if not content:
        return Preview(note="It is empty.")
    is_whole = is_whole and len(content) <= TEXT_BYTES
    text, encoding_note = _decoded(content[:TEXT_BYTES], is_whole)
    if "\0" in text:
        return Preview(note="Data with zero bytes is treated as binary, and has no preview.")
    text = text.replace("\r\n", "\n")
    if not is_whole:
        text = text[: text.rfind("\n") + 1] or text
    shown = _laid_out(_format(name), _escaped(text), is_whole)
    return shown._replace(note=_joined(shown.note, encoding_note, _control_note(text)))


def _format(name: str) -> str:
    return format_of(name).partition(":")[0]


def _joined(*notes: str) -> str:
    return " ".join(filter(None, notes))


def _decoded(content: bytes, is_whole: bool) -> tuple[str, str]:
    """Return the text without a cut-off last character, and a note if it has invalid bytes."""
    marked, mark_bytes = encodings.detect_mark(content)
    encoding = marked or encodings.UTF8
    decoder = getincrementaldecoder(encoding)
    try:
        return decoder().decode(content[mark_bytes:], is_whole), ""
    except UnicodeDecodeError as error:
        example = f"\\x{error.object[error.start]:02x}"
        note = f"Bytes that are not {encoding.upper()} are shown as escapes, such as {example}."
        return decoder("backslashreplace").decode(content[mark_bytes:], is_whole), note


def _escaped(text: str) -> str:
    return _CONTROL.sub(lambda match: match[0].encode("unicode_escape").decode(), text)


def _control_note(text: str) -> str:
    if match := _CONTROL.search(text):
        return f"Control characters are shown as escapes, such as {_escaped(match[0])}."
    return ""


def _laid_out(file_format: str, text: str, is_whole: bool) -> Preview:
    """Show `text` as a table if its rows have the same number of fields, and otherwise as text."""
    if file_format == "json" and is_whole:
        return Preview(text=_indented(text))
    cut_note = "" if is_whole else f"Only the beginning is shown, because {_LIMIT}."
    if not is_whole and "\n" not in text:  # the first row is incomplete
        return Preview(text=text, note=cut_note)
    try:
        rows = _csv_rows(text, is_whole) if file_format == "csv" else _tab_rows(text)
    except _NotATable as reason:
        return Preview(text=text, note=_joined(f"Shown as text, because {reason}.", cut_note))
    if len({len(row) for row in rows}) != 1 or len(rows[0]) == 1:
        return Preview(text=text, note=cut_note)
    has_more = len(rows) > ROWS or not is_whole
    return Preview(rows=rows[:ROWS], note=_first_rows(len(rows)) if has_more else "")


def _first_rows(count: int) -> str:
    """Return the note for a table that omits rows, of which `count` were read."""
    if count >= ROWS:
        return f"The first {ROWS} rows."
    return f"The first {show.number_of(count, 'row')}, because {_LIMIT}."


def _tab_rows(text: str) -> list[list[str]]:
    return [line.split("\t") for line in text.removesuffix("\n").split("\n")[: ROWS + 1]]


def _csv_rows(text: str, is_whole: bool) -> list[list[str]]:
    """Return up to `ROWS` + 1 complete rows, or raise `_NotATable`."""
    reader = csv.reader(io.StringIO(text), delimiter=_delimiter(text), strict=True)
    rows: list[list[str]] = []
    try:
        for row in itertools.islice(filter(None, reader), ROWS + 1):
            if rows and len(row) != len(rows[0]):
                fields = show.number_of(len(row), "field")
                raise _NotATable(f"row {len(rows) + 1} has {fields} instead of {len(rows[0])}")
            rows.append(row)
    except csv.Error:
        is_cut_off = not is_whole and reader.line_num == text.count("\n")
        if not is_cut_off:
            quote = "a quote that does not enclose a whole field"
            raise _NotATable(f"row {len(rows) + 1} has {quote}") from None
    return rows


def _delimiter(text: str) -> str:
    """Return the delimiter that a job would detect, or a comma if that is unclear."""
    reading: Any = formats.reading("csv:header=yes")
    try:
        return str(reading.with_delimiter(whole_file(""), text.split("\n")[:ROWS])[0].separator)
    except DynamoError:
        return ","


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


def _parquet(name: str, content: bytes) -> Preview:
    if not content or _unpacked_bytes(content) > ROW_GROUP_BYTES:
        return Preview(note="This Parquet file is too large for a preview.")
    columns: list[str] = []
    rows: list[list[str | None]] = []
    characters = 0
    rows_note = ""
    try:
        batches = formats.reading("parquet").read(whole_file(name), BlocksReader(iter([content])))
        for _, row in (pair for batch in batches for pair in batch.pairs):
            if len(rows) == ROWS or characters > TEXT_BYTES:
                rows_note = _first_rows(len(rows))
                break
            columns = list(row)
            rows.append([None if value is None else str(value) for value in row.values()])
            characters += sum(len(cell or "") for cell in rows[-1])
    except DynamoError as error:
        return Preview(note=str(error))
    if not rows:
        return Preview(note="It has no rows.")
    texts = [cell for row in rows for cell in row if cell]
    is_cut = any(len(text) > TEXT_BYTES for text in texts)
    note = _joined(
        rows_note,
        f"A value is shortened, because {_LIMIT}." if is_cut else "",
        _control_note("".join(map(_cut, texts))),
    )
    shown = [[cell and _escaped(_cut(cell)) for cell in row] for row in rows]
    return Preview(columns, shown, note=note)


def _unpacked_bytes(content: bytes) -> int:
    """Return the size of the first row group, or 0 for an error that the reader explains better."""
    try:
        return first_row_group_bytes(content)
    except (ImportError, OSError, ValueError, IndexError):
        return 0


def _cut(text: str) -> str:
    return text if len(text) <= TEXT_BYTES else f"{text[:TEXT_BYTES]}…"
