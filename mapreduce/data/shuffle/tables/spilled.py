"""Sorted runs of tables, and their merge on the local disk if a partition does not fit into memory.

Runs are in the order in which their rows arrived. Rows with equal keys keep that order.
"""

import bisect
import contextlib
import itertools
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pyarrow

import mapreduce.data.shuffle.tables.blocks as table_blocks
from mapreduce.data.shuffle.blocks import BLOCK_BYTES, Block, encoded_content, unpacked
from mapreduce.data.shuffle.runs import Runs
from mapreduce.data.shuffle.tables.folding import MEMORY_SHARE, key_order

_SPILLED_BLOCK_BYTES = 256 << 10
"""A merge has at least one block of each run in memory."""

KeyRank = tuple[bool, Any]
"""Compares keys in their plain order, in which None comes first."""


def encoded(table: Any, block_bytes: int = BLOCK_BYTES) -> Iterator[Block]:
    """Encode a sorted run as blocks."""
    rows = max(1, block_bytes * table.num_rows // max(table.nbytes, 1))
    for start in range(0, table.num_rows, rows):
        yield from _divided(table.slice(start, rows))


def _divided(table: Any) -> Iterator[Block]:
    """Encode one block, or several if one would be too large for the store."""
    key = table["key"][0].as_py()
    if block := encoded_content(table_blocks.written(table), table.num_rows, key):
        yield block
    else:
        half = table.num_rows // 2
        yield from _divided(table[:half])
        yield from _divided(table[half:])


def decoded(block: bytes) -> Any:
    """The table in a block. Raises `CorruptBlock`."""
    return table_blocks.read(unpacked(block))


class KeyRange(NamedTuple):
    """Consecutive keys of a merge. Read `rows` before `last_rows`."""

    rows: Any
    """A table with all rows of these keys but the last one, not sorted."""
    last_key: Any
    last_rows: Iterator[Any]
    """The rows of the last key as tables. They may not fit into memory together."""


class SpilledTables(Runs):
    """Sorted runs of tables. They are removed after `tables` or `merged` has returned all rows."""

    def __init__(self, scratch: Path, memory_bytes: int) -> None:
        super().__init__(scratch)
        self._memory_bytes = memory_bytes // MEMORY_SHARE
        self._schemas: list[Any] = []

    def write(self, table: Any) -> None:
        """Sort a table and write it as a run."""
        if table.schema not in self._schemas:
            self._schemas.append(table.schema)
        table = table.take(key_order(table["key"]))
        self._runs.append(self._stored(encoded(table, _SPILLED_BLOCK_BYTES)))

    def tables(self) -> Iterator[Any]:
        """All rows in the order of the runs."""
        with contextlib.closing(self):
            for run in self._runs:
                yield from self._blocks(run, decoded)

    def merged(self) -> Iterator[KeyRange] | None:
        """All rows in order of their keys. None if the tables have different columns."""
        return None if len(self._schemas) > 1 else self._merged()

    def _merged(self) -> Iterator[KeyRange]:
        share_bytes = self._memory_bytes // len(self._runs)
        with contextlib.closing(self):
            runs = [_Run(self._blocks(run, decoded), share_bytes) for run in self._runs]
            while runs := [run for run in runs if run.has_rows()]:
                last = min(run.last_key() for run in runs)
                rows = pyarrow.concat_tables([run.before(last) for run in runs])
                yield KeyRange(rows, last[1], _at(runs, last))


class _Run:
    """Reads a sorted run, about `share_bytes` at a time."""

    def __init__(self, tables: Iterator[Any], share_bytes: int) -> None:
        self._tables = tables
        self._share_bytes = share_bytes
        self._rows = next(tables)

    def has_rows(self) -> bool:
        """True until all rows are taken. Reads on if necessary."""
        if not self._rows:
            tables: list[Any] = []
            while sum(table.nbytes for table in tables) < self._share_bytes:
                if (table := next(self._tables, None)) is None:
                    break
                tables.append(table)
            if tables:
                self._rows = pyarrow.concat_tables(tables).combine_chunks()
        return bool(self._rows)

    def last_key(self) -> KeyRank:
        """The key of the last row in memory."""
        return _rank(self._rows["key"][-1])

    def before(self, key: KeyRank) -> Any:
        """Take the rows in memory with smaller keys."""
        return self._taken(bisect.bisect_left(self._rows["key"], key, key=_rank))

    def at(self, key: KeyRank) -> Iterator[Any]:
        """Take all rows with this key, which must be the first ones."""
        while self.has_rows():
            yield self._taken(bisect.bisect_right(self._rows["key"], key, key=_rank))
            if self._rows:
                return

    def _taken(self, count: int) -> Any:
        taken, self._rows = self._rows[:count], self._rows[count:]
        return taken


def _at(runs: list[_Run], key: KeyRank) -> Iterator[Any]:
    return itertools.chain.from_iterable(run.at(key) for run in runs)


def _rank(key: Any) -> KeyRank:
    return key.is_valid, key.as_py()
