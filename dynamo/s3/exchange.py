"""One request and its reply, between the event loop of ASGI and the thread that does the work."""

import asyncio
import threading
from collections.abc import Awaitable, Callable, Coroutine, Iterator, Mapping
from itertools import chain
from typing import Any, TypeVar

from dynamo.s3.errors import S3Error
from dynamo.s3.messages import Reply

BLOCK_BYTES = 1 << 20
"""The thread takes the body in such blocks: a turn for each packet would cost too much."""
SILENCE_S = 60.0
"""A client that neither sends nor reads for so long loses its thread."""
POLL_S = 0.5

Message = Mapping[str, Any]
Receive = Callable[[], Awaitable[Message]]
Send = Callable[[Message], Awaitable[None]]
Result = TypeVar("Result")


class Stopped(BaseException):
    """The server has ended during the request, so there is nobody to reply to."""


class Exchange:
    """Make it in the event loop, and call its methods in another thread."""

    def __init__(self, scope: Message, receive: Receive, send: Send) -> None:
        self.scope = scope
        self.received_bytes = 0
        self.sent_bytes = 0
        self.has_replied = False
        self._receive = receive
        self._send = send
        self._loop = asyncio.get_running_loop()
        self._is_awaited = any(name == b"expect" for name, _ in scope["headers"])
        """True while the client waits for the word to send its body."""

    def body(self) -> Iterator[bytes]:
        self._is_awaited, has_more = False, True
        while has_more:
            block, has_more = self._in_loop(self._next_block())
            self.received_bytes += len(block)
            yield block

    def reply(self, reply: Reply) -> None:
        """The first block is read before the status is sent, so that it can still be an error."""
        headers = dict(reply.headers)
        if isinstance(reply.body, bytes) and reply.status not in (204, 304):
            headers["content-length"] = str(len(reply.body))
        if self._is_awaited:
            headers["connection"] = "close"  # or its next request would be taken for the body
        body = b"" if self.scope["method"] == "HEAD" else reply.body
        blocks = iter([body] if isinstance(body, bytes) else body)
        first = next(blocks, b"")
        pairs = [(name.encode(), value.encode("latin-1")) for name, value in headers.items()]
        start = {"type": "http.response.start", "status": reply.status, "headers": pairs}
        self.has_replied = True
        if isinstance(body, bytes) or len(first) == int(headers["content-length"]):
            self._in_loop(self._send_all(start, _part(first, has_more=False)))
            return
        self._in_loop(self._send_all(start))
        self._stream(chain([first], blocks))

    def _stream(self, blocks: Iterator[bytes]) -> None:
        gone = asyncio.run_coroutine_threadsafe(self._until_gone(), self._loop)
        try:
            for block in blocks:
                if gone.done():
                    return
                self._in_loop(self._send_all(_part(block, has_more=True)))
            self._in_loop(self._send_all(_part(b"", has_more=False)))
        finally:
            gone.cancel()

    def _in_loop(self, work: Coroutine[Any, Any, Result]) -> Result:
        """Raises `Stopped` if the server ends first. It may drop the work without a word."""
        try:
            future = asyncio.run_coroutine_threadsafe(work, self._loop)
        except RuntimeError:
            work.close()
            raise Stopped from None
        is_done = threading.Event()
        future.add_done_callback(lambda _: is_done.set())
        while not is_done.wait(POLL_S) and not self._loop.is_closed():
            pass
        if future.cancelled() or not future.done():
            raise Stopped
        try:
            return future.result()
        except TimeoutError:
            raise S3Error("RequestTimeout", f"the client was silent for {SILENCE_S:g} s") from None

    async def _next_block(self) -> tuple[bytes, bool]:
        packets, size_bytes, has_more = [], 0, True
        while has_more and size_bytes < BLOCK_BYTES:
            async with asyncio.timeout(SILENCE_S):
                message = await self._receive()
            if message["type"] == "http.disconnect":
                raise S3Error("IncompleteBody", "the connection has ended before the body")
            packets.append(message.get("body", b""))
            size_bytes += len(packets[-1])
            has_more = message.get("more_body", False)
        return b"".join(packets), has_more

    async def _send_all(self, *messages: Message) -> None:
        async with asyncio.timeout(SILENCE_S):
            for message in messages:
                await self._send(message)
                self.sent_bytes += len(message.get("body", b""))

    async def _until_gone(self) -> None:
        while (await self._receive())["type"] != "http.disconnect":
            pass


def _part(block: bytes, *, has_more: bool) -> Message:
    return {"type": "http.response.body", "body": block, "more_body": has_more}
