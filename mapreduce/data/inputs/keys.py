"""Input from plain keys of the store. Each key is read as a small file with that name."""

import hashlib
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice

from dynamo.own_keys import NOT_INPUT
from dynamo.store import Reading, Store
from mapreduce.data.inputs.sources import Extent, InputFile
from mapreduce.data.locations import KEYS
from mapreduce.data.slices import Slice
from mapreduce.errors import InputChanged, InputMissing, JobError

WINDOW_BYTES = 8 << 20
WINDOW_KEYS = 1000
"""Limits on the bytes and keys of a window: a batch of keys read with one `multi_get`."""


class KeySource:
    """Plain keys of the store. An input is all keys that begin with a prefix."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._windows: dict[str, list[Slice]] = {}
        """Key -> the window that contains it."""
        self._values: dict[str, bytes] = {}
        """The values of the last window that was read."""

    def find(self, path: str, split_bytes: int) -> Iterable[InputFile]:
        prefix = path.removeprefix(KEYS)
        if prefix.startswith(NOT_INPUT):
            raise JobError(
                f"{path!r} names keys that the system keeps for files and jobs; to read a file, "
                "give its path without `keys:`"
            )
        keys = (key for key in self._store.list(prefix) if not key.startswith(NOT_INPUT))
        first = next(keys, None)
        if first is None:
            raise InputMissing(path, f"`dynamo ls {prefix}` lists the keys with this prefix")
        return self._input_files([first], keys)

    def prepare(self, slices: Sequence[Slice]) -> None:
        self._values = {}
        self._windows = {part.path: window for window in _windows(slices) for part in window}

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        if part.path not in self._values:
            self._values = dict(self._fetched(self._windows[part.path]))
        block = self._values[part.path][start:stop]
        return iter([block] if block else [])

    def _input_files(self, first: Sequence[str], rest: Iterator[str]) -> Iterator[InputFile]:
        """Yield an `InputFile` for each key, reading its value to learn its size."""
        window = list(first)
        while window:
            largest = 1
            for key, reading in self._store.multi_get(window).items():
                value = _only_value(key, reading)
                if value is not None:  # otherwise the key was deleted after the listing
                    largest = max(largest, len(value))
                    extent = Extent(0, len(value), self._store.locate(key))
                    yield InputFile(key, key, _version(value), (extent,) if value else ())
            window = list(islice(rest, max(1, min(WINDOW_KEYS, WINDOW_BYTES // largest))))

    def _fetched(self, window: Sequence[Slice]) -> Iterator[tuple[str, bytes]]:
        readings = self._store.multi_get(part.path for part in window)
        for part in window:
            value = _only_value(part.path, readings[part.path])
            if value is None or part.version not in ("", _version(value)):
                raise InputChanged(
                    f"the input {part.path!r} was changed or removed while the job ran; to read "
                    "keys while an application writes them, use scan:PREFIX instead of keys:PREFIX"
                )
            yield part.path, value


def _windows(slices: Sequence[Slice]) -> Iterator[list[Slice]]:
    """Group adjacent slices into batches that are each fetched with one call."""
    window: list[Slice] = []
    size_bytes = 0
    for part in slices:
        if window and (size_bytes + part.size_bytes > WINDOW_BYTES or len(window) == WINDOW_KEYS):
            yield window
            window = []
            size_bytes = 0
        window.append(part)
        size_bytes += part.size_bytes
    if window:
        yield window


def _only_value(key: str, reading: Reading) -> bytes | None:
    """Return a key's value, or raise if it has siblings, which only the user can resolve."""
    if len(reading.values) > 1:
        raise InputChanged(
            f"the key {key!r} has {len(reading.values)} values, which were written concurrently: "
            f"`dynamo get --all {key}` shows them; put the right one, and run the job again, or "
            "use the input scan-siblings:PREFIX, which gives all values of each key"
        )
    return reading.value


def _version(value: bytes) -> str:
    """Return a digest that identifies a value."""
    # A CRC-32 would not do, because a writer could change the value and keep its checksum.
    return hashlib.sha256(value).hexdigest()[:32]
