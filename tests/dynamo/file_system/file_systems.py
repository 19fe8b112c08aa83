"""An in-memory `dynamo://` file system, and helpers for comparing file contents."""

from dynamo import files
from dynamo.file_system import DynamoFileSystem
from dynamo.files.catalog import trash
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.store import MemoryStore


def in_memory(given=None, **options):
    class InMemory(DynamoFileSystem):
        store = given or MemoryStore()

    return InMemory(**options)


def contents(store):
    return {path: b"".join(files.read(store, path)) for path in store.list("/")}


def local_contents(root):
    found = (path for path in root.rglob("*") if path.is_file())
    return {f"/{path.relative_to(root)}": path.read_bytes() for path in found}


def collected(store):
    """Run the collector until all deleted files are dropped, and return the store."""
    collector = GarbageCollector(store, lease_s=3600, keep_deleted_s=0)
    collector.collect()
    collector.collect()
    return store


def unused_chunks(store):
    """Return the keys of chunks that no live or deleted file references."""
    kept = {key for _, one in trash.records_under(store) for key in one.manifest.chunk_keys}
    manifests = files.stat_many(store, store.list("/")).values()
    return set(store.list("file:")) - kept - {key for one in manifests for key in one.chunk_keys}
