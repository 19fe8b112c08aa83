"""The plain Python map buffer for steps without a combiner."""

from collections.abc import Iterable, Iterator
from typing import Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import BLOCK_BYTES, CUT_VALUES, unpicklable
from mapreduce.engine.shuffle.codes import code_of, pickled_code, plain_code
from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.engine.shuffle.pairs.buffer import CombineKey
from mapreduce.engine.shuffle.pairs.coded_values import FirstValue, Unpicklable
from mapreduce.engine.shuffle.pairs.object_buffer import NOTHING, ObjectBuffer, refusal
from mapreduce.engine.shuffle.pairs.packing import CodedEntry
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.errors import is_pair
from mapreduce.values.canonical import CANONICAL
from mapreduce.values.snapshots import snapshot

_KEY_BYTES = 256
"""The fixed memory per key: its object, list and dict entry.

`ListBuffer` adds three times the key's encoded length to this.
"""
_VALUE_BYTES = 48
"""The fixed memory per encoded value: the header of a bytes object, and its list slot."""
_CACHED_KEYS = 2048
"""The number of distinct keys per partition whose objects still fit into the CPU cache."""


class ListBuffer(ObjectBuffer):
    """A buffer that stores the list [encoded key, repeats, *encoded values] for each key.

    `repeats` counts the key's pairs from the time when all values in the buffer were the same
    (see `FirstValue`).

    Lists take more memory than the chunks of `ChunkBuffer`, but half the time. The size need
    not match the compiled core's, because without a combiner the output does not depend on
    when the buffer is full.
    """

    def __init__(self, ordering: Ordering, partitioning: Partitioning) -> None:
        super().__init__(ordering, partitioning)
        self.is_uniform = True
        self._first = FirstValue()

    @property
    def is_distinct(self) -> bool:
        keys = len(self)
        enough = _CACHED_KEYS * self._partitioning.partitions
        return keys > enough and self.records < keys + keys // 16

    def _take(self, pairs: Iterable[Pair], limit_bytes: int) -> None:
        lists = self._groups
        get = self._groups.get
        is_uniform = self.is_uniform
        free_bytes = limit_bytes - self.held_bytes
        # Mappers often emit the same value object with many keys, so encode it only once.
        last = self._first.value if is_uniform else NOTHING
        for pair in pairs:
            try:
                # A two-letter string would unpack like a pair.
                if type(pair) is not tuple and not is_pair(pair):
                    raise TypeError
                key, value = pair
                held = get(key)
            except (TypeError, ValueError) as error:
                raise refusal(pair, error) from None
            if value is not last:
                code: Any = plain_code(value)
                last = value if code else NOTHING
                code = code or pickled_code(value) or Unpicklable(value)
                value_bytes = _VALUE_BYTES + len(code)
                if is_uniform and not lists and type(code) is bytes and snapshot(value) is value:
                    last = value
                    self._first = FirstValue(value)
                else:
                    is_uniform = False
            if held is None:
                stand_in = key if type(key) in CANONICAL else self._register(key)
                if stand_in is key or (held := get(stand_in)) is None:
                    key_code = code_of(key)
                    held = lists[stand_in] = [key_code, 0]
                    free_bytes -= _KEY_BYTES + 3 * len(key_code)
            if is_uniform:
                held[1] += 1
            else:
                held.append(code)
                free_bytes -= value_bytes
            if free_bytes < 0:
                break
        self.is_uniform, self.held_bytes = is_uniform, limit_bytes - free_bytes

    def combine(self, function: CombineKey, least: int) -> tuple[int, int]:
        lists = self._groups
        before = 0
        after = 0
        for key, held in zip(self._originals.of(lists), lists.values()):
            if (count := held[1] + len(held) - 2) >= least:
                codes = held[2:]
                values = self._first.followed_by(held[1], codes, count)
                if (results := function(key, values)) is not values:
                    before += count
                    after += len(results)
                    held[1:] = 0, *(code_of(value) or Unpicklable(value) for value in results)
                    self.held_bytes += _size(held[2:]) - _size(codes)
        self.is_uniform = False
        return before, after

    def _entries(self, stored: Iterable[tuple[Any, Any]]) -> Iterator[CodedEntry]:
        for key, held in stored:
            if not held[0]:
                raise unpicklable(key, None)
            if len(held) == 3 and not held[1] and type(held[2]) is bytes:  # usually one value
                yield held[0], 1, held[2]
            else:
                yield from self._first.entries(held[0], held[1])
                yield from _entries_of_key(key, held[0], held[2:])


def _size(codes: list[Any]) -> int:
    return _VALUE_BYTES * len(codes) + sum(map(len, codes))


def _entries_of_key(key: Any, key_code: bytes, codes: list[Any]) -> Iterator[CodedEntry]:
    for start in range(0, len(codes), CUT_VALUES):
        batch = codes[start : start + CUT_VALUES]
        for part in [batch] if sum(map(len, batch)) <= BLOCK_BYTES else zip(batch):
            try:
                joined = b"".join(part)
            except TypeError:
                bad = next(code for code in part if type(code) is Unpicklable)
                raise unpicklable(key, bad.value) from None
            yield key_code, len(part), joined
