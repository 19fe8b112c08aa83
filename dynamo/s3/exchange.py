"""The I/O of one request and its reply, in the event loop. All waiting for clients happens here.

A wait may be cancelled and restarted. That loses no bytes and does not reset the timeout.
"""

import asyncio
from collections.abc import Awaitable, Callable, Mapping
from typing import Any, TypeVar

from dynamo.s3 import connections
from dynamo.s3.errors import S3Error
from dynamo.s3.messages import Reply

SILENCE_S = 60.0
"""A request times out if its client neither sends nor reads for this long."""

Message = Mapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Result = TypeVar("Result")


class Exchange:
    """Receives the body of one HTTP request and sends its reply."""

    def __init__(self, scope: Message, receive: Receive, send: Send) -> None:
        self.scope = scope
        self.connection: connections.Connection = scope["state"][connections.STATE]
        self.call = "other"
        """The name of the S3 call, for logs and metrics. It is set when the request is routed."""
        self.received_bytes = 0
        self.sent_bytes = 0
        self.has_replied = False
        self._receive = receive
        self._send = send
        self._packets: list[bytes] = []
        self._taken_bytes = 0
        self._silent_since: float | None = None
        headers = dict(scope["headers"])
        is_chunked = b"transfer-encoding" in headers
        self.announced_bytes = None if is_chunked else int(headers.get(b"content-length", 0))
        """The declared size of the request body, or None with chunked transfer encoding."""
        self.has_all = self.announced_bytes == 0 and b"expect" not in headers
        """Whether the whole request body has arrived.

        With an Expect header this starts as False even for an empty body, so that "100 Continue"
        is sent. Otherwise many botocore releases misread the next reply on the connection.
        """
        self._must_close = b"expect" in headers
        """Whether the connection must be closed after the reply.

        A client that awaits "100 Continue" or has timed out may or may not send the rest of its
        body, so the start of the next request could not be recognized.
        """

    async def gather(self, size_bytes: int) -> None:
        """Wait until `size_bytes` of the body are buffered for `take`, or the body has ended."""
        self._must_close = False
        while not self.has_all and self.received_bytes - self._taken_bytes < size_bytes:
            message = await self._from_client(self._receive())
            if message["type"] == "http.disconnect":
                raise S3Error("IncompleteBody", "the connection has ended before the body")
            self._packets.append(message["body"])
            self.received_bytes += len(message["body"])
            self.has_all = not message["more_body"]
            if len(self._packets) > 100:  # join tiny packets to limit their memory overhead
                self._packets = [b"".join(self._packets)]

    def take(self) -> bytes:
        """Return the buffered bytes of the body, and empty the buffer."""
        packets = self._packets
        self._packets = []
        self._taken_bytes = self.received_bytes
        return b"".join(packets)

    async def drain(self) -> None:
        """Wait until the client has read enough that the write buffer is no longer full."""
        if not self.connection.writable.is_set():
            await self._from_client(self.connection.writable.wait())
        self._silent_since = None

    async def reply(self, reply: Reply, block: bytes, *, has_more: bool = False) -> None:
        """Send the status and headers of `reply`, and `block` as the start of its body."""
        headers = dict(reply.headers)
        if reply.status not in (204, 304):
            headers.setdefault("content-length", str(len(block)))
        if self._must_close:
            headers["connection"] = "close"
        pairs = [(name.encode(), value.encode("latin-1")) for name, value in headers.items()]
        self.has_replied = True
        await self.drain()
        await self._send({"type": "http.response.start", "status": reply.status, "headers": pairs})
        await self.drain()
        await self.send(b"" if self.scope["method"] == "HEAD" else block, has_more=has_more)

    async def send(self, block: bytes, *, has_more: bool) -> None:
        """Send a block of the reply's body. Call this only when the write buffer is not full."""
        await self._send({"type": "http.response.body", "body": block, "more_body": has_more})
        self.sent_bytes += len(block)

    async def _from_client(self, event: Awaitable[Result]) -> Result:
        """Await `event`, but raise RequestTimeout once the client was silent for `SILENCE_S`."""
        if self._silent_since is None:
            self._silent_since = asyncio.get_running_loop().time()
        try:
            async with asyncio.timeout_at(self._silent_since + SILENCE_S):
                result = await event
        except TimeoutError:
            self._must_close = True
            raise S3Error("RequestTimeout", f"the client was silent for {SILENCE_S:g} s") from None
        self._silent_since = None
        return result
