"""A variant of the file simulation with indexed files, which users also concatenate."""

from unittest.mock import patch

from dynamo import files
from dynamo.files import index, writing
from dynamo.files.catalog import keys, moves
from tests.simulation.files.processes import CHUNK_BYTES
from tests.simulation.files.run import Run


class IndexedRun(Run):
    collected_s = 3 * Run.collected_s
    """A longer deadline: scans are slower here, and a lease's ageing per round is limited."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)
        self._actions += [self._join] * 4
        self._sections = {}
        """Every index section read so far, so the checks know the chunks of deleted sections."""

    def run(self):
        with (
            patch.object(index, "FAN_OUT", 2),
            patch.object(writing, "EXTENT_BYTES", CHUNK_BYTES),
            patch.object(writing, "WINDOW_CHUNKS", 99),  # a second window would need a thread
        ):
            return super().run()

    def _contents(self):
        return super()._contents() + bytes(CHUNK_BYTES)

    def _join(self):
        sources = self.store.multi_get([self._some_file(), self._some_file()])
        joined, target = [files.newest(*source) for source in sources.items()], self._new_path()
        if sum(file.size_bytes for file in joined) > 8 * CHUNK_BYTES:
            return
        are_sound = all(self._promised.get(path) in joined for path in sources)
        with files.concatenated(self.store, joined) as file:
            moves.join(self.store, target, file, sources)
        if are_sound:
            self._promise(target, file)

    def _needed(self, manifests):
        """Return the keys that may remain, including all chunks of any upload that is in use.

        An upload is kept whole, even if the concatenated file does not need the upload's index.
        """
        uploads = self._uploads(manifests.values())
        own = (key for key in self.store.list(keys.CHUNKS) if keys.upload_of(key) in uploads)
        return super()._needed(manifests).union(own)

    def _chunk_keys(self, manifest):
        return [key for one in index.tree(manifest, self._load) for key in one.chunk_keys]

    def _load(self, wanted):
        self._sections |= {one.key: value for one in wanted for value in self.store.truth(one.key)}
        return self._sections
