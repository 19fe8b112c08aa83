"""Decides how far a map task on a cluster trusts the pickled files of its split.

Files that a job of the same owner wrote are verified, and may contain any objects. Other files in
the store may contain only plain data, if other people can write there.
"""

import functools
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence

from mapreduce.data.digests import Verifier
from mapreduce.data.inputs import Slice
from mapreduce.data.inputs.reader import Sources
from mapreduce.data.inputs.sources import InputFile, InputSource
from mapreduce.errors import OutputChanged
from mapreduce.jobs import provenance, store_keys
from mapreduce.tasks.attempt_context import AttemptContext

UNTRUSTED_FORMAT = "pickle:trust=no"


def protect(task: AttemptContext, slices: Sequence[Slice], sources: Sources) -> set[str]:
    """Make `sources` verify the files that have digests. Returns the paths of the files that have
    to be read in `UNTRUSTED_FORMAT`."""
    paths = {part.path for part in slices if _is_in_store(part)}
    if task.environment.files != "store" or not paths:
        return set()
    is_shared = provenance.has_other_writers(task.environment.store, task.subjob.spec.owner)
    if not is_shared and task.subjob.step == 0:
        return set()  # the owner may edit their own input
    digests = _digests(task, {part.path for part in slices if part.source == "store"})
    sources["store"] = _VerifiedSource(sources["store"], digests)
    return paths - digests.keys() if is_shared else set()


def _is_in_store(part: Slice) -> bool:
    return part.source in ("store", "key") or "dynamo://" in part.path


def _digests(task: AttemptContext, paths: Iterable[str]) -> dict[str, bytes]:
    """The digests of those files that the step before, or another job of the owner, wrote."""
    store, subjob = task.environment.store, task.subjob
    folders = defaultdict(list)
    for path in paths:
        folder, _, name = path.rpartition("/")
        folders[folder].append(name)
    digests = {}
    for folder, names in folders.items():
        if subjob.step:
            prefix = store_keys.step_digests(subjob.run, subjob.step - 1)
        elif run := provenance.own_run(store, folder, subjob.spec.owner):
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
