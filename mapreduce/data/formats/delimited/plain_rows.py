"""Rows that need no parser: lines without quotes, which all have the same number of fields.

Each is split when it is used. The fields of a whole batch would not fit the processor's cache.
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
    """Without their ends."""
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
    r"""The rows in lines with their ends. None if `csv.reader` might give others, or an error.

    >>> list(plain_rows(["a,b\r\n", ",d"], ",")), plain_rows(['"a,b"\n'], ",")
    ([['a', 'b'], ['', 'd']], None)
    """
    text = "".join(lines)
    if '"' in text or ("\r" in text and "\r" in (text := text.replace("\r\n", "\n"))):
        return None
    bare = text.removesuffix("\n").split("\n")
    if len(bare) != len(lines) or not all(bare) or max(map(len, bare)) > csv.field_size_limit():
        return None
    counts = set(map(str.count, bare, repeat(separator)))
    return PlainRows(bare, separator) if len(counts) == 1 else None
