"""`take`: runs jobs on a growing prefix of a dataset until they yield enough items.

The jobs have the steps of `collect`, with limits. A task that hits a limit ends its output
with a *gap*, a record that marks the truncation, and later tasks pass the gap on. So the items
before the result's first gap match those of `collect`, and the gap names the limit to raise.
"""

import itertools
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from mapreduce.api import Context, Input, Pair, Step, inputs_in
from mapreduce.columns.exact_columns import Columns
from mapreduce.dataset.base import records
from mapreduce.dataset.base.operations import (
    Items,
    KeepsRows,
    Operation,
)
from mapreduce.dataset.csv_types.planning import inference
from mapreduce.dataset.plan import column_search, sources
from mapreduce.dataset.plan.chains import Chain
from mapreduce.dataset.plan.nodes import Node, Source
from mapreduce.dataset.running import actions
from mapreduce.errors import JobError, NotUploaded
from mapreduce.runners.local import pipes
from mapreduce.runners.result import RunResult, as_one_action, explain_reruns, report
from mapreduce.values.frozen import frozen

FIRST_BYTES = 4 << 20
MORE = 8
"""The factor by which `take` raises a limit when a job has returned too few items."""
GAP = b"\0mapreduce gap"
"""The key of a record that marks truncated output. Its value names the limit that was hit."""
_OF_READING = "name", "input_format", "env", "requirements", "labels", "priority"
"""The options of an action that a job may need in order to read the same input."""


class Limits(NamedTuple):
    splits: int
    """The maximum number of map tasks per step."""
    first_bytes: int
    """How many bytes of a step's local inputs are uploaded to a cluster."""
    surplus: int
    """The factor by which earlier steps overproduce items, in case later steps drop some."""


@as_one_action()
@pipes.sharing_copies()
def taken(last: Node, count: int, options: actions.Options) -> tuple[list[Any], RunResult]:
    """Return the first `count` items, and the result of the run that produced them."""
    actions.check_has_inputs(last)
    check_columns(last, options, is_taken=True)
    items, result = _first_items(last, count, options)
    explain_reruns(result, actions.run_options(last, options).get("progress"))
    report(result)
    return items, result


def check_columns(last: Node, options: actions.Options, *, is_taken: bool = False) -> None:
    """Check the names in `columns=` and SQL for inputs that `limit` or `take` reads only in part.

    The action's own job can't tell a misspelled name from one that only later files have. So this
    function reads on until it has seen each name, and fails as a job on the whole input would.
    """
    how = {**actions.run_options(last, options), "progress": False}
    how |= {name: options[name] for name in _OF_READING if name in options}

    def sql_complaint(max_files: int | None) -> str:
        def schemas_of(source: Source) -> Iterator[Columns]:
            input_format = how.get("input_format", "auto")
            return sources.file_schemas(source, input_format, actions.store_of(how), max_files)

        with actions.url_variables_of(options):
            return column_search.sql_complaint(last, schemas_of, is_taken=is_taken)

    # Usually the first file has the fields, so the other files need not be opened.
    if not inference.reads_pipes(last) and sql_complaint(1) and (complaint := sql_complaint(None)):
        raise JobError(complaint)
    for names, readers in column_search.partly_read(last, is_taken=is_taken).items():
        unseen = names
        while unseen:
            first, _ = _first_items(column_search.pipeline(readers, unseen), 1, how)
            unseen = tuple(name for name in unseen if name not in first[0]) if first else ()


def _first_items(last: Node, count: int, options: actions.Options) -> tuple[list[Any], RunResult]:
    how = actions.run_options(last, options)
    options = actions.with_inferred_types(last, options, how)  # once for all jobs
    limits = Limits(splits=1, first_bytes=FIRST_BYTES, surplus=1)
    while True:
        result = _run(last, count, limits, options)
        pairs = records.packed(itertools.islice(result, count))
        try:
            return list(records.unpacked(_up_to_gap(pairs))), result
        except _Gap as gap:
            limits = limits._replace(**{gap.limit: getattr(limits, gap.limit) * MORE})


def _run(last: Node, count: int, limits: Limits, options: actions.Options) -> RunResult:
    job, how = actions.prepared(
        last, options, "", "pickle", lambda steps: _limited(steps, count, limits)
    )
    if how.get("runner") != "cluster":
        return job.run(**how)
    from mapreduce.runners.cluster.client import cluster_of  # lazy: imports gevent and zerorpc

    cluster = cluster_of(how.get("cluster"))
    return cluster.run(job, progress=how.get("progress"), first_bytes=limits.first_bytes)


# Adding limits to the steps ----------------------------------------------------------------------


def _limited(steps: Sequence[Step], count: int, limits: Limits) -> list[Step]:
    """Return the steps to run, with limits on those whose output is needed only in part."""
    needed = _needed_items(steps, count, limits.splits)
    limited: dict[int, Step] = {}
    steps = [step for step in steps if id(step) in needed]
    for step in steps:
        if (items := needed[id(step)]) < math.inf:
            surplus = 1 if step is steps[-1] else limits.surplus
            limited[id(step)] = _with_limits(step, int(items) * surplus, limits.splits, limited)
    return [limited.get(id(step), step) for step in steps]


def _needed_items(steps: Sequence[Step], count: int, splits: int) -> Mapping[int, float]:
    """Map the `id` of each step that must run to the number of items needed from it.

    This assumes that no later step drops items. A step that feeds a shuffle or a broadcast
    must produce everything, so its number is infinity.
    """
    needed: dict[int, float] = {id(steps[-1]): count}
    for step in (step for step in reversed(steps) if id(step) in needed):
        for side in step.broadcast:
            needed[id(side)] = math.inf
        wanted = needed[id(step)] if step.reducer is None else math.inf
        for source in inputs_in(step.inputs) if wanted == math.inf else _first_inputs(step, splits):
            if isinstance(source.path, Step):
                operations = _chain(source.mapper or step.mapper).operations
                ahead = sum(op.reads_ahead for op in operations)
                needed[id(source.path)] = max(needed.get(id(source.path), 0), wanted + ahead)
    return needed


def _first_inputs(step: Step, splits: int) -> list[Input]:
    """Return a step's inputs, postponing the steps that feed it after the first `splits` inputs.

    A truncation marker replaces each, so later parts of a union don't run until needed.
    """
    gap = Input(sources.range_input(1, None), mapper=Chain("map_all", [_Postponed()]))
    return [
        gap if place >= splits and isinstance(source.path, Step) else source
        for place, source in enumerate(inputs_in(step.inputs))
    ]


def _with_limits(step: Step, items: int, splits: int, earlier: Mapping[int, Step]) -> Step:
    """Return a copy of a step whose tasks stop after `items` results.

    `earlier` maps the `id` of each earlier step that was limited to its limited copy.
    """
    if step.reducer is not None:
        reducer = _chain(step.reducer)
        return replace(step, reducer=reducer.between([], [_Limit(items)]))

    limited: dict[Chain, Chain] = {}  # inputs that share a mapper must still share it

    def mapper_for(source: Input) -> Chain:
        chain = _chain(source.mapper or step.mapper)
        first = [_StopAtGap()] if id(source.path) in earlier else []
        return limited.setdefault(chain, chain.between(first, [_Limit(items, splits)]))

    inputs = [
        replace(source, path=earlier.get(id(source.path), source.path), mapper=mapper_for(source))
        for source in _first_inputs(step, splits)
    ]
    return replace(step, inputs=inputs, max_splits=splits)


def _chain(code: object) -> Chain:
    assert isinstance(code, Chain)  # a dataset has no other mappers and reducers
    return code


# Operations that enforce the limits in tasks -----------------------------------------------------


class _Gap(Exception):
    """Raised on reaching the point where a limit of `take` truncated the input.

    If the input simply ended there, an operation would emit a final, smaller batch.
    """

    def __init__(self, limit: str) -> None:
        self.limit = limit


def _up_to_gap(pairs: Iterator[Pair]) -> Iterator[Pair]:
    for pair in pairs:
        if type(pair[0]) is bytes and pair[0] == GAP:
            raise _Gap(pair[1])
        yield pair


class _Postponed(Operation):
    def apply(self, items: Items, context: Context) -> Items:
        return _up_to_gap(iter([(GAP, "splits")]))


class _StopAtGap(KeepsRows):
    def apply(self, items: Items, context: Context) -> Items:
        return _up_to_gap(items)


@frozen
class _Limit(KeepsRows):
    """Yields up to `count` records, then a `GAP` marker if any data may have been cut off."""

    count: int
    splits: int = 0
    """The step's `max_splits`. Unread input may follow the last of this many map tasks."""
    stops_early = True

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        left = self.count
        try:
            for record in itertools.islice(items, self.count):
                left -= 1
                yield record
        except _Gap as gap:
            yield GAP, gap.limit
        except NotUploaded:
            yield GAP, "first_bytes"
        else:
            if not left:
                yield GAP, "surplus"
            elif context.task.startswith(f"map-{self.splits - 1:05}."):
                yield GAP, "splits"
