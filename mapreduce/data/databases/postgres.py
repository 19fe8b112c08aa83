"""PostgreSQL, through psycopg 3."""

import contextlib
import functools
import math
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import date, datetime, time, timedelta
from decimal import Decimal
from typing import Any
from uuid import UUID

import psycopg
from psycopg.rows import tuple_row
from psycopg.types.json import Json, Jsonb

from mapreduce.data.databases.contract import Database, Table, quoted
from mapreduce.data.databases.values import built_in, json_of
from mapreduce.errors import JobError

_ADAPTED = frozenset(
    [type(None), bool, int, float, str, bytes, Decimal, UUID, date, datetime, time, timedelta]
)
"""The common types that psycopg accepts as they are."""

_CASCADES = """
    with recursive family(oid) as (
        select %s::regclass::oid
        union select inhrelid from pg_inherits join family on inhparent = family.oid
    )
    select conrelid::regclass::text from pg_constraint
    where confrelid in (table family) and conrelid not in (table family)
        and confdeltype in ('c', 'n', 'd')
    union
    select inhrelid::regclass::text from pg_inherits join pg_class on pg_class.oid = inhrelid
    where inhparent in (table family) and not relispartition
"""
"""Finds the tables that inherit from a table, or refer to it or its partitions with ON DELETE
CASCADE, SET NULL or SET DEFAULT."""


class _Cursor(psycopg.Cursor[Any]):
    """A cursor that prepares no statements, because those fail once a table's columns change."""

    execute = functools.partialmethod(psycopg.Cursor.execute, prepare=False)


class Postgres(Database):
    """A `psycopg.Connection`, with or without autocommit."""

    def _new_cursor(self) -> Any:
        if self.connection.closed:
            raise psycopg.OperationalError("the connection is closed")
        if self.connection.info.parameter_status("client_encoding") == "SQL_ASCII":
            # A copied table would contain the hexadecimal digits of those bytes.
            raise JobError(
                "the connection's encoding is SQL_ASCII, for which psycopg returns text as bytes: "
                'pass client_encoding="utf8" to psycopg.connect()'
            )
        return _Cursor(self.connection, row_factory=tuple_row)

    def streaming_cursor(self) -> Any:
        # Only a named cursor leaves the remaining rows on the server.
        return self.connection.cursor("mapreduce", row_factory=tuple_row, scrollable=False)

    @contextlib.contextmanager
    def savepoint(self, *, commit: bool = False) -> Iterator[None]:
        if self.connection.info.transaction_status == psycopg.pq.TransactionStatus.INERROR:
            raise JobError("the connection's transaction has failed: call its `rollback()` first")
        # The user's own `transaction()` block commits when it ends, and its deferred constraints
        # must stay deferred until then. psycopg has no public way to detect such a block.
        commit = commit and not getattr(self.connection, "_num_transactions", 0)
        with self.connection.transaction():
            yield
            if commit:
                # A deferred constraint that failed in the commit would undo the whole transaction.
                self.cursor.execute("set constraints all immediate")
        if commit:
            self.connection.commit()

    def exists(self, table: Table) -> bool:
        return bool(self.cursor.execute("select to_regclass(%s)", [str(table)]).fetchone()[0])

    def lock(self, table: Table, *, is_shared: bool) -> None:
        if not is_shared:  # COPY takes a shared lock itself
            self.cursor.execute(f"lock table {table} in share row exclusive mode")

    def cascades(self, table: Table) -> list[str]:
        return [name for (name,) in self.cursor.execute(_CASCADES, [str(table)])]

    def insert(self, table: Table, columns: Sequence[str], rows: Iterable[Iterable[Any]]) -> None:
        types = self.column_types(table)
        converters = [
            (index, converter)
            for index, column in enumerate(columns)
            if (converter := _converter(column, types[column]))
        ]
        with self.cursor.copy(f"copy {table} ({quoted(*columns)}) from stdin") as copy:
            for row in rows:
                values = [value if type(value) in _ADAPTED else built_in(value) for value in row]
                for index, convert in converters:
                    values[index] = convert(values[index])
                copy.write_row(values)


def _converter(column: str, type_oid: int) -> Callable[[Any], Any] | None:
    """Return the function that a column's values must pass through, if its type needs one."""
    info = psycopg.postgres.types.get(type_oid)  # for an array, this describes the elements
    if info is None:
        return None
    if info.name in ("json", "jsonb"):
        return _json if type_oid == info.oid else _json_array
    if info.name in ("time", "timetz", "timestamp", "timestamptz"):
        return functools.partial(_checked_time, column, info.name.endswith("tz"))
    if info.name == "interval":
        return _interval
    if info.name in ("int2", "int4", "int8"):
        return _integer
    return _nan_as_null if info.name in ("text", "varchar", "bpchar", "bool") else None


def _nan_as_null(value: Any) -> Any:
    """Convert the NaN by which pandas marks a missing value, which would become the text "nan"."""
    return None if type(value) is float and math.isnan(value) else value


def _integer(value: Any) -> Any:
    """Convert a whole float, because pandas uses floats for integers with missing values."""
    if type(value) is not float:
        return value
    # A larger float may be a rounded integer, so PostgreSQL is left to refuse it.
    return int(value) if value.is_integer() and abs(value) < 2**53 else _nan_as_null(value)


def _interval(value: Any) -> Any:
    """Give an interval's days and seconds the same sign, unlike those of a `timedelta`.

    On a day on which the clocks change, "-1 day +23 hours" differs from "-1 hour".
    """
    if isinstance(value, list):
        return list(map(_interval, value))
    if not isinstance(value, timedelta):
        return value
    sign = "-" if value.days < 0 else "+"
    length = abs(value)
    return f"{sign}{length.days} days {sign}{length.seconds}.{length.microseconds:06} seconds"


def _json(value: Any) -> str | None:
    """Return the JSON text of a value, which the user may have wrapped as psycopg requires."""
    if isinstance(value, Json | Jsonb):
        return json_of(value.obj) or "null"
    return json_of(value)


def _json_array(value: Any) -> Any:
    return list(map(_json, value)) if isinstance(value, list) else value


def _checked_time(column: str, has_zone: bool, value: Any) -> Any:
    """Refuse a time whose zone PostgreSQL would silently drop, or assume."""
    if isinstance(value, list):
        return [_checked_time(column, has_zone, built_in(element)) for element in value]
    if isinstance(value, datetime | time) and (value.tzinfo is not None) != has_zone:
        raise JobError(
            f"the column {column!r} has {'a' if has_zone else 'no'} time zone, unlike the value "
            f"{value}: convert the values with `map`, or change the column's type"
        )
    return value
