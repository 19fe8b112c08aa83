"""The dashboard's access control: sessions, and checks of the Host and Origin headers."""

import pytest
from starlette.requests import Request
from starlette.responses import PlainTextResponse
from starlette.types import Receive, Scope, Send

from dynamo.cli.ui.guard import Guard, Sessions
from tests.cli.ui.asking import Reply, ask

ADDRESS = "127.0.0.1:7480"
FORM = {"method": "POST", "host": ADDRESS}


async def shows_form_token(scope: Scope, receive: Receive, send: Send) -> None:
    await PlainTextResponse(Request(scope).state.form_token)(scope, receive, send)


@pytest.fixture
def sessions() -> Sessions:
    return Sessions(has_login=True)


@pytest.fixture
def guard(sessions: Sessions) -> Guard:
    return Guard(shows_form_token, sessions, ADDRESS)


def opened(guard: Guard, link: str) -> Reply:
    return ask(guard, link.partition(ADDRESS)[2], host=ADDRESS)


def test_login_link_opens_a_session_and_works_only_once(guard: Guard, sessions: Sessions) -> None:
    link = sessions.link(ADDRESS)
    first = opened(guard, link)
    assert (first.status, first.headers["location"]) == (303, "/")
    assert "HttpOnly" in first.headers["set-cookie"]
    assert "SameSite=lax" in first.headers["set-cookie"]
    assert ask(guard, "/jobs", host=ADDRESS, cookie=first.cookie).status == 200

    assert opened(guard, link).status == 403
    assert opened(guard, sessions.link(ADDRESS)).status == 303
    assert ask(guard, "/jobs", host=ADDRESS, cookie=first.cookie).status == 200


@pytest.mark.parametrize("cookie", ["", "mapreduce-ui-7480=a.b", "mapreduce-ui-7480=", "é=;;,"])
def test_nothing_is_shown_without_a_session(guard: Guard, cookie: str) -> None:
    reply = ask(guard, "/jobs", host=ADDRESS, cookie=cookie)
    assert reply.status == 403
    assert "mapreduce ui" in reply.text


@pytest.mark.parametrize(
    ("prints_links", "advice"), [(True, "Open the last link"), (False, "Run `mapreduce ui`")]
)
def test_used_link_says_where_the_next_link_is(
    sessions: Sessions, prints_links: bool, advice: str
) -> None:
    guard = Guard(shows_form_token, sessions, ADDRESS, prints_links=prints_links)
    link = sessions.link(ADDRESS)
    opened(guard, link)
    assert advice in opened(guard, link).text


def test_session_is_invalid_after_the_dashboard_restarts(guard: Guard, sessions: Sessions) -> None:
    cookie = opened(guard, sessions.link(ADDRESS)).cookie
    restarted = Guard(shows_form_token, Sessions(has_login=True), ADDRESS)
    assert ask(restarted, "/jobs", host=ADDRESS, cookie=cookie).status == 403


def test_login_link_does_not_redirect_to_another_site(guard: Guard, sessions: Sessions) -> None:
    token = sessions.link(ADDRESS).partition("?")[2]
    reply = ask(guard, f"//elsewhere.example/?{token}", host=ADDRESS)
    assert reply.headers["location"] == "/elsewhere.example/"


@pytest.mark.parametrize("host", ["elsewhere.example", "elsewhere.example:7480", "", "127.0.0.2"])
def test_request_with_a_foreign_host_header_is_refused(
    guard: Guard, sessions: Sessions, host: str
) -> None:
    cookie = opened(guard, sessions.link(ADDRESS)).cookie
    assert ask(guard, "/jobs", host=host, cookie=cookie).status == 421


@pytest.mark.parametrize("host", ["localhost:8000", "127.0.0.1:8000", "[::1]:7480", "localhost"])
def test_a_forwarded_port_is_served(guard: Guard, sessions: Sessions, host: str) -> None:
    cookie = opened(guard, sessions.link(ADDRESS)).cookie
    assert ask(guard, "/jobs", host=host, cookie=cookie).status == 200


@pytest.mark.parametrize("origin", ["http://elsewhere.example", "null", f"https://{ADDRESS}"])
def test_post_with_a_foreign_or_missing_origin_is_refused(
    guard: Guard, sessions: Sessions, origin: str
) -> None:
    cookie = opened(guard, sessions.link(ADDRESS)).cookie
    assert ask(guard, "/jobs/wc/kill", **FORM, cookie=cookie, origin=origin).status == 403
    assert ask(guard, "/jobs/wc/kill", **FORM, cookie=cookie).status == 403
    own = ask(guard, "/jobs/wc/kill", **FORM, cookie=cookie, origin=f"http://{ADDRESS}")
    assert own.status == 200


def test_each_session_has_its_own_form_token(guard: Guard, sessions: Sessions) -> None:
    cookies = [opened(guard, sessions.link(ADDRESS)).cookie for _ in range(2)]
    tokens = [ask(guard, "/", host=ADDRESS, cookie=cookie).text for cookie in cookies]
    assert tokens[0] != tokens[1]


def test_without_a_login_every_browser_gets_a_session() -> None:
    guard = Guard(shows_form_token, Sessions(has_login=False), ADDRESS)
    first = ask(guard, "/jobs?state=failed", host=ADDRESS)
    assert (first.status, first.headers["location"]) == (303, "/jobs?state=failed")
    assert ask(guard, "/jobs", host=ADDRESS, cookie=first.cookie).status == 200


def test_content_security_policy_forbids_foreign_and_inline_scripts(guard: Guard) -> None:
    policy = ask(guard, "/", host=ADDRESS).headers["content-security-policy"]
    assert policy.startswith("default-src 'none'; script-src 'self'; style-src 'self'")
    assert "unsafe" not in policy


@pytest.mark.parametrize("host", ["example.org", ADDRESS])
def test_link_cookie_and_origin_check_use_the_public_url_behind_a_proxy(
    sessions: Sessions, host: str
) -> None:
    url = "https://example.org/mr"
    guard = Guard(shows_form_token, sessions, ADDRESS, url=url)
    link = sessions.link(ADDRESS, url)
    assert link.startswith(f"{url}/?token=")
    assert ask(guard, "/mr/jobs", host=host).status == 403
    first = ask(guard, link.removeprefix("https://example.org"), host=host)
    assert first.headers["location"] == "/mr/"
    assert {"Secure", "Path=/mr"} <= set(first.headers["set-cookie"].split("; "))

    def posted(origin: str) -> int:
        return ask(guard, "/mr/x", method="POST", host=host, cookie=first.cookie, origin=origin)[0]

    assert posted("https://example.org") == 200
    assert posted("http://example.org") == posted("https://other.example") == 403
    assert ask(guard, "/mr/jobs", host="other.example", cookie=first.cookie).status == 421
