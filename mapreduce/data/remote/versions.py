"""Version strings, built from a server's metadata, that reveal when a remote file changes.

    version = size ":" stamp | size "@" recent ":"

The stamp is an ETag, checksum or modification time. A web server that generates a page
reports the time of each request as `Last-Modified`, which does not identify the content
(RFC 9110, 8.8.2.2). Such a `recent` time is still recorded, percent-encoded, because the
page may instead be a file that was written a moment ago.
"""

from datetime import datetime
from typing import Any
from urllib.parse import quote, unquote

RECENT = "recent"
"""The info key that replaces `Last-Modified` when that is about the time of the request."""

_FIELDS = (
    # Fields of a file's info that change with its content, the most reliable first.
    *("ETag", "etag", "md5Hash", "Content-MD5", "Digest", "CRC", "blob_id", "xet_hash"),
    *("generation", "Last-Modified", "LastModified", "last_modified", "updated", "mtime"),
    *("modify", "created", "date_time"),
)


def version_of(info: dict[str, Any]) -> str:
    """Return the version string for a file, given its fsspec info."""
    stamp = next((info[field] for field in _FIELDS if info.get(field)), "")
    if isinstance(stamp, datetime):  # the same file system may return seconds in a listing
        stamp = stamp.timestamp()
    if not stamp and RECENT in info:
        return f"{info.get('size')}@{quote(info[RECENT])}:"
    return f"{info.get('size')}:{stamp}"


def is_recent(version: str) -> bool:
    """Return whether the file was generated for the request, or modified just before it."""
    return "@" in version.partition(":")[0]


def is_same(earlier: str, later: str) -> bool:
    """Return False if two version strings show that the file has changed.

    >>> is_same("8@noon:", "8@night:"), is_same("8@noon:", "8:noon"), is_same("8@noon:", "8:night")
    (True, True, False)
    >>> is_same("8:noon", "8@night:"), is_same("8@noon:", "9@noon:")
    (False, False)
    """
    size, stamp = _parsed(earlier)
    later_size, later_stamp = _parsed(later)
    is_generated = is_recent(earlier) and is_recent(later)
    return size == later_size and (is_generated or stamp == later_stamp)


def _parsed(version: str) -> tuple[str, str]:
    head, _, stamp = version.partition(":")
    size, _, recent = head.partition("@")
    return size, stamp or unquote(recent)
