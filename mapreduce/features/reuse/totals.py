"""The combined reads of several tasks."""

from collections.abc import Iterable, Mapping, Set

import msgspec

from mapreduce.engine.usercode.fingerprints.prints import (
    MAX_FILES_READ,
    TOO_MANY,
    Reads,
)


class Paths(msgspec.Struct, frozen=True):
    """The cache record of what tasks have used with one version of the code."""

    read: tuple[str, ...] = ()
    written: dict[str, str] = {}
    """For each written path, its version in `CodePrint.named` before the first write, or "".

    The path keeps that version, so a log file named in the code does not invalidate the cache.
    """
    libraries: tuple[str, ...] = ()
    definitions: tuple[str, ...] = ()


class Total:
    """An accumulator for the combined `Reads` of several tasks."""

    def __init__(self, reads: Iterable[Reads] = ()) -> None:
        self._files: dict[str, str] = {}
        self._written: set[str] = set()
        self._context: dict[str, str] = {}
        self._libraries: set[str] = set()
        self._definitions: dict[str, set[str]] = {}
        self._definition_data: dict[str, set[str]] = {}
        self._changed = ""
        self._never = ""
        self._has_rejects = False
        self._max_skipped = 0
        for task_reads in reads:
            self.add(task_reads)

    def add(self, reads: Reads) -> None:
        for path, version in reads.files.items():
            # If tasks saw different versions of a file, store "", which matches no version.
            self._files[path] = version if self._files.get(path, version) == version else ""
        self._written.update(reads.written)
        self._libraries.add(reads.libraries)
        for name, digests in reads.definitions.items():
            self._definitions.setdefault(name, set()).update(digests.split(" "))
        for name, digests in reads.definition_data.items():
            self._definition_data.setdefault(name, set()).update(digests.split(" "))
        self._changed = self._changed or reads.changed
        self._context |= reads.context
        self._never = self._never or reads.never
        self._has_rejects |= reads.has_rejects
        self._max_skipped = max(self._max_skipped, reads.max_skipped)

    def paths(self) -> Paths:
        written = dict.fromkeys(sorted(self._written), "")
        libraries = sorted({name_of(library) for library in libraries_in(*self._libraries)})
        return Paths(tuple(self._files), written, tuple(libraries), tuple(self._definitions))

    def reads(self) -> Reads:
        if len(self._files) > MAX_FILES_READ:
            return Reads(never=TOO_MANY)
        return Reads(
            dict(self._files),
            # If tasks saw different versions of code, all are kept, so that the check fails.
            libraries="/".join(sorted(libraries_in(*self._libraries))),
            definitions=joined_digests(self._definitions),
            definition_data=joined_digests(self._definition_data),
            changed=self._changed,
            context=dict(self._context),
            never=self._never,
            has_rejects=self._has_rejects,
            max_skipped=self._max_skipped,
        )


def libraries_in(*libraries: str) -> set[str]:
    """Return each "NAME=VERSION" in these values of `Reads.libraries`."""
    return {library for joined in libraries for library in joined.split("/") if library}


def joined_digests(digests: Mapping[str, Set[str]]) -> dict[str, str]:
    return {name: " ".join(sorted(seen)) for name, seen in digests.items()}


def name_of(library: str) -> str:
    return library.partition("=")[0]
