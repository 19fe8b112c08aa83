"""What the mapper of a `Dataset` needs of its input, so that a format with columns can do less.

This is only a wish: other formats return whole rows.
"""

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from mapreduce.api import Pair
from mapreduce.data.formats.contract import TableBatch


class Wanted(NamedTuple):
    names: tuple[str, ...] | None = None
    """The only fields that the mapper looks at; None: all."""
    may_lack: bool = False
    """False: a file that lacks one of them is read whole, so the error can list its columns."""
    conditions: str = ""
    """The texts of expressions. The fields that they mention are needed too."""
    as_tables: bool = False
    """True if the mapper prefers an `ItemBatch` to rows."""
    note: Callable[[Iterable[str]], None] = lambda reasons: None
    """Gets the reasons why a file of tables gives rows all the same."""

    def includes(self, name: str) -> bool:
        return self.names is None or name in self.names or mentions(self.conditions, name)


def mentions(conditions: str, name: str) -> bool:
    """False if the expressions with this text can't use a field. pyarrow does not list their
    fields, but prints each name as it is.

    >>> [mentions('(town == "Rome")', name) for name in ("town", "own")]
    [True, False]
    """
    return re.search(rf"(?<!\w){re.escape(name)}(?!\w)", conditions) is not None


class ItemBatch(TableBatch):
    """Records whose `pairs` and `values` are an `ItemTable`. `keys` stand for them in messages."""

    __slots__ = ()

    @property
    def pairs(self) -> Any:
        return self.table

    @property
    def values(self) -> Any:
        return self.table.values

    def chosen(self, places: Sequence[int]) -> Iterator[Pair]:
        return iter(self.table.take(places))
