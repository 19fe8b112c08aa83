"""HTTP requests and replies, in the form that the S3 handlers use.

    target = "/" [BUCKET ["/" KEY]] ["?" QUERY]

Header values are decoded as Latin-1, so that any bytes can be sent back unchanged.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple
from urllib.parse import parse_qsl, unquote_to_bytes

from dynamo.files import Manifest
from dynamo.s3.errors import S3Error
from dynamo.store import Store

HEAD_LIMIT_BYTES = 16 << 10
"""The maximum total size of a request's URL and headers."""
SLICE_BYTES = 128 << 10
"""How much file data a connection may keep in memory while it waits for its client."""

_NOT_IN_HEADERS = re.compile(r"[\x00-\x08\x0a-\x1f\x7f]")
_TOKEN = re.compile(r"[0-9a-z!#$%&'*+.^_`|~-]+")


@dataclass(frozen=True)
class Request:
    """A parsed HTTP request without its body. Header names are in lower case."""

    method: str
    raw_path: bytes
    path: str
    query: Mapping[str, str]
    headers: Mapping[str, str]

    @property
    def bucket(self) -> str:
        return self.path[1:].partition("/")[0]

    @property
    def key(self) -> str:
        return self.path[1:].partition("/")[2]

    def number(self, parameter: str, default: int) -> int:
        text = self.query.get(parameter)
        return default if text is None else whole_number(text, parameter)


class Download(NamedTuple):
    """A reply body that streams a byte range of a file from the store as the client reads it."""

    store: Store
    file: Manifest
    start: int
    stop: int


@dataclass
class Reply:
    """An HTTP reply. If `body` is a `Download`, `headers` must contain the content-length."""

    status: int = 200
    headers: dict[str, str] = field(default_factory=dict)
    body: bytes | Download = b""


def parse(
    method: str,
    raw_path: bytes,
    raw_query: bytes,
    raw_headers: Iterable[tuple[bytes, bytes]],
) -> Request:
    """Decode the URL and headers of a request, and raise `S3Error` if they are invalid.

    >>> request = parse("GET", b"/books/a%20b", b"uploads&prefix=x+y", [(b"Host", b"here")])
    >>> request.bucket, request.key, request.query, request.headers
    ('books', 'a b', {'uploads': '', 'prefix': 'x y'}, {'host': 'here'})
    """
    headers: dict[str, str] = {}
    size_bytes = len(raw_path) + len(raw_query)
    for raw_name, raw_value in raw_headers:
        name = raw_name.lower().decode("latin-1")
        value = raw_value.decode("latin-1")
        headers[name] = f"{headers[name]},{value}" if name in headers else value
        size_bytes += len(name) + len(value)
    if size_bytes > HEAD_LIMIT_BYTES:
        raise S3Error(
            "RequestHeaderSectionTooLarge",
            f"the URL and the headers have {size_bytes:,} bytes; the limit is {HEAD_LIMIT_BYTES:,}",
        )
    try:
        path = unquote_to_bytes(raw_path).decode()
        pairs = parse_qsl(raw_query.decode(), True, errors="strict") if raw_query else []
    except UnicodeDecodeError:
        raise S3Error("InvalidURI", "the URL is not in UTF-8") from None
    if not path.startswith("/") or path.startswith("//"):
        raise S3Error("InvalidURI", "the path of the URL must be /BUCKET/KEY")
    if len(query := dict(pairs)) < len(pairs):
        raise S3Error("InvalidURI", "the URL has a parameter twice")
    return Request(method, raw_path, path, query, headers)


def header_of(name: str, text: str) -> tuple[str, str]:
    """Convert a URL parameter into a header name and value, refusing invalid characters."""
    if _NOT_IN_HEADERS.search(text) or not _TOKEN.fullmatch(name.lower()):
        raise S3Error("InvalidArgument", f"the parameter {name!r} can't be a header")
    return name.lower(), text.strip(" \t").encode().decode("latin-1")


def whole_number(text: str, what: str) -> int:
    if not re.fullmatch(r"[0-9]{1,19}", text):
        raise S3Error("InvalidArgument", f"{what} must be a non-negative integer, not {text!r}")
    return int(text)
