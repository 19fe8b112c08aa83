"""How the plain Python map buffers represent values.

While a mapper emits only one value, such as the 1 of a word count, a buffer just counts it
for each key. All later values are encoded as bytes.
"""

import itertools
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any

from mapreduce.engine.shuffle.blocks import BLOCK_BYTES, CUT_VALUES
from mapreduce.engine.shuffle.codes import code_of, copies, decoded, singleton_of
from mapreduce.engine.shuffle.combining import KeyValues
from mapreduce.engine.shuffle.pairs.object_buffer import NOTHING
from mapreduce.engine.shuffle.pairs.packing import CodedEntry
from mapreduce.engine.shuffle.sizes import deep_size
from mapreduce.values.snapshots import snapshot

_LIST_VALUES = 4096
"""The maximum number of values decoded at once for a combiner. More are decoded lazily."""
_DECODED_CODES = 64
"""The number of encoded values or chunks that lazy decoding handles at a time."""


class Unpicklable:
    """A placeholder for a value that can't be encoded.

    This is not yet an error, because a combiner may replace the value with a picklable one.
    """

    def __init__(self, value: Any) -> None:
        self.value = snapshot(value)
        self._size = deep_size(value)

    def __len__(self) -> int:
        return self._size


class FirstValue:
    """The first value that was added to a buffer, if that value is immutable.

    Until a different value arrives, the buffer counts repeats instead of storing them.
    """

    def __init__(self, value: Any = NOTHING) -> None:
        self.value = value
        self._code = b"" if value is NOTHING else code_of(value)
        self._singleton = singleton_of(self._code, NOTHING) if self._code else NOTHING

    def is_decoded_from(self, code: object) -> bool:
        """Return True if `code` decodes to the same instance as this value, so it is a repeat."""
        return self._singleton is not NOTHING and code == self._code

    def followed_by(self, repeats: int, codes: list[Any], count: int) -> KeyValues:
        """Return a key's `count` values: `repeats` copies of this value, then those in `codes`.

        All values are decoded from bytes instead of being the mapper's own objects. So a
        combiner's results can't depend on how the buffer stored them, or on whether the
        compiled core was used.
        """
        copied = repeats if self._singleton is NOTHING else 0
        if count <= _LIST_VALUES and copied * len(self._code) <= BLOCK_BYTES:
            shared = [self._singleton] * (repeats - copied)
            return shared + _objects([self._code * copied, *codes]) if copied or codes else shared
        if copied:
            return _ManyValues(partial(copies, self._code, repeats), codes, count)
        return _ManyValues(partial(itertools.repeat, self._singleton, repeats), codes, count)

    def entries(self, key_code: bytes, repeats: int) -> Iterator[CodedEntry]:
        """Yield block entries that contain `repeats` copies of this value for one key."""
        while repeats:
            count = min(repeats, CUT_VALUES, BLOCK_BYTES // len(self._code) or 1)
            yield key_code, count, self._code * count
            repeats -= count


class _ManyValues:
    """The values of a key, decoded lazily in batches."""

    def __init__(self, counted: Callable[[], Iterator[Any]], codes: list[Any], count: int) -> None:
        self._counted = counted
        self._codes = codes
        self._count = count

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[Any]:
        codes = self._codes
        step = _DECODED_CODES
        parts = (_objects(codes[at : at + step]) for at in range(0, len(codes), step))
        return itertools.chain(self._counted(), itertools.chain.from_iterable(parts))


def _objects(codes: list[Any]) -> list[Any]:
    try:
        joined = b"".join(codes)
    except TypeError:
        lists = ([code.value] if type(code) is Unpicklable else decoded(code) for code in codes)
        return list(itertools.chain.from_iterable(lists))
    return decoded(joined)
