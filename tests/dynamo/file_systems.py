"""`dynamo://` without a cluster, and views of all files for comparisons."""

from dynamo import files
from dynamo.file_system import DynamoFileSystem
from dynamo.store import MemoryStore


def in_memory(given=None):
    class InMemory(DynamoFileSystem):
        store = given or MemoryStore()

    return InMemory()


def contents(store):
    return {path: b"".join(files.read(store, path)) for path in store.list("/")}


def local_contents(root):
    found = (path for path in root.rglob("*") if path.is_file())
    return {f"/{path.relative_to(root)}": path.read_bytes() for path in found}


def unused_chunks(store):
    manifests = files.stat_many(store, store.list("/")).values()
    return set(store.list("file:")) - {key for one in manifests for key in one.chunk_keys}
