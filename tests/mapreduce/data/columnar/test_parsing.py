"""Parsing a string column gives the same values as parsing each string in Python."""

import random
from datetime import datetime, timezone

import pyarrow as pa
import pytest

from mapreduce.data.columnar import parsing
from mapreduce.data.columnar.tables import NeedsRows
from mapreduce.data.formats.arrow.columns import values
from mapreduce.dataset.csv_types.declared_types import PARSERS
from tests.mapreduce.data.columnar.odd_texts import IN_NO_COLUMN, ODD, USUAL
from tests.support import lengths


def parser_of(form):
    return PARSERS.get(USUAL[form][0], USUAL[form][0])


def usual(form, draw, count):
    return [USUAL[form][1](draw) for _ in range(count)]


def normalized_repr(value):
    """Return a value's repr, replacing the pytz offsets that older pyarrow versions produce."""
    if isinstance(value, datetime) and type(value.tzinfo).__module__ == "pytz":
        value = value.replace(tzinfo=timezone(value.utcoffset()))
    return repr(value)


def check(form, texts):
    expected, refused = [None] * len(texts), []
    for at, text in enumerate(texts):
        try:
            expected[at] = None if text is None else parser_of(form)(text)
        except (ValueError, ArithmeticError):
            refused.append(at)
    column, places = parsing.parse(form, pa.array(["cut off", *texts])[1:], parser_of(form))
    assert (list(map(normalized_repr, values(column))), places) == (
        list(map(repr, expected)),
        refused,
    )


def test_null_replacement_preserves_other_strings_of_a_sliced_array():
    texts = pa.array(["cut off", "Rome", "NA", None, "Oslo"])[1:]
    assert parsing.with_nulls(texts, ["NA"]).to_pylist() == ["Rome", None, None, "Oslo"]


@pytest.mark.parametrize("form", USUAL)
def test_column_of_typical_and_unusual_strings_is_parsed_as_in_python(form):
    texts = [*usual(form, random.Random(1), 300), None]
    for some in (texts, texts + ODD[form], ODD[form] + texts, [None], ["?", None]):
        check(form, some)


@pytest.mark.parametrize("form", USUAL)
def test_python_parser_is_called_only_for_first_and_unusual_strings(form):
    texts, seen = usual(form, random.Random(2), 300), []
    column = pa.array([*texts, "?", *texts, "?"])
    parsing.parse(form, column, lambda text: seen.append(text) or parser_of(form)(text))
    assert seen == [texts[0], "?"]


@pytest.mark.parametrize("form", IN_NO_COLUMN)
def test_value_that_does_not_fit_the_column_type_raises_needs_rows(form):
    texts = usual(form, random.Random(3), 5)
    for text in IN_NO_COLUMN[form]:
        for some in ([text, *texts], [*texts, text]):
            with pytest.raises(NeedsRows, match=form):
                check(form, some)


@lengths.seeds(quick=10, in_ci=30, long=1000)
def test_strings_with_random_typos_are_parsed_as_in_python(seeds):
    for draw in map(random.Random, seeds):
        for form in USUAL:
            texts = usual(form, draw, 4)
            for place, text in enumerate(texts):
                at, sign = draw.randrange(len(text)), draw.choice([*"0123456789-+.:eZT _", ""])
                texts[place] = text[:at] + sign + text[at + draw.randrange(2) :]
            try:
                check(form, texts)
            except NeedsRows:
                assert form not in ("float", "price", "bool", "date")
