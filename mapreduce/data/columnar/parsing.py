"""Converts columns of strings to the types that `Dataset.read(types=)` names.

Arrow and Python disagree on unusual strings: only Arrow reads 0x1F, and only Python reads +5.
So Arrow converts the strings that match a strict grammar, and Python converts the rest. The
first value of a column selects the grammar, because a column has one number of decimal places
and one time zone.
"""

import contextlib
import re
from collections.abc import Callable, Iterator, Sequence
from datetime import date, datetime, time
from decimal import Decimal
from typing import Any, NamedTuple

import numpy
import pyarrow
import pyarrow.compute

from mapreduce.data.columnar.tables import Column, NeedsRows
from mapreduce.data.columnar.vectors import column_of, vector_of
from mapreduce.data.formats.arrow import columns, strings
from mapreduce.data.formats.arrow.column_casts import UNFIT
from mapreduce.data.formats.arrow.column_types import DECIMAL_DIGITS

Parser = Callable[[str], Any]
"""A function that converts a string, or raises `ValueError` or `ArithmeticError`."""

_INTEGER = r"-?[1-8]?\d{1,18}"
_FLOAT = r"-?(?:\d{1,30}(?:\.\d*)?|\.\d+)(?:[eE][+-]?\d\d?)?"
_DAY = r"(?:0[1-9]|1[0-2])-(?:0[1-9]|1\d|2[0-8])|(?:0[13-9]|1[0-2])-(?:29|30)|(?:0[13578]|1[02])-31"
_DATE = rf"[1-8]\d(?:\d\d-(?:{_DAY})|(?:0[48]|[2468][048]|[13579][26])-02-29)"
_TIME = r"(?:[01]\d|2[0-3]):[0-5]\d(?::[0-5]\d(?:\.\d{1,6})?)?"
_MOMENT = f"{_DATE}[ T]{_TIME}"
_OFFSET = re.compile(r"[+-]\d\d:\d\d\Z")
_CAUSES: dict[type, str] = {
    int: "an integer has more than 64 bits",
    Decimal: "its decimals differ in their places, or one is -0 or NaN; with_columns can cast them",
    datetime: "its times differ in their offsets from UTC",
    time: "a time of day has an offset from UTC",
}
"""For each Python type, why its values may not fit one Arrow column. Other types always fit."""


class _Form(NamedTuple):
    """A pattern for strings that Arrow converts to `type` exactly as Python would."""

    grammar: str
    type: Any
    prepare: Callable[[Column], Column] = lambda texts: texts
    """A function that rewrites the strings into something that Arrow can cast to `type`."""


def is_text(column: Column) -> bool:
    return bool(pyarrow.types.is_string(column.type))


def prints_as(values: Column, texts: Column) -> bool:
    """Return whether a column contains integers or dates, for which `str` returns `texts`."""
    is_simple = values.type in (pyarrow.int64(), pyarrow.date32())
    return is_simple and bool(values.cast(pyarrow.string()).equals(texts))


def with_nulls(texts: Column, nulls: Sequence[str]) -> Column:
    """Replace the strings listed in `nulls` with null."""
    if not nulls:
        return texts
    if len(nulls) == 1:
        is_null = pyarrow.compute.equal(texts, strings.scalar(nulls[0]))
    else:
        is_null = pyarrow.compute.is_in(texts, strings.of_texts(list(nulls)))
    return _null_where(texts, is_null) if is_null.true_count else texts


def present_values(chunks: Sequence[Column], nulls: Sequence[str]) -> Column:
    """Concatenate string columns, and leave out the missing values."""
    return with_nulls(pyarrow.concat_arrays(chunks), nulls).drop_null()


def among(texts: Column, wanted: Sequence[str]) -> list[str]:
    """Return those of the strings `wanted` that a column contains."""
    is_wanted = pyarrow.compute.is_in(texts, strings.of_texts(wanted))
    return list(map(str, texts.filter(is_wanted).unique()))


def matching(texts: Column, pattern: str, is_wanted: bool = True) -> Column:
    """Return the strings of a column in which a pattern is found, or else the other strings."""
    is_found = pyarrow.compute.match_substring_regex(texts, pattern)
    return texts.filter(is_found if is_wanted else pyarrow.compute.invert(is_found))


def translated(texts: Column, table: bytes) -> Column:
    """Apply `bytes.translate` to a string column. The table may change only ASCII characters."""
    validity, offsets, content = texts.buffers()
    buffers = [validity, offsets, pyarrow.py_buffer(content.to_pybytes().translate(table))]
    return pyarrow.Array.from_buffers(texts.type, len(texts), buffers, offset=texts.offset)


def has_signs(texts: Column, signs: str) -> bool:
    """Return whether a column without nulls contains any of the characters `signs`."""
    content = strings.content(texts)
    return any(sign.encode() in content for sign in signs)


def rewritten(texts: Column, to_plain: Callable[[str], str | None], signs: str) -> Column:
    """Rewrite a string column, unless it lacks all `signs`. Raises `NeedsRows` for a None."""
    if signs and not has_signs(texts, signs):
        return texts
    encoded = texts.dictionary_encode()
    plain = list(map(to_plain, encoded.dictionary.to_pylist()))
    if None in plain:
        raise NeedsRows("a value differs in its notation from the other values of its field")
    return strings.of_texts(plain).take(encoded.indices)


def without_sign(texts: Column, sign: str, pattern: str) -> Column:
    """Remove the character `sign` from the strings in which a pattern is found."""
    is_found = pyarrow.compute.match_substring_regex(texts, pattern)
    remove = pyarrow.compute.replace_substring
    return strings.replace(texts, is_found, lambda some: remove(some, sign, ""))


def to_check(texts: Column, parser: Parser, grammar: str = "") -> Iterator[str]:
    """Yield the strings that decide whether `parser` accepts a whole column without nulls.

    These are the first string, and the strings outside the grammar that `parse` would use.
    """
    yield (first := str(texts[0]))
    if form := _form_of(_parse_or_none(parser, first), first):
        grammar = grammar or form.grammar
        if _all_match(texts, grammar):
            return
        is_usual = pyarrow.compute.match_substring_regex(texts, rf"\A(?:{grammar})\z")
        texts = texts.filter(pyarrow.compute.invert(is_usual))
    yield from map(str, texts.unique())


def parse(name: str, texts: Column, parser: Parser, grammar: str = "") -> tuple[Column, list[int]]:
    """Convert a string column, and return it with the indexes of the rejected strings.

    The refused strings become null. A parser that accepts less than Arrow needs a `grammar` for the
    strings that Arrow may convert. Raises `NeedsRows` if no column holds the values exactly.

    >>> numbers, refused = parse("n", pyarrow.array(["7", "0x1F", None, "+5"]), int)
    >>> numbers.to_pylist(), refused
    ([7, None, None, 5], [1])
    """
    filled = texts.drop_null()
    form = _choose_form(name, filled, parser)
    if form is None:
        return pyarrow.nulls(len(texts)), _places(texts.is_valid())
    form = form._replace(grammar=grammar or form.grammar)
    if _all_match(filled, form.grammar):
        return form.prepare(texts).cast(form.type), []
    is_usual = pyarrow.compute.match_substring_regex(texts, rf"\A(?:{form.grammar})\z")
    is_odd = pyarrow.compute.invert(is_usual)
    usual = form.prepare(_null_where(texts, is_odd)).cast(form.type)
    odd = _parse_in_python(name, texts.filter(is_odd), parser, form.type)
    column = pyarrow.compute.replace_with_mask(usual, is_odd, odd)
    return column, _places(pyarrow.compute.and_(is_odd, column.is_null()))


def all_but(places: Sequence[int], size: int) -> Column:
    """Return a boolean mask that is true except at the indexes `places`."""
    is_kept = numpy.ones(size, bool)
    is_kept[places] = False
    return column_of(is_kept)


def _choose_form(name: str, texts: Column, parser: Parser) -> _Form | None:
    """Choose the pattern and type from the first string that `parser` accepts, if any."""
    for text in map(str, texts):
        if (value := _parse_or_none(parser, text)) is not None:
            if (form := _form_of(value, text)) is None:
                raise _no_column(name, value)
            return form
    return None


def _form_of(value: Any, text: str) -> _Form | None:
    match value:
        case bool():
            return _Form("[Tt]rue|TRUE|[Ff]alse|FALSE|1|0", pyarrow.bool_())
        case int() if text.endswith(".0"):
            return _Form(rf"{_INTEGER}\.0", pyarrow.int64(), _without_fraction)
        case int():
            return _Form(_INTEGER, pyarrow.int64())
        case float():
            return _Form(_FLOAT, pyarrow.float64())
        case Decimal() if value.is_finite():
            return _decimal_form(places=-int(value.as_tuple().exponent))
        case datetime(tzinfo=None):
            return _Form(f"{_MOMENT}|{_DATE}", pyarrow.timestamp("us"))
        case datetime():
            return _zoned_form(value)
        case date():
            return _Form(_DATE, pyarrow.date32())
        case time(tzinfo=None):
            return _Form(_TIME, pyarrow.time64("us"), _on_first_day)
    return None


def _decimal_form(places: int) -> _Form | None:
    """Return the form of decimals with this many places, excluding -0, which Arrow lacks."""
    if not 0 <= places < DECIMAL_DIGITS:
        return None
    whole = rf"(?:\d|-[1-9])\d{{0,{DECIMAL_DIGITS - places - 1}}}"
    usual = rf"{whole}\.\d{{{places}}}" if places else whole
    small = (rf"-0\.0{{{zeros}}}[1-9]\d{{{places - zeros - 1}}}" for zeros in range(places))
    return _Form("|".join([usual, *small]), pyarrow.decimal128(DECIMAL_DIGITS, places))


def _zoned_form(moment: datetime) -> _Form | None:
    """Return the form of timestamps that have the same UTC offset as `moment`.

    Even UTC is typed as an offset, because a named zone would be read back as a `ZoneInfo`.
    """
    if (match := _OFFSET.search(moment.isoformat())) is None:
        return None
    offset = match[0]
    spellings = [offset, offset.replace(":", ""), offset.removesuffix(":00")]
    zones = "|".join(map(re.escape, spellings if moment.utcoffset() else [*spellings, "Z"]))
    return _Form(f"{_MOMENT}(?:{zones})", pyarrow.timestamp("us", offset))


def _without_fraction(texts: Column) -> Column:
    return pyarrow.compute.utf8_slice_codeunits(texts, 0, -len(".0"))


def _on_first_day(times: Column) -> Column:
    return strings.concatenate("1970-01-01 ", times).cast(pyarrow.timestamp("us"))


def _all_match(texts: Column, grammar: str) -> bool:
    """Return whether every string in the column matches `grammar`.

    The strings are joined with the byte FF, which never occurs in UTF-8, because one regex
    search is several times as fast as a search per string.
    """
    bounds = columns.of_integers([0, len(texts)], 32)
    listed = pyarrow.ListArray.from_arrays(bounds, texts.view(pyarrow.binary()))
    joined = pyarrow.compute.binary_join(listed, strings.of_bytes([b"\xff"])[0])
    pattern = rf"\A(?:{grammar})(?:\xff(?:{grammar}))*\z"
    return bool(pyarrow.compute.match_substring_regex(joined, pattern).true_count)


def _parse_in_python(name: str, texts: Column, parser: Parser, kind: Any) -> Column:
    encoded = texts.dictionary_encode()
    values = [_parse_or_none(parser, text) for text in encoded.dictionary.to_pylist()]
    if values.count(None) == len(values):
        return pyarrow.nulls(len(texts), kind)
    with contextlib.suppress(*UNFIT):
        column = pyarrow.array(values, kind)
        if list(map(str, columns.values(column))) == list(map(str, values)):
            return column.take(encoded.indices)
    raise _no_column(name, next(value for value in values if value is not None))


def _parse_or_none(parser: Parser, text: str) -> Any:
    try:
        return parser(text)
    except (ValueError, ArithmeticError):
        return None


def _null_where(texts: Column, mask: Column) -> Column:
    # Pass a null array: with a null scalar, older pyarrow (such as 17) garbles sliced strings.
    return pyarrow.compute.if_else(mask, pyarrow.nulls(len(texts), texts.type), texts)


def _places(mask: Column) -> list[int]:
    places: list[int] = numpy.flatnonzero(vector_of(mask)).tolist()
    return places


def _no_column(name: str, value: object) -> NeedsRows:
    return NeedsRows(f"no Arrow type fits the converted values of {name!r}: {_CAUSES[type(value)]}")
