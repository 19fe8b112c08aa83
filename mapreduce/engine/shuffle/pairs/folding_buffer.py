"""The plain Python map buffer for a combiner that is a function of two values."""

from collections.abc import Iterable, Iterator
from typing import TYPE_CHECKING, Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import unpicklable
from mapreduce.engine.shuffle.codes import code_of
from mapreduce.engine.shuffle.combining import Fold, fold_failed
from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.engine.shuffle.pairs.buffer import CombineKey
from mapreduce.engine.shuffle.pairs.footprint import EMPTY_BYTES, NUMBER_BYTES, KeyFootprint
from mapreduce.engine.shuffle.pairs.object_buffer import NOTHING, ObjectBuffer, refusal
from mapreduce.engine.shuffle.pairs.packing import CodedEntry
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.sizes import FoldedSizes
from mapreduce.errors import is_pair
from mapreduce.values.aggregates import PLAIN_NUMBERS
from mapreduce.values.canonical import CANONICAL
from mapreduce.values.snapshots import IMMUTABLE, snapshot

if TYPE_CHECKING:
    from mapreduce.engine.shuffle.pairs.core._core import Buffer


class FoldingBuffer(ObjectBuffer):
    """Stores one value for each key, and folds each new value into it.

    Mutable values are copied, because the mapper may change them later. For keys and numbers,
    `held_bytes` counts the bytes that the compiled core would need. The size of other values
    is estimated from a sample, which is precise enough to tell short strings from images.
    """

    def __init__(self, ordering: Ordering, partitioning: Partitioning, fold: Fold) -> None:
        super().__init__(ordering, partitioning)
        self._fold = fold
        self._footprint = KeyFootprint(ordering)
        self.held_bytes = self._keys_bytes = EMPTY_BYTES
        self._sizes = FoldedSizes()
        self._until_measured = FoldedSizes.FIRST_INTERVAL

    def take_over(self, core: "Buffer") -> None:
        """Move the content of a compiled buffer into this empty buffer.

        This buffer then fills up at the same pair as if it had been used from the start.
        """
        self.records = core.records
        self._sizes = core.sizes
        self._until_measured = core.until_measured
        for index in range(len(core)):
            key = core.key(index)
            [self._groups[self._register(key)]] = core.values(index)
            self._footprint.add(key)
        self.held_bytes = core.held_bytes
        self._keys_bytes = self.held_bytes - len(core) * self._sizes.size

    def _take(self, pairs: Iterable[Pair], limit_bytes: int) -> None:
        values = self._groups
        get = self._groups.get
        function = self._fold.function
        summable_types = PLAIN_NUMBERS if self._fold.is_sum else ()
        for pair in pairs:
            try:
                if type(pair) is not tuple and not is_pair(pair):
                    raise TypeError
                key, value = pair
                held = get(key, NOTHING)
            except (TypeError, ValueError) as error:
                raise refusal(pair, error) from None
            try:
                if type(held) in summable_types and type(value) in summable_types:
                    values[key] = held + value  # faster than a call
                    continue
                if type(value) not in IMMUTABLE:
                    value = snapshot(value)
                if held is NOTHING and type(key) not in CANONICAL:
                    key = self._register(key)
                    held = get(key, NOTHING)
                folded = value if held is NOTHING else function(held, value)
            except Exception as error:
                error = fold_failed(function, error, key, held, value)
                raise error
            # `held` and `value` are private copies. Any other mutable result must be copied,
            # because the user's function may keep a reference to it.
            is_safe = folded is held or folded is value or type(folded) in IMMUTABLE
            values[key] = folded if is_safe else snapshot(folded)
            kind = type(folded)
            if kind not in PLAIN_NUMBERS or (kind is int and folded.bit_length() > 128):
                self._until_measured -= 1
            if held is NOTHING or not self._until_measured:
                self._charge(pair[0] if held is NOTHING else NOTHING, folded, limit_bytes)
                if self.held_bytes > limit_bytes:
                    break

    def _charge(self, new_key: Any, folded: Any, limit_bytes: int) -> None:
        """Update `held_bytes` for a new key, and measure `folded` if a sample is due."""
        if new_key is not NOTHING:
            self._keys_bytes += self._footprint.add(new_key) + NUMBER_BYTES
        if not self._until_measured:
            self._until_measured = self._sizes.measure(folded, limit_bytes)
        self.held_bytes = self._keys_bytes + len(self._groups) * self._sizes.size

    def combine(self, function: CombineKey, least: int) -> tuple[int, int]:
        return 0, 0

    def _entries(self, stored: Iterable[tuple[Any, Any]]) -> Iterator[CodedEntry]:
        for key, value in stored:
            key_code = code_of(key)
            code = code_of(value)
            if not (key_code and code):
                raise unpicklable(key, value)
            yield key_code, 1, code
