"""Projection pushdown: the fields that a `Dataset` needs, so a reader can skip the others.

This is only a hint. Formats that don't support it return whole rows.
"""

import functools
import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from mapreduce.api import Pair
from mapreduce.data.formats.contract import TableBatch


def _ignore(reasons: Iterable[str]) -> None:
    """Do nothing. This is the default of `Wanted.note`, because a lambda has no name to pickle."""


def squeezed(name: str) -> str:
    """Return a field's name in lower case and without spaces."""
    return "".join(name.casefold().split())


class _Request(NamedTuple):
    """The fields of `Wanted`. A named tuple itself can't have cached properties."""

    names: tuple[str, ...] | None = None
    """The needed fields. None means all fields except those in `unused`."""
    unused: tuple[str, ...] = ()
    any_case: tuple[str, ...] = ()
    """Further fields, used by SQL expressions. They match in any case, and may be absent."""
    keeps_names: bool = False
    """True if unneeded fields must remain as *blanks*: fields whose values are all None.

    Misspelt and colliding names then raise the same errors, and all tables in a shuffle have
    the same fields.
    """
    may_lack: bool = False
    """True if a file may lack some of `names`.

    If False, such a file is read in full, so that the error can list the fields that it has.
    If True, the fields that differ from `names` only in case or spaces are read too.
    """
    as_tables: bool = False
    """True if the mapper prefers an `ItemBatch` to rows."""
    parses_tables: bool = False
    """True if CSV and TSV should also be parsed into tables; see `item_tables.are_worthwhile`."""
    note: Callable[[Iterable[str]], None] = _ignore
    """A callback that receives the reasons why a reader returns rows despite `as_tables`."""
    encoded: tuple[str, ...] = ()
    """The fields that the mapper only groups by, and so accepts as dictionary arrays."""
    gains_little: bool = False
    """True if tables only speed up parsing, so that importing pyarrow takes more input to repay."""


class Wanted(_Request):
    """The input fields whose values a pipeline needs, and the form in which it wants them.

    >>> wanted = ALL.minus(["scan", "note"]).union(Wanted(("note",)))
    >>> [wanted.includes(name) for name in ("id", "note", "scan")]
    [True, True, False]
    """

    def __getstate__(self) -> None:
        """Leave the cached sets out of pickles, and thereby out of fingerprints."""

    def includes(self, name: str) -> bool:
        if self.names is None:
            return name not in self._listed
        if self.may_lack and isinstance(name, str) and squeezed(name) in self._squeezed:
            return True
        return name in self._listed or name.lower() in self._in_lower_case

    @functools.cached_property
    def _listed(self) -> frozenset[str]:
        return frozenset(self.unused if self.names is None else self.names)

    @functools.cached_property
    def _squeezed(self) -> frozenset[str]:
        return frozenset(squeezed(name) for name in self._listed if isinstance(name, str))

    @functools.cached_property
    def _in_lower_case(self) -> frozenset[str]:
        return frozenset(map(str.lower, self.any_case))

    def plus(self, other: "Wanted") -> "Wanted":
        """Return the fields needed by either request.

        If both requests list their `names`, the result keeps the options of `self`.
        """
        if self.names is None or other.names is None:
            unused = itertools.filterfalse(self.includes, dict.fromkeys(self.unused + other.unused))
            return ALL.minus(itertools.filterfalse(other.includes, unused))
        return self._replace(
            names=tuple(dict.fromkeys(self.names + other.names)),
            any_case=tuple(dict.fromkeys(self.any_case + other.any_case)),
        )

    def union(self, other: "Wanted") -> "Wanted":
        """Return the fields needed by either request, keeping all others as blanks."""
        return self.plus(other).minus(())

    def minus(self, names: Iterable[str]) -> "Wanted":
        """Return a request that blanks out `names`, unless a SQL expression uses them."""
        unused = dict.fromkeys((*self.unused, *names))
        if self.names is None:
            return Wanted(unused=tuple(unused), keeps_names=bool(unused))
        rest = tuple(name for name in self.names if name not in unused)
        return self._replace(names=rest, keeps_names=True)


ALL = Wanted()
ONLY_NAMES = Wanted((), keeps_names=True)


class ItemBatch(TableBatch):
    """A batch whose `pairs` and `values` are `ItemTable`s. `keys` identify rows in messages."""

    __slots__ = ()

    @property
    def pairs(self) -> Any:
        return self.table

    @property
    def values(self) -> Any:
        return self.table.values

    def chosen(self, places: Sequence[int]) -> Iterator[Pair]:
        return iter(self.table.take(places))
