"""The map side on objects: a `PairBuffer` in plain Python, for any keys.

    ListBuffer     a list of values for each key
    FoldingBuffer  with a `Fold`: one value for each key

A buffer takes pairs in batches of up to 4,096, and measures one pair of each batch: that is enough
to distinguish texts from images. It stores snapshots, as the mapper may change its objects.
"""

import itertools
import operator
import sys
from abc import ABC, abstractmethod
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from mapreduce.api import Pair
from mapreduce.canonical import CANONICAL, canonical
from mapreduce.data.ordering import Ordering
from mapreduce.data.pieces import Group
from mapreduce.data.shuffle.blocks import Block, Values, encoded, flattened
from mapreduce.data.shuffle.combining import Fold, fold_failed
from mapreduce.data.shuffle.pairs.buffer import CombineKey, Rest
from mapreduce.data.shuffle.pairs.originals import Originals
from mapreduce.data.shuffle.partitioning import Partitioning
from mapreduce.data.shuffle.sizes import LIST_BYTES, POINTER_BYTES, Mean, deep_size
from mapreduce.errors import BadPair, NotAPair, is_pair
from mapreduce.snapshots import IMMUTABLE, are_plain, snapshot

_BATCH_PAIRS = 4096
_CACHED_KEYS = 2048
"""The objects of so many pairs for each partition fit into the processor's cache."""
_NOTHING: Any = object()


class ObjectBuffer(ABC):
    """`_groups` has what the buffer stores for each canonical key."""

    is_uniform = False
    stops_if_distinct = False

    def __init__(self, ordering: Ordering, partitioning: Partitioning) -> None:
        self.records = 0
        self._ordering = ordering
        self._partitioning = partitioning
        self._groups: dict[Any, Any] = {}
        self._originals = Originals()
        self._keys = Mean()

    def __len__(self) -> int:
        return len(self._groups)

    @property
    def held_bytes(self) -> int:
        keys_bytes = len(self) * self._keys.size + self._originals.held_bytes(self._keys.size)
        return sys.getsizeof(self._groups) + keys_bytes + self._values_bytes()

    @property
    def is_distinct(self) -> bool:
        keys, enough = len(self), _CACHED_KEYS * self._partitioning.partitions
        return self.stops_if_distinct and keys > enough and self.records < keys + keys // 16

    def gather(self, pairs: Iterator[Pair], limit_bytes: int) -> Rest:
        batch = 1
        for pair in pairs:
            if not is_pair(pair):  # unpacking alone would accept a text of two characters
                raise NotAPair(pair)
            self._take((pair,))
            pair_bytes = self._keys.add(pair[0]) + self._measure(pair, 1 + batch)
            # The unused ticks show how many pairs there were. To count each pair would be slower.
            ticks = itertools.repeat(True, batch)
            self._take(itertools.compress(itertools.islice(pairs, batch), ticks))
            self.records += 1 + batch - operator.length_hint(ticks)
            if self.held_bytes > limit_bytes or self.is_distinct:
                return pairs
            batch = max(1, min(2 * batch, _BATCH_PAIRS, limit_bytes // (8 * (pair_bytes + 1))))
        return None

    def combine(self, function: CombineKey, least: int) -> tuple[int, int]:
        return 0, 0

    def groups(self) -> Iterator[Group]:
        for key in self._ordering.sorted(self._originals.of(self._groups)):
            yield key, iter(self._values_of([key])[1])

    def pieces(self) -> Iterator[tuple[int, Iterable[Block]]]:
        keys = self._originals.of(self._groups)
        for partition, part in enumerate(self._partitioning.divided(keys, keys)):
            if part:
                yield partition, encoded(self._ordering.sorted(part), self._values_of)

    def _stored(self, keys: Iterable[Any]) -> Iterator[Any]:
        return map(self._groups.__getitem__, self._originals.canonical(keys))

    def _registered(self, key: Any) -> Any:
        """The canonical key for one that `_groups` does not have as it is."""
        return self._originals.register(snapshot(key), self._groups)

    @abstractmethod
    def _take(self, pairs: Iterable[Pair]) -> None: ...

    @abstractmethod
    def _measure(self, pair: Pair, count: int) -> int:
        """Estimate the values of `count` pairs from one that was just taken. Returns its size."""

    @abstractmethod
    def _values_bytes(self) -> int: ...

    @abstractmethod
    def _values_of(self, keys: Sequence[Any]) -> Values: ...


class ListBuffer(ObjectBuffer):
    """Stores all values of each key, in order of emission."""

    def __init__(
        self, ordering: Ordering, partitioning: Partitioning, *, stops_if_distinct: bool
    ) -> None:
        super().__init__(ordering, partitioning)
        self.stops_if_distinct = stops_if_distinct
        self.is_uniform = True
        self._last = self._measured = _NOTHING
        self._size_bytes = 0

    def _take(self, pairs: Iterable[Pair]) -> None:
        lists, get = self._groups, self._groups.get
        last = self._last  # immutable; a mapper often emits one object with many keys
        for pair in pairs:
            try:
                key, value = pair
                values = get(key)
            except (TypeError, ValueError) as error:
                raise _wrong(pair, error) from None
            if value is not last:
                kind = type(value)
                is_plain = kind in IMMUTABLE or (kind is tuple and are_plain(map(type, value)))
                kept = value if is_plain else snapshot(value)
                if lists or kept is not value:
                    self.is_uniform = False
                last, value = value if kept is value else _NOTHING, kept
            if values is not None:
                values.append(value)
            elif type(key) in CANONICAL:
                lists[key] = [value]
            else:
                lists.setdefault(self._registered(key), []).append(value)
        self._last = last

    def _measure(self, pair: Pair, count: int) -> int:
        size = 0 if pair[1] is self._measured else deep_size(pair[1])
        self._size_bytes += count * (size + POINTER_BYTES)
        self._measured = pair[1] if pair[1] is self._last else _NOTHING
        return size

    def _values_bytes(self) -> int:
        return len(self) * LIST_BYTES + self._size_bytes

    def _values_of(self, keys: Sequence[Any]) -> Values:
        return flattened(self._stored(keys))

    def combine(self, function: CombineKey, least: int) -> tuple[int, int]:
        lists, before, after = self._groups, 0, 0
        held = sum(map(len, lists.values()))
        for key, values in zip(self._originals.of(lists), lists.values()):
            if len(values) >= least and (results := function(key, values)) is not values:
                before += len(values)
                after += len(results)
                values[:] = results
        self._size_bytes = self._size_bytes * (held - before + after) // max(held, 1)
        self.is_uniform = False
        return before, after


class FoldingBuffer(ObjectBuffer):
    """Stores one value for each key, and folds each new value into it."""

    def __init__(self, ordering: Ordering, partitioning: Partitioning, fold: Fold) -> None:
        super().__init__(ordering, partitioning)
        self._fold = fold
        self._sizes = Mean()

    def _take(self, pairs: Iterable[Pair]) -> None:
        values, get = self._groups, self._groups.get
        function, added = self._fold.function, self._fold.added_types
        for pair in pairs:
            try:
                key, value = pair
                held = get(key, _NOTHING)
            except (TypeError, ValueError) as error:
                raise _wrong(pair, error) from None
            try:
                if type(held) in added and type(value) in added:
                    values[key] = held + value  # faster than a call
                    continue
                if type(value) not in IMMUTABLE:
                    value = snapshot(value)
                if held is _NOTHING and type(key) not in CANONICAL:
                    key = self._registered(key)
                    held = get(key, _NOTHING)
                folded = value if held is _NOTHING else function(held, value)
            except Exception as error:
                error = fold_failed(function, error, key, held, value)
                raise error
            # `held` and `value` are our own, but the function may keep a reference to a new object.
            is_safe = folded is held or folded is value or type(folded) in IMMUTABLE
            values[key] = folded if is_safe else snapshot(folded)

    def _measure(self, pair: Pair, count: int) -> int:
        return self._sizes.add(self._groups[canonical(pair[0])])

    def _values_bytes(self) -> int:
        return len(self) * self._sizes.size

    def _values_of(self, keys: Sequence[Any]) -> Values:
        return None, list(self._stored(keys))


def _wrong(pair: Any, error: Exception) -> Exception:
    """The error for an object that can't be unpacked, or whose key can't be looked up."""
    if not is_pair(pair):
        return NotAPair(pair)
    if _is_hashable(pair[0]):
        return error
    wrong = BadPair(
        f"{repr(pair[0])[:60]} can't be a key: {error}; a key must be hashable, such as a text, a "
        "number, or a tuple of these"
    )
    wrong.is_about = lambda other: not _is_hashable(other[0])
    return wrong


def _is_hashable(key: Any) -> bool:
    try:
        hash(key)
    except TypeError:
        return False
    return True
