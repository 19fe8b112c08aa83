"""Decodes the files of a job's output for a reader. Pickles are checked first."""

import itertools
from collections.abc import Iterable, Iterator, Mapping
from typing import NamedTuple

from dynamo.store import Store
from mapreduce.api import Pair
from mapreduce.data import formats, outputs
from mapreduce.data.digests import Verifier
from mapreduce.data.formats import Batch
from mapreduce.data.formats.pickled import WritePickle
from mapreduce.engine.plan import provenance, store_keys
from mapreduce.errors import OutputChanged
from mapreduce.features.report.record import JobRecord


class OutputDecoder(NamedTuple):
    """The decoder for the main output in `folder`."""

    folder: str
    output_format: str
    digests: Mapping[str, bytes] = {}
    """Those of the pickled files, by name. Empty for jobs of releases that stored none."""
    trust: bool = True
    """False: pickles may contain only plain data."""

    def pairs(self, name: str, content: Iterable[bytes]) -> Iterator[Pair]:
        """The pairs of one file. Raises `OutputChanged` for a pickle that the job did not write."""
        written = formats.writing(self.output_format)
        if not isinstance(written, WritePickle):
            return written.decode(content, name)
        return itertools.chain.from_iterable(one.pairs for one in self.frames(name, content))

    def frames(self, name: str, content: Iterable[bytes]) -> Iterator[Batch]:
        """A batch for each frame of a pickled file."""
        written = formats.writing(self.output_format)
        assert isinstance(written, WritePickle)
        if name in self.digests:
            content = Verifier(f"{self.folder}/{name}", self.digests[name]).whole(content)
        elif self.digests:
            raise OutputChanged(f"{self.folder}/{name}")
        return written.batches(content, name, trust=self.trust)

    def check_names(self, names: Iterable[str]) -> None:
        """Raise `OutputChanged` if pickled files were added or removed."""
        if self.digests and set(names) != set(filter(outputs.holds_output, self.digests)):
            raise OutputChanged(self.folder)


def decoder_for(
    store: Store,
    record: JobRecord,
    reader: str,
    trust: bool,
    digests: Mapping[str, bytes] | None = None,
) -> OutputDecoder:
    """The decoder for a job that has succeeded on a cluster. `reader` is the name of the key that
    reads; with `trust` they accept any objects from another person. `digests` are those of an
    inline output; the store has all others."""
    decoder = OutputDecoder(record.output, record.output_format)
    if not isinstance(formats.writing(decoder.output_format), WritePickle):
        return decoder
    if digests is None:
        prefix = store_keys.output_digests(record.run)
        digests = provenance.read_digests(store, prefix, record.output_parts)
    is_own = bool(digests) and record.owner == reader
    trust = trust or is_own or not provenance.has_other_writers(store, reader)
    return decoder._replace(digests=digests, trust=trust)
