"""Ordered categories, such as low < medium < high: columns of Arrow's ordered dictionary types.

Python rows and the Parquet columns that we write contain only the values. The order is kept
separately as a *listing*: the categories as an Arrow IPC stream, in base64.
"""

import base64
import functools
import json
from collections.abc import Collection, Iterable, Mapping
from typing import Any

import pyarrow
import pyarrow.compute

from mapreduce.data.formats.arrow.column_casts import UNFIT, cast

METADATA_KEY = b"mapreduce.categories"
"""The Parquet footer key for a JSON object with the category order of each ordered column."""

Listings = Mapping[str, str]
"""Maps a column name to its *listing*: its ordered categories, serialized as a string."""


def listings_in(table: Any) -> Listings:
    """Return the serialized categories of each ordered column in a table or record batch."""
    listings = {}
    for at, field in enumerate(table.schema):
        if table.num_rows and getattr(field.type, "ordered", False):
            column = table.column(at)
            whole = column.combine_chunks() if isinstance(column, pyarrow.ChunkedArray) else column
            listings[field.name] = _listing(whole.dictionary)
    return listings


def listings_of_file(metadata: Mapping[bytes, bytes] | None) -> Listings:
    """Return the category orders stored in a Parquet file's key-value metadata."""
    return dict(json.loads((metadata or {}).get(METADATA_KEY, b"{}")))


def _listing(categories: Any) -> str:
    sink = pyarrow.BufferOutputStream()
    table = pyarrow.table({"": categories})
    with pyarrow.ipc.new_stream(sink, table.schema) as writer:
        writer.write_table(table)
    return base64.b64encode(sink.getvalue()).decode()


@functools.lru_cache(maxsize=64)
def _categories(listing: str) -> Any:
    table = pyarrow.ipc.open_stream(base64.b64decode(listing)).read_all()
    table.validate(full=True)  # the listing may come from a damaged file
    return table.column(0).combine_chunks()


def common(listings: Iterable[str]) -> str | None:
    """Return the category order that contains all the others as subsequences, or None."""
    lists = {listing: _categories(listing).to_pylist() for listing in listings}
    longest = max(lists, key=lambda listing: len(lists[listing]))
    return longest if all(_is_part(order, lists[longest]) for order in lists.values()) else None


def _is_part(part: list[Any], whole: list[Any]) -> bool:
    """Return whether `part` is a subsequence of `whole`."""
    rest = iter(whole)
    return all(category in rest for category in part)


def ordered(column: Any, listing: str) -> Any:
    """Encode an array as ordered categories; return it unchanged if a value is not listed."""
    categories = _categories(listing)
    try:
        values = cast(column, categories.type) if column.null_count == len(column) else column
        places = pyarrow.compute.index_in(values, cast(categories, values.type))
    except UNFIT:
        return column
    if places.null_count != column.null_count:
        return column
    return pyarrow.DictionaryArray.from_arrays(places, categories, ordered=True)


def restored(batch: Any, listings: Listings) -> Any:
    """Convert the columns named in `listings` back to ordered categories."""
    if not listings:
        return batch
    named = zip(batch.schema.names, batch.columns)
    columns = [ordered(col, listings[name]) if name in listings else col for name, col in named]
    return pyarrow.record_batch(columns, batch.schema.names)


def alike(tables: list[Any]) -> list[Any]:
    """Prepare tables for concatenation by decoding ordered columns whose categories differ."""
    if not any(getattr(kind, "ordered", False) for table in tables for kind in table.schema.types):
        return tables
    tables = [table for table in tables if table.num_rows] or tables[:1]
    listings = [set(listings_in(table).items()) for table in tables]
    differing = {
        name for name, _ in listings[0].union(*listings) - listings[0].intersection(*listings)
    }
    return [_decode_columns(table, differing) for table in tables]


def _decode_columns(table: Any, names: Collection[str]) -> Any:
    """Decode the dictionary columns `names` of a table to plain values."""
    for at, field in enumerate(table.schema):
        if field.name in names and pyarrow.types.is_dictionary(field.type):
            table = table.set_column(at, field.name, table.column(at).cast(field.type.value_type))
    return table
