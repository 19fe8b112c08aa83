"""A job's source file that is in the store.

Any user can replace such a file, so it never runs on the client's machine, and its imports don't
choose local files to send. The client only parses it, and hands the job a copy.
"""

import hashlib
import shlex
from pathlib import Path
from typing import NamedTuple

import click

from dynamo import files
from dynamo.errors import FileMissing, RequestError
from dynamo.store import VALUE_LIMIT_BYTES, Store
from dynamo.system import lookup
from mapreduce.errors import SourceError
from mapreduce.terminal import safe_name


class StoredSource(NamedTuple):
    path: Path
    code: bytes

    @property
    def digest(self) -> str:
        return hashlib.sha256(self.code).hexdigest()


def local_or_stored(store: Store, path: Path | None) -> Path | StoredSource | None:
    """Resolve the SOURCE argument to a local path, or else to a file in the store."""
    if path is None or not path.is_absolute() or lookup.is_visible(path):
        return path
    try:
        return take(store, path)
    except FileMissing:
        raise SourceError(
            f"{path}: No such file on this machine or in the store; SOURCE must be the Python "
            "file with the job's classes"
        ) from None


def take(store: Store, path: Path) -> StoredSource:
    """Read a source file from the store, and tell the user where it came from."""
    source = read(store, path)
    click.echo(f"took the source {safe_name(str(path))} from the store", err=True)
    return source


def read(store: Store, path: Path) -> StoredSource:
    """Read a source file from the store. Raises `FileMissing`, or `SourceError` if too large."""
    manifest = files.stat(store, str(path))
    if manifest.size_bytes > VALUE_LIMIT_BYTES:
        raise SourceError(
            f"{path} has {manifest.size_bytes:,} bytes; SOURCE must be a Python file of at most "
            f"{VALUE_LIMIT_BYTES:,}"
        )
    return StoredSource(path, b"".join(files.read_range(store, manifest, 0, manifest.size_bytes)))


def refusal(path: Path, what: str) -> RequestError:
    """Return the error for an action, `what`, that is unsafe with a source from the store."""
    download = shlex.join(["dynamo", "get", str(path), "-o", path.name])
    return RequestError(
        f"{what} needs a local source, but {path} is in the store, where other users can replace "
        f"it: download it with `{download}`, read it, and create the job from that file"
    )
