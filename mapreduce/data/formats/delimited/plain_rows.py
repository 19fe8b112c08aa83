"""A fast path for CSV lines that contain no quotes and have equal numbers of fields.

Each line is split only when it is used, because the fields of a whole batch would not fit in
the CPU cache.
"""

import csv
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import repeat
from typing import Any

from mapreduce.data.formats.delimited.headers import Row


@dataclass(frozen=True)
class PlainRows(Sequence[Row]):
    lines: list[str]
    """The unsplit lines, without their newlines."""
    separator: str

    def split(self, lines: Iterable[str]) -> Iterator[Row]:
        return map(str.split, lines, repeat(self.separator))

    def __iter__(self) -> Iterator[Row]:
        return self.split(self.lines)

    def __len__(self) -> int:
        return len(self.lines)

    def __getitem__(self, at: int | slice) -> Any:
        if isinstance(at, slice):
            return PlainRows(self.lines[at], self.separator)
        return self.lines[at].split(self.separator)


def plain_rows(lines: list[str], separator: str) -> PlainRows | None:
    r"""Return lines as `PlainRows`, or None if `csv.reader` might treat them differently.

    >>> list(plain_rows(["a,b\r\n", ",d"], ",")), plain_rows(['"a,b"\n'], ",")
    ([['a', 'b'], ['', 'd']], None)
    """
    text = "".join(lines)
    if '"' in text:
        return None
    if "\r" in text:
        text = text.replace("\r\n", "\n")
        if "\r" in text:
            return None
    bare = text.removesuffix("\n").split("\n")
    if len(bare) != len(lines) or not all(bare) or max(map(len, bare)) > csv.field_size_limit():
        return None
    counts = set(map(str.count, bare, repeat(separator)))
    return PlainRows(bare, separator) if len(counts) == 1 else None
