"""Writes the arguments for `Dataset.read` that error messages advise, ready to be pasted."""

import re
from collections.abc import Iterable, Sequence
from datetime import datetime
from typing import NamedTuple

from mapreduce.dataset.csv_types import notations
from mapreduce.dataset.csv_types.notations import DECIMAL_COMMA, DECIMAL_POINT, MINUS_SIGNS, SYMBOLS
from mapreduce.dataset.csv_types.strict_types import FLOAT, INT

OWN_TYPES = "**your_types, "
"""Stands for entries of the user's `types` that a message can't repeat."""
_LAKHS = re.compile(r"-?\d\d?(?:,\d\d)+,\d{3}(?:\.\d+)?")
"""Matches a number in Indian notation, such as 1,23,456."""
_DATE_PARTS = re.compile(rf" *(\d+)([./-])\d+[./-](\d+){notations.TIME} *")


class Formula(NamedTuple):
    """A Python expression that converts the string `text`."""

    expression: str
    condition: str = ""
    """When the expression is right, as in "if the day comes first"."""


def advice(name: object, formulas: Iterable[Formula], nulls: Sequence[str] = ()) -> str:
    """Return a `types=` for each formula. The strings `nulls` become None.

    >>> advice("price", of_numbers(["$1,200"], "int", has_point=True), ["-"])
    "types={'price': lambda text: None if text in ['-'] else int(text.replace('$', '').replace(',', ''))}"
    """  # noqa: E501
    unless = f"None if text in {list(nulls)} else " if nulls else ""
    choices = [
        f"types={{{name!r}: lambda text: {unless}{expression}}} {condition}".rstrip()
        for expression, condition in formulas
    ]
    return ", or ".join(choices) or f"a function for {name!r} in `types` that converts its values"


def keeping(entries: str, message: str) -> str:
    """Begin each `types=` in a message with the user's own entries; see `Typed.entries`."""
    return message.replace("types={", "types={" + entries)


def of_numbers(texts: Iterable[str], kind: str, *, has_point: bool = False) -> list[Formula]:
    """Return a formula for each reading that all the strings fit.

    `kind` is the function that makes the number. `has_point` rules out a decimal comma.
    """
    texts = set(texts)
    symbols = {symbol for text in texts for symbol in re.findall(SYMBOLS, text)}
    tidying = [(symbol, "") for symbol in sorted(symbols, key=lambda s: (-len(s), s))]
    tidying += ((sign, "-") for sign in MINUS_SIGNS if any(sign in text for text in texts))
    for old, new in tidying:
        texts = {text.replace(old, new) for text in texts}
    signs = {sign for sign in ".," if any(sign in text for text in texts)}
    if all(text.lstrip("-").isdigit() for text in texts) and not all(map(FLOAT.accepts, texts)):
        return [Formula(f"int({_replaced(tidying)})")]  # a float would round such numbers
    readings = {}
    if all(DECIMAL_POINT.accepts(t) or FLOAT.accepts(t) or _LAKHS.fullmatch(t) for t in texts):
        readings["if 1,234.5 is its notation"] = [(",", "")]
    if signs and not has_point and all(map(DECIMAL_COMMA.accepts, texts)):
        readings["if 1.234,5 is its notation"] = [(".", ""), (",", ".")]
    formulas = []
    for condition, replacements in readings.items():
        text = _replaced(tidying + [(old, new) for old, new in replacements if old in signs])
        keeps_fraction = replacements[0][0] not in signs or len(signs) == 2
        needs_float = kind == INT.name and signs and keeps_fraction
        expression = f"int(float({text}))" if needs_float else f"{kind}({text})"
        formulas.append(Formula(expression, condition if len(readings) > 1 else ""))
    return formulas


def _replaced(replacements: Iterable[tuple[str, str]]) -> str:
    return "text" + "".join(f".replace({old!r}, {new!r})" for old, new in replacements)


def of_dates(texts: Iterable[str], *, keeps_time: bool | None = None) -> list[Formula]:
    """Return a formula for each order of day, month and year that all the strings fit.

    The result is a `datetime` with `keeps_time`, which by default is true if there is a time.
    """
    texts = set(texts)
    if not (parts := _DATE_PARTS.fullmatch(max(texts, key=lambda text: (len(text), text)))):
        return []
    year = "%Y" if 4 in (len(parts[1]), len(parts[3])) else "%y"
    orders = {
        "if the day comes first": ("%d", "%m", year),
        "if the month comes first": ("%m", "%d", year),
        "if the year comes first": (year, "%m", "%d"),
    }
    patterns = {when: parts[2].join(order) + _time_pattern(parts) for when, order in orders.items()}
    has_time = bool(parts["hour"]) if keeps_time is None else keeps_time
    text = "text.strip()" if any(text != text.strip() for text in texts) else "text"
    formulas = []
    for condition, pattern in patterns.items():
        try:
            for example in texts:
                datetime.strptime(example.strip(), pattern)
        except ValueError:
            continue
        expression = f"datetime.datetime.strptime({text}, {pattern!r})"
        formulas.append(Formula(expression + ("" if has_time else ".date()"), condition))
    return formulas


def _time_pattern(parts: re.Match[str]) -> str:
    if not parts["hour"]:
        return ""
    second = ":%S.%f" if "." in (parts["second"] or "") else ":%S" * bool(parts["second"])
    half = parts["half"] and parts["half"][:-2] + "%p"
    return f"{parts['gap']}{'%I' if half else '%H'}:%M{second}{half or ''}"
