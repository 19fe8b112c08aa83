"""Gates: the places in a chain where `skip_bad_records` can skip single items.

The engine skips records and keys. But one key of `repartition` contains all items of a task, and
one record of `from_arrow` is a whole table. So a gate follows each operation that makes the user's
items of such internal records. Only the attempts that search for bad records have gates.
"""

from collections.abc import Callable, Sequence
from typing import Any

from mapreduce.dataset.base.batch_formats import row_tables
from mapreduce.dataset.base.operations import Items, Operation
from mapreduce.dataset.base.records import Unpack
from mapreduce.dataset.shuffles.joins import LookupJoin, MergeJoin
from mapreduce.dataset.shuffles.positions import EachFile, WithIndex
from mapreduce.dataset.verbs.batches import FromArrow
from mapreduce.dataset.verbs.groups import AllValues
from mapreduce.dataset.verbs.summaries import First, Top

Gate = Callable[[Any], bool]
"""A filter that is called with each item in turn, and returns False for items to skip."""

_UNPACK_MANY = AllValues, MergeJoin, LookupJoin, FromArrow
_UNPACK_ONE = Unpack, WithIndex
"""Operations that read temporary files. Their records mean nothing to users, but items do."""


def with_gate(
    operations: Sequence[Operation], at: int, items: Items, gate_at: Callable[[int], Gate]
) -> Items:
    """Pass the input of the operation `at` through its gate, if it needs one."""
    if isinstance(operations[at], EachFile):
        gate = gate_at(at)
        return ((key, filter(gate, values)) for key, values in items)
    if at == 0 or not _needs_gate(operations, at):
        return items
    gate = gate_at(at)
    if isinstance(operations[at - 1], FromArrow):
        return (row_tables().filter_rows(table, gate) for table in items)
    return filter(gate, items)


def _needs_gate(operations: Sequence[Operation], at: int) -> bool:
    previous = operations[at - 1]
    if operations[at].completes_join or previous.reads_files:
        return False
    if isinstance(previous, First | Top):
        # An item that is skipped after the final selection must not be replaced by the next one.
        return isinstance(operations[0], AllValues)
    return previous.completes_join or isinstance(previous, (*_UNPACK_MANY, *_UNPACK_ONE))
