"""Parses blocks of CSV and TSV with pyarrow, many times as fast as Python does.

Python's parser defines the correct result. pyarrow's parser is more lenient, so it is given
only rows that were validated here, and Python parses the rest.
"""

import functools
import re
from codecs import BOM_UTF8
from collections.abc import Callable, Sequence
from typing import Any

import pyarrow
import pyarrow.compute
import pyarrow.csv

from mapreduce.data.formats.arrow import strings


def end_of_rows(data: bytes, delimiter: str, *, multiline: bool) -> int:
    r"""Return the offset of the first row that is incomplete or has a misplaced quote.

    >>> end_of_rows(b'5" wide,"a\nb"\n7,"c\n', ",", multiline=True)
    14
    """
    pattern = _rows_pattern(delimiter, multiline=multiline)
    [rest] = pyarrow.compute.replace_substring_regex(strings.of_bytes([data]), pattern, "")
    return len(data) - len(rest.as_buffer())


@functools.cache
def _rows_pattern(delimiter: str, *, multiline: bool) -> str:
    """Return a regex for whole valid rows. It has no capture groups, so RE2 needs one pass."""
    sign = rf"\x{ord(delimiter):02x}"
    in_quotes = '[^"]' if multiline else r'[^"\n]'
    field = rf'(?:"(?:{in_quotes}|"")*"|[^"{sign}\n][^{sign}\n]*|)'
    return rf"\A(?:{field}(?:{sign}{field})*\r?\n)*"


def parse(
    data: bytes,
    names: Sequence[str],
    wanted: Sequence[str],
    delimiter: str,
    *,
    quotes: bool,
    allows_empty_rows: bool,
) -> Any:
    """Parse whole rows into a table of the `wanted` string columns, skipping blank lines.

    Returns None if Python's parser might read the data differently or reject it. Unless
    `allows_empty_rows`, that includes data in which all fields of a row may be empty.
    """
    has_lone_cr = b"\r" in data and data.count(b"\r") != data.count(b"\r\n")
    if has_lone_cr or b"\0" in data or data.startswith(BOM_UTF8):
        return None
    included = wanted or names[:1]  # pyarrow would read all columns for an empty list
    try:
        data.decode()  # validate the UTF-8 of all columns, including skipped ones
        table = pyarrow.csv.read_csv(
            pyarrow.BufferReader(data),
            pyarrow.csv.ReadOptions(
                use_threads=False, block_size=len(data) + 1, column_names=names
            ),
            pyarrow.csv.ParseOptions(delimiter=delimiter, quote_char='"' if quotes else False),
            pyarrow.csv.ConvertOptions(
                column_types=dict.fromkeys(included, pyarrow.string()),
                include_columns=included,
                check_utf8=False,
            ),
        )
    except (pyarrow.ArrowException, ValueError, OverflowError):
        return None
    if not allows_empty_rows and _may_have_empty_row(table, data, delimiter):
        return None
    return table.select(wanted)


def _may_have_empty_row(table: Any, data: bytes, delimiter: str) -> bool:
    # Nearly every table has a column without empty strings, which saves the search.
    lengths = map(pyarrow.compute.binary_length, table.columns)
    if any(pyarrow.compute.min(column).as_py() for column in lengths):
        return False
    empty_row = rb'\n(?:"")?(?:%b(?:"")?)+\r?(?:\n|\Z)' % re.escape(delimiter.encode())
    return re.search(empty_row, b"\n" + data) is not None


def unescape(table: Any, function: Callable[[str], str | None]) -> Any:
    """Apply `function` to every string in the table that contains a backslash."""

    def convert(texts: Any) -> Any:
        encoded = texts.dictionary_encode()
        distinct = map(function, encoded.dictionary.to_pylist())
        return strings.of_texts(list(distinct)).take(encoded.indices)

    for at, name in enumerate(table.column_names):
        if b"\\" in strings.content(texts := table.column(at).combine_chunks()):
            has_escape = pyarrow.compute.match_substring(texts, "\\")
            table = table.set_column(at, name, strings.replace(texts, has_escape, convert))
    return table
