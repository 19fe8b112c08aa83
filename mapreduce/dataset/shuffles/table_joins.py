"""The columnar implementation of `MergeJoin`, which joins a range of keys at a time."""

import contextlib
import itertools
from collections.abc import Iterable, Iterator

from mapreduce.api import Context
from mapreduce.data import batching, columnar
from mapreduce.data.columnar.stream import TableStream
from mapreduce.data.columnar.tables import ItemTable, Same
from mapreduce.engine.shuffle.tables.key_ranges import KeptTables, KeyRange
from mapreduce.values.frozen import frozen

_NO_VALUES = ItemTable.of(Same(None), 0)


@frozen
class RangeJoin:
    """Joins a key range's tables. Their values are (tag, value), with the right side first."""

    how: str
    block_values: int
    context: Context

    def __call__(self, keys: KeyRange) -> Iterator[ItemTable]:
        _keys(keys.kinds), _sides(keys.kinds)  # check schemas: raise `NeedsRows` before reading
        if keys.is_one_key:
            return self._of_one_key(keys)
        tables = list(keys.tables)
        return self._join(tables, keys.group(_keys(tables)), keys.portion_bytes)

    def _join(
        self, tables: list[ItemTable], groups: "columnar.groups.Groups", portion_bytes: int
    ) -> Iterator[ItemTable]:
        rights, lefts = _sides(tables)
        block = self.block_values
        return columnar.joins.merge(rights, lefts, groups, self.how, block, portion_bytes)

    def _of_one_key(self, keys: KeyRange) -> Iterator[ItemTable]:
        for tables in self._block_pairs(keys):
            groups = columnar.groups.Groups(_keys(tables))
            yield from self._join(tables, groups, keys.portion_bytes)

    def _block_pairs(self, keys: KeyRange) -> Iterator[list[ItemTable]]:
        """Yield every [right block, left block] combination; single blocks if a side is empty."""
        with contextlib.closing(KeptTables(keys.options.scratch)) as rights:
            for is_left, tables in itertools.groupby(keys.in_order(), _is_left):
                if not is_left:
                    rights.keep(self._blocks(tables))
                    continue
                for left in self._blocks(tables) if rights.count > 1 else tables:
                    yield from ([right, left] for right in rights) if rights.count else [[left]]
                return
            yield from ([right] for right in rights)

    def _blocks(self, tables: Iterable[ItemTable]) -> Iterator[ItemTable]:
        stream = TableStream(tables, self.context).batch(self.block_values, batching.BATCH_BYTES)
        for block in stream.parts:
            assert isinstance(block, ItemTable)  # `__call__` has checked the tables' schemas
            yield block


def _is_left(pairs: ItemTable) -> bool:
    tag = pairs.values.pair()[0]
    return type(tag) is tuple or bool(tag.value)


def _keys(tables: Iterable[ItemTable]) -> ItemTable:
    return columnar.arrays.concatenate([pairs.keys for pairs in tables])


def _sides(tables: Iterable[ItemTable]) -> list[ItemTable]:
    """Return a table of the right values and one of the left values, without their tags."""
    sides: tuple[list[ItemTable], ...] = [], []
    for pairs in tables:
        sides[_is_left(pairs)].append(pairs.values.values)
    return [columnar.arrays.concatenate(side or [_NO_VALUES]) for side in sides]
