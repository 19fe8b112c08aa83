"""SQLite, through Python's sqlite3 module."""

import contextlib
import sqlite3
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from mapreduce.data.databases.contract import Database, Table, quoted
from mapreduce.data.databases.values import built_in, json_of
from mapreduce.data.formats import tabular

_STORABLE = frozenset([type(None), bool, int, float, str, bytes])


class Sqlite(Database):
    """A `sqlite3.Connection` in any of its transaction modes."""

    def _new_cursor(self) -> Any:
        cursor = self.connection.cursor()
        cursor.row_factory = None
        return cursor

    def streaming_cursor(self) -> Any:
        return self._new_cursor()

    @contextlib.contextmanager
    def savepoint(self, *, commit: bool = False) -> Iterator[None]:
        is_nested = self.connection.in_transaction
        self.cursor.execute("savepoint mapreduce")
        try:
            yield
            if commit:
                self._commit()  # a failed commit keeps the savepoint, so it can be undone below
            else:
                self.cursor.execute("release mapreduce")
        except BaseException as error:
            if not self.connection.in_transaction:  # as after a full disk
                error.add_note("SQLite has rolled back the connection's whole transaction")
            elif is_nested:
                self.cursor.execute("rollback to mapreduce")
                self.cursor.execute("release mapreduce")
            else:
                self.cursor.execute("rollback")
            raise

    def _commit(self) -> None:
        if getattr(self.connection, "autocommit", None) is True:
            self.cursor.execute("commit")  # in this mode of Python 3.12, `commit()` does nothing
        else:
            self.connection.commit()

    def query_value(self, value: Any) -> Any:
        # sqlite3 would bind a NumPy scalar as a blob, which is greater than every number.
        is_scalar = tabular.is_array(value) and not value.shape
        has_adapter = (type(value), sqlite3.PrepareProtocol) in sqlite3.adapters
        return _storable(value) if is_scalar and not has_adapter else value

    def exists(self, table: Table) -> bool:
        return bool(self._schema_of(table))

    def _schema_of(self, table: Table) -> str:
        """Return the first schema in SQLite's search order that contains the table, or ""."""
        query = """
            select d.name from pragma_database_list d
            where lower(:schema) in ('', lower(d.name))
                and exists (select * from pragma_table_info(:name, d.name))
            order by d.name != 'temp', d.seq
        """
        return next(iter(self._names(query, table)), "")

    def lock(self, table: Table, *, is_shared: bool) -> None:
        # SQLite has no LOCK statement, but any write locks the table's file.
        self.cursor.execute(f"delete from {table} where 0")

    def cascades(self, table: Table) -> list[str]:
        schema = self._schema_of(table)
        query = f"""
            select distinct m.name
            from {quoted(schema)}.sqlite_master m, pragma_foreign_key_list(m.name, :schema) k
            where m.type = 'table' and m.name != :name collate nocase
                and k."table" = :name collate nocase
                and k.on_delete not in ('NO ACTION', 'RESTRICT')
        """
        return self._names(query, Table(schema, table.name))

    def _names(self, query: str, table: Table) -> list[str]:
        """Run a query of the catalog. With the user's `text_factory`, it may return bytes."""
        rows = self.cursor.execute(query, table._asdict())
        return [name if isinstance(name, str) else name.decode() for (name,) in rows]

    def insert(self, table: Table, columns: Sequence[str], rows: Iterable[Iterable[Any]]) -> None:
        placeholders = ", ".join("?" * len(columns))
        self.cursor.executemany(
            f"insert into {table} ({quoted(*columns)}) values ({placeholders})",
            ([v if type(v) in _STORABLE else _storable(v) for v in row] for row in rows),
        )


def _storable(value: Any) -> Any:
    """Convert a value to one of SQLite's storage types, usually text.

    A value without a meaningful text is returned unchanged, for sqlite3 to adapt or refuse.
    """
    value = built_in(value)
    if isinstance(value, list | tuple | dict | set | frozenset):
        return json_of(value)
    has_text = type(value).__str__ is not object.__str__  # type: ignore[comparison-overlap]
    return str(value) if has_text and not isinstance(value, int | float | Iterable) else value
