"""Runs the dashboard's web server in this process."""

import contextlib
import os
import socket
from collections.abc import Callable, Iterator
from urllib.parse import urlsplit

import uvicorn

from dynamo import addresses, asgi
from dynamo.cli.ui.guard import Guard, Sessions
from dynamo.cli.ui.pages import Pages
from dynamo.cli.ui.questions import Questions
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
) -> None:
    """Show the cluster at `address`, host:port, until SIGTERM or SIGINT. `changed_link` is called
    with the link for the next browser, first before `ready`, which is called once it works.
    `url` is where browsers reach it through a proxy, or ""."""
    sessions = Sessions(has_login=config.keys is not None or bool(url))

    def tell() -> None:
        changed_link(sessions.link(address, url))

    with contextlib.closing(Questions(config)) as questions, _listening(address) as listener:
        app = Guard(Pages(questions, urlsplit(url).path).app(), sessions, address, tell, url)
        settings = uvicorn.Config(
            app,
            timeout_graceful_shutdown=STOP_S,
            **asgi.PLAIN_HTTP,
        )
        tell()
        ready()  # connections wait in the listener until the server accepts them
        with contextlib.suppress(KeyboardInterrupt):  # after a clean stop it repeats the signal
            uvicorn.Server(settings).run(sockets=[listener])


@contextlib.contextmanager
def _listening(address: str) -> Iterator[socket.socket]:
    try:
        listener = socket.create_server(addresses.split(address), family=addresses.family(address))
    except OSError as error:
        reason = os.strerror(error.errno) if error.errno else str(error)  # its own text is long
        raise NodeFailed(
            f"the dashboard can't listen on {address}: {reason}; stop what uses the port, or "
            "choose another address"
        ) from None
    with listener:
        yield listener
