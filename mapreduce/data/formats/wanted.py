"""What the mapper of a `Dataset` needs of its input, so that a format with columns can do less.

This is only a wish: other formats return whole rows.
"""

import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from mapreduce.api import Pair
from mapreduce.data.formats.contract import TableBatch


def _ignore(reasons: Iterable[str]) -> None:
    """Unlike a lambda, it is pickled by its name."""


class Wanted(NamedTuple):
    """The fields whose values are needed.

    >>> wanted = ALL.minus(["scan", "note"]).union(Wanted(("note",)))
    >>> [wanted.includes(name) for name in ("id", "note", "scan")]
    [True, True, False]
    """

    names: tuple[str, ...] | None = None
    """None: all but the `unused`."""
    unused: tuple[str, ...] = ()
    any_case: tuple[str, ...] = ()
    """Further names, from expressions. Their case does not matter, and a file may lack them."""
    keeps_names: bool = False
    """True if the other fields must stay, as *blanks* whose values are None. So misspelt and
    colliding names keep their errors, and all tables in a shuffle have the same fields."""
    may_lack: bool = False
    """False: a file that lacks one of the names is read whole, so the error can list its own."""
    as_tables: bool = False
    """True if the mapper prefers an `ItemBatch` to rows."""
    parses_tables: bool = False
    """True if that also holds for CSV and TSV: see `item_tables.are_worthwhile`."""
    note: Callable[[Iterable[str]], None] = _ignore
    """Gets the reasons why a file of tables gives rows all the same."""

    def includes(self, name: str) -> bool:
        if self.names is None:
            return name not in self.unused
        return name in self.names or name.lower() in map(str.lower, self.any_case)

    def plus(self, other: "Wanted") -> "Wanted":
        """These fields and those of `other`, with the options of this one."""
        if self.names is None or other.names is None:
            unused = itertools.filterfalse(self.includes, dict.fromkeys(self.unused + other.unused))
            return ALL.minus(itertools.filterfalse(other.includes, unused))
        return self._replace(
            names=tuple(dict.fromkeys(self.names + other.names)),
            any_case=tuple(dict.fromkeys(self.any_case + other.any_case)),
        )

    def union(self, other: "Wanted") -> "Wanted":
        """`plus`, with blanks for all other fields."""
        return self.plus(other).minus(())

    def minus(self, names: Iterable[str]) -> "Wanted":
        """With blanks for these fields too, unless an expression names them."""
        unused = tuple(dict.fromkeys((*self.unused, *names)))
        if self.names is None:
            return Wanted(unused=unused, keeps_names=bool(unused))
        rest = tuple(name for name in self.names if name not in unused)
        return self._replace(names=rest, keeps_names=True)


ALL = Wanted()
ONLY_NAMES = Wanted((), keeps_names=True)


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
