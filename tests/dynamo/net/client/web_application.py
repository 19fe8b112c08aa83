"""A gunicorn application that responds before its puts finish and never closes its client.

The environment variable ADDRESSES lists the nodes. If PATCH is not empty, gevent patches the
standard library before the client is imported.
"""

import os

if os.environ["PATCH"]:
    from gevent import monkey

    monkey.patch_all()

from dynamo import Client

store = Client(os.environ["ADDRESSES"].split(), silence_s=120)
store.put("web:greeting", b"hello", w=3)


def remember(path):
    for number in range(20):
        store.put_async(f"web:{path}:{number}", bytes(1000))


def wsgi(environ, start_response):
    greeting = store.get("web:greeting").value
    remember(environ["PATH_INFO"])
    start_response("200 OK", [("Content-Length", "5")])
    return [greeting]


async def asgi(scope, receive, send):
    if scope["type"] == "http":
        greeting = (await store.get_async("web:greeting")).value
        remember(scope["path"])
        headers = [(b"content-length", b"5")]
        await send({"type": "http.response.start", "status": 200, "headers": headers})
        await send({"type": "http.response.body", "body": greeting})
