"""Evaluates the conditional headers and the Range header of reads (RFC 9110, sections 13, 14)."""

import re
from collections.abc import Mapping
from datetime import UTC
from email.utils import parsedate_to_datetime

from dynamo.s3.errors import S3Error, not_implemented

HEADERS = ("if-match", "if-none-match", "if-modified-since", "if-unmodified-since")


def is_modified(headers: Mapping[str, str], etag: str, modified_at: float) -> bool:
    """Return False if the request's conditions show that the client's cached file is current.

    Raise PreconditionFailed if `If-Match` or `If-Unmodified-Since` does not hold.
    """
    match, none_match, since, not_since = (headers.get(name, "") for name in HEADERS)
    if match:
        if not is_among(etag, match):
            raise failed(f"the ETag is {etag}")
    elif (at := time_of(not_since)) is not None and int(modified_at) > at:
        raise failed("the file was modified since then")
    if none_match:
        return not is_among(etag, none_match.replace("W/", ""))
    return (at := time_of(since)) is None or int(modified_at) > at


def failed(why: str) -> S3Error:
    return S3Error("PreconditionFailed", f"a condition of the request does not hold: {why}")


def is_among(etag: str, listed: str) -> bool:
    return any(tag.strip(' "') in ("*", etag.strip('"')) for tag in listed.split(","))


def time_of(text: str) -> float | None:
    """Parse an HTTP date into a Unix time, or return None if it is invalid."""
    if not text:
        return None
    try:
        date = parsedate_to_datetime(text)
        return date.replace(tzinfo=date.tzinfo or UTC).timestamp()
    except (ValueError, OverflowError):
        return None


def range_of(text: str, size_bytes: int) -> tuple[int, int]:
    """Parse a Range header into a start offset and an exclusive stop offset.

    >>> [range_of(f"bytes={span}", 10) for span in ("2-4", "2-", "-3", "8-99")]
    [(2, 5), (2, 10), (7, 10), (8, 10)]
    """
    if "," in text:
        raise not_implemented("several ranges in one request")
    match = re.fullmatch(r"bytes=([0-9]{0,20})-([0-9]{0,20})", text)
    first, last = match.groups() if match else ("", "")
    if first:
        start = int(first)
        stop = min(int(last or size_bytes) + 1, size_bytes)
    else:
        start = max(size_bytes - int(last or 0), 0)
        stop = size_bytes
    if start >= stop:
        message = f"{text!r} is not a range of a file of {size_bytes:,} bytes"
        raise S3Error("InvalidRange", message, {"content-range": f"bytes */{size_bytes}"})
    return start, stop
