"""Parses blocks of CSV and TSV with pyarrow, many times as fast as Python does.

Python's parser is the specification. pyarrow's is more lenient, so it gets only rows that were
checked here, and Python gets the others.
"""

import functools
from codecs import BOM_UTF8
from collections.abc import Callable, Sequence
from typing import Any

import pyarrow
import pyarrow.compute
import pyarrow.csv

from mapreduce.data.formats.arrow import strings


def end_of_rows(data: bytes, delimiter: str, *, multiline: bool) -> int:
    r"""Where the first row begins that has a misplaced quote or lacks its end.

    >>> end_of_rows(b'5" wide,"a\nb"\n7,"c\n', ",", multiline=True)
    14
    """
    pattern = _rows_pattern(delimiter, multiline=multiline)
    [rest] = pyarrow.compute.replace_substring_regex(strings.of_bytes([data]), pattern, "")
    return len(data) - len(rest.as_buffer())


@functools.cache
def _rows_pattern(delimiter: str, *, multiline: bool) -> str:
    """For RE2, which needs one pass if there are no groups."""
    sign = rf"\x{ord(delimiter):02x}"
    in_quotes = '[^"]' if multiline else r'[^"\n]'
    field = rf'(?:"(?:{in_quotes}|"")*"|[^"{sign}\n][^{sign}\n]*|)'
    return rf"\A(?:{field}(?:{sign}{field})*\r?\n)*"


def parse(
    data: bytes, names: Sequence[str], wanted: Sequence[str], delimiter: str, *, quotes: bool
) -> Any:
    """A table with the `wanted` columns of whole rows, as strings. Blank lines are not rows. None
    if Python might read other rows, or refuse them."""
    has_lone_cr = b"\r" in data and data.count(b"\r") != data.count(b"\r\n")
    if has_lone_cr or b"\0" in data or data.startswith(BOM_UTF8):
        return None
    included = wanted or names[:1]  # to pyarrow, none means all
    try:
        data.decode()  # also the columns that are not wanted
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
    return table.select(wanted)


def unescape(table: Any, function: Callable[[str], str | None]) -> Any:
    """The table with what `function` makes of the strings that have a backslash."""

    def convert(texts: Any) -> Any:
        encoded = texts.dictionary_encode()
        distinct = map(function, encoded.dictionary.to_pylist())
        return strings.of_texts(list(distinct)).take(encoded.indices)

    for at, name in enumerate(table.column_names):
        if b"\\" in strings.content(texts := table.column(at).combine_chunks()):
            has_escape = pyarrow.compute.match_substring(texts, "\\")
            table = table.set_column(at, name, strings.replace(texts, has_escape, convert))
    return table
