"""Reads the result of a query as a stream of dicts."""

import contextlib
import copy
import itertools
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from datetime import datetime
from decimal import Decimal
from typing import Any

from mapreduce.columns import placeholders
from mapreduce.data import batching
from mapreduce.data.databases.contract import Database
from mapreduce.data.formats.tabular import Row
from mapreduce.errors import JobError

MAX_FETCH_ROWS = 2048
FETCH_BYTES = 4 << 20

Parameters = Sequence[Any] | Mapping[str, Any] | None


class QueryResult:
    """The rows of a query, which can be iterated once."""

    def __init__(self, cursor: Any) -> None:
        names = [column[0] for column in cursor.description or ()]
        if not names:
            raise JobError("the query returns no columns: pass a SELECT statement")
        if repeated := [name for name, count in Counter(names).items() if count > 1]:
            raise JobError(
                f"the query returns several columns named {repeated[0]!r}: rename them with AS"
            )
        self._cursor = cursor
        self.value_types: dict[str, set[type]] = {name: set() for name in names}
        """The types of each column's values so far, apart from missing values."""
        self.placeholders: dict[str, set[str]] = {name: set() for name in names}
        """The placeholder types of the first datetimes and decimals of each fetch, by column."""

    def __iter__(self) -> Iterator[Row]:
        names = list(self.value_types)
        count = 8  # the size of the rows is not known yet
        while rows := self._cursor.fetchmany(count):
            for name, column in zip(names, zip(*rows)):
                self._note_types(name, column)
            yield from [dict(zip(names, row)) for row in rows]
            fitting = batching.fitting(1, batching.size_of(rows[-1]), FETCH_BYTES)
            count = min(2 * count, fitting, MAX_FETCH_ROWS)

    def _note_types(self, name: str, column: Sequence[Any]) -> None:
        types = set(map(type, column)) - {type(None)}
        self.value_types[name] |= types
        if types & {datetime, Decimal}:
            present = (value for value in column if value is not None)
            examples = itertools.islice(present, placeholders.EXAMPLES)
            self.placeholders[name] |= placeholders.of_values(examples)


@contextlib.contextmanager
def result_of(database: Database, query: object, values: Parameters) -> Iterator[QueryResult]:
    """Run a query, and yield its result, to be read within the block."""
    with database.savepoint(), contextlib.closing(database.streaming_cursor()) as cursor:
        if values is None:
            cursor.execute(query)
        else:
            cursor.execute(query, _converted(database, values))
        yield QueryResult(cursor)


def _converted(database: Database, values: Any) -> Any:
    """Return a query's values as the driver needs them. The driver refuses other containers."""
    if isinstance(values, dict):
        converted = copy.copy(values)  # a `defaultdict` must keep its default
        for name, value in values.items():
            if (new := database.query_value(value)) is not value:  # the dict may be read-only
                converted[name] = new
        return converted
    if isinstance(values, list | tuple) or hasattr(values, "__array__"):
        # Index as sqlite3 does. Iteration would ignore the labels of a pandas Series, and so give
        # named placeholders the wrong values.
        return [database.query_value(values[index]) for index in range(len(values))]
    return values
