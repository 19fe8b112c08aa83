"""Web servers, through aiohttp.

fsspec's HTTP file system walks folders. We override lookups and reads, because fsspec trusts
HEAD responses, and accepts almost any response as the range that it asked for.

A response with a `Content-Encoding` is decompressed, but only once if the file's name has the same
codec, as `.tgz` does. Compressions that we have no codec for, such as `br`, are refused.
"""

import asyncio
import re
import time
from collections.abc import Generator, Iterable, Iterator, Mapping
from email.utils import mktime_tz, parsedate_tz
from typing import Any
from urllib.parse import quote

from aiohttp import (
    ClientError,
    ClientHandlerType,
    ClientRequest,
    ClientResponse,
    ClientResponseError,
    ClientSession,
    ClientTimeout,
)
from fsspec.asyn import sync
from fsspec.implementations.http import HTTPFileSystem
from yarl import URL

from dynamo import passwords
from mapreduce.data.codecs import SHORT_TARS, SUFFIXES, Codec, codec_of, decompress
from mapreduce.data.locations import file_name
from mapreduce.data.remote.listings import linked_below
from mapreduce.data.remote.timeouts import CONNECT_S, RETRY_AFTER_S, SILENCE_S
from mapreduce.data.remote.versions import RECENT
from mapreduce.errors import JobError

RECENT_S = 1
"""A `Last-Modified` within this many seconds of `Date` may just be the time of the request."""
_BLOCK_BYTES = 1 << 20
_NOT_IN_URLS = re.compile(r"[^A-Za-z0-9._~!$&'()*+,/:;=?@\[\]%-]|%(?![0-9A-Fa-f]{2})")
_CONTENT_RANGE = re.compile(r"bytes (\d+)-\d+/(\d+)")
_COME_BACK_LATER = (429, 503)
_CODINGS = {
    *SUFFIXES.values(),
    *("aes128gcm", "br", "compress", "dcb", "dcz", "deflate", "exi", "lzma", "pack200-gzip"),
}
"""Real `Content-Encoding` values: our codecs and IANA's. Others, such as "UTF-8", are ignored."""


class _ExactRequest(ClientRequest):
    """A request that does not normalize its URL, because that would break signed URLs.

    Only characters that are illegal in URLs, such as spaces, are encoded.
    """

    def __init__(self, method: str, url: URL, **options: Any) -> None:
        server = URL(f"{url.scheme}://{url.raw_authority}")
        target = _NOT_IN_URLS.sub(
            lambda match: quote(match[0], errors="surrogateescape"), url.raw_path_qs
        )
        super().__init__(method, URL(f"{server}{target}", encoded=True), **options)


async def _waiting_as_asked(request: ClientRequest, send: ClientHandlerType) -> ClientResponse:
    """Send a request, and repeat it after the delay that a `Retry-After` response asks for."""
    waited_s = 0
    while True:
        response = await send(request)
        if response.status not in _COME_BACK_LATER or not (wait_s := _retry_s(response.headers)):
            return response
        response.close()
        if waited_s + wait_s > RETRY_AFTER_S:
            message = (
                f"{response.reason}, and asks to wait {wait_s:,} s after {waited_s} s; a request "
                f"waits at most {RETRY_AFTER_S} s, so run the job later, or with fewer slots"
            )
            raise ClientResponseError(
                response.request_info, (), status=response.status, message=message
            )
        await asyncio.sleep(wait_s)
        waited_s += wait_s


async def _session(**configured: Any) -> ClientSession:
    """Create an HTTP session; options from fsspec's configuration override our defaults."""
    defaults = {
        # aiohttp would end a request after 300 s even while data arrives, but mappers may be slow.
        "timeout": ClientTimeout(total=None, sock_connect=CONNECT_S, sock_read=SILENCE_S),
        "auto_decompress": False,  # a .gz file labelled as gzip-encoded would be unpacked twice
        "trust_env": True,  # http_proxy, https_proxy, no_proxy and ~/.netrc
        "requote_redirect_url": False,
        "request_class": _ExactRequest,
        "middlewares": (_waiting_as_asked,),
    }
    headers = {"Accept-Encoding": "identity", **configured.pop("headers", {})}
    return ClientSession(**{**defaults, **configured}, headers=headers)


OPTIONS = {"get_client": _session, "encoded": True}
"""Constructor options for `WebFileSystem`, and for fsspec's HTTP class in a chained URL."""


class WebFileSystem(HTTPFileSystem):  # type: ignore[misc]
    protocol = ("http", "https")
    """The URL schemes, which fsspec's base class does not declare before its 2026 releases."""

    def download(self, url: str) -> Generator[bytes]:
        """Stream a whole file in one request, whatever size was reported for it earlier."""
        response = sync(self.loop, self._response, "GET", url)
        try:
            encoding = _encoding(response)
            is_named_so = encoding == _codec_by_name(file_name(url))
            yield from _decoded(url, "" if is_named_so else encoding, self._body(response))
        finally:
            self.loop.call_soon_threadsafe(response.close)

    def download_range(self, url: str, start: int, stop: int, size_bytes: int) -> Generator[bytes]:
        """Stream a byte range of a file. The server may end the range early.

        Raises `OSError` if the response starts elsewhere, is encoded, or reports a total size
        other than `size_bytes`.
        """
        asked = f"bytes={start}-{stop - 1}"
        response = sync(self.loop, self._response, "GET", url, {"Range": asked})
        try:
            header = response.headers.get("Content-Range", "")
            sent = _CONTENT_RANGE.fullmatch(header)
            if not sent or (int(sent[1]), int(sent[2])) != (start, size_bytes):
                raise OSError(
                    f"asked for {asked} of {size_bytes}, its server sent {header or 'all'}"
                )
            if encoding := _encoding(response):
                raise OSError(f"its server sent a range in the encoding {encoding!r}")
            yield from self._body(response)
        finally:
            self.loop.call_soon_threadsafe(response.close)

    async def _ls_real(self, url: str, detail: bool = True, **_: Any) -> list[Any]:
        """List the files and folders that the page at `url` links to; none if it is not HTML."""
        names = linked_below(url, await self._page(url))
        if not names and url.endswith("/"):
            return await self._ls_real(url.rstrip("/"), detail)
        kinds = {name: "directory" if name.endswith("/") else "file" for name in sorted(names)}
        return [{"name": n, "size": None, "type": kinds[n]} if detail else n for n in kinds]

    async def _page(self, url: str) -> str:
        try:
            response = await self._response("GET", url)
        except ClientResponseError as error:
            if error.status in (404, 410):
                raise FileNotFoundError(passwords.hidden(url)) from None
            raise
        async with response:
            if response.content_type != "text/html" and "Content-Type" in response.headers:
                return ""
            blocks = _decoded(url, _encoding(response), [await response.read()])
            return b"".join(blocks).decode(response.get_encoding(), errors="ignore")

    async def _info(self, url: str, **_: Any) -> dict[str, Any]:
        """Look up a URL. As in fsspec, any failure raises a chained `FileNotFoundError`."""
        try:
            info = await self._ask("HEAD", url)
        except (ClientError, OSError):  # a signature may be valid for GET only
            info = {}
        try:
            # Confirm a missing size with GET: for generated pages, HEAD often reports 0.
            return info if info.get("size") else await self._ask("GET", url)
        except (ClientError, OSError) as error:
            raise FileNotFoundError(passwords.hidden(url)) from error

    async def _ask(self, method: str, url: str) -> dict[str, Any]:
        async with await self._response(method, url) as response:
            headers = response.headers
            size_bytes = None if _encoding(response) else response.content_length
        stamps = "ETag", "Content-MD5", "Digest", "Last-Modified"
        info: dict[str, Any] = {name: headers[name] for name in stamps if name in headers}
        if _is_modified_now(headers):
            info[RECENT] = info.pop("Last-Modified")
        is_folder = bool(response.history) and response.url.raw_path_qs.endswith("/")
        kind = "directory" if is_folder and not response.url.raw_query_string else "file"
        return {**info, "name": url, "size": size_bytes, "type": kind}

    async def _response(
        self, method: str, url: str, headers: Mapping[str, str] | None = None
    ) -> ClientResponse:
        session: ClientSession = await self.set_session()
        options = {**self.kwargs, "headers": {**self.kwargs.get("headers", {}), **(headers or {})}}
        response = await session.request(method, self.encode_url(url), **options)
        response.raise_for_status()
        # Other non-error responses don't contain the file: 202 means "ask again later".
        if response.status not in ((200, 203, 206) if headers else (200, 203)):
            response.close()
            raise OSError(f"its server answered {response.status} {response.reason}")
        return response

    def _body(self, response: ClientResponse) -> Iterator[bytes]:
        return iter(lambda: sync(self.loop, _next_block, response), b"")


async def _next_block(response: ClientResponse) -> bytes:
    block = bytearray()
    try:
        while len(block) < _BLOCK_BYTES and (more := await response.content.readany()):
            block += more
    except ClientError:
        if not block:  # return partial data first; the next call raises the error again
            raise
    return bytes(block)


def _encoding(response: ClientResponse) -> str:
    """Return the compression named in `Content-Encoding`, or "" if there is none."""
    labels = response.headers.get("Content-Encoding", "").lower().split(",")
    names = (label.strip().removeprefix("x-") for label in labels)
    return ", ".join(name for name in names if name in _CODINGS)


def _decoded(url: str, encoding: str, blocks: Iterable[bytes]) -> Iterable[bytes]:
    """Undo the `Content-Encoding` of a response's body."""
    if not encoding:
        return blocks
    if codec := next((name for name in SUFFIXES.values() if name == encoding), None):
        return decompress(codec, blocks, url)
    raise JobError(f"{url!r} can't be read: its server sends it in the encoding {encoding!r}")


def _codec_by_name(name: str) -> Codec | None:
    """Return the codec that a file's extension implies."""
    return codec_of(name) or SHORT_TARS.get("." + name.lower().rpartition(".")[2])


def _retry_s(headers: Mapping[str, str]) -> int:
    """Return the seconds that `Retry-After` asks for, at least 1; 0 if it is absent or invalid.

    >>> at = "Mon, 1 Jan 2024 10:00:{} GMT".format
    >>> _retry_s({"Retry-After": at(30), "Date": at(10)}), _retry_s({"Retry-After": "soon"})
    (20, 0)
    """
    asked = headers.get("Retry-After", "").strip()
    if asked.isdecimal():
        return max(int(asked), 1)
    until = parsedate_tz(asked)
    return max(mktime_tz(until) - _now_s(headers), 1) if until else 0


def _is_modified_now(headers: Mapping[str, str]) -> bool:
    modified = parsedate_tz(headers.get("Last-Modified", ""))
    return modified is not None and abs(_now_s(headers) - mktime_tz(modified)) <= RECENT_S


def _now_s(headers: Mapping[str, str]) -> int:
    """Return the server's time from the `Date` header, or else the local time."""
    now = parsedate_tz(headers.get("Date", ""))
    return mktime_tz(now) if now else int(time.time())
