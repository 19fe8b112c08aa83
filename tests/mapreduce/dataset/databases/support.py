"""Helpers that work with both sqlite3 and psycopg connections."""

import sqlite3

from mapreduce import Dataset

INLINE = {"runner": "inline"}


def commit(connection, *statements):
    """Execute and commit statements, and return the connection."""
    for statement in statements:
        connection.execute(statement)
    connection.commit()
    return connection


def in_transaction(connection):
    if isinstance(connection, sqlite3.Connection):
        return connection.in_transaction
    return connection.info.transaction_status.name != "IDLE"


def begin(connection, statement):
    """Execute a statement, and leave it uncommitted."""
    if not in_transaction(connection):
        connection.execute("begin")
    connection.execute(statement)


def numbers_in(connection, table="t"):
    return [n for (n,) in connection.execute(f"select n from {table} order by n")]


def rows(*numbers):
    return Dataset.from_items([{"n": n} for n in numbers])


def counting_to(count):
    """Return a query whose column `n` has the numbers from 1 to `count`."""
    series = f"select 1 union all select n + 1 from s where n < {count}"
    return f"with recursive s(n) as ({series}) select n from s"
