"""The plain Python map buffer for combiners that receive all values of a key at once."""

from collections.abc import Iterable, Iterator
from datetime import date, datetime
from typing import TYPE_CHECKING, Any

from mapreduce.api import Pair
from mapreduce.engine.shuffle.blocks import unpicklable
from mapreduce.engine.shuffle.codes import code_of, decoded, pickled_code, plain_code
from mapreduce.engine.shuffle.ordering import Ordering
from mapreduce.engine.shuffle.pairs.buffer import CombineKey
from mapreduce.engine.shuffle.pairs.chunks import Chunks, Link
from mapreduce.engine.shuffle.pairs.coded_values import FirstValue, Unpicklable
from mapreduce.engine.shuffle.pairs.footprint import EMPTY_BYTES, KeyFootprint
from mapreduce.engine.shuffle.pairs.object_buffer import NOTHING, ObjectBuffer, refusal
from mapreduce.engine.shuffle.pairs.packing import CodedEntry
from mapreduce.engine.shuffle.partitioning import Partitioning
from mapreduce.engine.shuffle.pieces import Group
from mapreduce.errors import is_pair
from mapreduce.values.canonical import CANONICAL, is_named_tuple
from mapreduce.values.portable_hash import record_reader
from mapreduce.values.snapshots import snapshot

if TYPE_CHECKING:
    from mapreduce.engine.shuffle.pairs.core._core import Buffer


class ChunkBuffer(ObjectBuffer):
    """A buffer that stores each key's encoded values in a linked list of chunks.

    `held_bytes` is the memory that the compiled core would need, so the combiner runs at the
    same points with and without the core.
    """

    def __init__(self, ordering: Ordering, partitioning: Partitioning) -> None:
        super().__init__(ordering, partitioning)
        self.is_uniform = True
        self.held_bytes = EMPTY_BYTES
        self._footprint = KeyFootprint(ordering)
        self._chunks = Chunks()
        self._first = FirstValue()

    def take_over(self, core: "Buffer") -> None:
        """Copy the content of a compiled buffer into this empty buffer.

        The chunk layout is preserved, so this buffer fills up at the same pair as if it had
        been used from the start.
        """
        if not len(core):
            return
        self.records, self.is_uniform = core.records, core.is_uniform
        for index in range(len(core)):
            key = core.key(index)
            (link, chunks) = core.stored(index)
            if link and self._first.value is NOTHING:
                self._first = FirstValue(core.first)
            for chunk in chunks:
                link = self._chunks.add(link, *chunk)
            self._groups[self._register(key)] = link
            self._footprint.add(key)
        self.held_bytes = core.held_bytes

    def _take(self, pairs: Iterable[Pair], limit_bytes: int) -> None:
        links = self._groups
        get = self._groups.get
        chunks = self._chunks
        append = self._chunks.append
        is_uniform = self.is_uniform
        capacity = limit_bytes - self.held_bytes + chunks.size
        # Mappers often emit the same value object with many keys, so encode it only once.
        last = self._first.value if is_uniform else NOTHING
        for pair in pairs:
            try:
                # A two-letter string would unpack like a pair.
                if type(pair) is not tuple and not is_pair(pair):
                    raise TypeError
                key, value = pair
                link = get(key)
            except (TypeError, ValueError) as error:
                raise refusal(pair, error) from None
            if value is not last:
                code: Any = plain_code(value)
                last = value if code else NOTHING
                code = code or pickled_code(value) or Unpicklable(value)
                if is_uniform and not links and type(code) is bytes and snapshot(value) is value:
                    last = value
                    self._first = FirstValue(value)
                elif is_uniform:
                    is_uniform = value is self._first.value or self._first.is_decoded_from(code)
            if link is None:
                emitted = key
                key = key if type(key) in CANONICAL else self._register(key)
                if key is emitted or (link := get(key)) is None:
                    link = 0
                    capacity -= self._footprint.add(emitted)
            links[key] = link + 1 if is_uniform else append(link, code)
            if chunks.size > capacity:
                break
        self.is_uniform, self.held_bytes = is_uniform, limit_bytes - capacity + chunks.size

    def combine(self, function: CombineKey, least: int) -> tuple[int, int]:
        links = self._groups
        chunks = Chunks()
        before = 0
        after = 0
        for key, (stand_in, link) in zip(self._originals.of(links), links.items()):
            link, codes, counts = self._chunks.read(link)
            if (count := link + sum(counts)) >= least:
                results = function(_decoded_key(key), self._first.followed_by(link, codes, count))
                before += count
                after += len(results)
                link = 0
                for value in results:
                    link = chunks.append(link, code_of(value) or Unpicklable(value))
            else:
                for part, count in zip(codes, counts):
                    link = chunks.append(link, part, count)
            links[stand_in] = link
        self.held_bytes += chunks.size - self._chunks.size
        self.is_uniform = False
        self._chunks = chunks
        return before, after

    def groups(self) -> Iterator[Group]:
        for key, link in self._with_stored(self._originals.of(self._groups)):
            repeats, codes, counts = self._chunks.read(link)
            values = self._first.followed_by(repeats, codes, repeats + sum(counts))
            yield _decoded_key(key), iter(values)

    def _entries(self, stored: Iterable[tuple[Any, Link]]) -> Iterator[CodedEntry]:
        for key, link in stored:
            if not (key_code := code_of(key)):
                raise unpicklable(key, None)
            if type(link) is bytes:  # the usual case: the key has a single value
                yield key_code, 1, link
                continue
            repeats, chunks, counts = self._chunks.read(link)
            if repeats:
                yield from self._first.entries(key_code, repeats)
            for codes, count in zip(chunks, counts):
                if type(codes) is Unpicklable:
                    raise unpicklable(key, codes.value)
                yield key_code, count, codes


def _decoded_key(key: Any) -> Any:
    """Return the key to pass to a combiner.

    The types that the compiled core supports are encoded and decoded again, as they are there.
    """
    kind: Any = type(key)
    if kind is str:  # a faster equivalent of the general case below
        return key.encode("utf-8", "surrogatepass").decode("utf-8", "surrogatepass")
    is_encoded = kind in (tuple, bytes, date, datetime) or is_named_tuple(kind)
    code = code_of(key) if is_encoded or record_reader(kind) else b""
    return decoded(code)[0] if code else key
