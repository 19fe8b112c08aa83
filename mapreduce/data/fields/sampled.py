"""The values that a sample has for one field."""

import itertools
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field
from typing import Any

from mapreduce.data import columnar

FIRST_VALUES = 30
"""How many values are tried one by one. They rule out most types, which saves a whole pass."""


@dataclass
class FieldValues:
    """The sampled strings of one field, in all files. Iterating may repeat a string."""

    strings: set[Any] = field(default_factory=set)
    arrays: list[Any] = field(default_factory=list)
    """The strings that pyarrow has parsed."""
    delimiters: set[str] = field(default_factory=set)
    """The delimiters of the files that have the field."""

    def add(self, values: Any, delimiter: str = "") -> None:
        """Add a tuple or an Arrow array of strings."""
        if isinstance(values, tuple):
            self.strings.update(values)
        else:
            self.arrays.append(values)
        self.delimiters.update(delimiter)

    def without(self, nulls: Collection[str]) -> "FieldValues":
        """Return a copy without None and the strings `nulls`."""
        arrays = [columnar.parsing.present_values(self.arrays, list(nulls))] if self.arrays else []
        return FieldValues(
            self.strings - {None, *nulls}, list(filter(len, arrays)), self.delimiters
        )

    def among(self, texts: Collection[str]) -> list[str]:
        """Return those of `texts` that occur, in sorted order."""
        in_arrays = (columnar.parsing.among(array, list(texts)) for array in self.arrays)
        return sorted(self.strings.intersection(texts).union(*in_arrays))

    def has_sign(self, sign: str) -> bool:
        """Return whether any string contains the character `sign`."""
        in_arrays = (columnar.parsing.has_signs(array, sign) for array in self.arrays)
        return any(sign in text for text in self.strings) or any(in_arrays)

    def __bool__(self) -> bool:
        return bool(self.strings or self.arrays)

    def __iter__(self) -> Iterator[str]:
        yield from self._first()
        for array in self.arrays:
            yield from array.unique().to_pylist()

    def to_check(self, parse: Callable[[str], Any], grammar: str = "") -> Iterator[str]:
        """Yield at least the strings that `parse` refuses. See `columnar.parsing.to_check`."""
        others = (columnar.parsing.to_check(array, parse, grammar) for array in self.arrays)
        return itertools.chain(self._first(), *others)

    def _first(self) -> Iterator[str]:
        yield from self.strings
        for array in self.arrays:
            yield from array[:FIRST_VALUES].to_pylist()
