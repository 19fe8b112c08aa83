"""Send one request to a web application, without a server."""

import asyncio
from typing import NamedTuple

from starlette.types import ASGIApp, Message, Scope


class Reply(NamedTuple):
    status: int
    headers: dict[str, str]
    text: str

    @property
    def cookie(self) -> str:
        return self.headers["set-cookie"].partition(";")[0]


def ask(app: ASGIApp, path: str, *, method: str = "GET", body: str = "", **headers: str) -> Reply:
    """Send a request to `app`, and return the reply. Extra keyword arguments are headers."""
    path, _, query = path.partition("?")
    scope: Scope = {
        "type": "http",
        "method": method,
        "scheme": "http",
        "path": path,
        "raw_path": path.encode(),
        "root_path": "",
        "query_string": query.encode(),
        "headers": [(name.encode(), value.encode()) for name, value in headers.items()],
        "state": {},
    }
    received: list[Message] = []

    async def receive() -> Message:
        return {"type": "http.request", "body": body.encode()}

    async def send(message: Message) -> None:
        received.append(message)

    async def run() -> None:
        await app(scope, receive, send)

    asyncio.run(run())
    first, *others = received
    return Reply(
        first["status"],
        {name.decode(): value.decode() for name, value in first["headers"]},
        b"".join(message["body"] for message in others).decode(),
    )
