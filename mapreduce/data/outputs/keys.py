"""Output to plain keys of the store, `keys:PREFIX`.

Attempts write hidden parts, as for a folder. The commit reads the successful attempts' parts
and puts their pairs. Unlike files, the keys appear batch by batch.

`key_frames` defines the format of the parts, and `keys_commit` writes the keys.

If tasks put the keys themselves, a failed or backup attempt could leave behind a value that
is not in the job's result. The price is that all pairs pass through one master.
"""

import functools
import numbers
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from dynamo.errors import RequestError
from dynamo.own_keys import NOT_OUTPUT
from dynamo.store import Store, check_key, check_value
from mapreduce.api import Pair
from mapreduce.data.formats.contract import BlockEncoder, Encoder, shown
from mapreduce.data.formats.json.json_encoder import ENCODER
from mapreduce.data.locations import KEYS
from mapreduce.data.outputs.key_frames import encode_frame
from mapreduce.data.outputs.keys_commit import KeysCommit
from mapreduce.data.outputs.parts import Part
from mapreduce.data.outputs.store import StoreOutput
from mapreduce.errors import BadRecord, JobError


def prefix_of(path: str) -> str:
    """Return a `keys:` output's prefix; raise `JobError` if it overlaps the reserved keys.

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
    """The keys with a prefix, as the output of a job."""

    def __init__(self, store: Store, path: str, run: str = "") -> None:
        self._store = store
        self._run = run
        self._prefix = prefix_of(path)

    def __str__(self) -> str:
        return KEYS + self._prefix

    def check_absent(self) -> None:
        """Do nothing, because a job may write to a prefix that already has keys."""

    def entries(self) -> list[str]:
        return self.names()

    def check_writable(self) -> None:
        """Do nothing, because anyone who may submit a job may write all unreserved keys."""

    def commit(self, parts: Sequence[Part], summary: Mapping[str, Any], merged: str = "") -> None:
        """Write all keys. A master drives `KeysCommit` itself instead, so it can stop midway."""
        commit = KeysCommit(self._store, self._prefix, self._run, parts)
        while not commit.is_complete:
            commit.step()

    def retract(self, late: Iterable[str] = (), merged: str | None = None) -> None:
        """Do nothing, because keys that have been written can't be rolled back."""

    def exists(self, name: str) -> bool:
        return False

    def _read_success(self) -> None:
        return None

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
    """Return an encoder that writes pairs as frames for the `keys:` output `path`."""
    return BlockEncoder(functools.partial(_frame, prefix_of(path)), b"", None)


def _frame(prefix: str, pairs: list[Pair]) -> bytes:
    return encode_frame(dict(_item(prefix, pair) for pair in pairs))


def _item(prefix: str, pair: Pair) -> tuple[str, bytes]:
    try:
        key = _key(pair[0])
        value = _value(pair[1])
        check_key(prefix + key)
        check_value(value)
    except (RequestError, TypeError, ValueError, OverflowError, RecursionError) as error:
        raise BadRecord(f"the pair {shown(pair)} can't be written as a key: {error}") from None
    return key, value


def _key(key: Any) -> str:
    if isinstance(key, bytes):  # external programs emit their keys as bytes
        return key.decode()
    if not isinstance(key, str | numbers.Integral):
        raise TypeError(f"its key must be a string or an integer, not {type(key).__name__}")
    return str(key)


def _value(value: Any) -> bytes:
    if isinstance(value, bytes | bytearray):
        return bytes(value)
    if isinstance(value, tuple) and set(map(type, value)) == {bytes}:
        # JSON would turn the bytes into base64.
        raise TypeError(
            "its value is a tuple of bytes, such as siblings; merge them into one value"
        )
    return value.encode() if isinstance(value, str) else ENCODER.encode(value)
