"""Helpers that fill, back up, restore and read stores."""

import io
import random
import zlib

import fsspec

from dynamo import files
from dynamo.backup import saving
from dynamo.backup.folder import Folder
from dynamo.backup.lock import locked
from dynamo.backup.quorum import Quorum
from dynamo.backup.restoring import Restore
from dynamo.errors import BatchFailed, CorruptData
from dynamo.store import MemoryStore

MIB = 1 << 20
OWN = ("file:{", "file-meta:", "piece:", "access:people", "job:.workers")


def local(path):
    return Folder(str(path), fsspec.filesystem("file"), str(path), "local")


def write(store, path, data):
    return files.write(store, path, io.BytesIO(data))


def fill(store):
    """Fill `store` with every kind of key and file."""
    chance = random.Random(7)
    store.multi_put({f"key:{number:04d}": b"%d" % number for number in range(1500)})
    odd = ("!first", "/", "//", "/plain", "/\U0010ffffz", "file:{mine}:1", "job", "job;", "ü\n")
    store.multi_put({key: key.encode() for key in odd} | {"empty": b""})
    for number, ttl_s in enumerate((None, 5000, None)):
        store.put("cart", b"item %d" % number, context={}, ttl_s=ttl_s)
    store.put("session", b"ann", ttl_s=4000)
    store.put("cache", b"warm", ttl_s=6000, ephemeral=True)
    store.put("deleted", b"once")
    store.delete("deleted")
    for size in (0, 100, 5000, 300_000):
        write(store, f"/random/{size}", chance.randbytes(size))
    write(store, "/books/long.txt", b"to be or not to be\n" * 900_000)


def contents(store, prefix=""):
    """Map each user key to its file contents or its values, using the ordinary read API."""
    found = {}
    keys = [key for key in store.list(prefix) if not key.startswith(OWN) or "mine" in key]
    for key, reading in store.multi_get(keys).items():
        if not reading.values:  # a job's cleanup has deleted the key since the listing
            continue
        try:
            files.manifests_in(key, reading)
        except CorruptData:
            found[key] = reading.values
        else:
            found[key] = b"".join(files.read(store, key))
    return found


def back_up(store, folder, cluster_id="one", progress=int, disks=("d1",), repair=False, r=None):
    folder.create()
    with locked(folder) as confirm:
        source = saving.Source(store, "dynamo", cluster_id, Quorum(r, (), disks), replicas=3)
        return saving.save(source, folder, confirm, progress, repair=repair)


def restore(folder, store, number=None, prefixes=("",), progress=int):
    work = Restore(store, folder, folder.backup(folder.chosen(number)), prefixes)
    return work.write(work.check(lambda key, found: None), lambda key, found: True, progress)


def check(folder, store):
    """Return the latest backup's restore plan, and how each key compares with `store`."""
    found = {}
    return Restore(store, folder, folder.backup(folder.chosen())).check(found.__setitem__), found


def with_own_crc(body):
    """Append the CRC-32 of `body`, so that all results of the same size have equal CRCs."""
    return body + zlib.crc32(body).to_bytes(4, "little")


class ZstdStore(MemoryStore):
    """A store that has switched to zstd."""

    def _writes_zstd(self):
        return True


class StoreWithUnreadableKeys(MemoryStore):
    """A store in which the keys in `rotten` are listed but cannot be read.

    Like a node, the store reports a key as corrupt only after an attempt to read it.
    """

    def __init__(self):
        super().__init__()
        self.rotten, self.known = set(), set()
        self.error = CorruptData("the copy is corrupt")

    def _read_many(self, keys, options):
        done = super()._read_many([key for key in keys if key not in self.rotten], options)
        if failed := self.rotten.intersection(keys):
            self.known |= failed
            raise BatchFailed("get", done, dict.fromkeys(failed, self.error))
        return done

    def _corrupt_keys(self):
        return set(self.known)
