"""Web servers, through aiohttp.

fsspec's file system walks their folders. Files are looked up and read here, because it believes
what HEAD says, and takes almost any response for the range that it has asked for.
"""

import re
import time
from collections.abc import Generator, Iterator, Mapping
from email.utils import mktime_tz, parsedate_tz
from typing import Any
from urllib.parse import quote

from aiohttp import ClientError, ClientRequest, ClientResponse, ClientSession, ClientTimeout
from fsspec.asyn import sync
from fsspec.implementations.http import HTTPFileSystem
from yarl import URL

from mapreduce.data.codecs import SUFFIXES, codec_of, decompress
from mapreduce.data.locations import file_name
from mapreduce.data.remote.listings import linked_below
from mapreduce.data.remote.timeouts import CONNECT_S, SILENCE_S
from mapreduce.data.remote.versions import RECENT
from mapreduce.errors import JobError

RECENT_S = 1
"""A `Last-Modified` so near to `Date` may be the time of the request: a second can end between."""
_BLOCK_BYTES = 1 << 20
_NOT_IN_URLS = re.compile(r"[^A-Za-z0-9._~!$&'()*+,/:;=?@\[\]%-]|%(?![0-9A-Fa-f]{2})")
_CONTENT_RANGE = re.compile(r"bytes (\d+)-\d+/(\d+)")


class _ExactRequest(ClientRequest):
    """Sends a URL as it is written, because a signature covers its bytes. Only characters that no
    URL can have, such as spaces, are encoded."""

    def __init__(self, method: str, url: URL, **options: Any) -> None:
        server = URL(f"{url.scheme}://{url.raw_authority}")
        target = _NOT_IN_URLS.sub(
            lambda found: quote(found[0], errors="surrogateescape"), url.raw_path_qs
        )
        super().__init__(method, URL(f"{server}{target}", encoded=True), **options)


async def _session(**configured: Any) -> ClientSession:
    """A session with the options of fsspec's configuration."""
    defaults = {
        # aiohttp would end a request after 300 s even while data arrives, but mappers may be slow.
        "timeout": ClientTimeout(total=None, sock_connect=CONNECT_S, sock_read=SILENCE_S),
        "auto_decompress": False,  # servers also call a .gz file encoded
        "trust_env": True,  # http_proxy, https_proxy, no_proxy and ~/.netrc
        "requote_redirect_url": False,
        "request_class": _ExactRequest,
    }
    headers = {"Accept-Encoding": "identity", **configured.pop("headers", {})}
    return ClientSession(**{**defaults, **configured}, headers=headers)


OPTIONS = {"get_client": _session, "encoded": True}
"""For this file system, and for fsspec's own in a chained URL."""


class WebFileSystem(HTTPFileSystem):  # type: ignore[misc]
    def download(self, url: str) -> Generator[bytes]:
        """All of a file, in one request. Its response decides how long the file is."""
        response = sync(self.loop, self._response, "GET", url)
        try:
            encoding, blocks = _encoding(response), self._body(response)
            if not encoding or encoding == codec_of(file_name(url)):
                yield from blocks
            elif codec := next((one for one in SUFFIXES.values() if one == encoding), None):
                yield from decompress(codec, blocks, url)
            else:
                raise JobError(
                    f"{url!r} can't be read: its server sends it in the encoding {encoding!r}"
                )
        finally:
            self.loop.call_soon_threadsafe(response.close)

    def download_range(self, url: str, start: int, stop: int, size_bytes: int) -> Generator[bytes]:
        """A range of a file of `size_bytes`, or its beginning if the server sends no more. Raises
        `OSError` if the server sends anything else."""
        asked = f"bytes={start}-{stop - 1}"
        response = sync(self.loop, self._response, "GET", url, {"Range": asked})
        try:
            told = response.headers.get("Content-Range", "")
            sent = _CONTENT_RANGE.fullmatch(told)
            if not sent or (int(sent[1]), int(sent[2])) != (start, size_bytes):
                raise OSError(f"asked for {asked} of {size_bytes}, its server sent {told or 'all'}")
            if encoding := _encoding(response):
                raise OSError(f"its server sent a range in the encoding {encoding!r}")
            yield from self._body(response)
        finally:
            self.loop.call_soon_threadsafe(response.close)

    async def _ls_real(self, url: str, detail: bool = True, **_: Any) -> list[Any]:
        """What the page at `url` lists; nothing if that is no HTML."""
        session: ClientSession = await self.set_session()
        async with session.get(self.encode_url(url), **self.kwargs) as response:
            if response.status in (404, 410):
                raise FileNotFoundError(url)
            response.raise_for_status()
            is_page = response.content_type == "text/html" or "Content-Type" not in response.headers
            names = linked_below(url, await response.text(errors="ignore") if is_page else "")
        if not names and url.endswith("/"):
            return await self._ls_real(url.rstrip("/"), detail)
        kinds = {name: "directory" if name.endswith("/") else "file" for name in sorted(names)}
        return [{"name": n, "size": None, "type": kinds[n]} if detail else n for n in kinds]

    async def _info(self, url: str, **_: Any) -> dict[str, Any]:
        """Raises `FileNotFoundError`, with the cause, for any failure, as fsspec does."""
        try:
            info = await self._ask("HEAD", url)
        except (ClientError, OSError):  # a signature may be valid for GET only
            info = {}
        try:
            # To HEAD, many servers that generate a page report the length of the empty response.
            return info if info.get("size") else await self._ask("GET", url)
        except (ClientError, OSError) as error:
            raise FileNotFoundError(url) from error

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
        # Other responses are no errors, but not the file either: 202 means "ask again later".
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
        if not block:  # otherwise the next call raises it again
            raise
    return bytes(block)


def _encoding(response: ClientResponse) -> str:
    """How the server has compressed the response, or ""."""
    encoding = response.headers.get("Content-Encoding", "").lower().removeprefix("x-")
    return "" if encoding == "identity" else encoding


def _is_modified_now(headers: Mapping[str, str]) -> bool:
    modified, now = (parsedate_tz(headers.get(name, "")) for name in ("Last-Modified", "Date"))
    now_s = mktime_tz(now) if now else int(time.time())
    return modified is not None and abs(now_s - mktime_tz(modified)) <= RECENT_S
