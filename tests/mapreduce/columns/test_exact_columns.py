"""Frozen columns are formatted only once, because a task may collect thousands of schemas."""

from mapreduce.columns.exact_columns import format_fields
from mapreduce.columns.known_types import ColumnTypes, Hint, KnownTypes


def test_earlier_hints_are_not_formatted_again_when_types_grow():
    first = Hint({"id": "int32", "full name": "string"})
    text = format_fields(first.schema)
    known = KnownTypes()
    for hint in first, Hint({"id": "int64"}):
        known.add(ColumnTypes([hint]))
    assert text == 'id:int32,"full name":string'
    assert format_fields(known.value.hints[0].schema) is text
