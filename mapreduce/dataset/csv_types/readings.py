"""Chooses the type and notation of a field from its sampled values.

A field is *unclear* if its values are numbers or dates, but no single reading is certain. That is
so if they fit two readings, have a notation that we don't read, or have a *mark* such as "-" in
place of a missing value. An unclear field stays a string, and must not be ordered or added.
"""

import re
from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

from mapreduce.dataset.csv_types import notations, strict_types
from mapreduce.dataset.csv_types.notations import (
    ANY_DATE,
    ANY_NUMBER,
    DECIMAL_COMMA,
    DECIMAL_POINT,
    NO_THOUSANDS,
    PLAIN,
    THOUSANDS,
    Notation,
)
from mapreduce.dataset.csv_types.sampled import FieldValues
from mapreduce.dataset.csv_types.strict_types import BOOL, DATE, FLOAT, INT, NAIVE, StrictType

MAX_MARKS = 2
"""A field with more distinct strings that lack a digit is an ordinary string field."""

_MARK = re.compile(r"\D*|#DIV/0!")
_SIGN = re.compile(r"[.,]\d")
_WRITTEN_FLOAT = re.compile(r"-?\d+\.(?:0|\d*[1-9])")
_ISO_DATE = re.compile(r" *\d{4}-\d\d?-\d")
_IP_ADDRESS = re.compile(r"\d{1,3}(?:\.(?:1\d\d|2[0-4]\d|25[0-5])){3}")


class Reading(NamedTuple):
    """The type and notation that fit all sampled values of a field."""

    type: StrictType
    notation: Notation = PLAIN


class Unclear(NamedTuple):
    """What is known about an unclear field."""

    has_dates: bool
    marks: tuple[str, ...] = ()
    without_marks: Reading | None = None
    """The field's reading if the marks alone make the field unclear."""


def infer(values: FieldValues) -> Reading | Unclear | None:
    """Choose the reading of a field that has values. Return None for a string field.

    >>> infer(FieldValues({"9,5", "1.120,50"}, delimiters={";"})).notation.rewrite("1.120,50")
    '1120.50'
    >>> infer(FieldValues({"03/04/2024"})), infer(FieldValues({"71053", "85123A"}))
    (Unclear(has_dates=True, marks=(), without_marks=None), None)
    """
    if reading := _only_reading(values):
        return reading
    marks = set()
    for text in values:
        if _MARK.fullmatch(text):
            marks.add(text)
        elif not (ANY_NUMBER.fullmatch(text) or ANY_DATE.fullmatch(text) or _ISO_DATE.match(text)):
            return None
        if len(marks) > MAX_MARKS:
            return None
    rest = values.without(marks)
    if not _has_distinct(rest, max(1, len(marks))) or all(map(_IP_ADDRESS.fullmatch, rest)):
        return None
    if marks and (reading := _only_reading(rest)):
        return Unclear(reading.type not in (INT, FLOAT), tuple(sorted(marks)), reading)
    if all(map(ANY_NUMBER.fullmatch, rest)):
        return Unclear(False, tuple(sorted(marks)))
    are_dates = all(ANY_DATE.fullmatch(text) or _ISO_DATE.match(text) for text in rest)
    has_regional_dates = are_dates and any(map(ANY_DATE.fullmatch, rest))
    return Unclear(True, tuple(sorted(marks))) if has_regional_dates else None


def _only_reading(values: FieldValues) -> Reading | None:
    """Return the narrowest reading of the values, unless there is none or they fit two."""
    if _is_ambiguous_beside_commas(values):
        return None
    for kind in INT, FLOAT, BOOL, DATE, NAIVE, strict_types.ZONED:
        if all(map(kind.accepts, values.to_check(kind.parse, kind.grammar))):
            may_be_german = kind is FLOAT and _points_may_group(values)
            return None if may_be_german and _are_grouped(values) else Reading(kind)
    if all(map(_IP_ADDRESS.fullmatch, values)):
        return None
    of_numbers = [DECIMAL_POINT] if values.delimiters == {","} else notations.OF_NUMBERS
    fitting = [n for n in (*of_numbers, *notations.OF_DATES) if all(map(n.accepts, values))]
    if len(fitting) != 1 or (fitting == [DECIMAL_COMMA] and _has_plain_file(values)):
        return None
    [notation] = fitting
    narrow, wide = (DATE, NAIVE) if notation in notations.OF_DATES else (INT, FLOAT)
    is_narrow = all(map(narrow.accepts, map(notation.rewrite, values)))
    return Reading(narrow if is_narrow else wide, notation)


def _points_may_group(values: FieldValues) -> bool:
    """Return whether the field is in a kind of file that European spreadsheets save.

    A job's output is such a file only if the job has copied text, instead of writing floats.
    """
    if values.delimiters.isdisjoint(";\t"):
        return False
    return not (values.is_from_jobs and all(map(_WRITTEN_FLOAT.fullmatch, values)))


def _is_ambiguous_beside_commas(values: FieldValues) -> bool:
    """Return whether only files with commas show the notation, which proves nothing for others."""
    if "," not in values.delimiters or not _points_may_group(values):
        return False
    signed = (text for text in values.regional_strings() if _SIGN.search(text))
    fit_both = (DECIMAL_COMMA.accepts(text) and DECIMAL_POINT.accepts(text) for text in signed)
    return next(fit_both, False) and all(fit_both)


def _has_plain_file(values: FieldValues) -> bool:
    """Return whether a file may have decimal points, even though others have decimal commas."""
    signs = values.signs_by_file.values()
    return "," in values.delimiters or ({"."} in signs and any("," in of_file for of_file in signs))


def _are_grouped(texts: Iterable[str]) -> bool:
    """Return whether plain numbers have a point, and all their points might group thousands."""
    has_point = False
    for text in texts:
        if not DECIMAL_COMMA.accepts(text):
            return False
        has_point = has_point or bool(THOUSANDS.fullmatch(text))
    return has_point


def _has_distinct(texts: Iterable[str], count: int) -> bool:
    distinct = set()
    for text in texts:
        distinct.add(text)
        if len(distinct) >= count:
            return True
    return False


# Declared types ----------------------------------------------------------------------------------


def declared_notation(
    values: FieldValues, parse: Callable[[str], Any], *, has_dates: bool
) -> Notation | None:
    """Choose the notation in which `parse` reads the most values. Return None if two are as good.

    The values that the chosen notation refuses are left to the task, as bad rows.
    """
    if not has_dates and _is_ambiguous_beside_commas(values):
        return None
    refused = {text for text in values.to_check(parse) if not _parses(parse, text)}
    regional = notations.OF_DATES if has_dates else notations.OF_NUMBERS
    if not (has_dates or _points_may_group(values) or any("," in text for text in refused)):
        return PLAIN
    candidates = [n for n in regional if _fitting(n, parse, refused)]
    if DECIMAL_COMMA in candidates and _has_plain_file(values) and _has_thousands(values):
        if values.delimiters != {","}:
            return None
        candidates.remove(DECIMAL_COMMA)  # among commas, 1.234 is a float
    if not candidates:
        return PLAIN if has_dates else _plain_unless_grouped(values, refused)
    distinct = set(values)
    fitting = {n: _fitting(n, parse, distinct) for n in (PLAIN, *candidates)}
    most = max(map(len, fitting.values()))
    best, *others = (n for n, texts in fitting.items() if len(texts) == most)
    if has_dates:
        return best if best is PLAIN or not others else None
    is_disputed = any(
        parse(best.rewrite(text)) != parse(other.rewrite(text))
        for other in others
        for text in fitting[best] & fitting[other]
    )
    return None if is_disputed and values.delimiters != {","} else best


def _has_thousands(values: FieldValues) -> bool:
    return any(map(THOUSANDS.fullmatch, values))


def _plain_unless_grouped(values: FieldValues, refused: Collection[str]) -> Notation | None:
    """Choose the notation of numbers that are all plain, apart from the bad values `refused`."""
    if not _points_may_group(values):
        return PLAIN
    if not values.has_sign("."):
        return NO_THOUSANDS
    return None if _are_grouped(text for text in values if text not in refused) else PLAIN


def _fitting(notation: Notation, parse: Callable[[str], Any], texts: Iterable[str]) -> set[str]:
    parse_in_notation = notations.parser(notation.name, parse)
    return {text for text in texts if _parses(parse_in_notation, text)}


def _parses(parse: Callable[[str], Any], text: str) -> bool:
    try:
        parse(text)
    except (ValueError, ArithmeticError):
        return False
    return True
