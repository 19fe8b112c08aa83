"""Key and file workloads that check every result from the store.

Each workload reuses a small set of its own names, and deletes what it wrote. The amount of data
therefore stays constant, and no other workload can change the data.
"""

import io
import zlib
from random import Random

from dynamo import files
from dynamo.errors import FileMissing
from dynamo.net.client import Client
from dynamo.store import Written
from tests.soak.calls import Calls


class Keys:
    """A workload of single and batched puts, gets and deletes."""

    PAUSE_S = 0.05
    NAMES, MANY = 300, 20
    LARGEST_BYTES = 4000

    def __init__(self, store: Client, calls: Calls, random: Random, name: str) -> None:
        self._store, self._calls, self._random = store, calls, random
        self._names = [f"soak:{name}:{number}" for number in range(self.NAMES)]
        self._known: dict[str, tuple[bytes, ...]] = dict.fromkeys(self._names, ())
        """The expected values of each key. A key is omitted while it is being written."""
        self._sure = set(self._names)
        """The keys for which a get must return the expected values immediately."""

    def step(self) -> None:
        size = self.MANY if self._random.random() < 0.1 else 1
        keys = self._random.sample(self._names, size)
        what = self._random.choice(("put", "put", "delete", "get", "get", "get"))
        if what == "get":
            self._check(keys)
        elif what == "put":
            sizes = {key: self._random.randrange(self.LARGEST_BYTES) for key in keys}
            self._put({key: self._random.randbytes(size) for key, size in sizes.items()})
        else:
            self._delete(keys)

    def end(self) -> None:
        """Check every key one last time, then delete all keys."""
        try:
            self._check(self._names)
        finally:
            self._delete(self._names)

    def _check(self, keys: list[str]) -> None:
        wanted = {key: self._known[key] for key in keys if key in self._known}

        def look() -> dict[str, tuple[bytes, ...]]:
            if len(wanted) == 1:
                return {key: self._store.get(key).values for key in wanted}
            return {key: found.values for key, found in self._store.multi_get(wanted).items()}

        self._calls.expect(wanted, look, self._sure)
        self._calls.count("gets", len(wanted))

    def _put(self, items: dict[str, bytes]) -> None:
        def put() -> dict[str, Written]:
            if len(items) == 1:
                return {key: self._store.put(key, value) for key, value in items.items()}
            return self._store.multi_put(items)

        self._forget(items)
        self._note({key: (value,) for key, value in items.items()}, self._calls.insist(put))
        self._calls.count("puts", len(items))

    def _delete(self, keys: list[str]) -> None:
        def delete() -> dict[str, Written]:
            if len(keys) == 1:
                return {key: self._store.delete(key) for key in keys}
            return self._store.multi_delete(keys)

        self._forget(keys)
        self._note(dict.fromkeys(keys, ()), self._calls.insist(delete))
        self._calls.count("deletes", len(keys))

    def _forget(self, keys: dict[str, bytes] | list[str]) -> None:
        for key in keys:
            self._known.pop(key, None)
        self._sure.difference_update(keys)

    def _note(self, values: dict[str, tuple[bytes, ...]], written: dict[str, Written]) -> None:
        """Record the written values, and which of them must be readable immediately.

        A get asks two owners, because one may be down, so it must find any write that two owners
        have stored.
        """
        self._known |= values
        for key in values:
            if len(set(written[key].nodes) & set(self._store.locate(key))) >= 2:
                self._sure.add(key)


class Files:
    """A workload that writes, reads, replaces and removes files."""

    PAUSE_S = 2.0
    NAMES = 6
    LARGEST_BYTES = 3 << 19

    def __init__(self, store: Client, calls: Calls, random: Random) -> None:
        self._store, self._calls, self._random = store, calls, random
        self._known: dict[str, int] = {}
        """The checksum of each existing file, by path."""

    def step(self) -> None:
        path = f"/soak/{self._random.randrange(self.NAMES)}"
        if path in self._known:
            self._check(path)
            if self._random.random() < 0.5:
                self._remove(path)
                return
        data = self._random.randbytes(self._random.randrange(self.LARGEST_BYTES))
        self._known.pop(path, None)
        self._calls.insist(lambda: files.write(self._store, path, io.BytesIO(data)))
        self._known[path] = zlib.crc32(data)
        self._calls.count("files")

    def end(self) -> None:
        for path in list(self._known):
            self._check(path)
            self._remove(path)

    def _check(self, path: str) -> None:
        def look() -> dict[str, int]:
            try:
                return {path: zlib.crc32(b"".join(files.read(self._store, path)))}
            except FileMissing:
                return {}

        self._calls.expect({path: self._known[path]}, look)

    def _remove(self, path: str) -> None:
        del self._known[path]
        self._calls.insist(lambda: files.remove(self._store, path))
