"""Reads queries and loads tables through the user's own connection to PostgreSQL or SQLite.

This code runs only in the user's program, never in a task. So a read is one snapshot, a load is
one transaction, a repeated task can't duplicate rows, and no password reaches a worker.
"""

import contextlib
import sys
from collections.abc import Iterator
from typing import Any

from mapreduce.data.databases.contract import Database
from mapreduce.errors import JobError


@contextlib.contextmanager
def using(connection: Any) -> Iterator[Database]:
    """Yield the `Database` for an open connection, and leave the connection open."""
    database_class = _class_for(connection)
    try:
        database = database_class(connection)
    except connection.Error as error:
        raise JobError(f"`connection` can't be used, so open a new one: {error}") from error
    with contextlib.closing(database.cursor):
        yield database


def _class_for(connection: object) -> type[Database]:
    if _comes_from("sqlite3", connection):
        from mapreduce.data.databases.sqlite import Sqlite

        return Sqlite
    if _comes_from("psycopg", connection):
        from mapreduce.data.databases.postgres import Postgres

        return Postgres
    # Name only the type, because the argument may be a URL that contains a password.
    kind = type(connection)
    name = f"{kind.__module__}.{kind.__qualname__}".removeprefix("builtins.")
    raise JobError(
        f"`connection` has the type {name}: pass the result of sqlite3.connect(), or of "
        "psycopg.connect() from psycopg 3"
    )


def _comes_from(driver: str, connection: object) -> bool:
    """Return whether a connection belongs to a driver, without importing the driver."""
    return isinstance(connection, getattr(sys.modules.get(driver), "Connection", ()))
