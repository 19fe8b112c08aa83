"""The buffer of a map task in plain Python, if it keeps all values."""

import itertools
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import Any

import mapreduce.data.shuffle.pairs.charges as charges
from mapreduce.api import Pair
from mapreduce.canonical import CANONICAL
from mapreduce.data.ordering import Ordering
from mapreduce.data.pieces import Group
from mapreduce.data.shuffle.blocks import BLOCK_BYTES, CUT_VALUES, unpicklable
from mapreduce.data.shuffle.codes import (
    code_of,
    copies,
    decoded,
    pickled_code,
    plain_code,
    singleton_of,
)
from mapreduce.data.shuffle.combining import KeyValues
from mapreduce.data.shuffle.pairs.buffer import CombineKey
from mapreduce.data.shuffle.pairs.object_buffer import BATCH_PAIRS, NOTHING, ObjectBuffer, refusal
from mapreduce.data.shuffle.pairs.packing import CodedEntry
from mapreduce.data.shuffle.partitioning import Partitioning
from mapreduce.data.shuffle.sizes import deep_size
from mapreduce.errors import is_pair
from mapreduce.snapshots import snapshot


class ListBuffer(ObjectBuffer):
    """Stores a list for each key: its code, how often it had the buffer's first value while that
    was the only one, and the codes of its later values.

    A combiner gets decoded objects, never those of the mapper. So its results can't show which
    values were counted, or whether the core has had them.
    """

    def __init__(
        self, ordering: Ordering, partitioning: Partitioning, *, stops_if_distinct: bool
    ) -> None:
        super().__init__(ordering, partitioning)
        self.stops_if_distinct = stops_if_distinct
        self.is_uniform = True
        self._first, self._first_code = NOTHING, b""
        self._singleton = NOTHING
        """What the first code decodes to, if that is always one object."""

    def _take(self, pairs: Iterable[Pair], limit_bytes: int) -> None:
        lists, get = self._groups, self._groups.get
        is_uniform, room = self.is_uniform, limit_bytes - self.held_bytes
        last = self._first if is_uniform else NOTHING  # often one object goes with many keys
        for pair in pairs:
            try:
                if type(pair) is not tuple and not is_pair(pair):  # such as a text of two letters
                    raise TypeError
                key, value = pair
                held = get(key)
            except (TypeError, ValueError) as error:
                raise refusal(pair, error) from None
            if value is not last:
                code: Any = plain_code(value)
                last = value if code else NOTHING
                code = code or pickled_code(value) or _Unpicklable(value)
                charge = charges.VALUE + charges.VALUE_BYTE * len(code)
                if is_uniform and not lists and type(code) is bytes and snapshot(value) is value:
                    last, self._first, self._first_code = value, value, code
                    self._singleton = singleton_of(code, NOTHING)
                elif is_uniform and (self._singleton is NOTHING or code != self._first_code):
                    is_uniform = False
                    room -= self._charge_for_values()
            if held is None:
                stand_in = key if type(key) in CANONICAL else self._registered(key)
                if stand_in is key or (held := get(stand_in)) is None:
                    key_code = code_of(key)
                    held = lists[stand_in] = [key_code, 0]
                    room -= charges.KEY + charges.KEY_BYTE * len(key_code)
            if is_uniform:
                held[1] += 1
            else:
                held.append(code)
                room -= charge
            if room < 0:
                break
        self.is_uniform, self.held_bytes = is_uniform, limit_bytes - room

    def _charge_for_values(self) -> int:
        count = size = 0
        for _, repeats, *codes in self._groups.values():
            count += repeats + len(codes)
            size += repeats * len(self._first_code) + sum(map(len, codes))
        return charges.VALUE * count + charges.VALUE_BYTE * size

    def combine(self, function: CombineKey, least: int) -> tuple[int, int]:
        lists, before, after = self._groups, 0, 0
        self.held_bytes -= 0 if self.is_uniform else self._charge_for_values()
        for key, held in zip(self._originals.of(lists), lists.values()):
            if (count := held[1] + len(held) - 2) >= least:
                values = self._values(held)
                if (results := function(_decoded_key(key, held[0]), values)) is not values:
                    before += count
                    after += len(results)
                    held[1:] = 0, *(code_of(value) or _Unpicklable(value) for value in results)
        self.held_bytes += self._charge_for_values()
        self.is_uniform = False
        return before, after

    def groups(self) -> Iterator[Group]:
        for key, held in self._with_stored(self._originals.of(self._groups)):
            yield _decoded_key(key, held[0]), iter(self._values(held))

    def _values(self, held: list[Any]) -> KeyValues:
        _, repeats, *codes = held
        copied = repeats if self._singleton is NOTHING else 0
        if repeats + len(codes) <= BATCH_PAIRS and copied * len(self._first_code) <= BLOCK_BYTES:
            shared = [self._singleton] * (repeats - copied)
            return shared + _objects([self._first_code] * copied + codes)
        if copied:
            return _ManyValues(partial(copies, self._first_code), repeats, codes)
        return _ManyValues(partial(itertools.repeat, self._singleton), repeats, codes)

    def _entries(self, stored: Iterable[tuple[Any, Any]]) -> Iterator[CodedEntry]:
        for key, held in stored:
            if not held[0]:
                raise unpicklable(key, None)
            if len(held) == 3 and not held[1] and type(held[2]) is bytes:  # the usual case
                yield held[0], 1, held[2]
            else:
                yield from self._entries_of_key(key, held[0], held[1], held[2:])

    def _entries_of_key(
        self, key: Any, key_code: bytes, repeats: int, codes: list[Any]
    ) -> Iterator[CodedEntry]:
        while repeats:
            count = min(repeats, CUT_VALUES, BLOCK_BYTES // len(self._first_code) or 1)
            yield key_code, count, self._first_code * count
            repeats -= count
        for start in range(0, len(codes), CUT_VALUES):
            some = codes[start : start + CUT_VALUES]
            for part in [some] if sum(map(len, some)) <= BLOCK_BYTES else zip(some):
                try:
                    joined = b"".join(part)
                except TypeError:
                    bad = next(code for code in part if type(code) is _Unpicklable)
                    raise unpicklable(key, bad.value) from None
                yield key_code, len(part), joined


class _Unpicklable:
    """Takes the place of a value's code. A combiner may still make another value of it."""

    def __init__(self, value: Any) -> None:
        self.value = snapshot(value)
        self._size = deep_size(value)

    def __len__(self) -> int:
        return self._size


class _ManyValues:
    """The values of a key, decoded in parts while they are read."""

    def __init__(
        self, counted: Callable[[int], Iterator[Any]], repeats: int, codes: list[Any]
    ) -> None:
        self._counted, self._repeats, self._codes = counted, repeats, codes

    def __len__(self) -> int:
        return self._repeats + len(self._codes)

    def __iter__(self) -> Iterator[Any]:
        codes = self._codes
        parts = (_objects(codes[at : at + CUT_VALUES]) for at in range(0, len(codes), CUT_VALUES))
        return itertools.chain(self._counted(self._repeats), itertools.chain.from_iterable(parts))


def _objects(codes: list[Any]) -> list[Any]:
    try:
        joined = b"".join(codes)
    except TypeError:
        return [code.value if type(code) is _Unpicklable else decoded(code)[0] for code in codes]
    return decoded(joined) if joined else []


def _decoded_key(key: Any, code: bytes) -> Any:
    """The key for a combiner. Keys of the types that the core takes are decoded, as there."""
    return decoded(code)[0] if type(key) in (str, tuple, bytes) and code else key
