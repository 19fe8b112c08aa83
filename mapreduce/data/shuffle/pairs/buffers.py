"""The buffer of a map task for its output.

    CountingBuffer  while all values are the same object, such as the 1 of a word count: the number
                    of pairs for each key
    FoldingBuffer   with a `Fold`: one value for each key
    ListBuffer      otherwise: a list of values for each key

If almost all keys are distinct, the pairs are not buffered: see `pair_writer`.

Jobs spend most of their time in the loops of these classes. A loop takes pairs from the mapper in
batches of up to 4,096, and measures one pair of each batch: that is enough to distinguish texts
from images. If an error is raised by the loop itself, and not by user code that it calls, the cause
is invalid output of the mapper; `_wrong` finds it in the local variables of the loop.
"""

import itertools
import operator
import sys
from abc import ABC, abstractmethod
from collections import _count_elements  # type: ignore[attr-defined]
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from mapreduce.api import Pair
from mapreduce.canonical import CANONICAL, canonical
from mapreduce.data.shuffle.blocks import Values, flattened
from mapreduce.data.shuffle.columns import Repeated
from mapreduce.data.shuffle.combining import Combine, CombineAll, Combiner, Fold, combined, failed
from mapreduce.data.shuffle.pairs.originals import Originals
from mapreduce.data.shuffle.partial_aggregation import PartialAggregation
from mapreduce.data.shuffle.sizes import LIST_BYTES, POINTER_BYTES, Mean, deep_size
from mapreduce.errors import BadPair, NotAPair, is_pair
from mapreduce.snapshots import IMMUTABLE, are_plain, snapshot

BATCH_PAIRS = 4096
"""The largest batch. The size of one pair in each batch is measured."""
_NOTHING: Any = object()
"""Stands for the value of a key that is not in the buffer."""
_NUMBER_BYTES = 32
_CHECKED_FROM = 2048
"""At this number of keys a `ListBuffer` checks whether almost all keys are distinct."""
_HERE = Path(__file__).parent

Rest = Iterator[Pair] | None
"""The pairs that a buffer has not taken; None after the last pair."""


class PairBuffer(ABC):
    """A buffer for pairs. `groups` has what it stores for each canonical key."""

    def __init__(self, groups: dict[Any, Any], originals: Originals) -> None:
        self.groups = groups
        self._originals = originals
        self.combine_input_records = 0
        self.combine_output_records = 0
        self._keys = Mean()

    @property
    @abstractmethod
    def records(self) -> int:
        """The number of pairs that were taken."""

    @property
    @abstractmethod
    def held_bytes(self) -> int:
        """The estimated memory use of the pairs."""

    @property
    def keys(self) -> Collection[Any]:
        """The first key of each group, as it was emitted."""
        return self._originals.of(self.groups)

    def _stored(self, keys: Iterable[Any]) -> Iterator[Any]:
        """What `groups` has for some of the `keys`."""
        return map(self.groups.__getitem__, self._originals.canonical(keys))

    def _groups_bytes(self, stored_bytes: int) -> int:
        """The memory use of `groups`, if it stores an object of this size for each key."""
        entries = len(self.groups) * (self._keys.size + stored_bytes)
        return sys.getsizeof(self.groups) + entries + self._originals.held_bytes(self._keys.size)

    def gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Rest:
        """Take pairs until they end, the buffer exceeds `limit_bytes`, or a pair does not fit this
        kind of buffer.

        Raises `BadPair` for an object that is not a pair, or whose key is not hashable.
        """
        try:
            return self._gather(pairs, limit_bytes)
        except (TypeError, ValueError) as error:
            if wrong := _wrong(error):
                raise wrong from None
            raise

    @abstractmethod
    def _gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Rest: ...

    @abstractmethod
    def values_of(self, keys: Sequence[Any]) -> Values:
        """The values of some keys, after the combiner."""

    def shrink(self) -> None:  # noqa: B027 - most buffers can't shrink
        """Free memory without writing a run, if possible."""


class CountingBuffer(PairBuffer):
    """Counts the pairs of each key while all pairs have the same value. For a `CombineAll` it only
    groups the pairs: the collector calls that."""

    def __init__(self, combine: Combiner | PartialAggregation | None) -> None:
        super().__init__({}, Originals())
        self.value: Any = None
        self._must_group = isinstance(combine, CombineAll)
        self._combine = None if isinstance(combine, CombineAll) else combine

    @property
    def records(self) -> int:
        return sum(self.groups.values())

    @property
    def held_bytes(self) -> int:
        return self._groups_bytes(_NUMBER_BYTES)

    def gather_same(self, keys: Sequence[Any], value: Any) -> bool:
        """Take canonical keys that all have `value`. Returns False and takes none if the buffer has
        another value."""
        if not self.groups:
            self.value = value
        elif self.value != value:
            return False
        _count_elements(self.groups, keys)  # Counter.update calls this; it accepts any dict
        self._keys.add(keys[-1])
        return True

    def _gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Rest:
        counts, value = self.groups, self.value
        get, register = counts.get, self._originals.register
        batch = 1
        for pair in pairs:
            check_pair(pair)
            key, one = pair
            if not counts and snapshot(one) is one:
                self.value = value = one
            if one is not value or snapshot(key) is not key:
                return itertools.chain((pair,), pairs)
            key = register(key, counts)
            counts[key] = get(key, 0) + 1
            for key, one in itertools.islice(pairs, batch):
                if one is not value:
                    return itertools.chain(((key, one),), pairs)
                if (count := get(key)) is not None:
                    counts[key] = count + 1
                elif type(key) in CANONICAL:
                    counts[key] = 1
                else:
                    key = register(key, counts)
                    counts[key] = get(key, 0) + 1
            size = self._keys.add(key)
            if self.held_bytes > limit_bytes:
                return pairs
            batch = next_batch(batch, size, limit_bytes)
        return None

    def values_of(self, keys: Sequence[Any]) -> Values:
        value, combine = self.value, self._combine
        numbers = list(self._stored(keys))
        if combine is None:
            return numbers, Repeated(value, sum(numbers))
        if isinstance(combine, PartialAggregation):
            return combine.repeated(value, numbers)
        self.combine_input_records += sum(numbers)
        results = self._combined(combine, keys, numbers)
        self.combine_output_records += len(results[1])
        return results

    def _combined(self, combine: Combine | Fold, keys: Sequence[Any], numbers: list[int]) -> Values:
        value, same = self.value, itertools.repeat
        if isinstance(combine, Fold):
            return None, combine.times_each(value, keys, numbers)
        return flattened(combined(combine, k, same(value, n)) for k, n in zip(keys, numbers))

    def with_other_values(self) -> "FoldingBuffer | ListBuffer":
        """A buffer with the same pairs that also accepts other values."""
        combine, counts = self._combine, self.groups
        if isinstance(combine, Fold):
            values = combine.times_each(self.value, self.keys, list(counts.values()))
            return FoldingBuffer(combine, dict(zip(counts, values)), self._originals, self.records)
        lists = {key: [self.value] * n for key, n in counts.items()}
        return ListBuffer(combine, lists, self._originals, self._must_group)


class FoldingBuffer(PairBuffer):
    """Stores one value for each key, and folds each new value into it. `values` are the initial
    results, from `records` pairs."""

    records = 0

    def __init__(
        self, fold: Fold, values: dict[Any, Any], originals: Originals, records: int
    ) -> None:
        super().__init__(values, originals)
        self.records = records
        self._fold = fold
        self._sizes = Mean()
        for key in itertools.islice(values, 1):
            self._measure(key)

    @property
    def held_bytes(self) -> int:
        return self._groups_bytes(self._sizes.size)

    def _measure(self, key: Any) -> int:
        return self._keys.add(key) + self._sizes.add(self.groups[canonical(key)])

    def _gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Rest:
        batch = 1
        for pair in pairs:
            check_pair(pair)
            key, value = pair  # values that are added up mostly have the same type
            is_plain = type(value) in self._fold.added_types and snapshot(key) is key
            take = self._add if is_plain else self._apply
            take((pair,))
            # The unused ticks show how many pairs there were. To count each pair would be slower.
            ticks = itertools.repeat(True, batch)
            take(itertools.compress(itertools.islice(pairs, batch), ticks))
            self.records += 1 + batch - operator.length_hint(ticks)
            size = self._measure(pair[0])
            if self.held_bytes > limit_bytes:
                return pairs
            batch = next_batch(batch, size, limit_bytes)
        return None

    def _add(self, pairs: Iterable[Pair]) -> None:
        """The same as `_apply`, for sums. The operator + is faster than a call."""
        values, get, added = self.groups, self.groups.get, self._fold.added_types
        for key, value in pairs:
            held = get(key, _NOTHING)
            if type(held) in added and type(value) in added:
                try:
                    values[key] = held + value
                except Exception as error:
                    error = failed(operator.add, error, key)
                    raise error
            elif held is _NOTHING and type(value) in added and canonical(key) is key:
                values[key] = value
            else:
                self._apply(((key, value),))

    def _apply(self, pairs: Iterable[Pair]) -> None:
        values, get, function = self.groups, self.groups.get, self._fold.function
        for key, value in pairs:
            if type(value) not in IMMUTABLE:
                value = snapshot(value)
            held = get(key, _NOTHING)
            if held is _NOTHING and type(key) not in CANONICAL:
                key = self._originals.register(snapshot(key), values)
                held = get(key, _NOTHING)
            if held is _NOTHING:
                values[key] = value
                continue
            try:
                folded = function(held, value)
            except Exception as error:
                error = failed(function, error, key)
                raise error
            # `held` is our own copy, but the function may keep a reference to a new object.
            is_safe = folded is held or type(folded) in IMMUTABLE
            values[key] = folded if is_safe else snapshot(folded)

    def values_of(self, keys: Sequence[Any]) -> Values:
        self.combine_input_records += self.records
        self.records = 0
        self.combine_output_records += len(keys)
        return None, list(self._stored(keys))


class ListBuffer(PairBuffer):
    """Stores all values of each key, in order of emission. It returns early from `gather` if almost
    all keys are distinct, unless it `must_group` them."""

    def __init__(
        self,
        combine: Combine | PartialAggregation | None,
        lists: dict[Any, list[Any]],
        originals: Originals,
        must_group: bool,
    ) -> None:
        super().__init__(_Lists(lists, originals), originals)
        self._combine = combine
        self._must_group = must_group or not isinstance(combine, PartialAggregation | None)
        self._folded = 0
        """The number of values in the buffer that are results of the combiner, and below, the
        number of values from which they were combined."""
        self._folded_from = 0
        self._values_bytes = 0
        self._last: Any = None
        for key, values in itertools.islice(self.groups.items(), 1):
            self._measure(key, values[0], sum(map(len, self.groups.values())))

    @property
    def records(self) -> int:
        return self._held() - self._folded + self._folded_from

    @property
    def held_bytes(self) -> int:
        return self._groups_bytes(LIST_BYTES) + self._values_bytes

    def _held(self) -> int:
        return sum(map(len, self.groups.values()))

    def _measure(self, key: Any, value: Any, count: int) -> int:
        """Estimate the size of `count` pairs from one. The last value again takes no memory."""
        size = 0 if value is self._last else deep_size(value)
        self._values_bytes += count * (size + POINTER_BYTES)
        self._last = value
        return self._keys.add(key) + size

    def _gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Rest:
        lists = self.groups
        last: Any = None  # immutable; a mapper often emits one object with many keys
        batch = 1
        for pair in pairs:
            check_pair(pair)
            key, value = pair
            value = snapshot(value)
            lists[key].append(value)
            size = self._measure(key, value, batch + 1)
            for key, value in itertools.islice(pairs, batch):
                if value is not last:
                    if (kind := type(value)) in IMMUTABLE or (
                        kind is tuple and are_plain(map(type, value))
                    ):
                        last = value
                    else:
                        value = snapshot(value)
                lists[key].append(value)
            if self.held_bytes > limit_bytes or self.is_distinct:
                return pairs
            batch = next_batch(batch, size, limit_bytes)
        return None

    @property
    def is_distinct(self) -> bool:
        """True if almost all keys are distinct, so that grouping the pairs saves nothing."""
        keys = len(self.groups)
        is_check_due = _CHECKED_FROM <= keys < 2 * _CHECKED_FROM
        return is_check_due and not self._must_group and self._held() < keys + keys // 16

    def pairs(self) -> Iterator[Pair]:
        """All pairs in the buffer. Those with equal keys are in order of emission."""
        return (
            (key, value) for key, held in zip(self.keys, self.groups.values()) for value in held
        )

    def values_of(self, keys: Sequence[Any]) -> Values:
        lists = self._stored(keys)
        return flattened(lists if self._combine is None else map(self._combined, keys, lists))

    def shrink(self) -> None:
        if self._combine is None:
            return
        before = self._held()
        for key, (stand_in, values) in zip(self.keys, self.groups.items()):
            self.groups[stand_in] = self._combined(key, values)
        after = self._held()
        self._folded_from += before - self._folded
        self._folded = after
        self._values_bytes = self._values_bytes * after // max(before, 1)

    def _combined(self, key: Any, values: list[Any]) -> Any:
        if isinstance(self._combine, PartialAggregation):
            return self._combine.folded(values)
        if len(values) < 2:
            return values
        assert self._combine is not None
        kept = combined(self._combine, key, values)
        self.combine_input_records += len(values)
        self.combine_output_records += len(kept)
        return kept


class _Lists(dict[Any, list[Any]]):
    """Creates the list of a key at its first use, and stores a snapshot of the key."""

    def __init__(self, lists: dict[Any, list[Any]], originals: Originals) -> None:
        super().__init__(lists)
        self._originals = originals

    def __missing__(self, key: Any) -> list[Any]:
        if type(key) not in CANONICAL:
            key = self._originals.register(snapshot(key), self)
        return self.setdefault(key, [])


# Common functions --------------------------------------------------------------------------------


def next_batch(batch: int, pair_bytes: int, limit_bytes: int) -> int:
    """The size of the next batch. Large pairs are taken in smaller batches."""
    return max(1, min(2 * batch, BATCH_PAIRS, limit_bytes // (8 * (pair_bytes + 1))))


def check_pair(pair: Any) -> None:
    """Raise `NotAPair` if necessary. Unpacking alone would accept a text of two characters."""
    if not is_pair(pair):
        raise NotAPair(pair)


def unhashable(key: Any) -> BadPair | None:
    """The error for a key that is not hashable; None for other keys."""
    try:
        hash(key)
    except TypeError as error:
        wrong = BadPair(
            f"{repr(key)[:60]} can't be a key: {error}; a key must be hashable, such as a text, a "
            "number, or a tuple of these"
        )
        wrong.is_about = lambda pair: unhashable(pair[0]) is not None
        return wrong
    return None


def _wrong(error: Exception) -> BadPair | None:
    """The error for the mapper output that made a loop fail. None if user code raised `error`.

    It reads the loops' local variables `key`, `value`, `held` and `function`.
    """
    innermost = error.__traceback__
    while innermost is not None and innermost.tb_next is not None:
        innermost = innermost.tb_next
    if innermost is None or Path(innermost.tb_frame.f_code.co_filename).parent != _HERE:
        return None
    if "to unpack" in str(error) or "cannot unpack" in str(error):
        return NotAPair.unseen(error)
    variables = innermost.tb_frame.f_locals
    if "key" not in variables:
        return None
    key, value, held = variables["key"], variables.get("value"), variables.get("held", _NOTHING)
    if wrong := unhashable(key):
        return wrong
    return None if held is _NOTHING else _can_not_fold(variables, key, held, value, error)


def _can_not_fold(
    variables: Mapping[str, Any], key: Any, held: Any, value: Any, error: Exception
) -> BadPair | None:
    fold = variables.get("function", operator.add)
    try:
        fold(held, value)
    except (TypeError, ValueError):
        name = getattr(fold, "__name__", repr(fold))
        return BadPair(
            f"the combiner {name} can't fold the values {repr(held)[:60]} and "
            f"{repr(value)[:60]} of the key {repr(key)[:60]}: {error}"
        )
    return None  # the error is from the iterator of user code, after this pair
