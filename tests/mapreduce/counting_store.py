"""A store in memory that counts the bytes of files that are fetched from it."""

from dynamo.store import MemoryStore


class CountingStore(MemoryStore):
    """Adds the stored size of every value that is read to `fetched_bytes`."""

    fetched_bytes = 0

    def _read(self, key, options):
        reading = super()._read(key, options)
        self.fetched_bytes += sum(map(len, reading.values))
        return reading
