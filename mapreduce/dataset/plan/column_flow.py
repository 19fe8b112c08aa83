"""Propagates column types through a task's operations, and checks each one's input columns."""

from mapreduce.api import Context
from mapreduce.columns.exact_columns import OTHERS, UNKNOWN
from mapreduce.columns.known_types import ColumnTypes, KnownTypes, unrepresentable_time
from mapreduce.data.formats.wanted import ALL, ONLY_NAMES, Wanted
from mapreduce.dataset.base import column_hints
from mapreduce.dataset.base.operations import MakesKeys, Operation, TypesAround
from mapreduce.dataset.base.records import Pack, Pairs
from mapreduce.dataset.shuffles.whole_groups import MapWholeGroups
from mapreduce.dataset.verbs.awaited import Awaited
from mapreduce.dataset.verbs.summaries import Top
from mapreduce.errors import JobError


def types_around(
    operation: Operation,
    before: KnownTypes,
    wanted_after: Wanted,
    context: Context,
    *,
    checks_times: bool,
) -> TypesAround:
    """Derive an operation's output types from its input types, and return both.

    The input columns are checked lazily, whenever the output types are read after a change.
    `wanted_after` is the fields that later tasks, or the user, need from this task's results.
    """

    def change(types: ColumnTypes) -> ColumnTypes:
        if types.unread:
            used = wanted_after if isinstance(operation, Pack) else operation.wanted(ONLY_NAMES)
            for name in filter(used.includes, types.unread):
                raise _was_not_read(name, operation)
        if checks_times and types.time_strings:
            types = _checked_times(types, operation)
        if assumed := column_hints.assumed_after(types, operation.columns_after):
            # This hint is not returned, because `types_after` drops the hints of new columns.
            after.add(ColumnTypes([assumed]))
        return types.map_rows(operation.columns_after)

    after = operation.types_after(KnownTypes(before, change=change), context)
    return TypesAround(before, after)


def _checked_times(types: ColumnTypes, operation: Operation) -> ColumnTypes:
    """Raise `JobError` if an operation would use times that are strings, instead of copying them.

    Returns the types without the hints of such columns that the operation does not pass on.
    """
    schemas = types.rows or [UNKNOWN]
    gone = set()
    for name, kind in types.time_strings.items():
        is_present = any(OTHERS in schema or schema.get(name) == kind for schema in schemas)
        if is_present and _used_as_objects(operation).includes(name):
            raise unrepresentable_time(name)
        if not (is_present and operation.wanted(ALL).includes(name)):
            gone.add(name)
    return types.map_hints(lambda hint: hint.of_columns(lambda name: name not in gone))


def _used_as_objects(operation: Operation) -> Wanted:
    """Return the fields that an operation compares, or hands to the user, as Python objects."""
    match operation:
        case MapWholeGroups(batch_format=batch_format) if batch_format != "list":
            return ONLY_NAMES  # the function receives a table, in which the times are restored
        case MakesKeys():
            return operation.compares
        case Top():
            return operation.looks_at
        case Pack(is_result=True) | Awaited() | Pairs():  # pairs have no column names
            return ALL
    return ALL if operation.may_change else ONLY_NAMES


def _was_not_read(name: str, operation: Operation) -> JobError:
    """Return the error for a wrongly pruned column, which would otherwise read as all None."""
    return JobError(
        f"{operation.label or 'the output'} needs the column {name!r}, which was taken for unused "
        "and not read. That is a bug in dynamo-mapreduce: please report it, and meanwhile name the "
        "columns in read(columns=[...])"
    )
