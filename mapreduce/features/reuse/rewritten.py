"""Lets a local file keep its version when a job writes it again with the same bytes.

A job replaces all files of its output, even if it has reused every task. Without this, the jobs
that read the output would always run again. The digest is computed from the file itself, so
manual edits are noticed. It is recomputed only when the file's metadata changes, so that not
every run has to read a large table.
"""

from collections.abc import Mapping
from typing import NamedTuple

from mapreduce.features.reuse import effects, versions
from mapreduce.features.reuse.fingerprints import digest
from mapreduce.features.reuse.requests import Resources
from mapreduce.features.reuse.versions import FileVersion


class Seen(NamedTuple):
    """The digest of a file, with the first and the last version that had these bytes."""

    content: str = ""
    first: str = ""
    last: str = ""


class Rewritten:
    """Tracks the content digests of input files that jobs wrote, in a record per input list."""

    def __init__(self, using: Resources) -> None:
        self._using = using
        self._records: dict[str, dict[str, Seen]] = {}

    def with_first_versions(
        self, step: int, files: Mapping[str, FileVersion]
    ) -> dict[str, FileVersion]:
        """Return `files`, giving each job output the earliest version with the same content."""
        run = self._using.run
        updated = dict(files)
        if outputs := {path: f for path, f in files.items() if f.is_output and f.version}:
            key = digest("rewritten", [source.path for source in run.plan.files(step)])
            old = effects.read_record(self._using, key, dict[str, Seen]) or {}
            new = self._records.setdefault(key, {})
            for path, file in outputs.items():
                name = ascii(path)
                new[name] = self._seen(path, file.version, new.get(name) or old.get(name, Seen()))
                updated[path] = file._replace(version=new[name].first)
        return updated

    def _seen(self, path: str, version: str, old: Seen) -> Seen:
        if old.last == version:
            return old
        if not self._using.run.spec.reuses:  # The run has failed, so don't delay it by hashing.
            return Seen(first=version)
        path = versions.located(self._using.run, path)
        content = versions.content_digest(path)
        if not versions.change_stamp(path, self._using.began_ns):
            return Seen()
        return Seen(content, old.first if old.content == content else version, version)

    def save(self) -> None:
        for key, record in self._records.items():
            effects.write_record(self._using, key, record, None)
