"""The values that a sample has for one field."""

import itertools
from collections.abc import Callable, Collection, Iterator
from dataclasses import dataclass, field, replace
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
    signs_by_file: dict[str, set[str]] = field(default_factory=dict)
    """For each file that may have a decimal comma, whether its values contain "." and ","."""
    regional: list[Any] = field(default_factory=list)
    """The tuples and arrays of those files."""
    is_from_jobs: bool = False
    """True if jobs have written all sampled files."""

    def add(self, values: Any, path: str = "", delimiter: str = "") -> None:
        """Add a tuple or an Arrow array of a file's strings."""
        if isinstance(values, tuple):
            self.strings.update(values)
        else:
            self.arrays.append(values)
        self.delimiters.update(delimiter)
        if delimiter not in ("", ","):
            self.regional.append(values)
            signs = self.signs_by_file.setdefault(path, set())
            signs.update(sign for sign in {".", ","} - signs if _contains(values, sign))

    def without(self, nulls: Collection[str]) -> "FieldValues":
        """Return a copy without None and the strings `nulls`."""
        arrays = [columnar.parsing.present_values(self.arrays, list(nulls))] if self.arrays else []
        strings = self.strings - {None, *nulls}
        return replace(self, strings=strings, arrays=list(filter(len, arrays)))

    def among(self, texts: Collection[str]) -> list[str]:
        """Return those of `texts` that occur, in sorted order."""
        in_arrays = (columnar.parsing.among(array, list(texts)) for array in self.arrays)
        return sorted(self.strings.intersection(texts).union(*in_arrays))

    def regional_strings(self) -> Iterator[str]:
        """Yield the strings of the files that may have a decimal comma, including the nulls."""
        for values in self.regional:
            yield from filter(None, values if isinstance(values, tuple) else values.to_pylist())

    def has_sign(self, sign: str) -> bool:
        """Return whether any string contains the character `sign`."""
        return any(_contains(values, sign) for values in (self.strings, *self.arrays))

    def __bool__(self) -> bool:
        return bool(self.strings or self.arrays)

    def __iter__(self) -> Iterator[str]:
        yield from self.first()
        for array in self.arrays:
            yield from array.unique().to_pylist()

    def to_check(self, parse: Callable[[str], Any], grammar: str = "") -> Iterator[str]:
        """Yield at least the strings that `parse` refuses. See `columnar.parsing.to_check`."""
        others = (columnar.parsing.to_check(array, parse, grammar) for array in self.arrays)
        return itertools.chain(self.first(), *others)

    def first(self) -> Iterator[str]:
        """Yield the strings that need no pass over an Arrow array, in no particular order."""
        yield from self.strings
        for array in self.arrays:
            yield from array[:FIRST_VALUES].to_pylist()


def _contains(values: Any, sign: str) -> bool:
    if isinstance(values, tuple | set):
        return sign in "".join(filter(None, values))
    return columnar.parsing.has_signs(values, sign)
