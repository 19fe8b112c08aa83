"""Keeps a copy of a job's output from mixing with the parts of another run.

A copy replaces the files that have the same names, and deletes nothing. So if the target has more
parts than the source, the new `_SUCCESS` would vouch for the rows of two runs.
"""

import contextlib
import json
import posixpath
import shlex
from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

from dynamo.errors import FileMissing, RequestError
from dynamo.files.publishing import is_part, successes_last
from dynamo.files.reading import read
from dynamo.store import Store
from dynamo.system import lookup

_FILES = "_FILES"
"""Lists the parts of an output in which the user has chosen their names."""
_MAX_LISTED = 3


def check_in_store(store: Store, targets: Iterable[str]) -> None:
    """Raise `RequestError` if writing `targets` would leave old parts beside a new `_SUCCESS`."""

    def parts_in(folder: str) -> Iterator[str]:
        names = [path[len(folder) + 1 :] for path in store.list(f"{folder}/")]
        listed: set[str] = set()
        if _FILES in names:
            with contextlib.suppress(FileMissing):
                listed = _listed(b"".join(read(store, f"{folder}/{_FILES}")))
        return (name for name in names if is_part(name) or name in listed)

    _check(targets, parts_in, "dynamo mv")


def check_local(targets: Iterable[str | Path]) -> None:
    """Do what `check_in_store` does, for targets on the local disk."""

    def parts_in(folder: str) -> Iterator[str]:
        root = Path(folder or "/")
        yield from filter(is_part, _names_in_partitions(root))
        if lookup.is_file(root / _FILES):
            listed = _listed((root / _FILES).read_bytes())
            yield from (name for name in listed if lookup.exists(root / name))

    _check((str(Path(target).absolute()) for target in targets), parts_in, "mv")


def _check(targets: Iterable[str], parts_in: Callable[[str], Iterable[str]], move: str) -> None:
    others, successes = successes_last(targets)
    written = set(others)
    for success in successes:
        folder = posixpath.dirname(success).rstrip("/")
        if old := sorted({name for name in parts_in(folder) if f"{folder}/{name}" not in written}):
            more = f" and {len(old) - _MAX_LISTED:,} more" if old[_MAX_LISTED:] else ""
            raise RequestError(
                f"{folder!r} has parts that the source lacks, so a copy would mix two runs of a "
                f"job: {', '.join(old[:_MAX_LISTED])}{more}. Nothing was changed. Name another "
                f"target, or first move the old output aside: "
                f"{move} {shlex.join([folder, f'{folder}.old'])}"
            )


def _names_in_partitions(folder: Path) -> Iterator[str]:
    """Yield the relative names of the files in `folder` and in its subfolders such as `y=2024`."""
    for path in lookup.entries(folder):
        if not lookup.is_dir(path):
            yield path.name
        elif "=" in path.name:
            yield from (f"{path.name}/{name}" for name in _names_in_partitions(path))


def _listed(content: bytes) -> set[str]:
    """Return the names in a `_FILES` list; none if another program wrote a file of that name."""
    try:
        return {name for name in json.loads(content)["files of a job"] if isinstance(name, str)}
    except (ValueError, KeyError, TypeError):
        return set()
