"""The reduce side: groups the pairs of a partition by key.

The pieces are fetched in order of map task and run, and their pairs are collected by key. When they
exceed the memory limit, they are spilled to the local disk as a sorted run. At the end the runs are
merged. A merge needs memory for one block of each run, and streams the values of a key, so their
number has no limit.
"""

import contextlib
import itertools
import operator
from collections import Counter
from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, TypeVar

import mapreduce.engine.shuffle.pairs.core as core
from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import Columns, separate_columns_of
from mapreduce.engine.shuffle.contract import GroupingOptions
from mapreduce.engine.shuffle.dropped_values import guarded
from mapreduce.engine.shuffle.ordering import call_for, group_rank
from mapreduce.engine.shuffle.pairs.object_groups import ObjectGroups
from mapreduce.engine.shuffle.pairs.sorted_values import SortedValues
from mapreduce.engine.shuffle.pieces import Group
from mapreduce.engine.shuffle.spill_files import Runs

if TYPE_CHECKING:
    from mapreduce.engine.shuffle.pairs.byte_groups import ByteGroups

_VALUES = operator.itemgetter(1)
SomeRuns = TypeVar("SomeRuns", bound=Runs)


class SortedGroups(Iterator[Group]):
    """An iterator that groups the pairs of unpacked blocks by key, in sorted order.

    All blocks are read before the first group is returned.
    """

    def __init__(self, contents: Iterable[Any], options: GroupingOptions) -> None:
        self._contents = contents
        self._options = options
        self._groups = self._gathered()

    def __iter__(self) -> Iterator[Group]:
        return self._groups

    def __next__(self) -> Group:
        return next(self._groups)

    def pairs(self, counters: Counter[str]) -> Iterator[Iterable[Pair]]:
        """Yield all pairs in sorted batches for an identity reducer, and count the groups."""
        ordering = self._options.ordering
        if ordering.group_key is None and not ordering.sort_values:
            with contextlib.ExitStack() as stack:
                held = self._read(stack, keeps_pairs=True)
                yield from map(self._options.progress.unread_pairs, held.pairs(counters))
            return
        for key, values in self._groups:
            counters["reduce_input_groups"] += 1
            yield zip(itertools.repeat(key), values)

    def _gathered(self) -> Iterator[Group]:
        group_key = self._options.ordering.group_key
        with contextlib.ExitStack() as stack:
            held = self._read(stack, keeps_pairs=False)
            groups = self._key_groups(
                held, stack.enter_context(_checked(SortedValues(self._options)))
            )
            yield from (
                groups if group_key is None or held.joins_groups else _by_group(groups, group_key)
            )

    def _read(
        self, stack: contextlib.ExitStack, *, keeps_pairs: bool
    ) -> "ByteGroups | ObjectGroups":
        """Read all blocks into a grouper. Closing `stack` deletes the grouper's spill files."""
        contents = iter(self._contents)
        refused: Iterable[Columns] | None = ()
        if core.IS_COMPILED:
            from mapreduce.engine.shuffle.pairs.byte_groups import ByteGroups  # it needs the core

            on_bytes = stack.enter_context(_checked(ByteGroups(self._options)))
            refused = next(filter(None, map(on_bytes.add, contents)), None)
            if refused is None:
                return on_bytes
        on_objects = stack.enter_context(
            _checked(ObjectGroups(self._options, keeps_pairs=keeps_pairs))
        )
        for columns in itertools.chain(refused or (), map(separate_columns_of, contents)):
            on_objects.add(columns)
        return on_objects

    def _key_groups(
        self, held: "ByteGroups | ObjectGroups", sorter: SortedValues
    ) -> Iterator[Group]:
        """Yield each key with its values, sorted if requested, and update the task's progress."""
        ordering = self._options.ordering
        progress = self._options.progress
        sorts = bool(ordering.sort_values)
        arrange = ordering.arrange if isinstance(held, ObjectGroups) else held.arrange
        for key, values in held.groups():
            if isinstance(values, list):
                if sorts:
                    values = arrange(values)
                # This inlines `progress.unread_part`, to avoid a call for each key.
                progress.reduced += (size := len(values))
                if size > progress.largest_size:
                    progress.largest_key = key
                    progress.largest_size = size
                progress.values = unread = iter(values)
            else:
                parts = sorter.sorted(values) if sorts else values
                counted = map(progress.unread_part, itertools.repeat(key), parts)
                unread = itertools.chain.from_iterable(counted)
            del values  # so the list is freed as soon as its iterator is exhausted
            yield key, unread


@contextlib.contextmanager
def _checked(runs: SomeRuns) -> Iterator[SomeRuns]:
    """Delete the spill files on exit, and re-raise any error of `runs` that user code caught."""
    with contextlib.closing(runs):
        yield runs
        if runs.failure is not None:
            raise runs.failure


def _by_group(groups: Iterator[Group], group_key: Callable[[Any], Any]) -> Iterator[Group]:
    """Merge the groups of all keys that have the same `group_key`."""
    named = ((call_for(group_key, key), values) for key, values in groups)
    for _, same in guarded(itertools.groupby(named, lambda entry: group_rank(entry[0]))):
        yield _joined(same)


def _joined(same: Iterator[Group]) -> Group:
    """Concatenate several groups into one, under the key of the first."""
    key, values = next(same)
    return key, itertools.chain(values, itertools.chain.from_iterable(map(_VALUES, same)))
