"""Operations that convert the engine's (key, value) records to dataset items, and back."""

import operator
from collections.abc import Iterator
from dataclasses import field

from mapreduce.api import Context, Pair
from mapreduce.data.columnar.tables import ItemTable, Same
from mapreduce.data.formats.contract import RaggedRow
from mapreduce.data.formats.pickled import NO_KEY, unpacked
from mapreduce.data.formats.tabular import as_row, flat
from mapreduce.data.formats.wanted import Wanted
from mapreduce.dataset.base.operations import (
    Aliasing,
    Items,
    KeepsRows,
    OnTables,
    Operation,
    TypesAround,
)
from mapreduce.engine.usercode import current
from mapreduce.values.frozen import frozen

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
"""`as_row` and `flat` are re-exported because stored jobs' pickles import them from here."""


# Reading -----------------------------------------------------------------------------------------


@frozen
class Values(KeepsRows):
    """Yields each input record's value, dropping its key, which is a position in the file."""

    table_format: str = ""
    """The format of the input, if it can be read as tables too."""
    csv_refusal: str = field(default="", kw_only=True)
    reads_files = True

    def apply(self, items: Items, context: Context) -> Items:
        return map(operator.itemgetter(1), items)

    @property
    def on_tables(self) -> OnTables:
        return OnTables.PASSES.only_if(
            self.table_format.startswith(("parquet", "csv", "tsv", "auto"))
        )


class Listed(Values):
    """Yields the items of an in-memory list, in which the same object may occur twice."""

    aliasing = Aliasing.SHARED


class RejectInvalid(KeepsRows):
    """Rejects the lines that a format with invalid=bytes could not read."""

    rejects_records = True
    on_tables = OnTables.PASSES

    def wanted(self, following: Wanted) -> Wanted:
        return following

    def apply(self, items: Items, context: Context) -> Items:
        for item in items:
            if isinstance(item, bytes):
                reason = "wrong number of fields" if type(item) is RaggedRow else "not valid JSON"
                current.reject_record(item.decode(errors="backslashreplace"), reason)
            else:
                yield item

    def of_table(self, table: ItemTable) -> ItemTable:
        return table


class Pairs(Operation):
    """Yields input records as (key, value) items, for formats whose keys are meaningful."""

    reads_files = True

    def apply(self, items: Items, context: Context) -> Items:
        return items


class Unpack(KeepsRows):
    """Restores the items that `Pack` wrapped in (key, value) records."""

    on_tables = OnTables.PASSES

    def apply(self, items: Items, context: Context) -> Items:
        return unpacked(items)

    def of_table(self, table: ItemTable) -> ItemTable:
        key, _ = table.pair()
        return table.values if type(key) is Same and key.value == NO_KEY else table


@frozen
class UnpackStored(Unpack):
    """Unpacks the items that an earlier job has pickled."""

    modules: tuple[str, ...]
    """The modules that may define the items' classes.

    Naming a user's module here causes its classes to be shipped with the job.
    """


class UnpackFiles(UnpackStored):
    """Unpacks the items in pickle files that the user has given as input."""

    reads_files = True


# Writing -----------------------------------------------------------------------------------------


@frozen
class Pack(KeepsRows):
    """Converts items to records for a pickle file, giving non-pairs a placeholder key."""

    is_result: bool = field(default=False, kw_only=True)
    """True if the user may receive the items as Python objects."""
    is_temporary: bool = field(default=False, kw_only=True)
    """True if the records are an action's result that no other program reads."""

    def run(self, items: Items, types: TypesAround, context: Context) -> Items:
        context._engine.stores_columns = self.is_temporary
        return super().run(items, types, context)

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return packed(items)


class PackTables(Pack):
    """Like `Pack`, but keeps Arrow tables whole, for files that only datasets will read."""

    on_tables = OnTables.GAINS

    def of_table(self, table: ItemTable) -> ItemTable:
        is_pair = type(table.layout) is tuple
        return table if is_pair else table.with_layout((Same(NO_KEY), table.layout))


def packed(items: Items) -> Iterator[Pair]:
    for item in items:
        yield item if type(item) is tuple and len(item) == 2 else (NO_KEY, item)
