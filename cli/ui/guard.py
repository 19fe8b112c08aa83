"""Decides who may see the dashboard, and protects it from other web sites.

- The name in the header Host must be an address of the dashboard: a site whose name was changed to
  a local address (DNS rebinding) is refused.
- With a login, a browser must have opened a link with a token. A link works once.
- Requests that change something must come from a page of the dashboard: the browser says so
  (Origin), and they contain the token of its session.

Behind a proxy, its public URL is one more address. The guard removes the path of that URL from
requests and adds it to redirects. It believes no header that a proxy may add.
"""

import hmac
import secrets
from collections.abc import Callable, Collection
from urllib.parse import urlencode, urlsplit

from starlette.datastructures import URL, MutableHeaders
from starlette.requests import Request
from starlette.responses import PlainTextResponse, RedirectResponse, Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

LOOPBACK = ("127.0.0.1", "localhost", "[::1]")
READ_ONLY = ("GET", "HEAD")
HEADERS = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        "connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'"
    ),
    "Cross-Origin-Opener-Policy": "same-origin",
    "Cross-Origin-Resource-Policy": "same-origin",
    "Referrer-Policy": "same-origin",
    "X-Content-Type-Options": "nosniff",
}
NOT_LOGGED_IN = "This browser is not logged in. A login link works only once."
LINK_IS_PRINTED = (
    "Open the last link in the output of the running `mapreduce ui`, in its terminal or log. "
    "It prints a new link after each login."
)
LINK_ON_REQUEST = "Run `mapreduce ui` where the dashboard runs; it prints a new link."


class Sessions:
    """Issues and verifies browser sessions. A session is a random string with a signature."""

    def __init__(self, *, has_login: bool) -> None:
        self.has_login = has_login
        self._secret = secrets.token_bytes()
        self._link_token = secrets.token_urlsafe()

    def link(self, address: str, url: str = "") -> str:
        """Return the dashboard's link, with a single-use token if a login is required."""
        token = f"?{urlencode({'token': self._link_token})}" if self.has_login else ""
        return f"{url or f'http://{address}'}/{token}"

    def open(self, link_token: str | None) -> str | None:
        """Exchange a link's token for a new session, or return None if the token is invalid."""
        if self.has_login:
            if not hmac.compare_digest((link_token or "").encode(), self._link_token.encode()):
                return None
            self._link_token = secrets.token_urlsafe()
        session = secrets.token_urlsafe()
        return f"{session}.{self._signed('session', session)}"

    def is_open(self, session: str) -> bool:
        number, _, signature = session.partition(".")
        return hmac.compare_digest(signature.encode(), self._signed("session", number).encode())

    def form_token(self, session: str) -> str:
        """Return the CSRF token that the session's forms must include."""
        return self._signed("form", session)

    def _signed(self, purpose: str, text: str) -> str:
        return hmac.digest(self._secret, f"{purpose} {text}".encode(), "sha256").hex()


class Guard:
    """ASGI middleware that admits only permitted requests, and sets their `state.form_token`."""

    def __init__(
        self,
        app: ASGIApp,
        sessions: Sessions,
        address: str,
        changed_link: Callable[[], object] = lambda: None,
        url: str = "",
        *,
        prints_links: bool = False,
    ) -> None:
        """Wrap `app`, which listens at `address` and has the public `url` if behind a proxy.

        `changed_link` is called when a login link has been used up and replaced. `prints_links`
        is true for a dashboard in the foreground, which prints each new link itself.
        """
        self._app = app
        self._sessions = sessions
        self._changed_link = changed_link
        self._link_advice = LINK_IS_PRINTED if prints_links else LINK_ON_REQUEST
        host, _, port = address.rpartition(":")
        self._public = urlsplit(url)
        self._hosts: Collection[str] = {host, *LOOPBACK, _name(self._public.netloc) or host}
        self._cookie = f"mapreduce-ui-{port}"  # browsers have one set of cookies for all ports

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return

        base = self._public.path

        async def send_protected(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = MutableHeaders(scope=message)
                headers.update(HEADERS)
                # Redirect by path only, because a proxy may use another scheme and host.
                if "location" in headers:
                    target = urlsplit(headers["location"])._replace(scheme="", netloc="")
                    headers["location"] = base + target.geturl()
            await send(message)

        if base and f"{scope['path']}/".startswith(f"{base}/"):
            scope = {**scope, "path": scope["path"].removeprefix(base) or "/"}
        request = Request(scope)
        answer = self._refusal(request) or self._login(request) or self._app
        await answer(scope, receive, send_protected)

    def _refusal(self, request: Request) -> Response | None:
        """Return an error response if the Host or Origin header is foreign, or else None."""
        host = request.headers.get("host", "")
        if _name(host) not in self._hosts:
            only = f"only at {', '.join(sorted(self._hosts))}"
            return PlainTextResponse(f"The dashboard does not answer at {host!r}, {only}.\n", 421)
        origin = f"{self._public.scheme or 'http'}://{self._public.netloc or host}"
        if request.method not in READ_ONLY and request.headers.get("origin") != origin:
            return PlainTextResponse(
                "This request is accepted only from the dashboard's own pages.\n", 403
            )
        return None

    def _login(self, request: Request) -> Response | None:
        """Return a login redirect or a refusal, or None if the request may proceed."""
        session = request.cookies.get(self._cookie, "")
        if self._sessions.is_open(session):
            request.state.form_token = self._sessions.form_token(session)
            return None if "token" not in request.query_params else _without_token(request)
        if request.method != "GET":
            return PlainTextResponse("The dashboard was started again: load the page again.\n", 403)
        new = self._sessions.open(request.query_params.get("token"))
        if new is None:
            return PlainTextResponse(f"{NOT_LOGGED_IN}\n\n{self._link_advice}\n", 403)
        reply = _without_token(request)
        reply.set_cookie(
            self._cookie,
            new,
            path=self._public.path or "/",
            secure=self._public.scheme == "https",
            httponly=True,
            samesite="lax",
        )
        if self._sessions.has_login:
            self._changed_link()
        return reply


def _name(host: str) -> str:
    """Strip the port from a Host header."""
    return host if host.endswith("]") else host.rpartition(":")[0] or host


def _without_token(request: Request) -> Response:
    """Redirect to the same page without the login token, so that users don't copy it."""
    url = URL(scope=request.scope).remove_query_params("token")
    path = f"/{url.path.lstrip('/')}"  # "//name/" would lead to another site
    return RedirectResponse(f"{path}?{url.query}" if url.query else path, 303)
