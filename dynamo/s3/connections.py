"""Extends uvicorn's HTTP connection with an idle timeout, write flow control and `abort`.

ASGI offers none of these. Without them, uvicorn would wait for ever for the first request,
for the rest of a header, or for a client to read the end of a reply before closing.
"""

import asyncio
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from uvicorn.protocols.http.h11_impl import H11Protocol

IDLE_S = 75
"""How long a connection may wait for the complete header of its next request.

Clients drop idle connections sooner, so the gateway never closes one that they are reusing.
"""
STATE = "connection"
"""The key under which the ASGI `scope["state"]` of a request holds its `Connection`."""


class Connection(H11Protocol):
    """An HTTP connection. It uses h11 because uvicorn's other parser has no header size limit."""

    def __init__(self, *, app_state: dict[str, Any], **options: Any) -> None:
        super().__init__(app_state={**app_state, STATE: self}, **options)
        self.is_lost = False
        self.writable = asyncio.Event()
        """An event that is set while the write buffer is not full, or the connection is lost."""
        self.writable.set()
        self._requests = 0
        """The number of requests being served. It is briefly 2 if the client pipelines them."""

    @contextmanager
    def serving(self) -> Iterator[None]:
        """Suspend the idle timeout while a request is served in the `with` block."""
        self._idle_timer.cancel()
        self._requests += 1
        try:
            yield
        finally:
            self._requests -= 1
            if not self._requests and not self.is_lost:
                self._begin_idling()

    def abort(self) -> None:
        """Close the connection immediately, discarding any unsent data."""
        self.transport.abort()

    def connection_made(self, transport: Any) -> None:
        super().connection_made(transport)
        self._begin_idling()

    def connection_lost(self, exc: Exception | None) -> None:
        super().connection_lost(exc)
        self._idle_timer.cancel()
        self.is_lost = True
        self.writable.set()

    def pause_writing(self) -> None:
        super().pause_writing()
        self.writable.clear()

    def resume_writing(self) -> None:
        super().resume_writing()
        self.writable.set()

    def _begin_idling(self) -> None:
        self._idle_timer = asyncio.get_running_loop().call_later(IDLE_S, self.abort)
