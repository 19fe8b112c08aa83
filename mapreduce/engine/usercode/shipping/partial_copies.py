"""A local copy of a stored file, which contains only the chunks that were needed so far."""

import itertools
import os
import tempfile
from pathlib import Path

from dynamo import files
from dynamo.files.ranges import chunks_between
from dynamo.store import Store


class PartialCopy:
    """A sparse file in `folder`, in which each fetched chunk is at its original offset.

    Chunks are kept on disk, so no chunk is fetched twice, in whatever order ranges are needed.
    """

    def __init__(self, store: Store, path: str, folder: Path) -> None:
        self._store = store
        self._manifest = files.stat(store, path)
        self._fetched: set[int] = set()
        """The offsets of the chunks that the copy contains."""
        descriptor, name = tempfile.mkstemp(prefix=".partial-", dir=folder)
        os.close(descriptor)
        self.path = Path(name)

    @property
    def size_bytes(self) -> int:
        """The size of the stored file."""
        return self._manifest.size_bytes

    def fetch(self, start: int, stop: int) -> None:
        """Add the missing chunks of a byte range to the copy. A disk error empties the copy."""
        try:
            self._fetch(start, stop)
        except OSError:
            # A worker takes no tasks while its disk is full. The job would then never end, and
            # so the copy would never be deleted.
            self._fetched.clear()
            os.truncate(self.path, 0)
            raise

    def _fetch(self, start: int, stop: int) -> None:
        chunks = chunks_between(self._store, self._manifest, start, stop)
        sizes = {offset: expected.chunk.size_bytes for offset, expected in chunks}
        for is_fetched, adjacent in itertools.groupby(sizes, self._fetched.__contains__):
            if is_fetched:
                continue
            offsets = list(adjacent)
            end = offsets[-1] + sizes[offsets[-1]]
            with self.path.open("r+b") as file:
                file.seek(offsets[0])
                file.writelines(files.read_range(self._store, self._manifest, offsets[0], end))
            self._fetched.update(offsets)
