"""Runs a gateway in this process: uvicorn speaks HTTP and TLS, and each request gets a thread."""

import asyncio
import contextlib
import logging
import os
import signal
import socket
import ssl
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import uvicorn

from dynamo import addresses, asgi, ending, keyfiles
from dynamo.config import ClusterConfig, GatewayConfig
from dynamo.errors import ConfigError, DynamoError, NodeFailed
from dynamo.keyfiles import KeyFile
from dynamo.net.client import Client
from dynamo.net.server import exporter
from dynamo.s3 import documents, messages
from dynamo.s3.callers import Callers
from dynamo.s3.errors import S3Error, translated
from dynamo.s3.exchange import Exchange, Message, Receive, Send
from dynamo.s3.gateway import Gateway
from dynamo.s3.metrics import METRICS, Counts

log = logging.getLogger("dynamo.s3")

THREADS = 64
"""So many requests are served at once, and further ones wait. A large transfer holds some 20 MB."""
IDLE_S = 75
"""A connection stays open longer than clients keep it, so that it never ends under a request."""
STOP_S = 2
"""How long open requests may take when the server stops."""


class Application:
    """The ASGI application."""

    def __init__(self, gateway: Gateway) -> None:
        self.counts = Counts()
        self._gateway = gateway
        self._threads = ThreadPoolExecutor(THREADS, thread_name_prefix="request")

    async def __call__(self, scope: Message, receive: Receive, send: Send) -> None:
        exchange = Exchange(scope, receive, send)
        with contextlib.suppress(asyncio.CancelledError):  # the server stops
            await asyncio.get_running_loop().run_in_executor(self._threads, self._answer, exchange)

    def _answer(self, exchange: Exchange) -> None:
        scope, name, status = exchange.scope, "other", 500
        head = scope["method"], scope["raw_path"], scope["query_string"], scope["headers"]
        try:
            route, call = self._gateway.admit(messages.parse(*head, exchange.body()))
            name = route.name
            reply = route.run(call)
            exchange.reply(reply)
            status = reply.status
        except Exception as error:
            failure = _failure(error)
            status = failure.status
            if status >= 500 or exchange.has_replied:
                log.warning("%s of %r: %s", name, scope["path"], failure)
            # After a part of the body, the server closes the connection: the client sees that.
            if not exchange.has_replied:
                exchange.reply(documents.error_reply(failure))
        finally:
            self.counts.add(name, status, exchange.received_bytes, exchange.sent_bytes)


def _failure(error: Exception) -> S3Error:
    if isinstance(error, S3Error):
        return error
    if isinstance(error, DynamoError):
        return translated(error)
    log.exception("a request has failed")
    return S3Error("InternalError", "the gateway has failed; its log has the reason")


def serve(config: ClusterConfig, me: GatewayConfig, ready: Callable[[], None]) -> None:
    """Serve until SIGTERM or SIGINT. `ready` is called once clients can connect."""

    def connect(key: KeyFile | str) -> Client:
        nodes = config.node_addresses.values()
        return Client(nodes, silence_s=config.timeout_s, key=key, cluster=config.required_name)

    callers = Callers(config.keys and config.keys / keyfiles.SERVER_KEY, connect)
    with contextlib.closing(callers), _listener(me) as listener:
        is_local = config.keys is None and not config.trusted_network
        application = Application(Gateway(callers, me.address, is_local=is_local))
        server = uvicorn.Server(_settings(application, me))
        exporter.serve(f"s3 {me.name}", me.metrics, METRICS, application.counts.copy, in_hub=False)

        def stop(*_: object) -> None:
            server.should_exit = True

        with ending.handled(stop, (signal.SIGTERM, signal.SIGINT)):  # uvicorn repeats the signal
            ready()  # connections wait in the listener until the server accepts them
            server.run(sockets=[listener])


def _settings(application: Application, me: GatewayConfig) -> uvicorn.Config:
    settings = uvicorn.Config(
        application,
        interface="asgi3",
        http="h11",  # the other parser has no limit for headers
        h11_max_incomplete_event_size=4 * messages.HEAD_LIMIT_BYTES,
        ssl_certfile=me.certificate,
        ssl_keyfile=me.private_key,
        timeout_keep_alive=IDLE_S,
        timeout_graceful_shutdown=STOP_S,
        **asgi.PLAIN_HTTP,
    )
    try:
        settings.load()
    except (OSError, ssl.SSLError) as error:
        raise ConfigError(
            f"s3 {me.name} can't use the certificate {me.certificate} with the private key "
            f"{me.private_key}: {error.strerror}; both must be readable files in PEM"
        ) from None
    return settings


def _listener(me: GatewayConfig) -> socket.socket:
    address = me.listen or me.address
    try:
        listener = socket.create_server(addresses.split(address), family=addresses.family(address))
    except OSError as error:
        raise NodeFailed(
            f"s3 {me.name} can't listen on {address}: {os.strerror(error.errno or 0)}; stop what "
            "uses the port, or choose another address in a section [s3 NAME] of cluster.ini"
        ) from None
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)  # its connections inherit it
    return listener
