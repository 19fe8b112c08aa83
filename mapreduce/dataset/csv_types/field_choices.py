"""Turns the sampled values of a field into its `FieldType`, with a remedy if it is unclear."""

import contextlib
import heapq
from collections.abc import Callable, Iterable
from datetime import datetime
from decimal import Decimal
from typing import Any

import msgspec

from mapreduce.columns import placeholders
from mapreduce.data.formats.contract import shown
from mapreduce.dataset.csv_types import (
    notations,
    readings,
    remedies,
    source_types,
    strict_types,
)
from mapreduce.dataset.csv_types.decimal_marks import DecimalMarks
from mapreduce.dataset.csv_types.declared_types import DATE_TYPES, NUMBER_TYPES, Typed
from mapreduce.dataset.csv_types.missing_values import MissingValues
from mapreduce.dataset.csv_types.readings import Reading, Unclear
from mapreduce.dataset.csv_types.remedies import Formula
from mapreduce.dataset.csv_types.sampled import FieldValues
from mapreduce.dataset.csv_types.source_types import FieldName, FieldType
from mapreduce.errors import JobError

MAX_DATES = 10_000
"""How many of a field's dates an advised conversion is tried on."""


def inferred(
    name: FieldName, sampled: FieldValues, missing: MissingValues, decimal_marks: DecimalMarks
) -> FieldType:
    """Return the type of a field that `types=` does not name."""
    if not (values := sampled.without(missing.of(name))):
        return unsampled(name)
    choice = readings.infer(values)
    has_unclear_numbers = isinstance(choice, Unclear) and not choice.has_dates
    if settled := decimal_marks.settled(name, values) if has_unclear_numbers else None:
        choice = readings.infer(values, settled)
    match choice:
        case Reading() if choice.is_number and decimal_marks.may_be_pairs(values):
            problem = (
                f"its commas may separate pairs: give read types={{{name!r}: float}} if it "
                "contains single numbers"
            )
            return FieldType(name, source_types.UNCLEAR_NUMBERS, problem=problem, doubts=".,")
        case Reading(kind, notation):
            delimiters = "".join(sorted(values.delimiters)) if notation.name else ""
            zone = _placeholder(_some(values), kind.parse) if kind is strict_types.ZONED else ""
            is_date = notation in notations.OF_DATES
            separator = min(values.first()).lstrip(" 0123456789")[0] if is_date else ""
            equal = _equal_spellings(values, choice.decimal_mark) if kind.source == "float" else ()
            field = FieldType(name, kind.name, notation.name, delimiters, equal_spellings=equal)
            return msgspec.structs.replace(field, placeholder=zone, separator=separator)
        case Unclear(has_dates, missing_markers, reading):
            unclear = source_types.UNCLEAR_DATES if has_dates else source_types.UNCLEAR_NUMBERS
            problem = _problem(name, sampled, choice, missing)
            is_doubtful = not has_dates and values.matching(notations.EITHER_MARK)
            known = reading.decimal_mark if reading else "." * (values.delimiters == {","})
            doubts = ".,".replace(known, "") if is_doubtful else ""
            return FieldType(name, unclear, marks=missing_markers, problem=problem, doubts=doubts)
    return FieldType(name, source_types.STRING)


def _equal_spellings(values: FieldValues, mark: str) -> tuple[str, ...]:
    """Return two fractions in one file that differ only in their final zeros, if there are any."""
    for of_file in values.by_file.values():
        padded = sorted(set(of_file.matching(rf"[{mark}]\d+0$")))
        places = max((len(text) - text.index(mark) - 1 for text in padded), default=0)
        if padded and of_file.matching(rf"[{mark}]\d{{1,{places - 1}}}$"):
            longer = {t[:n]: t for t in padded for n in range(len(t.rstrip("0")), len(t))}
            for shorter in of_file.among([text for text in longer if text[-1] != mark]):
                return shorter, longer[shorter]
    return ()


def unsampled(name: FieldName) -> FieldType:
    problem = f"the sample had no value for it: give read a type, as in types={{{name!r}: float}}"
    return FieldType(name, strict_types.UNKNOWN.name, problem=problem)


def declared(
    name: FieldName, sampled: FieldValues, typed: Typed, decimal_marks: DecimalMarks
) -> FieldType:
    """Return the notation of a declared field. Raises `JobError` if its values fit two."""
    _, nulls, parse, *_ = typed.declaration(name)
    kind: Any = typed.types[name]
    has_dates = kind in DATE_TYPES
    if not (has_dates or kind in NUMBER_TYPES):
        return FieldType(name, source_types.DECLARED)
    values = sampled.without(nulls)
    notation = readings.declared_notation(values, parse, has_dates=has_dates)
    if notation := notation or (None if has_dates else decimal_marks.settled(name, values)):
        parse = notation.parser(parse)
        placeholder = ""
        if kind is Decimal:
            placeholder = _placeholder(_examples(values.to_check(parse)), parse)
        elif kind is datetime:
            placeholder = _placeholder(_some(values), parse)
        return FieldType(name, source_types.DECLARED, notation.name, placeholder=placeholder)
    pattern = notations.ANY_DATE if has_dates else notations.ANY_NUMBER
    examples = _examples(text for text in values if pattern.fullmatch(text))
    advice = typed.advice(name, examples, sampled.among(nulls - {""}))
    raise JobError(
        f"the field {name!r} is declared as {kind.__name__}, but its values, such as "
        f"{examples[0]!r}, fit two readings: give read {advice or 'a function for it in `types`'}"
    )


def _some(values: FieldValues) -> list[str]:
    """Return a few of the strings, the same in every run."""
    return heapq.nsmallest(placeholders.EXAMPLES, values.first())


def _placeholder(texts: Iterable[str], parse: Callable[[str], object]) -> str:
    """Return the placeholder type of the valid strings, or "" if they have none or several."""
    values = []
    for text in texts:
        with contextlib.suppress(ValueError, ArithmeticError):
            values.append(parse(text))
    kinds = placeholders.of_values(values)
    return kinds.pop() if len(kinds) == 1 else ""


def _problem(
    name: FieldName, sampled: FieldValues, unclear: Unclear, missing: MissingValues
) -> str:
    """Explain why a field is unclear, and advise an argument that changes no other field."""
    if unclear.odd:
        remedy = f"a function for {name!r} in `types` that reads such cells"
        if reading := unclear.without_marks:
            declared = f"types={{{name!r}: {reading.type.source}}}"
            remedy = f'{declared} and on_error="reject" to drop their rows, {remedy}'
        return f"a few cells such as {shown(unclear.odd[0])} don't fit: give read {remedy}"
    marks = " and ".join(map(repr, unclear.marks))
    if unclear.without_marks and missing.listed is None:
        advice = missing.advice(name, unclear.marks)
        return f"it contains {marks}: give read {advice} if that is a missing value"
    nulls = {*missing.of(name), *unclear.marks}
    values = sampled.without(nulls)
    examples = _examples(values)
    reading = unclear.without_marks
    if reading and unclear.has_dates and reading.notation is notations.PLAIN:
        formulas = [Formula(f"{reading.type.source}.fromisoformat(text)")]
    elif unclear.has_dates:
        formulas = remedies.of_dates(sorted(set(values))[:MAX_DATES])
    elif reading:
        has_point = reading.decimal_mark == "."
        formulas = remedies.of_numbers(examples, reading.type.source, has_point=has_point)
    else:
        formulas = remedies.of_numbers(examples, "float")
    if reading:
        cause = f"it contains {marks}"
    elif len(formulas) > 1:
        cause = "its values fit several readings"
    else:
        cause = "its notation is not one that types are inferred from"
    advice = remedies.advice(name, formulas, sampled.among(nulls - {""}))
    return f"{cause}: give read {advice}"


def _examples(texts: Iterable[str]) -> list[str]:
    """Return one string for each pattern of digits and other characters, the longest first."""
    by_pattern = {text.translate(notations.TO_SHAPE): text for text in sorted(set(texts))}
    return sorted(by_pattern.values(), key=lambda text: (-len(text), text))
