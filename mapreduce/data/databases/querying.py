"""Reads the result of a query as a stream of dicts."""

import contextlib
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from mapreduce.data import batching
from mapreduce.data.databases.contract import Database
from mapreduce.data.formats.tabular import Row
from mapreduce.errors import JobError

MAX_FETCH_ROWS = 2048
FETCH_BYTES = 4 << 20

Parameters = Sequence[Any] | Mapping[str, Any] | None


@contextlib.contextmanager
def result_of(
    database: Database, query: object, values: Parameters
) -> Iterator[tuple[list[str], Iterator[Row]]]:
    """Run a query, and yield its column names and its rows, to be read within the block."""
    with database.savepoint(), contextlib.closing(database.streaming_cursor()) as cursor:
        if values is None:
            cursor.execute(query)
        else:
            cursor.execute(query, values)
        names = [column[0] for column in cursor.description or ()]
        if not names:
            raise JobError("the query returns no columns: pass a SELECT statement")
        if repeated := [name for name, count in Counter(names).items() if count > 1]:
            raise JobError(
                f"the query returns several columns named {repeated[0]!r}: rename them with AS"
            )
        yield names, _rows(cursor, names)


def _rows(cursor: Any, names: list[str]) -> Iterator[Row]:
    count = 8  # the size of the rows is not known yet
    while rows := cursor.fetchmany(count):
        yield from [dict(zip(names, row)) for row in rows]
        fitting = batching.fitting(1, batching.size_of(rows[-1]), FETCH_BYTES)
        count = min(2 * count, fitting, MAX_FETCH_ROWS)
