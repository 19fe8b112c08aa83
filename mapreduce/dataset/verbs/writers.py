"""The final operations of `Dataset.write`, which convert items to the output format's records."""

import functools
from collections.abc import Callable, Iterator
from itertools import islice
from typing import Any

from mapreduce.api import Context, Pair
from mapreduce.data import formats
from mapreduce.data.batching import batches
from mapreduce.data.columnar.tables import ItemTable, NeedsRows, Same
from mapreduce.data.formats import arrays
from mapreduce.data.formats.contract import BLOCK_BYTES, BLOCK_PAIRS, shown
from mapreduce.data.formats.separators import NAMES, separator
from mapreduce.data.formats.tabular import as_row, fields_of, flat, plain
from mapreduce.data.formats.wanted import ALL
from mapreduce.data.locations import KEYS
from mapreduce.data.row_loops import has_plain_values
from mapreduce.dataset.base.operations import Items, KeepsRows, OnTables, Operation
from mapreduce.dataset.base.records import Pack
from mapreduce.dataset.verbs.keying import ExpectPairs
from mapreduce.engine.shuffle.columns import Copies, TextLines
from mapreduce.errors import JobError
from mapreduce.values.frozen import frozen
from mapreduce.values.snapshots import are_plain

_PLAIN = frozenset([str, int, float, bool])


@frozen
class Rows(KeepsRows):
    """Yields (None, convert(item)) records, for formats that write only the values."""

    convert: Callable[[Any], Any] | None = None
    takes_tables: bool = False
    """True if a table can be written as it is, instead of its rows."""
    delimited: tuple[str, ...] | None = None
    """For CSV and TSV, the fields to write from a table, or () for all; None for other formats."""
    looks_at = ALL

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return Copies(self._records(items))

    def _records(self, items: Items) -> Iterator[Pair]:
        convert = self.convert
        keeps_dicts = convert in (None, as_row, _named_fields)
        for item in items:
            if keeps_dicts and type(item) is dict and has_plain_values(item):
                yield None, item.copy()  # a fast path with the same result as the `else` branch
            else:
                yield None, plain(item if convert is None else convert(item))

    @property
    def on_tables(self) -> OnTables:
        return OnTables.GAINS.only_if(
            self.takes_tables or self.delimited is not None or self.convert is as_row
        )

    def of_table(self, table: ItemTable) -> ItemTable:
        if self.convert is not as_row and type(table.layout) is not dict:
            raise NeedsRows  # the fields of a pair are written by position
        row = table.row(self.delimited or ())
        # The table may still become rows, so its values must be those that `convert` makes.
        fields = tuple(row[name] for name in self.delimited) if self.delimited else row
        return table.with_layout((Same(None), fields))


@frozen
class Lines(Operation):
    """Formats each item as a line of text, joining a tuple's fields with `between`."""

    between: str
    none: str

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        return TextLines(self._blocks(items))

    def _blocks(self, items: Items) -> Iterator[list[str]]:
        return batches(items, BLOCK_PAIRS, BLOCK_BYTES, self._lines)

    def _lines(self, items: Items, count: int) -> list[str]:
        line = self._line
        return [item if type(item) is str else line(item) for item in islice(items, count)]

    def _line(self, item: Any) -> str:
        if not isinstance(item, tuple):
            return self._text(item)
        if len(item) == 2 and type(item[0]) in _PLAIN and type(item[1]) in _PLAIN:
            return f"{item[0]}{self.between}{item[1]}"
        return self.between.join([f"{x}" if type(x) in _PLAIN else self._text(x) for x in item])

    def _text(self, field: Any) -> str:
        if field is None:
            return self.none
        if isinstance(field, bytes):
            return field.decode("utf-8", "surrogateescape")
        if type(field) in _PLAIN or not arrays.may_exist() or _is_flat(field):
            return str(field)
        with arrays.in_full():
            return str(arrays.in_one_line(field))


def _is_flat(value: Any) -> bool:
    """Return whether a container holds only plain values, and so no numpy array.

    This check is much faster than setting numpy's print options.
    """
    parts = value.values() if type(value) is dict else value
    return type(value) in (tuple, list, dict) and are_plain(map(type, parts))


def writer_for(output_format: str, output: str, is_partitioned: bool) -> tuple[Operation, str]:
    """Return the operation that turns items into records, and the format that writes them.

    >>> [writer_for(name, "out", False)[1] for name in ("csv", "csv:header=no", "csv:keys=yes")]
    ['csv:dicts=yes:keys=no', 'csv:header=no:dicts=yes:keys=no', 'csv:keys=yes']
    """
    name, *options = output_format.split(":")
    form: Any = formats.writing(output_format)
    if name == "pickle":
        return Pack(is_result=True), output_format
    needs_pairs = output.startswith(KEYS) or name == formats.FILES
    if needs_pairs or "keys=yes" in options or getattr(form, "key_fields", 1) > 1:
        return ExpectPairs("write()"), output_format
    if getattr(form, "header", None) in ("", "no") and not form.dicts:
        options.append("dicts=yes")
    options += ["keys=no"] if getattr(form, "keys", False) else []
    return Rows(as_row) if is_partitioned else _writer(name, form), ":".join([name, *options])


def delimiter_of(output_format: str) -> str:
    """Return the delimiter of a CSV or TSV output, and "" for any other format."""
    name = output_format.partition(":")[0]
    if name != "csv":
        return "\t" if name == "tsv" else ""
    form: Any = formats.writing(output_format)
    return NAMES.get(form.delimiter, str(form.delimiter))


def _writer(name: str, form: Any) -> Operation:
    match name:
        case "text":
            return Lines(separator(form.separator), form.none)
        case "csv" | "tsv" if not form.header:
            return Rows(_named_fields, delimited=())
        case "csv" | "tsv" if form.header == "no":
            return Rows(_record_or_fields, delimited=())
        case "csv" | "tsv":
            names = tuple(form.header.split(","))
            return Rows(functools.partial(_fields, form.header), delimited=names)
        case "parquet" if form.columns:
            return Rows(functools.partial(_for_columns, tuple(form.names)), takes_tables=True)
        case "parquet":
            return Rows(as_row, takes_tables=True)
        case _:
            return Rows()


def _for_columns(names: tuple[str, ...], item: Any) -> Any:
    """Prepare an item for Parquet columns: tuples by position, unless they have these names."""
    if isinstance(item, tuple) and not (fields_of(item) or {}).keys() >= set(names):
        return tuple(flat(item) if len(names) > 2 else item)
    return item


def _named_fields(item: Any) -> dict[str, Any]:
    return as_row(flat(tuple(item) if type(item) is list else item))


def _record_or_fields(item: Any) -> Any:
    """Convert an item for headerless CSV: flatten a tuple, and make other records dicts."""
    if isinstance(item, tuple):
        return tuple(flat(item))
    return item if (fields := fields_of(item)) is None else fields


def _fields(header: str, item: Any) -> Any:
    """Return an item's values in header order: a record's by name, and a tuple's by position.

    A named tuple that lacks some of the header's names is treated as a plain tuple.
    """
    fields = fields_of(item)
    names = header.split(",")
    if fields is None or (isinstance(item, tuple) and not fields.keys() >= set(names)):
        return tuple(flat(item)) if isinstance(item, tuple) else item
    if header == "no":  # only jobs stored by earlier releases pass this value
        return list(fields.values())
    try:
        return [fields[name] for name in names]
    except KeyError as missing:
        raise JobError(
            f"the row {shown(item)} lacks {missing} of the header {header}; to leave the field "
            f"empty, add map(lambda row: {{{missing}: None, **row}})"
        ) from None
