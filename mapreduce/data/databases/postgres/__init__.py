"""PostgreSQL, through psycopg 3."""

import contextlib
import functools
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

import psycopg
from psycopg.rows import tuple_row

from mapreduce.data.databases.contract import Database, Table, quoted
from mapreduce.data.databases.postgres import catalog
from mapreduce.data.databases.postgres.dumpers import Dumpers
from mapreduce.data.databases.postgres.encoders import encoder_for
from mapreduce.errors import JobError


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

    def obstacle(self, table: Table, *, overwrite: bool, append: bool) -> str:
        return catalog.obstacle(self.cursor, table, overwrite=overwrite, append=append)

    def cascades(self, table: Table) -> list[str]:
        if catalog.kind_of(self.cursor, table) != "v":
            return catalog.dependent_tables(self.cursor, table)
        with self.connection.transaction(force_rollback=True):
            return self._delete_through(table)

    def delete_rows(self, table: Table) -> list[str]:
        if catalog.kind_of(self.cursor, table) != "v":
            return super().delete_rows(table)
        return self._delete_through(table)

    def _delete_through(self, view: Table) -> list[str]:
        """Delete a view's rows, and return the tables to which the deletion has cascaded.

        The catalog can't predict these tables, because a view's trigger may delete from any table.
        """
        if self.cursor.execute("show track_counts").fetchone()[0] != "on":
            raise JobError(
                "with track_counts=off, PostgreSQL can't tell whether an overwrite of the view "
                f"{view} cascades: delete its rows yourself, and pass `append=True`"
            )
        before = catalog.changed_rows(self.cursor)
        self.cursor.execute(f"delete from {view}")
        after = catalog.changed_rows(self.cursor)
        changed = [name for name in after if after[name] != before.get(name)]
        shrunk = [name for name in changed if after[name][0] > before.get(name, (0, 0))[0]]
        return [name for name in catalog.referring_tables(self.cursor, shrunk) if name in changed]

    def insert(self, table: Table, columns: Sequence[str], rows: Iterable[Iterable[Any]]) -> None:
        types = catalog.column_types(self.cursor, table)
        with self._new_cursor() as cursor:
            dumpers = Dumpers(cursor)
            encoders = [encoder_for(column, types[column], dumpers) for column in columns]
            with cursor.copy(f"copy {table} ({quoted(*columns)}) from stdin") as copy:
                for row in rows:
                    values = [
                        value if type(value) in encoder.unchanged_types else encoder.encode(value)
                        for value, encoder in zip(row, encoders)
                    ]
                    copy.write_row(values)
