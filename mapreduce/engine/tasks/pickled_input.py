"""Decides how far a map task trusts the pickled files of its split.

Files that a job of the same owner wrote are verified, and may contain any objects. Other
files in a store may contain only plain data, if other users can write there.
"""

import functools
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from dynamo.store import Store
from mapreduce.data.digests import Verifier
from mapreduce.data.inputs import Slice
from mapreduce.data.inputs.reader import Sources
from mapreduce.data.inputs.sources import InputFile, InputSource
from mapreduce.engine.plan import provenance, store_keys
from mapreduce.engine.tasks.attempt_context import AttemptContext
from mapreduce.errors import OutputChanged

UNTRUSTED_FORMAT = "pickle:trust=no"


def protect(task: AttemptContext, slices: Sequence[Slice], sources: Sources) -> set[str]:
    """Make `sources` verify the files that have digests, and return the untrusted paths.

    The returned paths must be read with `UNTRUSTED_FORMAT`. All slices must be from one input.
    """
    if not slices:
        return set()
    paths = {part.path for part in slices}
    source = slices[0].source
    shared = _shared_store(task, slices[0])
    digests = task.map_task.digests
    # Always verify data between steps. Verify an input only if other users can write to it,
    # because the owner is allowed to edit a private input.
    if task.input_step is not None and source == "store":
        digests = _digests(task, paths, task.environment.store, task.subjob.spec.owner)
    elif shared and source != "key":
        digests = _digests(task, paths, *shared)
    sources[source] = _VerifiedSource(sources[source], digests)
    return paths - digests.keys() if shared else set()


def _shared_store(task: AttemptContext, part: Slice) -> tuple[Store, str] | None:
    if part.source == "url" and task.input_step is not None:
        return None  # the task's spec already contains the digests of these files
    store = task.environment.store
    owner = task.subjob.spec.owner
    return provenance.shared_store(store, owner, task.input.path, part.source)


def _digests(
    task: AttemptContext, paths: Iterable[str], store: Store, person: str
) -> dict[str, bytes]:
    """Return the digests of the files that an earlier step, or this user's job, wrote."""
    folders = defaultdict(list)
    for path in paths:
        folder, _, name = path.rpartition("/")
        folders[folder].append(name)
    digests = {}
    for folder, names in folders.items():
        if task.input_step is not None:
            prefix = store_keys.step_digests(task.subjob.run, task.input_step)
        elif run := provenance.own_run(store, folder, person):
            prefix = store_keys.output_digests(run)
        else:
            continue
        for name, value in provenance.read_digests(store, prefix, names).items():
            digests[f"{folder}/{name}"] = value
    return digests


class _VerifiedSource:
    """An `InputSource` that checks what it reads against the `digests` of some paths."""

    def __init__(self, source: InputSource, digests: Mapping[str, bytes]) -> None:
        self._source = source
        self._verifiers = {path: Verifier(path, value) for path, value in digests.items()}

    def find(self, path: str, split_bytes: int) -> Iterable[InputFile]:
        return self._source.find(path, split_bytes)

    def prepare(self, slices: Sequence[Slice]) -> None:
        self._source.prepare(slices)

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        verifier = self._verifiers.get(part.path)
        if verifier is None:
            return self._source.read(part, start, stop)
        if part.stop > verifier.size_bytes:
            raise OutputChanged(part.path)
        return verifier.between(functools.partial(self._source.read, part), start, stop)
