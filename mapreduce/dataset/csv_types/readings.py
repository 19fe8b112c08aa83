"""Chooses the type and notation of a field from its sampled values.

A field is *unclear* if its values are numbers or dates, but no single reading is certain. That is
so if they fit two readings, have a notation that we don't read, have a *mark* such as "-" in place
of a missing value, or have a few *odd* cells such as "12 approx". An unclear field stays a string,
and must not be ordered or added.
"""

import re
from collections import Counter
from collections.abc import Callable, Collection, Iterable
from typing import Any, NamedTuple

from mapreduce.dataset.csv_types import notations
from mapreduce.dataset.csv_types.notations import (
    ANY_DATE,
    ANY_NUMBER,
    DECIMAL_COMMA,
    DECIMAL_POINT,
    EITHER_MARK,
    NO_THOUSANDS,
    PLAIN,
    THOUSANDS,
    Notation,
)
from mapreduce.dataset.csv_types.sampled import FieldValues
from mapreduce.dataset.csv_types.strict_types import FLOAT, IN_ORDER, SIGNED, StrictType, parses

MAX_MARKS = 2
"""How many distinct strings without a digit may be marks. Any others are odd cells."""
NUMBERS_PER_ODD_CELL = 9
"""A field with fewer numbers or dates for each odd cell is an ordinary string field."""

_MARK = re.compile(r"\D*|#DIV/0!")
_WRITTEN_FLOAT = re.compile(r"-?\d+\.(?:0|\d*[1-9])")
_ISO_DATE = re.compile(r" *\d{4}-\d\d?-\d")
_MAY_BE_NUMBER = r"^(?:(?:[A-Z]{0,2}\$|[^A-Za-z])[^b-df-ln-oq-z]*$| *\d{4}-)"
"""A quick test that all numbers and dates pass, and most other strings fail."""
_IP_ADDRESS = re.compile(r"\d{1,3}(?:\.(?:1\d\d|2[0-4]\d|25[0-5])){3}")


class Reading(NamedTuple):
    """The type and notation that fit all sampled values of a field."""

    type: StrictType
    notation: Notation = PLAIN

    @property
    def is_number(self) -> bool:
        return self.type.source in ("int", "float")

    @property
    def decimal_mark(self) -> str:
        return "," if self.notation is DECIMAL_COMMA else "."


class Unclear(NamedTuple):
    """What is known about an unclear field."""

    has_dates: bool
    marks: tuple[str, ...] = ()
    without_marks: Reading | None = None
    """The field's reading if its marks and odd cells alone make the field unclear."""
    odd: tuple[str, ...] = ()


def infer(values: FieldValues, settled: Notation | None = None) -> Reading | Unclear | None:
    """Choose the reading of a field that has values. Return None for a string field.

    `settled` is the notation of numbers that other fields have shown.

    >>> infer(FieldValues(Counter(["9,5", "1.120,50"]), delimiters={";"})).notation.rewrite("1,5")
    '1.5'
    >>> infer(FieldValues(Counter(["03/04/2024"]))).has_dates, infer(FieldValues(Counter(["7A"])))
    (True, None)
    """
    if reading := _only_reading(values, settled):
        return reading
    if (others := _other_cells(values)) is None:
        return None
    # The most frequent strings without a digit are the marks. Ties are broken alphabetically.
    marks = sorted(sorted(filter(_MARK.fullmatch, others)), key=others.__getitem__)[-MAX_MARKS:]
    odd = sorted(others.keys() - marks)
    rest = values.without(others)
    if NUMBERS_PER_ODD_CELL * sum(others[text] for text in odd) > len(rest):
        return None
    is_label = len(marks) > 1 and len(set(rest)) < 2  # as the 7 in Ann, Bo, 7
    if is_label or all(map(_IP_ADDRESS.fullmatch, rest)):
        return None
    if odd and not rest.matching(rf"^\d{{{len(next(iter(rest)))}}}$", is_wanted=False):
        return None  # a shortcut for codes of one length
    reading = _only_reading(rest, settled) if others else None
    if not (reading or all(map(_is_number_or_date, rest))):
        return None  # phone numbers
    # Odd cells and unread dates are harmless if the strings sort like the values.
    has_unread_dates = not (reading or all(map(ANY_NUMBER.fullmatch, rest)))
    if (odd or has_unread_dates) and _sorts_like_strings(rest, reading):
        return None
    has_numbers = reading.is_number if reading else any(map(ANY_NUMBER.fullmatch, rest))
    return Unclear(not has_numbers, tuple(sorted(marks)), reading, tuple(odd))


def _is_number_or_date(text: str) -> bool:
    return bool(ANY_NUMBER.fullmatch(text) or ANY_DATE.fullmatch(text) or _ISO_DATE.match(text))


def _other_cells(values: FieldValues) -> Counter[str] | None:
    """Count the marks and odd cells. Return None as soon as they are certainly too many."""
    if not (max_numbers := len(values.matching(_MAY_BE_NUMBER))):
        return None
    others = Counter[str]()
    min_odd = -MAX_MARKS
    for text, count in values.matching(rf"^{FLOAT.grammar}$", is_wanted=False).counts():
        if text in others or not _is_number_or_date(text.removeprefix("+")):
            min_odd += text not in others if _MARK.fullmatch(text) else count
            others[text] += count
            if NUMBERS_PER_ODD_CELL * min_odd > max_numbers:
                return None
    return others


def _sorts_like_strings(values: FieldValues, reading: Reading | None) -> bool:
    """Return whether numbers or dates have the same order as their strings."""
    texts = sorted(set(values))
    if reading:
        parsed = [reading.type.parse(reading.notation.rewrite(text)) for text in texts]
        return parsed == sorted(parsed)
    shapes = {re.sub(r"\d", "1", text) for text in texts if not _ISO_DATE.match(text)}
    return len(shapes) < 2 and not any("-" in text or ANY_DATE.fullmatch(text) for text in shapes)


def _only_reading(values: FieldValues, settled: Notation | None = None) -> Reading | None:
    """Return the narrowest reading of the values, unless there is none or they fit two."""
    settled = settled or _of_written_floats(values)
    if settled and (reading := _in_notation(values, settled)):
        return reading
    if _is_ambiguous_beside_commas(values):
        return None
    if reading := _in_notation(values, PLAIN):
        may_be_german = reading.type.source == FLOAT.source and _points_may_group(values)
        return None if may_be_german and _are_grouped(values) else reading
    if all(map(_IP_ADDRESS.fullmatch, values)):
        return None
    of_numbers = [DECIMAL_POINT] if values.delimiters == {","} else notations.OF_NUMBERS
    fitting = list(filter(values.fits, (*of_numbers, *notations.OF_DATES)))
    if len(fitting) != 1 or (fitting == [DECIMAL_COMMA] and _has_plain_file(values)):
        return None
    return _in_notation(values, fitting[0])


def _in_notation(values: FieldValues, notation: Notation) -> Reading | None:
    """Return the narrowest type that reads all values in a notation."""
    for kind in IN_ORDER:
        texts = values.to_try(notation, kind)
        if all(kind.accepts(notation.to_plain(text) or "") for text in texts):
            reading = Reading(kind, notation)
            # Without a minus or a short fraction, a plus begins a phone number, as in +47.22334455.
            of_amount = rf"^ *-|[{reading.decimal_mark}]\d{{1,6}}(?:\D|$)"
            return None if kind in SIGNED and not values.matching(of_amount) else reading
    return None


def _points_may_group(values: FieldValues) -> bool:
    """Return whether the field is in a kind of file that European spreadsheets save."""
    return not values.delimiters.isdisjoint(";\t")


def _of_written_floats(values: FieldValues) -> Notation | None:
    """Return the notation of a field that jobs have written from floats.

    The spelling is checked too, because copied numbers keep their text, and may be regional.
    """
    is_written = values.written == {"numbers"}
    return PLAIN if is_written and all(map(_WRITTEN_FLOAT.fullmatch, values)) else None


def _is_ambiguous_beside_commas(values: FieldValues) -> bool:
    """Return whether only files with commas show the notation, which proves nothing for others."""
    if "," not in values.delimiters or not _points_may_group(values):
        return False
    signed = [of_file.matching(r"[.,]\d") for of_file in values.regional_files()]
    return any(signed) and not any(texts.matching(EITHER_MARK, is_wanted=False) for texts in signed)


def _has_plain_file(values: FieldValues) -> bool:
    """Return whether a file may have decimal points, even though others have decimal commas."""
    signs = [set(filter(file.has_sign, ".,")) for file in values.regional_files()]
    return "," in values.delimiters or ({"."} in signs and any("," in of_file for of_file in signs))


def _are_grouped(texts: Iterable[str]) -> bool:
    """Return whether plain numbers have a point, and all their points might group thousands."""
    has_point = False
    for text in texts:
        if not DECIMAL_COMMA.accepts(text):
            return False
        has_point = has_point or bool(THOUSANDS.fullmatch(text.removeprefix("+")))
    return has_point


# Declared types ----------------------------------------------------------------------------------


def declared_notation(
    values: FieldValues, parse: Callable[[str], Any], *, has_dates: bool
) -> Notation | None:
    """Choose the notation in which `parse` reads the most values. Return None if two are as good.

    The values that the chosen notation refuses are left to the task, as bad rows.
    """
    if values and (written := _of_written_floats(values)):
        return written
    if not has_dates and _is_ambiguous_beside_commas(values):
        return None
    refused = {text for text in values.to_check(parse) if not parses(parse, text)}
    regional = notations.OF_DATES if has_dates else notations.OF_NUMBERS
    if not (has_dates or _points_may_group(values) or any("," in text for text in refused)):
        return PLAIN
    candidates = [n for n in regional if _fitting(n, parse, refused)]
    is_mixed = DECIMAL_COMMA in candidates and _has_plain_file(values)
    if is_mixed and any(map(THOUSANDS.fullmatch, values)):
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


def _plain_unless_grouped(values: FieldValues, refused: Collection[str]) -> Notation | None:
    """Choose the notation of numbers that are all plain, apart from the bad values `refused`."""
    if not _points_may_group(values):
        return PLAIN
    if not values.has_sign("."):
        return NO_THOUSANDS
    return None if _are_grouped(text for text in values if text not in refused) else PLAIN


def _fitting(notation: Notation, parse: Callable[[str], Any], texts: Iterable[str]) -> set[str]:
    parse_in_notation = notation.parser(parse)
    return {text for text in texts if parses(parse_in_notation, text)}
