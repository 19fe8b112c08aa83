"""Connects datasets to databases: `Dataset.from_database` and `Dataset.write_database`."""

import sys
import traceback

from mapreduce.api.option_values import as_count
from mapreduce.columns import exact_columns
from mapreduce.columns.known_types import ColumnTypes
from mapreduce.data import databases
from mapreduce.data.databases import querying
from mapreduce.data.databases.loading import Destination
from mapreduce.data.formats import tabular
from mapreduce.dataset.base.column_hints import Remember
from mapreduce.dataset.csv_types.declared_types import COLUMN_TYPES
from mapreduce.dataset.plan.nodes import Node, Source
from mapreduce.dataset.running import actions, computing
from mapreduce.engine.plan.reject_limit import rejects_in
from mapreduce.engine.usercode.shipping import loading, staged_items
from mapreduce.errors import JobError
from mapreduce.runners import row_progress
from mapreduce.runners.result import report


def read(
    connection: object,
    query: object,
    values: querying.Parameters,
    per_task: int | None,
    progress: bool | None,
) -> Source:
    """Run a query, and return the source of its rows."""
    _refuse_in_job_file("from_database")
    if per_task is not None:
        per_task = as_count("per_task", per_task, 1)
    with (
        databases.using(connection) as database,
        querying.result_of(database, query, values) as result,
        row_progress.counted(result, "read", progress) as counted_rows,
    ):
        items = staged_items.staged(counted_rows, per_task)
    columns = {
        name: _column_type(types, result.placeholders[name])
        for name, types in result.value_types.items()
    }
    return Source((), (items,), conversions=(Remember(ColumnTypes(rows=[columns]).encode()),))


def _column_type(value_types: set[type], placeholders: set[str]) -> str:
    """Return the type that a column has in a batch in which all its values are missing."""
    if value_types == {int, float}:  # SQLite's `numeric` columns contain both
        return COLUMN_TYPES[float]
    if len(value_types) == len(kinds := exact_columns.distinct_types(placeholders)) == 1:
        return kinds.pop()
    only_type = next(iter(value_types)) if len(value_types) == 1 else None
    return COLUMN_TYPES.get(only_type, exact_columns.NO_TYPE)


def write(
    last: Node,
    connection: object,
    table: str,
    options: actions.Options,
    *,
    overwrite: bool,
    append: bool,
) -> int:
    """Run a dataset's job, load its items into a table, and return their number."""
    _refuse_in_job_file("write_database")
    with databases.using(connection) as database:
        destination = Destination(database, table, overwrite=overwrite, append=append)
        destination.check()
        result = computing.compute(last, options)
        report(result)
        has_rejects = rejects_in(result.counters) or actions.earlier_rejects(last)
        if overwrite and has_rejects and options.get("max_rejects") is None:
            raise JobError(
                f"the table {table!r} was not overwritten, because the pipeline rejected or "
                "skipped items: pass `max_rejects=N` to accept up to N of them"
            )
        count = len(result)
        rows = map(tabular.as_row, result)
        with row_progress.counted(rows, "loaded", options.get("progress"), count) as counted_rows:
            destination.load(counted_rows)
    return count


def _refuse_in_job_file(method: str) -> None:
    callers = traceback.walk_stack(sys._getframe())
    if any(frame.f_globals.get("__name__") == loading.MODULE for frame, _ in callers):
        raise JobError(
            f"a job file can't call `{method}`, because every task process executes the file "
            "again: end the pipeline with an action such as `write`, and run it with `python`"
        )
