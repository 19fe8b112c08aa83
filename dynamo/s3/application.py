"""The ASGI application. Its event loop waits for clients, and its threads wait for the store."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from typing import TypeVar

from dynamo.errors import DynamoError
from dynamo.s3 import documents, health, messages
from dynamo.s3.bodies import Arrival
from dynamo.s3.call import Running
from dynamo.s3.errors import S3Error, translated
from dynamo.s3.exchange import Exchange, Message, Receive, Send
from dynamo.s3.gateway import Gateway
from dynamo.s3.messages import SLICE_BYTES, Download, Reply, Request
from dynamo.s3.metrics import Counts
from dynamo.s3.transfers import Transfers
from dynamo.store import Store
from dynamo.system.threads import ThreadPool

log = logging.getLogger("dynamo.s3")

THREADS = 64
"""The maximum number of requests that use the store at once. Further requests wait."""

Result = TypeVar("Result")


class Application:
    """The ASGI application that answers S3 requests. `store` is used only for health checks."""

    def __init__(self, gateway: Gateway, store: Store) -> None:
        self.counts = Counts()
        self._gateway = gateway
        self._health = health.Health(store)
        self._threads = ThreadPool(THREADS, "request")
        self._transfers = Transfers(self._in_thread)

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        exchange = Exchange(scope, receive, send)
        status = 500
        # uvicorn cancels open requests when the server stops.
        with exchange.connection.serving(), suppress(asyncio.CancelledError):
            try:
                reply = await self._reply_to(exchange)
                await self._send(exchange, reply)
                status = reply.status
            except Exception as error:
                failure = _failure(error)
                status = failure.status
                await self._fail(exchange, failure)
            finally:
                self.counts.add(exchange.call, status, exchange.received_bytes, exchange.sent_bytes)

    async def _reply_to(self, exchange: Exchange) -> Reply:
        scope = exchange.scope
        head = scope["method"], scope["raw_path"], scope["query_string"], scope["headers"]
        request = messages.parse(*head)
        whole_body = None
        if health.is_health_check(request):
            exchange.call = "health"
            return await self._health.reply()
        if exchange.announced_bytes is not None and exchange.announced_bytes <= SLICE_BYTES:
            # Receive a small body first, so that the request switches to a thread only once.
            await exchange.gather(SLICE_BYTES + 1)
            whole_body = Arrival(exchange.take(), is_last=True)
        running = await self._in_thread(partial(self._begin, exchange, request, whole_body))
        return running.reply or await self._transfers.receive(exchange, running)

    def _begin(self, exchange: Exchange, request: Request, whole_body: Arrival | None) -> Running:
        route, call = self._gateway.admit(request)
        exchange.call = route.name
        running = Running(route.run, call)
        if whole_body:
            running.take(whole_body)
        return running

    async def _send(self, exchange: Exchange, reply: Reply) -> None:
        if isinstance(reply.body, Download):
            await self._transfers.send(exchange, reply, reply.body)
        else:
            await exchange.reply(reply, reply.body)

    async def _fail(self, exchange: Exchange, failure: S3Error) -> None:
        """Send an error reply, or abort the connection if a reply has already begun."""
        if failure.status >= 500 or exchange.has_replied:
            log.warning("%s of %r: %s", exchange.call, exchange.scope["path"], failure)
        if not exchange.has_replied:
            with suppress(S3Error):  # sending times out if the client does not read
                await self._send(exchange, documents.error_reply(failure))
                return
        exchange.connection.abort()  # shows the client that the reply is incomplete
        await asyncio.sleep(0)  # lets uvicorn notice that the connection is closed

    def _in_thread(self, work: Callable[[], Result]) -> Awaitable[Result]:
        return asyncio.get_running_loop().run_in_executor(self._threads, work)


def _failure(error: Exception) -> S3Error:
    if isinstance(error, S3Error):
        return error
    if isinstance(error, DynamoError):
        return translated(error)
    log.exception("a request has failed")
    return S3Error("InternalError", "the gateway has failed; its log has the reason")
