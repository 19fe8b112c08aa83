"""Copies the table `source` to the table `target`: `copy_table dataset|pandas ADDRESS`."""

import sqlite3
import sys


def connect(address):
    """Connect to an SQLite file whose name ends in .db, or otherwise to PostgreSQL."""
    if address.endswith(".db"):
        return sqlite3.connect(address)
    import psycopg

    return psycopg.connect(address)


def with_dataset(connection):
    from mapreduce import Dataset

    Dataset.from_database(connection, "select * from source").write_database(connection, "target")


def with_pandas(connection):
    import pandas

    engine = connection
    if not isinstance(connection, sqlite3.Connection):
        import sqlalchemy

        engine = sqlalchemy.create_engine("postgresql+psycopg://", creator=lambda: connection)
    frame = pandas.read_sql("select * from source", engine)
    frame.to_sql("target", engine, if_exists="append", index=False)


if __name__ == "__main__":
    tool, address = sys.argv[1:]
    {"dataset": with_dataset, "pandas": with_pandas}[tool](connect(address))
