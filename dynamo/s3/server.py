"""Runs an S3 gateway in this process, using uvicorn for HTTP and TLS."""

import contextlib
import gc
import os
import signal
import socket
import ssl
from collections.abc import Callable

import uvicorn

from dynamo import addresses, asgi, keyfiles, release
from dynamo.config import ClusterConfig, GatewayConfig
from dynamo.errors import ConfigError, NodeFailed
from dynamo.keyfiles import KeyFile
from dynamo.net.client import Client
from dynamo.net.server import exporter
from dynamo.s3 import connections, messages
from dynamo.s3.application import Application
from dynamo.s3.callers import Callers
from dynamo.s3.gateway import Gateway
from dynamo.s3.metrics import METRICS
from dynamo.system import shutdown
from dynamo.system.open_files import allow_many_files

STOP_S = 2
"""How long open requests may take when the server stops."""


def serve(config: ClusterConfig, me: GatewayConfig, ready: Callable[[], None]) -> None:
    """Serve until SIGTERM or SIGINT. `ready` is called once clients can connect."""

    def connect(key: KeyFile | str) -> Client:
        nodes = config.node_addresses.values()
        return Client(nodes, silence_s=config.timeout_s, key=key, cluster=config.required_name)

    allow_many_files()
    callers = Callers(config.keys and config.keys / keyfiles.SERVER_KEY, connect)
    with contextlib.closing(callers), _listener(me) as listener:
        is_local = config.keys is None and addresses.is_loopback(me.address)
        gateway = Gateway(
            callers, me.address, is_local=is_local, strict_listings=me.strict_listings
        )
        application = Application(gateway, callers.own)
        server = uvicorn.Server(_settings(application, me))
        metrics = exporter.Exporter(f"s3 {me.name}", me.metrics)
        metrics.add(METRICS, application.counts.copy, in_hub=False)

        def stop(*_: object) -> None:
            server.should_exit = True

        gc.freeze()  # keeps full collections from scanning all imported modules again
        gc.set_threshold(10_000)  # high enough that open requests alone trigger no collection
        # uvicorn raises the signal again after its shutdown, so a handler must be installed.
        with shutdown.handled(stop, (signal.SIGTERM, signal.SIGINT)):
            metrics.is_ready = True
            ready()  # connections wait in the listener until the server accepts them
            server.run(sockets=[listener])


def _settings(application: Application, me: GatewayConfig) -> uvicorn.Config:
    settings = uvicorn.Config(
        application,
        interface="asgi3",
        http=connections.Connection,
        h11_max_incomplete_event_size=4 * messages.HEAD_LIMIT_BYTES,
        ssl_certfile=me.certificate,
        ssl_keyfile=me.private_key,
        timeout_keep_alive=connections.IDLE_S,
        timeout_graceful_shutdown=STOP_S,
        headers=[(asgi.VERSION_HEADER, release.VERSION)],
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
    # Accepted connections inherit this option from the listener.
    listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return listener
