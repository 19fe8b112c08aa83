"""Joins of (key, value) pairs: a reduce-side merge join, and a broadcast lookup join."""

import itertools
import math
import pickle
import tempfile
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass, field
from typing import IO, Any, Literal

from mapreduce.api import Context, Pair
from mapreduce.columns.exact_columns import UNKNOWN, Columns
from mapreduce.columns.known_types import KnownTypes
from mapreduce.data import columnar
from mapreduce.data.batching import Batcher, batches
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable, NeedsRows, Same
from mapreduce.data.formats.wanted import ONLY_NAMES, Wanted
from mapreduce.dataset.base.operations import (
    FOLD_SHARE,
    Aliasing,
    Items,
    KeepsRows,
    MakesKeys,
    OnTables,
    Operation,
    TypesAround,
    not_a_pair,
)
from mapreduce.dataset.shuffles.left_keys import RESTORABLE, SideTag, left_key
from mapreduce.dataset.verbs.keying import ExpectPairs
from mapreduce.errors import is_pair
from mapreduce.values.canonical import CANONICAL, ORDERED, canonical, has_nan
from mapreduce.values.frozen import frozen
from mapreduce.values.snapshots import IMMUTABLE, snapshot

How = Literal["inner", "left", "outer"]
Derived = Literal["right", "semi", "anti"]
"""The kinds of join that are implemented in terms of those in `How`."""

BLOCK_VALUES = 1024
"""The maximum number of one key's values that a merge join holds in memory for each side."""
BROADCAST_BYTES = 32 << 20
"""How many pickled bytes of an automatically broadcast join side are kept in memory."""
_MISSING = (None,)


@dataclass(frozen=True)
class _Unmatched:
    """A shuffle key that replaces a key containing NaN, so it never matches the other side."""

    is_left: bool
    pickled: bytes


class InJoin(KeepsRows):
    """An operation inside a join, whose results are pairs without known columns.

    For `join(on=)`, each side's columns are tracked separately; see `ColumnTypes.left`.
    """

    def columns_after(self, columns: Columns) -> Columns:
        return UNKNOWN


@frozen
class Tag(InJoin, MakesKeys):
    """Marks each value with a `SideTag`, for `MergeJoin`."""

    is_left: bool
    sends_keys: bool = False
    """True for the left side of a join whose results need the left keys; see `left_keys`."""
    on_tables = OnTables.GAINS
    compares = ONLY_NAMES  # an earlier operation has made the keys

    @property
    def label(self) -> str:
        return "join(left)" if self.is_left else "join(right)"

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        is_left = self.is_left
        sends_keys = self.sends_keys
        for item in items:
            match item:
                case key, value:
                    if type(key) in RESTORABLE:
                        yield key, (is_left, value)
                        continue
                    tag = (key,) if sends_keys else is_left
                    if type(key) not in ORDERED and has_nan(key):
                        key = _Unmatched(is_left, pickle.dumps(key))
                    yield key, (tag, value)
                case _:
                    raise not_a_pair("join", item)

    def of_table(self, table: ItemTable) -> ItemTable:
        key, value = table.pair()
        tag = (key,) if self.sends_keys else Same(self.is_left)
        return table.with_layout((key, (tag, value)))


@frozen
class MergeJoin(InJoin):
    """A reduce-side join, which relies on each key's right values arriving before its left ones.

    Right values are buffered, on disk if there are many, and left values stream past them.
    """

    how: How
    has_left_keys: bool = False
    """True if the left side's `Tag` sends keys. Otherwise results have their group's first key."""
    may_grow = True
    aliasing = Aliasing.SHARED
    on_tables = OnTables.GAINS

    @property
    def label(self) -> str:
        return f"{self.how} join"

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        spilled = _SpilledBlocks(context)
        batcher = Batcher()
        key_of = left_key if self.has_left_keys else _group_key
        for raw_key, values in items:
            key = pickle.loads(raw_key.pickled) if type(raw_key) is _Unmatched else raw_key
            rights: list[Any] = []
            for tag, value in values:
                if tag:
                    break
                if not rights:
                    batcher.clear()
                elif len(rights) == BLOCK_VALUES or batcher.is_filled_by(rights[-1]):
                    spilled.add(rights)
                    rights = []
                    batcher.clear()
                rights.append(value)
            if not tag:
                if self.how == "outer":
                    yield from _product([(key, None)], itertools.chain(spilled, [rights]))
            elif spilled.count:
                tagged = itertools.chain([(tag, value)], values)
                lefts = ((key_of(tag, key), left) for tag, left in tagged)
                for block in batches(lefts, BLOCK_VALUES):
                    yield from _product(block, itertools.chain(spilled, [rights]))
            elif rights or self.how != "inner":
                matches = rights or _MISSING
                # The usual tag, True, needs no call if it stands for the group's key itself.
                usual_tag = type(key) in RESTORABLE or not self.has_left_keys
                own_key = key if tag is usual_tag else key_of(tag, key)
                for right in matches:
                    yield own_key, (value, right)
                for tag, left in values:
                    own_key = key if tag is usual_tag else key_of(tag, key)
                    for right in matches:
                        yield own_key, (left, right)
            spilled.count = 0

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not isinstance(items, TableStream):
            return self.apply(items, context)
        from mapreduce.dataset.shuffles.table_joins import RangeJoin  # only tasks need the shuffle

        join = RangeJoin(self.how, BLOCK_VALUES, context)
        return items.flat_map(join, lambda rows: self.apply(rows, context))


def _group_key(tag: SideTag, group_key: Any) -> Any:
    return group_key


def _product(lefts: list[Pair], blocks: Iterable[list[Any]]) -> Iterator[Pair]:
    for rights in blocks:
        for key, left in lefts:
            yield from zip(itertools.repeat(key), zip(itertools.repeat(left), rights))


class _SpilledBlocks:
    """Lists of values in a temporary file, to be read several times. Set `count` to 0 to clear."""

    def __init__(self, context: Context) -> None:
        self.count = 0
        self._context = context
        self._file: IO[bytes] | None = None

    def add(self, block: list[Any]) -> None:
        if self._file is None:
            file = tempfile.TemporaryFile(dir=self._context.scratch)  # noqa: SIM115
            self._file = self._context.ending.enter_context(file)
        if not self.count:
            self._file.seek(0)
        pickle.dump(block, self._file, protocol=5)
        self.count += 1

    def __iter__(self) -> Iterator[list[Any]]:
        if self._file is not None:
            self._file.seek(0)
            for _ in range(self.count):
                yield pickle.load(self._file)


@frozen
class UsesSmallSide(Operation):
    """An operation that reads a broadcast. `index` selects it among its step's broadcasts."""

    index: int = field(default=0, kw_only=True)
    load: Callable[[Context, float], Any] | None = field(default=None, kw_only=True)
    """Loads the broadcast within a budget of bytes, if no step writes it (`persisted_sides`)."""


@frozen
class LookupJoin(UsesSmallSide, InJoin):
    """A map-side join that looks each key up in the broadcast small side.

    `may_spill` lets that side overflow to disk. It is set unless the user asked for the
    broadcast, because functions may have made the side far larger than was estimated.
    """

    how: How
    small_is_left: bool
    may_spill: bool = False
    has_left_keys: bool = False
    """True if the small side's values are whole pairs, from `SmallLeftSide`."""
    may_grow = True
    aliasing = Aliasing.SHARED
    on_tables = OnTables.GAINS

    @property
    def label(self) -> str:
        return f"{self.how} join(broadcast)"

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        column_types = self._small_side(context).column_types
        return KnownTypes(types, column_types)

    def _small_side(self, context: Context) -> Any:
        if self.load:
            return self.load(context, BROADCAST_BYTES if self.may_spill else math.inf)
        if self.may_spill and context._engine.find_broadcast is not None:
            return context._engine.find_broadcast(self.index, BROADCAST_BYTES)
        return context.broadcast(self.index)

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        small = self._small_side(context)
        find = small.get
        small_is_left = self.small_is_left
        has_left_keys = self.has_left_keys
        missing = () if self.how == "inner" else _MISSING
        for item in items:
            match item:
                case key, value:
                    for other in find(key if type(key) in CANONICAL else canonical(key), missing):
                        if has_left_keys:
                            key, other = other
                            if type(key) not in IMMUTABLE:
                                key = snapshot(key)
                        if type(other) not in IMMUTABLE:  # copy: later tasks share the broadcast
                            other = snapshot(other)
                        yield key, (other, value) if small_is_left else (value, other)
                case _:
                    raise not_a_pair("join", item)

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        if not isinstance(items, TableStream):
            return self.apply(items, context)
        from mapreduce.engine.shuffle.tables.key_ranges import portion_bytes

        small = self._small_side(context)
        pairs: ItemTable | None = getattr(small, "pairs", None)
        budget_bytes = portion_bytes(context._engine.memory_bytes)

        def join(table: ItemTable) -> Iterable[ItemTable]:
            others = pairs
            if others is None and type(table.pair()[0]) is not Same:
                others = getattr(small, "in_columns", None)
            if others is None:
                return self._with_rows(small, table)
            matches = columnar.joins.look_up(table, others, self.how, budget_bytes)
            if self.has_left_keys:
                return map(_with_left_keys, matches)
            return map(Swap().of_table, matches) if self.small_is_left else matches

        # Each lookup regroups the small side's keys, so amortize that over at least as many rows.
        tables = items if pairs is None else items.gather(FOLD_SHARE, pairs.size)
        return tables.flat_map(join, lambda rows: self.apply(rows, context))

    def _with_rows(self, small: Any, table: ItemTable) -> list[ItemTable]:
        """Join a table with a small side that is not in table form.

        This works only if all rows have the same matches: the small side is empty, or the key
        is constant, as when `row_joins` attaches field names. Otherwise it raises `NeedsRows`.
        """
        key, value = table.pair()
        if small and type(key) is not Same:
            raise NeedsRows("the small side of a join has rows, or is too large for a table")
        missing = () if self.how == "inner" else _MISSING
        matches = small.get(key.value, ()) if small else missing
        return [table.with_layout((key, (value, Same(other)))) for other in matches]


def _with_left_keys(matches: ItemTable) -> ItemTable:
    _, (right, (key, left)) = matches.pair()
    return matches.with_layout((key, (left, right)))


class SmallSide(ExpectPairs, InJoin):
    """Prepares a join's small side for broadcast, dropping NaN keys, which can't match."""

    on_tables = OnTables.GAINS
    compares = ONLY_NAMES  # an earlier operation has made the keys

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        for item in items:
            if not is_pair(item):
                raise not_a_pair(self.call, item)
            if not has_nan(item[0]):
                yield item

    def of_table(self, table: ItemTable) -> ItemTable:
        return table.with_layout(table.pair())  # no key in a table is NaN


class SmallLeftSide(SmallSide):
    """Repeats each key in its value, because a broadcast keeps only one of several equal keys."""

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return ((key, (key, value)) for key, value in super().apply(items, context))

    def of_table(self, table: ItemTable) -> ItemTable:
        key, value = table.pair()
        return table.with_layout((key, (key, value)))


class Swap(InJoin):
    """Swaps the two values of joined pairs, which turns a mirrored left join into a right join."""

    completes_join = True
    on_tables = OnTables.GAINS

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return ((key, (left, right)) for key, (right, left) in items)

    def of_table(self, table: ItemTable) -> ItemTable:
        key, (right, left) = table.pair()
        return table.with_layout((key, (left, right)))


class MarkKeys(Operation):
    """Replaces each value by True, because semi and anti joins need only the right side's keys."""

    on_tables = OnTables.FOLDS

    def wanted(self, following: Wanted) -> Wanted:
        return ONLY_NAMES

    def types_after(self, types: KnownTypes, context: Context) -> KnownTypes:
        return KnownTypes()

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        for item in items:
            match item:
                case key, _:
                    if not has_nan(key):
                        yield key, True
                case _:
                    raise not_a_pair("join", item)

    def of_table(self, table: ItemTable) -> ItemTable:
        return columnar.groups.first_pairs(table.with_layout((table.keys.layout, Same(True))))


@frozen
class WithMatch(InJoin):
    """Completes a semi join (`has_match`) or an anti join by filtering a left join's results."""

    has_match: bool
    completes_join = True
    on_tables = OnTables.GAINS

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return ((key, value) for key, (value, mark) in items if bool(mark) is self.has_match)

    def of_table(self, table: ItemTable) -> ItemTable:
        key, (value, mark) = table.pair()
        is_kept = columnar.joins.presence(mark, table.size, self.has_match)
        return table.with_layout((key, value)).filter(is_kept)
