"""Runs the dashboard's web server in this process."""

import contextlib
import os
import socket
from collections.abc import Callable, Iterator
from urllib.parse import urlsplit

import uvicorn

from dynamo import addresses, asgi
from dynamo.cli.ui.cached_queries import Questions
from dynamo.cli.ui.guard import Guard, Sessions
from dynamo.cli.ui.pages import Pages
from dynamo.config import ClusterConfig
from dynamo.errors import NodeFailed

STOP_S = 1
"""How long open requests may take when the server stops."""


def serve(
    config: ClusterConfig,
    address: str,
    url: str,
    changed_link: Callable[[str], None],
    ready: Callable[[], None] = lambda: None,
    *,
    prints_links: bool = False,
) -> None:
    """Serve the dashboard at `address` (host:port) until SIGTERM or SIGINT.

    `url` is the public URL behind a proxy, or "". `changed_link` receives each new login link.
    `ready` is called after the first link, once the port is listening. `prints_links` says
    whether `changed_link` prints the links.
    """
    sessions = Sessions(has_login=config.keys is not None or bool(url))

    def tell() -> None:
        changed_link(sessions.link(address, url))

    with contextlib.closing(Questions(config)) as questions, _listening(address) as listener:
        pages = Pages(questions, urlsplit(url).path).app()
        app = Guard(pages, sessions, address, tell, url, prints_links=prints_links)
        settings = uvicorn.Config(
            app,
            timeout_graceful_shutdown=STOP_S,
            **asgi.PLAIN_HTTP,
        )
        tell()
        ready()  # connections wait in the listener until the server accepts them
        with contextlib.suppress(KeyboardInterrupt):  # uvicorn re-raises SIGINT after stopping
            uvicorn.Server(settings).run(sockets=[listener])


@contextlib.contextmanager
def _listening(address: str) -> Iterator[socket.socket]:
    try:
        listener = socket.create_server(addresses.split(address), family=addresses.family(address))
    except OSError as error:
        reason = os.strerror(error.errno) if error.errno else str(error)  # str(error) is verbose
        raise NodeFailed(
            f"the dashboard can't listen on {address}: {reason}; stop what uses the port, or "
            "choose another address; if `mapreduce ui` already runs there, open the last link that "
            "it has printed"
        ) from None
    with listener:
        yield listener
