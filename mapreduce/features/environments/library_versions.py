"""Warns of workers that ran a step with different versions of its libraries.

Finding the libraries that a job uses takes half a second in each process. So each worker
reports a digest of its installed packages, and tasks list library versions only if the
digests differ.
"""

import contextlib
import hashlib
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from mapreduce.engine.plan.notes import Note
from mapreduce.features.outcomes import FullResult

NAMED_WORKERS = 5
"""The maximum number of workers that a warning names for each library version."""


def installed_digest() -> str:
    """Return a digest of the names and versions of all importable distributions."""
    names: set[str] = set()
    for folder in filter(None, sys.path):
        with contextlib.suppress(OSError):
            names.update(path.name for path in Path(folder).glob("*.*-info"))
    return hashlib.sha256(repr(sorted(names)).encode()).hexdigest()[:16]


def notes(results: Iterable[FullResult]) -> Iterator[Note]:
    """Yield a warning for each library that the tasks used in more than one version.

    >>> had = {"w1": "2.1", "w2": "1.26", "w3": "2.1"}
    >>> [note] = notes(FullResult(worker=w, libraries={"numpy": had[w]}) for w in had)
    >>> print(note.text.partition(". ")[0])
    workers have different versions of numpy: 1.26 on w2; 2.1 on w1, w3
    """
    workers: dict[str, dict[str, set[str]]] = {}
    for result in results:
        for library, version in result.libraries.items():
            workers.setdefault(library, {}).setdefault(version, set()).add(result.worker)
    for library, by_version in sorted(workers.items()):
        if len(by_version) > 1:
            where = "; ".join(f"{v} on {_named(by_version[v])}" for v in sorted(by_version))
            yield Note(
                topic="warning",
                text=f"workers have different versions of {library}: {where}. Results may depend "
                "on the worker: install one version, or pin it with --requirements.",
            )


def _named(workers: set[str]) -> str:
    more = len(workers) - NAMED_WORKERS
    return ", ".join(sorted(workers)[:NAMED_WORKERS]) + (f" and {more} more" if more > 0 else "")
