"""Searches an input that a job reads only in part for the fields that `columns=` or SQL names."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace

from mapreduce.api import Context
from mapreduce.columns.exact_columns import UNKNOWN, Columns
from mapreduce.data.formats.tabular import as_row
from mapreduce.data.formats.wanted import Wanted
from mapreduce.dataset.base.operations import Items, Operation
from mapreduce.dataset.plan.nodes import Apply, Node, Shuffle, Source, Union, in_order
from mapreduce.dataset.verbs.column_names import ColumnCheck
from mapreduce.dataset.verbs.rows import SelectOrNone
from mapreduce.dataset.verbs.sql_names import complaint_about
from mapreduce.dataset.verbs.sql_verbs import UsesSql
from mapreduce.values.frozen import frozen

Names = tuple[str, ...]


def _stopped_early(nodes: Sequence[Node], is_taken: bool) -> set[Node]:
    stopped = set(nodes) if is_taken else set()
    for node in reversed(nodes):
        has_limit = isinstance(node, Apply) and any(op.stops_early for op in node.operations)
        if has_limit or (node in stopped and not isinstance(node, Shuffle)):
            stopped.update(node.parents)
    return stopped


def sql_complaint(
    last: Node, schemas_of: Callable[[Source], Iterable[Columns]], *, is_taken: bool
) -> str:
    """Describe a field that SQL before a limit names, and that no input file has, or return ""."""
    nodes = in_order(last)
    stopped = _stopped_early(nodes, is_taken)
    applied = (op for node in stopped if isinstance(node, Apply) for op in node.operations)
    if not any(isinstance(operation, UsesSql) for operation in applied):
        return ""
    after: dict[Node, list[Columns]] = {}
    for node in nodes:
        schemas: Iterable[Columns] = [UNKNOWN]
        operations: Sequence[Operation] = ()
        if isinstance(node, Source):
            schemas, operations = schemas_of(node), node.conversions
        elif isinstance(node, Apply | Union):
            schemas = (schema for parent in node.parents for schema in after[parent])
            operations = node.operations if isinstance(node, Apply) else ()
        distinct = list({tuple(schema): schema for schema in schemas}.values())
        for operation in operations:
            if node in stopped and isinstance(operation, UsesSql):
                complaint = complaint_about(operation.expressions, operation.created, distinct)
                if complaint:
                    return complaint
            distinct = list(map(operation.columns_after, distinct))
            if operation.may_change:  # even the function of a filter may add a field
                distinct = [UNKNOWN]
        after[node] = distinct
    return ""


def partly_read(last: Node, *, is_taken: bool) -> dict[Names, list[Source]]:
    """Return each list of `columns` whose input may be read only in part, with its sources.

    Sources with the same list are checked together, as they are in a job that reads everything.
    """
    nodes = in_order(last)
    stopped = _stopped_early(nodes, is_taken)
    by_names = defaultdict(list)
    for source in (node for node in nodes if isinstance(node, Source)):
        for operation in source.conversions:
            if isinstance(operation, SelectOrNone) and operation.is_checked:
                by_names[operation.names].append(source)
    return {names: each for names, each in by_names.items() if not stopped.isdisjoint(each)}


def pipeline(sources: Sequence[Source], names: Names) -> Node:
    """Return a pipeline that yields, for each row with any of the fields, the names that it has.

    Bad records are skipped, because the action itself may never reach them.
    """
    search = (_PresentNames(names),)
    return Union(
        tuple(
            replace(source, conversions=search, infer_types=False, rejects_invalid=True)
            for source in sources
        )
    )


@frozen
class _PresentNames(Operation):
    names: Names

    @property
    def label(self) -> str:
        return SelectOrNone(self.names).label

    def wanted(self, following: Wanted) -> Wanted:
        return SelectOrNone(self.names).wanted(following)

    def apply(self, items: Items, context: Context) -> Iterator[list[str]]:
        check = ColumnCheck(self.names, context)
        for row in map(as_row, items):
            if not (row and check.known.issuperset(row)):
                check.look_at(row)
            if present := [name for name in self.names if name in row]:
                yield present
        yield from check.finish()
