"""Formats columns as CSV or TSV lines, byte for byte as the row writers would.

A field is the `str` of its value. Arrow formats the values for which its output equals that
string or is easily corrected. Python formats the rest.
"""

import functools
from collections.abc import Iterable, Mapping, Sequence

import numpy
import pyarrow
import pyarrow.compute
from pyarrow import types

from mapreduce.data.columnar.tables import Column, NeedsRows
from mapreduce.data.columnar.vectors import column_of, validity_of, vector_of
from mapreduce.data.formats.arrow import strings
from mapreduce.data.formats.arrow.column_types import family
from mapreduce.data.formats.arrow.columns import values

_MIN_PLAIN = 1e-4
"""The smallest magnitude that both Arrow and Python print without an exponent."""
_MAX_PLAIN = 1e10
"""The magnitude below which neither Arrow nor Python prints a positive exponent."""
_PLAIN_PLACES = range(7)
"""The numbers of decimal places at which neither Arrow nor Python prints an exponent."""


def csv_lines(columns: Sequence[Column], delimiter: str, escapes: Mapping[str, str]) -> bytes:
    r"""Format columns as CSV lines, applying `escapes` in order inside quoted fields.

    >>> csv_lines([pyarrow.array([2.0, None]), pyarrow.array(["a", '5" x'])], ",", {'"': '""'})
    b'2.0,a\n,"5"" x"\n'
    """
    empty = strings.scalar("")
    fields = [_quote(_texts_of(column).fill_null(empty), delimiter, escapes) for column in columns]
    if len(fields) == 1:  # quote a lone empty field, because readers skip blank lines
        is_empty = pyarrow.compute.equal(fields[0], empty)
        fields = [pyarrow.compute.if_else(is_empty, strings.scalar('""'), fields[0])]
    return _join(fields, delimiter)


def tsv_lines(columns: Sequence[Column], escapes: Mapping[str, str], none: str) -> bytes:
    fields = (_escape(_texts_of(column), escapes) for column in columns)
    return _join([texts.fill_null(strings.scalar(none)) for texts in fields], "\t")


def with_prefix(column: Column, prefix: str, *, where: str, unless: str) -> Column:
    """Format a column as strings, and prefix those that match `where` but not `unless`.

    A numeric column is returned unchanged.
    """
    if family(column.type) == "number":
        return column
    texts = _texts_of(column)
    matches = (pyarrow.compute.match_substring_regex(texts, regex) for regex in (where, unless))
    is_chosen = pyarrow.compute.and_not(*matches)
    return strings.replace(texts, is_chosen, lambda some: strings.concatenate(prefix, some))


def _join(fields: Sequence[Column], delimiter: str) -> bytes:
    last = strings.concatenate(fields[-1], "\n")
    return strings.content(strings.concatenate(*fields[:-1], last, between=delimiter))


def _quote(texts: Column, delimiter: str, escapes: Mapping[str, str]) -> Column:
    signs = _signs_in(texts, [delimiter, '"', "\r", "\n"])
    if not signs:
        return texts
    masks = (pyarrow.compute.match_substring(texts, sign) for sign in signs)
    needs_quotes = functools.reduce(pyarrow.compute.or_, masks)
    return strings.replace(
        texts, needs_quotes, lambda some: strings.concatenate('"', _escape(some, escapes), '"')
    )


def _escape(texts: Column, escapes: Mapping[str, str]) -> Column:
    for sign in _signs_in(texts, escapes):
        texts = pyarrow.compute.replace_substring(texts, sign, escapes[sign])
    return texts


def _signs_in(texts: Column, signs: Iterable[str]) -> list[str]:
    content = strings.content(texts)
    return [sign for sign in signs if sign.encode() in content]


# Values ------------------------------------------------------------------------------------------


def _texts_of(column: Column) -> Column:
    """Format each non-null value as `str` would.

    Raises `NeedsRows` for bytes, so that the row writer reports the error.
    """
    kind = column.type
    if family(kind) == "bytes":
        raise NeedsRows
    is_plain = family(kind) in ("text", "date") or types.is_integer(kind) or types.is_null(kind)
    if is_plain or (types.is_decimal(kind) and kind.scale in _PLAIN_PLACES):
        return column.cast(pyarrow.string())
    if types.is_boolean(kind):
        return pyarrow.compute.if_else(column, *strings.of_texts(["True", "False"]))
    if types.is_floating(kind):
        return _of_floats(column.cast(pyarrow.float64()))
    if types.is_time(kind):
        return _of_times(column, pyarrow.time32("s"), pyarrow.time64("us"))
    if types.is_timestamp(kind) and kind.tz in (None, "UTC", "+00:00"):
        texts = _of_times(column, pyarrow.timestamp("s"), pyarrow.timestamp("us"))
        return strings.concatenate(texts, "+00:00") if kind.tz else texts
    return _print_in_python(column)


def _of_floats(column: Column) -> Column:
    sizes = numpy.abs(vector_of(column))
    with numpy.errstate(invalid="ignore"):
        is_plain = (sizes == 0) | ((sizes >= _MIN_PLAIN) & (sizes < _MAX_PLAIN))
        is_whole = is_plain & (sizes == numpy.floor(sizes)) & validity_of(column)
    texts = column.cast(pyarrow.string())
    is_odd = column_of(~is_plain)
    texts = strings.replace(
        texts, column_of(is_whole), lambda some: strings.concatenate(some, ".0")
    )
    return strings.replace(texts, is_odd, lambda _: _print_in_python(column.filter(is_odd)))


def _of_times(column: Column, in_seconds: object, in_microseconds: object) -> Column:
    """Format times as Python does, with a fraction of a second only if it is not zero."""
    try:
        return column.cast(in_seconds).cast(pyarrow.string())
    except pyarrow.ArrowInvalid:
        texts = column.cast(in_microseconds).cast(pyarrow.string())
        return pyarrow.compute.replace_substring(texts, ".000000", "")


def _print_in_python(column: Column) -> Column:
    return strings.of_texts([None if value is None else str(value) for value in values(column)])
