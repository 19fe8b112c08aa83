"""Converts records to the lines that executables read, many at a time.

    line  = key [SEP value] LF

Everything is bytes. If the value is None, the line is the key alone.
`mapreduce.engine.shuffle.lines` splits lines into keys and values again. (The format is that of
Hadoop Streaming, except that a line without a separator has an empty value there.)
"""

import itertools
import operator
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import msgspec

from mapreduce.api import Pair
from mapreduce.data.batching import batches
from mapreduce.data.formats import Batch
from mapreduce.data.formats.json.json_encoder import ENCODER
from mapreduce.data.formats.text.lines import LineBatch
from mapreduce.errors import JobError

FEED_BYTES = 256 << 10
"""The approximate size of a block of lines."""
_BATCH_BYTES = 4 * FEED_BYTES
"""The memory budget for one block's records, which are larger as objects than as lines."""
_MAX_RECORDS = 8192
_FEW_VALUES = 16
"""A key with fewer values than this, the usual case, is encoded without measuring their size."""
_VALUE = operator.itemgetter(1)


def lines_of_batches(batches: Iterable[Batch]) -> Iterator[bytes]:
    """Yield blocks with one record value per line. Batches of lines are passed on unchanged."""
    for batch in batches:
        if isinstance(batch, LineBatch):
            yield batch.take_text()
        else:
            yield from lines_of_values(batch.pairs)


def lines_of_values(records: Iterator[Pair]) -> Iterator[bytes]:
    """Encode the records' values, one per line, in large blocks.

    >>> list(lines_of_values(iter([(0, b"to be"), (6, "or"), (9, {"not": 2})])))
    [b'to be\\nor\\n{"not":2}\\n']
    """
    return _encoded(map(_VALUE, records), _joined)


def lines_of_pairs(records: Iterator[Pair], separator: bytes) -> Iterator[bytes]:
    """Encode pairs as lines of key, separator and value, in large blocks.

    >>> list(lines_of_pairs(iter([("to", 1), (b"be", None)]), b"\\t"))
    [b'to\\t1\\nbe\\n']
    """
    return _encoded(records, lambda pairs: _lines(pairs, separator))


def _encoded(items: Iterator[Any], encode: Callable[[list[Any]], bytes]) -> Iterator[bytes]:
    return map(encode, batches(items, _MAX_RECORDS, _BATCH_BYTES))


def lines_of_groups(
    groups: Iterable[tuple[Any, Iterator[Any]]], separator: bytes
) -> Iterator[bytes]:
    """Encode groups in large blocks, with one key-value line for each value.

    >>> list(lines_of_groups([(b"a", iter([b"1", b"2"])), (b"b", iter([None]))], b"\\t"))
    [b'a\\t1\\na\\t2\\nb\\n']
    """
    ready: list[bytes] = []
    size = 0
    for key, values in groups:
        few = list(itertools.islice(values, _FEW_VALUES))
        more = batches(values, _MAX_RECORDS, _BATCH_BYTES) if len(few) == _FEW_VALUES else ()
        for part in itertools.chain([few] if few else (), more):
            block = _lines_of_key(as_bytes(key), part, separator)
            ready.append(block)
            size += len(block)
            if size >= FEED_BYTES:
                yield b"".join(ready)
                ready = []
                size = 0
    if ready:
        yield b"".join(ready)


def _lines_of_key(key: bytes, values: list[Any], separator: bytes) -> bytes:
    head = key + separator
    try:
        block = head + (b"\n" + head).join(values) + b"\n"
        if block.count(b"\n") == len(values):
            return block
    except TypeError:  # some values are not bytes
        pass
    return _lines([(key, value) for value in values], separator)


def _lines(pairs: list[Pair], separator: bytes) -> bytes:
    block = b"".join(_line(key, value, separator) for key, value in pairs)
    if block.count(b"\n") == len(pairs):
        return block
    return b"".join(_single_line(key, value, separator) for key, value in pairs)


def _single_line(key: Any, value: Any, separator: bytes) -> bytes:
    """Return a pair's line, without a second newline at its end, or raise `JobError`.

    >>> _single_line("cart:ann", b"tea\\n", b"\\t")
    b'cart:ann\\ttea\\n'
    """
    line, _, rest = _line(key, value, separator).partition(b"\n")
    if rest not in (b"", b"\n"):
        raise JobError(
            f"the pair with the key {key!r:.80} has a newline inside, so a program would read it "
            "as several pairs: in a Python mapper, emit a pair for each line, or encode the pair, "
            "as with json.dumps"
        )
    return line + b"\n"


def _line(key: Any, value: Any, separator: bytes) -> bytes:
    if value is None:
        return as_bytes(key) + b"\n"
    return as_bytes(key) + separator + as_bytes(value) + b"\n"


def _joined(values: list[Any]) -> bytes:
    values.append(b"")
    try:
        return b"\n".join(values)
    except TypeError:
        return b"\n".join(map(as_bytes, values))


def as_bytes(value: Any) -> bytes:
    """Encode a key or value for an executable: bytes as is, strings as UTF-8, the rest as JSON.

    >>> as_bytes("wāl"), as_bytes(7), as_bytes(["a", 1.5]), as_bytes(b"any")
    (b'w\\xc4\\x81l', b'7', b'["a",1.5]', b'any')
    """
    if isinstance(value, bytes):
        return value
    if isinstance(value, str):
        return value.encode("utf-8", "surrogateescape")
    return ENCODER.encode(value)


# Partitions --------------------------------------------------------------------------------------


class FirstFields(msgspec.Struct, frozen=True):
    """A `do_hash` of the first fields of a key: keys that share them go to the same partition.

    >>> first = FirstFields(1, separator=".")
    >>> first(b"11.12.1") == first(b"11.14.2") != first(b"12.12.1")
    True
    """

    count: int
    separator: str = "\t"

    def __call__(self, key: Any) -> int:
        separator = self.separator.encode()
        return zlib.crc32(separator.join(as_bytes(key).split(separator)[: self.count]))
