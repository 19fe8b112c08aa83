"""Output to plain keys of the store, `keys:PREFIX`.

Attempts write parts without a name, as for a folder. The commit reads the winners' parts and puts
their pairs, so no other attempt ever writes a key. Unlike files, the keys appear batch by batch.

    part  = *frame
    frame = length of the body (4 bytes, big-endian)  body
    body  = a map of msgpack: key without the prefix -> value

If tasks put the keys themselves, a failed attempt or a backup could leave a value that no winner
has. The price is that all pairs pass through one master.
"""

import functools
import numbers
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

import msgspec

from dynamo.errors import UNDECODABLE, DynamoError, RequestError
from dynamo.own_keys import NOT_OUTPUT
from dynamo.store import Store, check_key, check_value
from mapreduce.api import Pair
from mapreduce.data.formats.contract import BlockEncoder, Encoder, shown
from mapreduce.data.formats.json.json_encoder import ENCODER
from mapreduce.data.locations import KEYS
from mapreduce.data.outputs.parts import Part
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.errors import BadRecord, JobError

_LENGTH_BYTES = 4


def prefix_of(path: str) -> str:
    """The prefix of an output. Raises `JobError` if a key with it could be a reserved one.

    >>> prefix_of("keys:count:")
    'count:'
    """
    prefix = path.removeprefix(KEYS)
    for reserved in NOT_OUTPUT:
        if prefix.startswith(reserved) or reserved.startswith(prefix):
            raise JobError(
                f"the output {path!r} could overwrite keys of the cluster itself, which begin with "
                f"{reserved!r}: choose another prefix, as in keys:count:"
            )
    return prefix


class KeysOutput(StoreOutput):
    """The keys with a prefix. Those that exist are overwritten, and the others stay."""

    def __init__(self, store: Store, path: str, run: str = "") -> None:
        self._store = store
        self._run = run
        self._prefix = prefix_of(path)
        self._done = f"job:{run}.keys"
        """Exists once all keys of the run are written."""

    def __str__(self) -> str:
        return KEYS + self._prefix

    def check_absent(self) -> None:
        """Keys may exist."""

    def entries(self) -> list[str]:
        return self.names()

    def check_writable(self) -> None:
        """Everyone who may create a job may write all keys that are not reserved."""

    def commit(self, parts: Sequence[Part], summary: Mapping[str, Any], merged: str = "") -> None:
        """Put the pairs in their order, so that the last one of a key stays. A successor puts all
        keys again, so the batch of a former leader loses if it arrives later."""
        done = 0
        total = sum(part.records for part in parts)
        try:
            if not self._is_done():
                for batch in (one for part in parts for one in _batches(self.read_part(part))):
                    self.on_progress(done, total)
                    self._store.multi_put({self._prefix + key: batch[key] for key in batch})
                    done += len(batch)  # fewer than its pairs if some have the same key
                self._store.put(self._done, b"")
        except (DynamoError, *UNDECODABLE) as error:
            if not self._is_done():
                raise JobError(
                    f"{error}\nonly some keys of {self} may be written; running the job again "
                    "writes all"
                ) from error
        self.on_progress(total, total)

    def _is_done(self) -> bool:
        """True if a master has completed the commit. Users may have changed the keys since, so
        its successor must not write them again."""
        return bool(self._store.get(self._done).values)

    def retract(self, late: Iterable[str] = ()) -> None:
        """Keys that were written stay."""

    def exists(self, name: str) -> bool:
        return False

    def names(self) -> list[str]:
        return []

    def files(self) -> dict[str, int]:
        raise self._no_files()

    def read(self, name: str) -> Iterator[bytes]:
        raise self._no_files()

    def _no_files(self) -> JobError:
        return JobError(
            f"the output {self} is keys of the store, not files: `dynamo ls {self._prefix}` lists "
            "them, and `dynamo get KEY` or store.get(KEY) reads one"
        )


def encoder(path: str) -> Encoder:
    """An encoder for a part of the output `path`."""
    return BlockEncoder(functools.partial(_frame, prefix_of(path)), b"", None)


def _frame(prefix: str, pairs: list[Pair]) -> bytes:
    body = msgspec.msgpack.encode(dict(_item(prefix, pair) for pair in pairs))
    return len(body).to_bytes(_LENGTH_BYTES) + body


def _item(prefix: str, pair: Pair) -> tuple[str, bytes]:
    try:
        key, value = _key(pair[0]), _value(pair[1])
        check_key(prefix + key)
        check_value(value)
    except (RequestError, TypeError, ValueError, OverflowError, RecursionError) as error:
        raise BadRecord(f"the pair {shown(pair)} can't be written as a key: {error}") from None
    return key, value


def _key(key: Any) -> str:
    if isinstance(key, bytes):  # as programs write them
        return key.decode()
    if not isinstance(key, str | numbers.Integral):
        raise TypeError(f"its key must be a text or an integer, not {type(key).__name__}")
    return str(key)


def _value(value: Any) -> bytes:
    if isinstance(value, bytes | bytearray):
        return bytes(value)
    return value.encode() if isinstance(value, str) else ENCODER.encode(value)


def _batches(blocks: Iterable[bytes]) -> Iterator[dict[str, bytes]]:
    """The bodies of the frames in a part."""
    unread = bytearray()
    for block in blocks:
        unread += block
        while len(unread) >= (end := _LENGTH_BYTES + int.from_bytes(unread[:_LENGTH_BYTES])):
            yield msgspec.msgpack.decode(unread[_LENGTH_BYTES:end], type=dict[str, bytes])
            del unread[:end]
    if unread:
        raise JobError("a part of the output ends inside a frame")
