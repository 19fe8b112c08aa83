"""The health check, which tells load balancers whether this gateway can read the store."""

import asyncio
import time

from dynamo.errors import DynamoError
from dynamo.s3.messages import Reply, Request
from dynamo.store import Store

PATH = "/health"
FRESH_S = 1.0
"""How long a health result is cached, so that anonymous requests can't overload the store."""
TIMEOUT_S = 2.0


def is_health_check(request: Request) -> bool:
    """Return whether `request` is a health check. If signed, it is for a bucket named `health`."""
    is_signed = "authorization" in request.headers or request.query
    return request.path == PATH and request.method in ("GET", "HEAD") and not is_signed


class Health:
    """The health check. It uses its own thread, so it answers when all request threads are busy."""

    def __init__(self, store: Store) -> None:
        self._store = store
        self._answer: asyncio.Future[Reply] | None = None
        self._asked_at = 0.0

    async def reply(self) -> Reply:
        is_old = time.monotonic() - self._asked_at >= FRESH_S
        if self._answer is None or (self._answer.done() and is_old):
            self._asked_at = time.monotonic()
            self._answer = asyncio.get_running_loop().run_in_executor(None, self._ask)
        return await asyncio.shield(self._answer)

    def _ask(self) -> Reply:
        """Read a key from the store, and return a reply that says whether the read succeeded.

        The reply omits the error, which would reveal the nodes' names and addresses to anyone.
        """
        headers = {"content-type": "text/plain", "cache-control": "no-store"}
        try:
            self._store.get("health", timeout_s=TIMEOUT_S)
        except DynamoError:
            return Reply(503, headers, b"the store does not answer; see `dynamo status`\n")
        return Reply(200, headers, b"ok\n")
