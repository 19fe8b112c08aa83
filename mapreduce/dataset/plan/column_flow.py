"""Propagates column types through a task's operations, and checks each one's input columns."""

from mapreduce.api import Context, exact_columns
from mapreduce.api.exact_columns import LEFT, RIGHT
from mapreduce.api.known_types import KnownTypes
from mapreduce.data.formats.wanted import ONLY_NAMES, Wanted
from mapreduce.dataset.base import remembered
from mapreduce.dataset.base.operations import (
    MakesKeys,
    Operation,
    TypesAround,
)
from mapreduce.dataset.base.records import Pack
from mapreduce.engine.tasks.output_types import time_strings_in
from mapreduce.errors import JobError


def types_around(
    operation: Operation, before: KnownTypes, wanted_after: Wanted, context: Context
) -> TypesAround:
    """Derive an operation's output types from its input types, and return both.

    The input columns are checked lazily, whenever the output types are read after a change.
    `wanted_after` is the fields that later tasks, or the user, need from this task's results.
    """

    def change(text: str) -> str:
        if unread := exact_columns.unread_in(text):
            used = wanted_after if isinstance(operation, Pack) else operation.wanted(ONLY_NAMES)
            for name in filter(used.includes, unread):
                raise _was_not_read(name, operation)
        if isinstance(operation, MakesKeys) and not _has_keys_already(text):
            context.warnings += [
                warning
                for name, warning in time_strings_in(text).items()
                if operation.compares.includes(name) and warning not in context.warnings
            ]
        if assumed := remembered.assumed_after(text, operation.columns_after):
            after.add(assumed)  # not returned, because `types_after` drops hints of new columns
        return exact_columns.change_each(text, operation.columns_after)

    after = operation.types_after(KnownTypes(before, change=change), context)
    return TypesAround(before, after)


def _has_keys_already(text: str) -> bool:
    """Return whether the types describe a side of `join(on=)`, whose rows are already keyed."""
    return any(exact_columns.each_in(text, mark) for mark in (LEFT, RIGHT))


def _was_not_read(name: str, operation: Operation) -> JobError:
    """Return the error for a wrongly pruned column, which would otherwise read as all None."""
    return JobError(
        f"{operation.label or 'the output'} needs the column {name!r}, which was taken for unused "
        "and not read. That is a bug in dynamo-mapreduce: please report it, and meanwhile name the "
        "columns in read(columns=[...])"
    )
