"""The two ends of a chain: from the engine's records, which are pairs, to items, and back."""

import operator
from collections.abc import Iterator
from dataclasses import dataclass, field

from mapreduce.api import Context, Pair
from mapreduce.data.columnar.tables import ItemTable, Same
from mapreduce.data.formats.delimited.rows import RaggedRow
from mapreduce.data.formats.pickled import NO_KEY, unpacked
from mapreduce.data.formats.tabular import as_row, flat
from mapreduce.data.formats.wanted import Wanted
from mapreduce.dataset.base.operations import (
    Aliasing,
    Items,
    KeepsRows,
    OnTables,
    Operation,
)
from mapreduce.engine.usercode import current

__all__ = [
    "Listed",
    "Pack",
    "PackTables",
    "Pairs",
    "Unpack",
    "UnpackFiles",
    "UnpackStored",
    "Values",
    "as_row",
    "flat",
    "unpacked",
]
"""The pickles of stored jobs name `as_row` and `flat` here."""


# Reading -----------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Values(KeepsRows):
    """Records without their positions."""

    table_format: str = ""
    """The format of the input, if it can be read as tables too."""
    checks_strings: bool = field(default=False, kw_only=True)
    reads_files = True

    def apply(self, items: Items, context: Context) -> Items:
        return map(operator.itemgetter(1), items)

    @property
    def on_tables(self) -> OnTables:
        return OnTables.PASSES.only_if(
            self.table_format.startswith(("parquet", "csv", "tsv", "auto"))
        )


class Listed(Values):
    """The items of a list, which may have one object twice."""

    aliasing = Aliasing.SHARED


class RejectInvalid(KeepsRows):
    """Rejects the lines that a format with invalid=bytes could not read."""

    on_tables = OnTables.PASSES

    def wanted(self, following: Wanted) -> Wanted:
        return following

    def apply(self, items: Items, context: Context) -> Items:
        for item in items:
            if isinstance(item, bytes):
                reason = "wrong number of fields" if type(item) is RaggedRow else "not valid JSON"
                current.context().reject(item.decode(errors="backslashreplace"), reason)
            else:
                yield item

    def of_table(self, table: ItemTable) -> ItemTable:
        return table


class Pairs(Operation):
    """Records whose keys are data."""

    reads_files = True

    def apply(self, items: Items, context: Context) -> Items:
        return items


class Unpack(KeepsRows):
    """The items of records that `Pack` has made."""

    on_tables = OnTables.PASSES

    def apply(self, items: Items, context: Context) -> Items:
        return unpacked(items)

    def of_table(self, table: ItemTable) -> ItemTable:
        key, _ = table.pair()
        return table.values if type(key) is Same and key.value == NO_KEY else table


@dataclass(frozen=True)
class UnpackStored(Unpack):
    """The items that an earlier job has pickled."""

    modules: tuple[str, ...]
    """Those whose classes the items may have. A job is sent with the classes of the user's modules
    that its code names."""


class UnpackFiles(UnpackStored):
    """The items in pickled files of the user."""

    reads_files = True


# Writing -----------------------------------------------------------------------------------------


class Pack(KeepsRows):
    """Records for a pickled file."""

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return packed(items)


class PackTables(Pack):
    """For a pickled file that only a dataset reads: it may have tables."""

    on_tables = OnTables.GAINS

    def of_table(self, table: ItemTable) -> ItemTable:
        is_pair = type(table.layout) is tuple
        return table if is_pair else table.with_layout((Same(NO_KEY), table.layout))


def packed(items: Items) -> Iterator[Pair]:
    for item in items:
        yield item if type(item) is tuple and len(item) == 2 else (NO_KEY, item)
