"""Turns the sampled values of a field into its `FieldType`, with a remedy if it is unclear."""

import contextlib
import heapq
from collections.abc import Callable, Iterable
from datetime import datetime
from decimal import Decimal
from typing import Any

from mapreduce.columns import placeholders
from mapreduce.data.formats.delimited.batch_columns import FieldName
from mapreduce.dataset.csv_types import (
    declared_types,
    notations,
    readings,
    remedies,
    source_types,
    strict_types,
)
from mapreduce.dataset.csv_types.conversion import Declaration
from mapreduce.dataset.csv_types.missing_values import MissingValues
from mapreduce.dataset.csv_types.readings import Reading, Unclear
from mapreduce.dataset.csv_types.remedies import Conversion
from mapreduce.dataset.csv_types.sampled import FieldValues
from mapreduce.dataset.csv_types.source_types import FieldType
from mapreduce.errors import JobError

MAX_DATES = 10_000
"""How many of a field's dates an advised conversion is tried on."""
_DIGITS = str.maketrans("123456789", "111111111")


def inferred(name: FieldName, sampled: FieldValues, missing: MissingValues) -> FieldType:
    """Return the type of a field that `types=` does not name."""
    if not (values := sampled.without(missing.of(name))):
        return unsampled(name)
    match readings.infer(values):
        case Reading(kind, notation):
            delimiters = "".join(sorted(values.delimiters)) if notation.name else ""
            zone = _placeholder(_some(values), kind.parse) if kind is strict_types.ZONED else ""
            is_date = notation in notations.OF_DATES
            separator = min(values.first()).lstrip(" 0123456789")[0] if is_date else ""
            return FieldType(
                name, kind.name, notation.name, delimiters, placeholder=zone, separator=separator
            )
        case Unclear() as unclear:
            kind_name = (
                source_types.UNCLEAR_DATES if unclear.has_dates else source_types.UNCLEAR_NUMBERS
            )
            problem = _problem(name, sampled, unclear, missing)
            return FieldType(name, kind_name, marks=unclear.marks, problem=problem)
    return FieldType(name, source_types.STRING)


def unsampled(name: FieldName) -> FieldType:
    problem = f"the sample had no value for it: give read a type, as in types={{{name!r}: float}}"
    return FieldType(name, source_types.UNSAMPLED, problem=problem)


def declared(field: Declaration, sampled: FieldValues, kind: Any) -> FieldType:
    """Return the notation of a declared field. Raises `JobError` if its values fit two."""
    name, nulls, parse, *_ = field
    has_dates = kind in declared_types.DATE_TYPES
    if not (has_dates or kind in declared_types.NUMBER_TYPES):
        return FieldType(name, source_types.DECLARED)
    values = sampled.without(nulls)
    if notation := readings.declared_notation(values, parse, has_dates=has_dates):
        parse = notations.parser(notation.name, parse)
        placeholder = ""
        if kind is Decimal:
            placeholder = _placeholder(_examples(values.to_check(parse)), parse)
        elif kind is datetime:
            placeholder = _placeholder(_some(values), parse)
        return FieldType(name, source_types.DECLARED, notation.name, placeholder=placeholder)
    pattern = notations.ANY_DATE if has_dates else notations.ANY_NUMBER
    examples = _examples(text for text in values if pattern.fullmatch(text))
    conversions = declared_types.regional_conversions(kind, examples)
    raise JobError(
        f"the field {name!r} is declared as {kind.__name__}, but its values, such as "
        f"{examples[0]!r}, fit two readings: give read "
        f"{remedies.advice(name, conversions, sampled.among(nulls - {''}))}"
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
    marks = " and ".join(map(repr, unclear.marks))
    if unclear.without_marks and missing.listed is None:
        advice = missing.advice(name, unclear.marks)
        return f"it contains {marks}: give read {advice} if that is a missing value"
    nulls = {*missing.of(name), *unclear.marks}
    values = sampled.without(nulls)
    examples = _examples(values)
    reading = unclear.without_marks
    if reading and unclear.has_dates and reading.notation is notations.PLAIN:
        conversions = [Conversion(f"{reading.type.source}.fromisoformat(text)")]
    elif unclear.has_dates:
        conversions = remedies.of_dates(sorted(set(values))[:MAX_DATES])
    elif reading:
        has_point = reading.notation is not notations.DECIMAL_COMMA
        conversions = remedies.of_numbers(examples, reading.type.source, has_point=has_point)
    else:
        conversions = remedies.of_numbers(examples, "float")
    if reading:
        cause = f"it contains {marks}"
    elif len(conversions) > 1:
        cause = "its values fit several readings"
    else:
        cause = "its notation is not one that types are inferred from"
    advice = remedies.advice(name, conversions, sampled.among(nulls - {""}))
    return f"{cause}: give read {advice}"


def _examples(texts: Iterable[str]) -> list[str]:
    """Return one string for each pattern of digits and other characters, the longest first."""
    by_pattern = {text.translate(_DIGITS): text for text in sorted(set(texts))}
    return sorted(by_pattern.values(), key=lambda text: (-len(text), text))
