"""Lets a join's tasks load its small side straight from a persisted dataset.

Otherwise a separate step would copy the side, in every round of a loop.
"""

import functools
from collections.abc import Sequence
from typing import Any

from mapreduce.api import Context, Input
from mapreduce.columns.known_types import KnownTypes
from mapreduce.data.formats import Batch
from mapreduce.data.formats.wanted import ALL
from mapreduce.data.locations import is_url
from mapreduce.data.outputs.parts import PickledOutput, is_main
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.plan import column_flow, sources
from mapreduce.dataset.plan.nodes import Apply, Node, Source
from mapreduce.dataset.plan.row_joins import is_keyed
from mapreduce.dataset.shuffles.key_kinds import NoteKinds
from mapreduce.runners.result import RunResult
from mapreduce.values.frozen import frozen


@frozen
class PersistedSide:
    """The files of a persisted dataset, and the operations that prepare its pairs for a join."""

    output: PickledOutput
    operations: tuple[Operation, ...]

    def __call__(self, context: Context, budget_bytes: float) -> Any:
        """Return the side as a broadcast table, which a process loads once for all its tasks."""
        engine = context._engine
        assert engine.find_broadcast is not None
        prepare = functools.partial(self._prepared, context)
        table: Any = engine.find_broadcast(self, budget_bytes, self.output, prepare)
        # Every task reports the kinds of the keys, because the task that loaded them may fail.
        subject = next(op.subject for op in self.operations if isinstance(op, NoteKinds))
        table.key_kinds = table.key_kinds or engine.sightings.get(subject)
        if table.key_kinds:
            table.key_kinds.add_to(engine.sightings, subject)
        return table

    def _prepared(self, context: Context, batch: Batch) -> Batch:
        items, types = iter(batch.pairs), KnownTypes()
        types.add(batch.column_types)
        for operation in self.operations:
            around = column_flow.types_around(operation, types, ALL, context, checks_times=False)
            items, types = operation.run(items, around, context), around.after
        return Batch(list(items)).with_types(types.value)


def of_node(side: Node, origin: object, operations: Sequence[Operation]) -> PersistedSide | None:
    """Return the side if it is a persisted dataset of Python objects, and None otherwise.

    The side's stream applies `operations` to `origin`, which is a step if others read it too.
    """
    only_adds_keys = isinstance(side, Apply) and len(side.operations) == 1 and is_keyed(side)
    match side.parents[0] if only_adds_keys else side:
        case Source(origins=[RunResult() as result], runs_with=dict() as how) if how:
            digests = {n: digest for n, digest in result._decoder.digests.items() if is_main(n)}
            folder = result._absolute_output or result.output
        case _:
            return None
    if not digests or how["runner"] == "spark" or is_url(folder):
        return None
    if not (isinstance(origin, Input) and origin.path is result):
        return None
    if sources.has_tables(origin, lambda: None):
        return None
    location = folder if how["runner"] == "cluster" else f"file://{folder}"
    return PersistedSide(PickledOutput(location, tuple(digests.items())), tuple(operations))
