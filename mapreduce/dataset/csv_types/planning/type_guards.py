"""Keeps inferred CSV types from changing a result without an error.

- An operation that orders or adds an unclear field is given a check of its keys.
- Unclear numbers are not copied to a file in which they would seem clear.
- Floats that may be codes, such as 3.1 and 3.10, can't be used as keys of groups or joins.
- A keyed `split` is refused if its key depends on an inferred type.
- A field that names partition folders must keep its spelling.
"""

import operator
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple, cast

import msgspec

from mapreduce.dataset.base.fields import Field, names_in
from mapreduce.dataset.base.operations import Function, MakesKeys, Operation
from mapreduce.dataset.csv_types import field_choices, remedies
from mapreduce.dataset.csv_types.copied_numbers import CheckCopies
from mapreduce.dataset.csv_types.declared_types import declared_for
from mapreduce.dataset.csv_types.inferred_types import respelled_folder
from mapreduce.dataset.csv_types.planning import inference
from mapreduce.dataset.csv_types.planning.lineage import Column, Lineage, Origin, Origins
from mapreduce.dataset.csv_types.source_types import (
    UNCLEAR_DATES,
    UNCLEAR_NUMBERS,
    FieldType,
    SourceTypes,
)
from mapreduce.dataset.csv_types.strict_types import BOOL, BY_NAME, DATE, INT, UNKNOWN
from mapreduce.dataset.csv_types.unclear_fields import CheckedKey, RefuseUnclear, Suspect, Suspects
from mapreduce.dataset.plan.nodes import Apply, Node, Placed, Shuffle, Source, Union, in_order
from mapreduce.dataset.shuffles.aggregation import PartialRows
from mapreduce.dataset.shuffles.sql_aggregates import SqlAggregates
from mapreduce.dataset.verbs.chance import KeyedPart
from mapreduce.dataset.verbs.groups import Aggregate, Fold
from mapreduce.dataset.verbs.keying import ExpectPairs, KeyBy
from mapreduce.dataset.verbs.rows import DistinctKeys
from mapreduce.dataset.verbs.sql_verbs import UsesSql
from mapreduce.dataset.verbs.summaries import FoldItems, Top
from mapreduce.engine.plan import plan_version
from mapreduce.errors import JobError

_BLIND_FOLDS = ("count", "count_distinct", "list")
"""The aggregates that neither order nor add their values."""
_BUILT_IN_FOLDS = (min, max, operator.add)


class Guarded(NamedTuple):
    """A pipeline with its checks."""

    last: Node
    types: Mapping[Source, SourceTypes]
    lineages: Mapping[Node, Lineage]
    """The lineage of each node's results. It is empty if the pipeline has no CSV fields."""

    @property
    def lineage(self) -> Lineage:
        return self.lineages.get(self.last, Lineage())


def guarded(
    last: Node, types: Mapping[Source, SourceTypes], partition_by: Sequence[str]
) -> Guarded:
    """Add the checks to a pipeline, or raise `JobError`. Sources remain the same objects."""
    if not inference.has_fields(last, types) or plan_version.current() < 5:
        return Guarded(last, types, {})
    done: dict[Node, tuple[Node, Lineage]] = {}
    for node in in_order(last):
        if isinstance(node, Source):
            of_files = Lineage.of_source(node, types[node]) if node in types else Lineage()
            done[node] = node, node.earlier_lineage or of_files
        else:
            parents, lineages = zip(*(done[parent] for parent in node.parents))
            merged = Lineage.merged(lineages, is_union=isinstance(node, Union))
            done[node] = _guarded_node(replace(node, parents=parents), merged)
    last, lineage = done[last]
    return Guarded(last, _with_folders(types, lineage, partition_by), dict(done.values()))


def _guarded_node(node: Node, lineage: Lineage) -> tuple[Node, Lineage]:
    """Return a node with its checks, and the lineage of its results."""
    match node:
        case Apply(operations=operations):
            chain: list[Operation] = []
            for operation in operations:
                chain += _with_checks(operation, lineage)
                lineage = lineage.after(operation)
            return replace(node, operations=tuple(chain)), lineage
        case Shuffle():
            *checks, before = _with_checks(node.before, lineage)
            options = dict(node.options)
            after = node.after
            if isinstance(after, UsesSql):
                *more, after = _with_checks(after, lineage)
                checks += more
            if isinstance(before, ExpectPairs):
                if _orders_values(node):
                    checks += _checks(before.label, ["value"], lineage)
                elif callable(order := options.get("sort_values")):
                    options["sort_values"] = _checked_key(before.label, order, lineage)
            parents = (Apply(node.parents, tuple(checks)),) if checks else node.parents
            node = replace(node, parents=parents, before=before, after=after, options=options)
            return node, lineage.after(node.before).after(node.after)
        case Placed(place=place):
            return node, lineage.after(place)
    return node, lineage


# Unclear fields ----------------------------------------------------------------------------------


def _with_checks(operation: Operation, lineage: Lineage) -> list[Operation]:
    """Return the checks that must precede an operation, and then the operation."""
    label = operation.label
    _check_codes(_grouped_by(operation, lineage), lineage)
    match operation:
        case KeyedPart(key=key):
            _check_split(lineage.used_by(key), names_in(key))
        case KeyBy(method="sort", key=key) | Top(key=key):
            if _is_function(key):
                return [replace(operation, key=_checked_key(label, key, lineage))]
            return [*_checks(label, names_in(key) or [None], lineage), operation]
        case KeyBy(sorted_by=Field() as key):
            return [*_checks("map_groups", names_in(key), lineage), operation]
        case FoldItems(function) if function in _BUILT_IN_FOLDS:
            return [*_checks(label, [None], lineage), operation]
        case UsesSql(expressions):
            ordered = [name for expression in expressions for name in expression.ordered]
            checks = _checks(label, lineage.names_like(ordered), lineage)
            if isinstance(operation, SqlAggregates):
                *more, partial = _with_checks(operation.partial, lineage)
                return [*checks, *more, replace(operation, partial=cast("PartialRows", partial))]
            return [*checks, operation]
        case PartialRows(columns=results):
            names: list[str | None] = []
            checked = []
            for result in results:
                if result.fold not in _BLIND_FOLDS and _is_function(result.of):
                    result = result._replace(of=_checked_key(label, result.of, lineage))
                elif result.fold not in _BLIND_FOLDS:
                    names += names_in(result.of) or [None]
                checked.append(result)
            return [*_checks(label, names, lineage), replace(operation, columns=tuple(checked))]
    return [operation]


def with_copy_check(last: Node, lineage: Lineage, delimiter: str) -> Node:
    """Return the pipeline with the check that its CSV or TSV output needs, if any."""
    # The output's record of `string_columns` keeps any other copies unclear.
    misread = {";": ",", "\t": ""}.get(delimiter, ".")
    suspects = {
        name: _suspect_of(origin)
        for name, column in lineage.columns.items()
        for origin in column.copied
        if misread and misread in origin.type.doubts
    }
    return Apply((last,), (CheckCopies(suspects, delimiter, misread),)) if suspects else last


def _is_function(key: Function | None) -> bool:
    return key is not None and not isinstance(key, Field)


def _orders_values(shuffle: Shuffle) -> bool:
    """Return whether a shuffle of pairs orders or adds their values without a user's function."""
    match shuffle.after:
        case Aggregate(name):
            return name not in _BLIND_FOLDS
        case Fold(function):
            return function in _BUILT_IN_FOLDS
    return shuffle.options.get("sort_values") is True


def _checks(label: str, names: Iterable[str | None], lineage: Lineage) -> list[Operation]:
    """Return the operation that checks the fields `names`, or nothing if they are all clear."""
    suspects = {name: found for name in names if (found := _suspects_of(name, lineage))}
    return [RefuseUnclear(label, suspects)] if suspects else []


def _checked_key(label: str, function: Any, lineage: Lineage) -> Any:
    if not any(origin.type.problem for origin in lineage.all_origins):
        return function
    by_field = {name: _suspects_of(name, lineage) for name in lineage.columns}
    return CheckedKey(function, label, by_field, _suspects_of(None, lineage))


def _suspects_of(name: Any, lineage: Lineage) -> Suspects:
    """Return the unclear fields from which a field may stem. None stands for any value."""
    if name is not None and name not in lineage.columns and lineage.is_only_csv:
        return (_suspect(field_choices.unsampled(name), lineage.entries),)
    column = Column((), lineage.all_origins) if name is None else lineage.column(name)
    unclear = (o for o in column.computed if o.type.kind in (UNCLEAR_NUMBERS, UNCLEAR_DATES))
    return (
        *(_suspect_of(origin) for origin in column.copied if origin.type.problem),
        *(_suspect_of(origin)._replace(is_copy=False) for origin in unclear),
    )


def _suspect_of(origin: Origin) -> Suspect:
    return _suspect(origin.type, declared_for(origin.source).entries())


def _suspect(kind: FieldType, entries: str) -> Suspect:
    has_numbers = kind.kind != UNCLEAR_DATES
    has_dates = kind.kind != UNCLEAR_NUMBERS
    return Suspect(kind.name, has_numbers, has_dates, kind.marks, kind.problem, entries=entries)


# Keys, keyed splits and partition folders --------------------------------------------------------


def _grouped_by(operation: Operation, lineage: Lineage) -> Iterable[str]:
    """Return the named fields whose equal values an operation brings together."""
    match operation:
        case KeyBy(method=method):
            return () if method == "sort" else operation.key_fields
        case PartialRows(keys, results):
            counted = (result.of for result in results if result.fold == "count_distinct")
            return [name for key in (*keys, *counted) for name in names_in(key)]
        case UsesSql(expressions):
            return lineage.names_like(name for each in expressions for name in each.grouped)
        case DistinctKeys() if len(lineage.columns) == 1:
            return lineage.columns
        case MakesKeys():
            return operation.compares.names or ()
    return ()


def _check_codes(names: Iterable[str], lineage: Lineage) -> None:
    for source, kind in (origin for name in names for origin in lineage.column(name).copied):
        if kind.equal_spellings:
            spellings = " and ".join(kind.equal_spellings)
            message = (
                f"the field {kind.name!r} was inferred as float, so {spellings} "
                f"would be one key: give read types={{{kind.name!r}: str}} to keep them apart, or "
                f"types={{{kind.name!r}: float}} if they are equal"
            )
            raise JobError(remedies.keeping(declared_for(source).entries(), message))


def _check_split(origins: Origins, key_names: Collection[str]) -> None:
    # A function is unlikely to make its key from a field without values.
    used = (o for o in origins if o.type.kind != UNKNOWN.name or o.type.name in key_names)
    if converted := [origin for origin in used if origin.is_converted_implicitly]:
        source = converted[0].source
        kinds = {kind.name: BY_NAME[kind.kind] for other, kind in converted if other is source}
        entries = ", ".join(f"{name!r}: {kind.source}" for name, kind in kinds.items())
        raise JobError(
            "the key of split may depend on CSV fields whose types were inferred, so rows would "
            "move to other parts if new data changed a type: give read infer_types=False to split "
            f"by the strings, or declare types={{{declared_for(source).entries()}{entries}}}"
        )


def _with_folders(
    types: Mapping[Source, SourceTypes], lineage: Lineage, partition_by: Collection[str]
) -> Mapping[Source, SourceTypes]:
    """Make the sources check the spelling of the fields that name partition folders."""
    types = dict(types)
    origins = (origin for name in partition_by for origin in lineage.column(name).copied)
    for source, kind in (origin for origin in origins if origin.is_converted_implicitly):
        if source in types:
            in_folders = (*types[source].in_folders, kind.name)
            types[source] = msgspec.structs.replace(types[source], in_folders=in_folders)
        elif kind.notation or kind.kind not in (INT.name, DATE.name, BOOL.name, UNKNOWN.name):
            change = "`persist` has not kept its spelling"
            raise respelled_folder(kind.name, kind.kind, change, declared_for(source).entries())
    return types
