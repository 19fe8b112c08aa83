"""Lets SQL work on a column without values, whose type the user's function has left open.

pandas may return such a column as float64 although other batches contain strings, or without any
type, for which DuckDB can't choose an overload of `year`. Neither may fail the job.
"""

import functools
import itertools
from collections.abc import Collection, Iterator, Mapping, Sequence

import pyarrow

from mapreduce.columns.exact_columns import NO_TYPE, OTHERS, Columns
from mapreduce.columns.known_types import ColumnTypes
from mapreduce.data.columnar.tables import Column

MAX_ATTEMPTS = 256
"""The number of combinations of types that are tried: all of them for up to four columns."""
_CANDIDATES = pyarrow.null(), pyarrow.timestamp("us"), pyarrow.string(), pyarrow.int64()


@functools.lru_cache(maxsize=16)  # called for each batch
def schemas_and_names(known: ColumnTypes) -> tuple[Sequence[Columns], Collection[str]]:
    """Return the schemas for SQL, and the fields that have an assumed type or none in a table.

    The schemas omit the assumed type of a field whose real type is known.
    """
    assumed = {name for hint in known.hints for name in hint.assumed}
    tables = (schema for schema in known.rows if OTHERS not in schema)
    untyped = {name for schema in tables for name, kind in schema.items() if kind == NO_TYPE}
    schemas = known.rows
    for name in assumed:
        if certain := known.certain_types(name) - {NO_TYPE}:
            schemas = [
                schema
                if name not in schema or schema[name] in certain
                else {**schema, name: NO_TYPE}
                for schema in schemas
            ]
    return schemas, assumed | untyped


def with_other_types(
    columns: Mapping[str, Column], doubtful: Collection[str]
) -> Iterator[Mapping[str, Column]]:
    """Yield copies of `columns` in which the doubtful columns without values have other types."""
    sizes = {
        name: len(column)
        for name, column in columns.items()
        if name in doubtful and column.null_count == len(column)
    }
    combinations = itertools.product(_CANDIDATES, repeat=len(sizes)) if sizes else ()
    for kinds in itertools.islice(combinations, MAX_ATTEMPTS):
        yield {**columns, **dict(zip(sizes, map(pyarrow.nulls, sizes.values(), kinds)))}
