"""The values that a sample has for one field."""

import itertools
import re
from collections import Counter
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from mapreduce.data import columnar
from mapreduce.dataset.csv_types.notations import OF_NUMBERS, PLAIN, TO_SHAPE, Notation
from mapreduce.dataset.csv_types.strict_types import FLOAT, StrictType

FIRST_VALUES = 30
"""How many values are tried one by one. They rule out most types, which saves a whole pass."""
COUNTED_VALUES = 1 << 13
"""How many values of an Arrow array are counted at a time, so that a search can end early."""

Written = Literal["numbers", "strings", "unknown", "elsewhere"]
"""What a job has written to a field; see `string_columns`. Other programs write "elsewhere"."""


@dataclass
class FieldValues:
    """The sampled strings of one field, in all files. Iterating may repeat a string."""

    strings: Counter[Any] = field(default_factory=Counter)
    arrays: list[Any] = field(default_factory=list)
    """The strings that pyarrow has parsed."""
    delimiters: set[str] = field(default_factory=set)
    """The delimiters of the files that have the field."""
    by_file: dict[str, "FieldValues"] = field(default_factory=dict)
    """The values of each file, including the missing values."""
    written: set[Written] = field(default_factory=set)
    """How the files that have the field were written."""

    def add(self, values: Any, path: str = "", delimiter: str = "") -> None:
        """Add a tuple or an Arrow array of a file's strings."""
        if isinstance(values, tuple):
            self.strings.update(values)
        else:
            self.arrays.append(values)
        self.delimiters.update(delimiter)
        if path:
            self.by_file.setdefault(path, FieldValues()).add(values, delimiter=delimiter)

    def without(self, nulls: Collection[str]) -> "FieldValues":
        """Return a copy without None and the strings `nulls`."""
        arrays = [columnar.parsing.present_values(self.arrays, list(nulls))] if self.arrays else []
        strings = self.strings.copy()
        for null in strings.keys() & {None, *nulls}:
            del strings[null]
        return replace(self, strings=strings, arrays=list(filter(len, arrays)))

    def matching(self, pattern: str, *, is_wanted: bool = True) -> "FieldValues":
        """Return the strings with, or else without, a pattern that both Python and RE2 accept."""
        search = re.compile(pattern, re.ASCII).search
        kept = {t: n for t, n in self.strings.items() if t and bool(search(t)) == is_wanted}
        arrays = (columnar.parsing.matching(array, pattern, is_wanted) for array in self.arrays)
        return replace(self, strings=Counter(kept), arrays=list(filter(len, arrays)))

    def counts(self) -> Iterator[tuple[str, int]]:
        """Yield strings with the number of their cells. The counts of a repeated string add up."""
        yield from self.strings.items()
        for array in self.arrays:
            for start in range(0, len(array), COUNTED_VALUES):
                counted = array.slice(start, COUNTED_VALUES).value_counts()
                yield from zip(*(column.to_pylist() for column in counted.flatten()))

    def among(self, texts: Collection[str]) -> list[str]:
        """Return those of `texts` that occur, in sorted order."""
        in_arrays = (columnar.parsing.among(array, list(texts)) for array in self.arrays)
        return sorted((self.strings.keys() & texts).union(*in_arrays))

    def regional_files(self) -> list["FieldValues"]:
        """Return the values of each file that may have a decimal comma."""
        return [values for values in self.by_file.values() if values.delimiters != {","}]

    def has_sign(self, sign: str) -> bool:
        """Return whether any string contains the character `sign`."""
        in_arrays = (columnar.parsing.has_signs(array, sign) for array in self.arrays)
        return sign in "".join(filter(None, self.strings)) or any(in_arrays)

    def __len__(self) -> int:
        return self.strings.total() + sum(map(len, self.arrays))

    def __iter__(self) -> Iterator[str]:
        yield from self.first()
        for array in self.arrays:
            yield from array.unique().to_pylist()

    def to_try(self, notation: Notation, kind: StrictType = FLOAT) -> Iterator[str]:
        """Yield the strings that decide whether all values have a notation and a type."""
        if notation is PLAIN:
            return self.to_check(kind.parse, kind.grammar)
        if notation not in OF_NUMBERS:
            return iter(self)
        shapes = (columnar.parsing.translated(array, TO_SHAPE).unique() for array in self.arrays)
        return itertools.chain(self.first(), map(str, itertools.chain.from_iterable(shapes)))

    def fits(self, notation: Notation) -> bool:
        return all(map(notation.accepts, self.to_try(notation)))

    def to_check(self, parse: Callable[[str], Any], grammar: str = "") -> Iterator[str]:
        """Yield at least the strings that `parse` refuses. See `columnar.parsing.to_check`."""
        others = (columnar.parsing.to_check(array, parse, grammar) for array in self.arrays)
        return itertools.chain(self.first(), *others)

    def first(self) -> Iterator[str]:
        """Yield the strings that need no pass over an Arrow array, in no particular order."""
        yield from self.strings
        for array in self.arrays:
            yield from array[:FIRST_VALUES].to_pylist()
