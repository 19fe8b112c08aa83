"""Decoding of a job's output files. Pickles are verified against their digests first."""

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
    """A decoder for the files of a job's main output, which is in `folder`."""

    folder: str
    output_format: str
    digests: Mapping[str, bytes] = {}
    """The digests of the pickled files, by file name. Empty if an old release stored none."""
    trust: bool = True
    """Whether pickles may contain any objects. If False, only plain data is loaded."""

    def pairs(self, name: str, content: Iterable[bytes]) -> Iterator[Pair]:
        """Iterate over the pairs of one output file.

        Raises `OutputChanged` for a pickled file that the job did not write.
        """
        written = formats.writing(self.output_format)
        if not isinstance(written, WritePickle):
            return written.decode(content, name)
        return itertools.chain.from_iterable(frame.pairs for frame in self.frames(name, content))

    def frames(self, name: str, content: Iterable[bytes]) -> Iterator[Batch]:
        """Verify a pickled file, and iterate over its frames as batches."""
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
    """Return the output decoder for a job that has succeeded on a cluster.

    `reader` is the name of the reading user's key. With `trust`, that user accepts any pickled
    objects from another user's job. Pass `digests` for an inline output; otherwise they are read
    from the store.
    """
    decoder = OutputDecoder(record.output, record.output_format)
    if not isinstance(formats.writing(decoder.output_format), WritePickle):
        return decoder
    if digests is None:
        prefix = store_keys.output_digests(record.run)
        digests = provenance.read_digests(store, prefix, record.output_parts)
    is_own = bool(digests) and record.owner == reader
    trust = trust or is_own or not provenance.has_other_writers(store, reader)
    return decoder._replace(digests=digests, trust=trust)
