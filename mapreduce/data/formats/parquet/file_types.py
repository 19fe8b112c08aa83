"""Extracts from a Parquet file the type information that Python values would lose."""

from collections.abc import Collection
from dataclasses import replace
from typing import Any

from mapreduce.columns.exact_columns import UNREAD
from mapreduce.columns.known_types import ColumnTypes, Hint
from mapreduce.data.formats.arrow import categories
from mapreduce.data.formats.arrow.travelling_types import hint_for, hinted_columns


class FileTypes:
    """The known types (`mapreduce.columns.known_types`) of a `pyarrow.parquet.ParquetFile`.

    `row_type` is a struct of the selected columns. `unread` names those that are skipped and
    filled with None.
    """

    def __init__(self, file: Any, row_type: Any, unread: Collection[str]) -> None:
        hint = hint_for(field for field in row_type if field.name not in unread)
        listings = categories.listings_of_file(file.metadata.metadata)
        orders = {name: listings[name] for name in hint.schema if name in listings}
        self._hint = replace(hint, orders=orders)
        columns = hinted_columns(hint, (field.name for field in row_type))
        self._types = ColumnTypes([self._hint], rows=[{**columns, **dict.fromkeys(unread, UNREAD)}])
        self.of_tables = ColumnTypes([Hint(in_utc=hint.in_utc)])
        """The known types to send with Arrow tables: only what their schema does not show."""

    def known(self, batch: Any = None, string_columns: Collection[str] = ()) -> ColumnTypes:
        """Return the known types, with a batch's category orders and its times that are strings."""
        own = {} if batch is None else categories.listings_in(batch)
        if not own and not string_columns:
            return self._types
        strings = hinted_columns(self._hint, string_columns)
        hint = replace(self._hint, texts=strings, orders={**self._hint.orders, **own})
        return replace(self._types, hints=[hint])

    def with_orders(self, batch: Any) -> Any:
        """Restore in a record batch the ordered categories that the file's footer lists."""
        return categories.restored(batch, self._hint.orders)
