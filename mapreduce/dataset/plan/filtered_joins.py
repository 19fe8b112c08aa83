"""Decides which shuffled joins receive a key filter (`shuffles.key_filters`).

`as_options` estimates where a filter pays, once for each job. The compiler then adds the filter
only where `can_read_twice` proves that it is safe.

Actions and job files add a filter if all of the following hold; `to_job` never adds one.

- The join drops the larger side's unmatched rows, and `broadcast` is not set.
- Both sides come from tables. The larger side is read without a shuffle or a user function, and is
  estimated at more than 128 MiB. Parquet files are estimated at five times their size.
- The smaller side has passed a SQL `filter`, and its sources are estimated at 16 GiB or less. It is
  less than half as large as the other side, or is the result of a shuffle.
- Reading the smaller side again calls no user function and rejects no rows.
- The smaller side can't change unnoticed. It is an earlier step's result, or files that `read`
  names on a local disk, in the store or on S3. If a file changes between the two reads, the job
  reads the earlier version or fails.
- The job uses neither `skip_bad_records` nor `reuse_despite_changes`.

The filter drops rows only if each key field has integers on both sides, or strings on both sides.
It lets more unmatched rows pass as the smaller side grows, and saves little beyond five million
distinct keys.
"""

import functools
import math
from collections.abc import Mapping, Sequence
from pathlib import Path

from dynamo.store import Store
from mapreduce.api import Input, Result, Step
from mapreduce.data.locations import is_open_file, source_of
from mapreduce.dataset.base.operations import Operation
from mapreduce.dataset.plan import sizes, sources, table_path
from mapreduce.dataset.plan.nodes import Apply, Join, Node, Source, Union, in_order
from mapreduce.dataset.shuffles.joins import WithMatch
from mapreduce.dataset.verbs.sql_verbs import SqlFilter

OPTION = "_key_sides"
"""The private option of `to_job` that holds the `KeySides`. Without it, no join is filtered."""
MIN_LARGE_BYTES = 128 << 20
"""The estimated size of the smallest join side that is worth an extra step."""
MAX_SMALL_BYTES = 16 << 30
"""The largest sources from which keys are collected. More would probably fill the bitmap."""
_VERSIONED_URLS = ("file://", "dynamo://", "s3://")

KeySides = Sequence[int | None]
"""For each join in `joins_of` order, the index of the side whose keys filter the other side."""


def as_options(
    last: Node,
    small_sides: sizes.SmallSides,
    job_options: Mapping[str, object],
    store: Store | None,
    job_inputs: Sequence[str] = (),
) -> dict[str, KeySides]:
    """Choose the joins to filter from current file sizes, and return the options for `to_job`."""
    # With these options, the two reads of a side might skip other records or run other code.
    if job_options.get("skip_bad_records") or job_options.get("reuse_despite_changes"):
        return {}
    measure = functools.partial(sources.table_bytes, store=store, job_inputs=job_inputs)
    sides = _key_sides(last, small_sides, functools.cache(measure))
    return {OPTION: sides} if any(side is not None for side in sides) else {}


def _key_sides(last: Node, small_sides: sizes.SmallSides, measure: sizes.Measure) -> KeySides:
    broadcasts = dict(zip(sizes.joins_of(last), small_sides, strict=True))
    semi_joins = {
        node.parents[0]
        for node in in_order(last)
        if isinstance(node, Apply) and any(map(_completes_semi_join, node.operations))
    }

    def key_side(join: Join) -> int | None:
        if broadcasts[join] is not None or join.broadcast is not None or join.how == "outer":
            return None
        # A side may be filtered only if the join drops that side's unmatched items.
        for side in (1, 0) if join.how == "inner" or join in semi_joins else (0,):
            if _pays(join.parents[side], join.parents[1 - side], broadcasts, measure):
                return side
        return None

    return list(map(key_side, broadcasts))


def _completes_semi_join(operation: Operation) -> bool:
    return isinstance(operation, WithMatch) and operation.has_match


def _pays(
    small: Node, large: Node, broadcasts: Mapping[Join, int | None], measure: sizes.Measure
) -> bool:
    """Return whether `small` has passed a condition, and is much cheaper to read than `large`."""
    nodes = in_order(small)
    operations = (op for node in nodes if isinstance(node, Apply) for op in node.operations)
    if not any(isinstance(operation, SqlFilter) for operation in operations):
        return False  # a whole table usually contains every key that refers to it
    large_bytes = sum(map(measure, _mapped_sources(large, broadcasts)))
    return (
        MIN_LARGE_BYTES < large_bytes < math.inf
        and 2 * sum(map(measure, _mapped_sources(small, broadcasts))) < large_bytes
        and sum(measure(node) for node in nodes if isinstance(node, Source)) <= MAX_SMALL_BYTES
    )


def _mapped_sources(last: Node, broadcasts: Mapping[Join, int | None]) -> list[Source]:
    """Return the sources whose items reach `last` without a shuffle or a broadcast."""
    reached = {last}
    for node in filter(reached.__contains__, reversed(in_order(last))):
        if isinstance(node, Apply | Union):
            reached.update(node.parents)
        elif isinstance(node, Join) and (small := broadcasts[node]) is not None:
            reached.add(node.parents[1 - small])
    return [node for node in reached if isinstance(node, Source)]


def can_read_twice(origin: object, operations: Sequence[Operation]) -> bool:
    """Return whether a second step would compute the same items, and have no other effect."""
    is_versioned = isinstance(origin, Input) and _is_versioned(origin)
    return is_versioned and all(map(table_path.is_pure_kernel, operations))


def _is_versioned(job_input: Input) -> bool:
    """Return whether all steps of a run read one version of an input, or else fail.

    This looks only at the name, so that every task compiles the same steps. The job's own
    inputs don't qualify, because a later run may be given others.
    """
    origin = job_input.path
    if not isinstance(origin, str | Path | Result):
        return isinstance(origin, Step)
    path = origin.output if isinstance(origin, Result) else str(origin)
    is_plain = source_of("store", path) == "store" and not is_open_file(path)
    return is_plain or path.startswith(_VERSIONED_URLS)
