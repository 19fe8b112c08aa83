"""Warns of workers that ran a step with different versions of its libraries.

Finding the libraries of a job takes half a second in each process. So workers report a digest of
all that they have installed, and tasks look only if these digests differ.
"""

import contextlib
import hashlib
import sys
from collections.abc import Iterable, Iterator
from pathlib import Path

from mapreduce.engine.plan.notes import Note
from mapreduce.features.outcomes import FullResult

NAMED_WORKERS = 5
"""Of the workers with one version, at most this many are named."""


def installed_digest() -> str:
    """A digest of the names and versions of the distributions that this process can import."""
    names: set[str] = set()
    for folder in filter(None, sys.path):
        with contextlib.suppress(OSError):
            names.update(path.name for path in Path(folder).glob("*.*-info"))
    return hashlib.sha256(repr(sorted(names)).encode()).hexdigest()[:16]


def notes(results: Iterable[FullResult]) -> Iterator[Note]:
    """A warning for each library of which the tasks had several versions.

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
            where = "; ".join(f"{one} on {_named(by_version[one])}" for one in sorted(by_version))
            yield Note(
                topic="warning",
                text=f"workers have different versions of {library}: {where}. Results may depend "
                "on the worker: install one version, or pin it with --requirements.",
            )


def _named(workers: set[str]) -> str:
    more = len(workers) - NAMED_WORKERS
    return ", ".join(sorted(workers)[:NAMED_WORKERS]) + (f" and {more} more" if more > 0 else "")
