"""Converts the values of one field, in rows or in a table, whether declared or inferred."""

from collections.abc import Callable
from typing import Any, NamedTuple

from mapreduce.data import columnar
from mapreduce.data.columnar.tables import Column
from mapreduce.dataset.csv_types import notations

MAX_COLUMNS = 500
"""The number of columns above which converting row by row is faster than with Arrow.

Arrow costs 0.2 ms per column of each table, and wide tables have few rows.
"""

FieldName = str | int
"""The name of a field, or its index in a file without a header."""
Converter = Callable[[Any], Any]
"""A function that converts one value of a field."""


class Declaration(NamedTuple):
    """How one field is converted."""

    name: Any
    nulls: frozenset[str]
    """The strings that become None."""
    parse: Callable[[str], Any] = str
    notation: str = ""
    grammar: str = ""
    """See `StrictType.grammar`."""

    def converter(self) -> Converter:
        nulls = self.nulls
        parse = self.parse
        parse_in_notation = notations.parser(self.notation, parse)

        def convert(value: object) -> Any:
            if type(value) is str:
                return None if value in nulls else parse_in_notation(value)
            # Other values, as from JSON or a partition folder, print in plain notation.
            return None if value is None or (text := str(value)) in nulls else parse(text)

        return convert

    def of_column(self, column: Column) -> tuple[Column, list[int]]:
        """Return the converted column, and the indexes of the values that could not be parsed."""
        if not columnar.parsing.is_text(column):
            return columnar.arrays.convert(self.name, column, self.converter()), []
        strings = columnar.parsing.with_nulls(column, sorted(self.nulls))
        if self.parse is str:
            is_empty = strings.null_count == len(strings)  # SQL must not take these for strings
            return columnar.arrays.nulls(len(strings)) if is_empty else strings, []
        if self.notation:
            notation = notations.BY_NAME[self.notation]
            strings = columnar.parsing.rewritten(strings, notation.to_plain, notation.signs)
        return columnar.parsing.parse(self.name, strings, self.parse, self.grammar)
