"""Decides which operations of a task run on Arrow tables rather than on rows.

Tables begin at a source or at `ToRows`, and end at the first operation that needs rows. They
are used only if an operation in between benefits. Tasks and `explain` share this rule.

A task also switches from tables to rows when it encounters:

- times with nanoseconds or years outside 1 to 9999, or any times with `times="pandas"`;
- a `float16` column, an extension type such as UUID, or a very deeply nested column;
- a table that differs from the previous table in its columns, or in a column's kind of value
  (floats after integers, for example);
- NaN or nested values in a key;
- a `count_distinct` group whose values take more than half of the reduce task's memory budget,
  `memory_bytes`;
- sums that may overflow 64 bits or a decimal's precision.
"""

import itertools
from collections.abc import Sequence

from mapreduce.dataset.base.operations import OnTables, Operation
from mapreduce.dataset.verbs.batches import MapTables, ToRows
from mapreduce.dataset.verbs.conditions import Where


def keeps_tables(operation: Operation) -> bool:
    return operation.on_tables is not OnTables.MAKES_ROWS


def is_pure_kernel(operation: Operation) -> bool:
    """Return whether an operation runs on tables, without user code, rejects or randomness."""
    if operation.rejects_records:
        return False
    if isinstance(operation, Where):  # a pyarrow expression may call `random` or a user's function
        return False
    varies = operation.may_change or operation.depends_on_split or operation.stops_early
    return keeps_tables(operation) and not varies


def gains_from_tables(operations: Sequence[Operation]) -> bool:
    """Return whether it pays to feed tables, rather than rows, into these operations."""
    rejects = any(operation.has_csv_types and operation.rejects_records for operation in operations)
    if rejects and any(operation.stops_early for operation in operations):
        return False  # a table would also reject rows beyond the limit
    on_tables = itertools.takewhile(keeps_tables, operations)
    return any(operation.on_tables is not OnTables.PASSES for operation in on_tables)


def begins_tables(operations: Sequence[Operation], at: int) -> bool:
    """Return whether `operations[at]` is a `ToRows` that should keep its rows in table form."""
    if not isinstance(operations[at], ToRows):
        return False
    following = operations[at + 1 :]
    # Operations before a limit may gather tables, and so call the function for needless batches.
    stop = next((place for place, later in enumerate(following) if later.stops_early), 0)
    is_lazy = stop > 0 and isinstance(operations[at - 1], MapTables)
    return gains_from_tables(following) and not is_lazy
