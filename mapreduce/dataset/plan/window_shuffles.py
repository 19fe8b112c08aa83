"""Plans the shuffles of window functions: which ones a call needs, and which ones it can share."""

from collections.abc import Mapping, Sequence
from dataclasses import replace
from typing import Any

from mapreduce.data import sql
from mapreduce.data.sql.expression import Expression
from mapreduce.data.sql.paths import lower
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.csv_types.unclear_fields import RefuseUnclear
from mapreduce.dataset.plan.nodes import Apply, Node, Shuffle
from mapreduce.dataset.shuffles.windows import (
    NUMBER,
    Numbered,
    Unnumbered,
    WindowColumns,
    Windowed,
    WindowFilter,
    WindowKeys,
)
from mapreduce.dataset.verbs.sql_verbs import SqlFilter, WithColumns

Key = tuple[str, ...]
"""The SQL of the expressions in a PARTITION BY."""

_REMEDY = "partition by more fields, or for sums and counts, join the result of aggregate"


def node_for(parent: Node, call: SqlFilter | WithColumns) -> Node:
    """Return the node that applies a call, after the shuffles that its windows need.

    The last shuffle evaluates the call. Each earlier one stores its windows' results in temporary
    fields, to which the call then refers.
    """
    partitions = [key for expression in call.expressions for key in expression.partitions]
    if not partitions:
        return Apply((parent,), (call,))
    *earlier, last = keys = _common_keys(partitions)
    values = {name: value for e in call.expressions for name, value in e.values.items()}
    stored: dict[Key, dict[str, Expression]] = {key: {} for key in earlier}

    def field_for(window: Expression) -> str | None:
        if (key := next(key for key in keys if _serves(key, *window.partitions))) == last:
            return None
        stored[key][name := f"result of window {sum(map(len, stored.values())) + 1}"] = window
        return name

    expressions = tuple(
        sql.parsing.with_fields_for_windows(expression, field_for) if earlier else expression
        for expression in call.expressions
    )
    final: Windowed = WindowFilter(expressions)
    if isinstance(call, WithColumns):
        final = WindowColumns(expressions, call.names)
    stages = [WindowColumns(tuple(fields.values()), tuple(fields)) for fields in stored.values()]
    node = parent
    for key, stage in zip(keys, (*stages, final), strict=True):
        is_numbering = bool(earlier) and node is parent
        numbering = Numbered(isinstance(call, SqlFilter)) if is_numbering else None
        stage = replace(stage, is_numbered=node is not parent, remedy=_REMEDY, created=call.created)
        node = _shuffle(node, key, values, numbering, stage)
    temporary = (name for fields in stored.values() for name in fields)
    return Apply((node,), (Unnumbered((NUMBER, *temporary)),)) if earlier else node


def _shuffle(
    parent: Node, key: Key, values: Mapping[str, Any], numbering: Numbered | None, stage: Windowed
) -> Shuffle:
    before = WindowKeys(
        tuple(sql.parsing.parse(text, values, "key") for text in key), created=stage.created
    )
    return Shuffle((parent,), before, stage, {"reducers": "auto" if key else 1}, first=numbering)


def _common_keys(partitions: Sequence[Key]) -> list[Key]:
    """Return a key for each shuffle, such that each partition is served by one.

    >>> _common_keys([("user", "page"), ("day",), (), ("shop", "user")])
    [('user',), ('day',), ()]
    """
    keys: list[Key] = []
    for partition in partitions:
        for at, key in enumerate(keys):
            if (common := tuple(part for part in key if part in partition)) or key == partition:
                keys[at] = common
                break
        else:
            keys.append(tuple(dict.fromkeys(partition)))
    return keys


def _serves(key: Sequence[object], partition: Sequence[object]) -> bool:
    """Return whether a shuffle by `key` keeps each group of a partition together."""
    return all(part in partition for part in key) and bool(key) == bool(partition)


def can_share(earlier: Operation, between: Sequence[Operation], wanted: Operation) -> bool:
    """Return whether rows that were shuffled by `earlier` are still in groups for `wanted`."""
    if not (isinstance(earlier, WindowKeys) and isinstance(wanted, WindowKeys)):
        return False
    fields = {name for expression in earlier.expressions for name in expression.fields}
    return _serves(earlier.expressions, wanted.expressions) and all(
        fields.isdisjoint(map(lower, operation.names))
        if type(operation) is WithColumns or isinstance(operation, WindowColumns)
        else isinstance(operation, SqlFilter | WindowKeys | RefuseUnclear)
        for operation in between
    )
