"""The keys of chunks, and of the records about them.

    file:{UPLOAD:EXTENT}:CHUNK     a chunk
    file-meta:lease:LEASE          keeps uploads in progress; the value identifies their process
    file-meta:beat:LEASE           the lease's heartbeat, which changes while that process runs
    file-meta:shared:UPLOAD        the sharing marker, rewritten when a file is copied or protected
    file-meta:deleted:PATH:ID      a deleted or replaced file; a long PATH is truncated

An upload is the set of chunks written for one file. Its id, UPLOAD, is 32 hex digits, of which
the first 24 are its LEASE. An upload that a job's run owns has no lease, and the id RUN/DIGITS.
"""

import hashlib
import re
import secrets
from collections.abc import Iterable

from dynamo.files.manifest import Manifest

CHUNKS = "file:{"
RECORDS = "file-meta:"
LEASES = f"{RECORDS}lease:"
BEATS = f"{RECORDS}beat:"
SHARED = f"{RECORDS}shared:"
DELETED = f"{RECORDS}deleted:"

LEASE_DIGITS = 24
PATH_CHARACTERS = 240
"""How many characters of a path go into a deleted file's key. They fit even at four bytes each."""

_CHUNK = re.compile(r"file:\{([^{}]+):[0-9]{5,}\}:[0-9]{5,}")


def new_lease() -> str:
    return secrets.token_hex(LEASE_DIGITS // 2)


def upload_name(lease: str, number: int = 0) -> str:
    return f"{lease}{number:08x}"


def lease_of(upload: str) -> str:
    """Return the lease id of `upload`, or "" if a job's run owns the upload instead."""
    return "" if owner_of(upload) else upload[:LEASE_DIGITS]


def owner_of(upload: str) -> str:
    return upload.rpartition("/")[0]


def upload_of(key: str) -> str:
    """Return the upload id in a chunk's key, or "" if `key` is not a chunk key.

    >>> upload_of("file:{wc-1/4f2a:00000}:00003"), upload_of("file:{mine}:1")
    ('wc-1/4f2a', '')
    """
    match = _CHUNK.fullmatch(key)
    return match[1] if match else ""


def uploads_in(manifests: Iterable[Manifest]) -> set[str]:
    """Return the ids of the uploads whose chunks these manifests refer to directly.

    The result is empty exactly if all files are small enough to be inside their manifests.
    Use `contents.uploads` to follow the indexes of large files too.
    """
    return {extent.upload for file in manifests for extent in file.extents if extent.has_keys}


def deleted_prefix(path: str) -> str:
    return DELETED + path[:PATH_CHARACTERS]


def path_in(deleted_key: str) -> str:
    """Return the path in a deleted file's key. Long paths are truncated.

    >>> path_in(deleted("/logs/12:00", b""))
    '/logs/12:00'
    """
    return deleted_key.removeprefix(DELETED).rpartition(":")[0]


def deleted(path: str, record: bytes) -> str:
    return f"{deleted_prefix(path)}:{hashlib.sha256(record).hexdigest()[:16]}"
