"""`map_batches`: the user's function gets many items at a time, as a list or as a table."""

import itertools
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context
from mapreduce.data.formats import by_ending
from mapreduce.data.shuffle import Results
from mapreduce.dataset.operations import Call, Items, Operation, fail, watched
from mapreduce.dataset.records import as_row


def lists(items: Items, size: int) -> Iterator[list[Any]]:
    while batch := list(itertools.islice(items, size)):
        yield batch


def items_of(returned: Any) -> Any:
    """What a function has returned for a list. To iterate over a table would give its columns."""
    is_table = isinstance(returned, dict) or hasattr(returned, "columns")
    return _tables().rows_of(_tables().as_table(returned)) if is_table else returned


class InBatches(Operation):
    """An operation that takes `size` items at a time."""

    size: int

    @property
    def depends_on_split(self) -> bool:
        return True

    @property
    def reads_ahead(self) -> int:
        return self.size


@dataclass(frozen=True)
class MapLists(Call, InBatches):
    size: int
    may_grow = True
    method = "map_batches"

    def apply(self, items: Items, context: Context) -> Items:
        for batch in lists(items, self.size):
            try:
                results = items_of(self.function(batch))
            except Exception as error:
                fail(self.function, error, batch, context, "batch")
            yield from watched(results, self.function, batch, context, "batch")


# Between `ToTables` and `ToRows`, the items of a chain are tables --------------------------------


@dataclass(frozen=True)
class ToTables(InBatches):
    size: int

    def apply(self, items: Items, context: Context) -> Items:
        return map(_tables().table_of, lists(map(as_row, items), self.size))


@dataclass(frozen=True)
class FromFile(Operation):
    """Tables that `input_format` has read, with the columns that `ToTables` would give them."""

    input_format: str

    def apply(self, items: Items, context: Context) -> Items:
        for table in items:
            name = self.input_format
            is_text = (by_ending.format_of(context.input) if name == "auto" else name)[:4] == "text"
            yield table.select(["line"]).rename_columns(["value"]) if is_text else table


@dataclass(frozen=True)
class MapTables(Call):
    size: int
    may_grow = True
    method = "map_batches"

    def apply(self, items: Items, context: Context) -> Items:
        for table in items:
            for start in range(0, table.num_rows, self.size):
                batch = table.slice(start, self.size)
                try:
                    result = _tables().as_table(self.function(batch))
                except Exception as error:
                    first = next(_tables().rows_of(batch.slice(0, 1)))
                    fail(
                        self.function, error, first, context, f"{len(batch):,} rows that begin with"
                    )
                yield result


class ToRows(Operation):
    def apply(self, items: Items, context: Context) -> Items:
        return itertools.chain.from_iterable(map(_tables().rows_of, items))


class TablesToParquet(Operation):
    """Takes the place of `ToRows` at the end of a job, so that columns keep their types."""

    def apply(self, items: Items, context: Context) -> Items:
        return Results(map(_tables().as_pairs, items))


def _tables() -> Any:
    from mapreduce.data.formats import row_tables  # it needs pyarrow

    return row_tables
