"""A web service on loopback that counts its calls, and a mapper that calls it."""

import asyncio
import contextlib
import threading
from collections import Counter
from collections.abc import Iterator

import aiohttp
from aiohttp import web

from mapreduce import Mapper, per_process
from tests.support.waiting import DEADLINE_S


class Service:
    """A web service that answers /WORD with the word in upper case.

    The service answers only once `together` calls have been waiting at the same time, so the first
    call is answered after a later call.
    """

    def __init__(self, together: int) -> None:
        self.url = ""
        self.calls: Counter[str] = Counter()
        self.most_at_once = 0
        self._together = together
        self._open = 0
        self._all_here = asyncio.Event()

    async def answer(self, request: web.BaseRequest) -> web.Response:
        word = request.path[1:]
        self.calls[word] += 1
        self._open += 1
        self.most_at_once = max(self.most_at_once, self._open)
        if self._open >= self._together:
            self._all_here.set()
        await asyncio.wait_for(self._all_here.wait(), DEADLINE_S)
        self._open -= 1
        return web.Response(text=word.upper())


@contextlib.contextmanager
def serving(together: int = 1) -> Iterator[Service]:
    service, loop = Service(together), asyncio.new_event_loop()

    async def start() -> web.ServerRunner:
        runner = web.ServerRunner(web.Server(service.answer))
        await runner.setup()
        await web.TCPSite(runner, "127.0.0.1", 0).start()
        return runner

    runner = loop.run_until_complete(start())
    service.url = f"http://127.0.0.1:{runner.addresses[0][1]}"
    thread = threading.Thread(target=loop.run_forever)
    thread.start()
    try:
        yield service
    finally:
        asyncio.run_coroutine_threadsafe(runner.cleanup(), loop).result(DEADLINE_S)
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()


class Asks(Mapper):
    async def setup(self):
        self.session = aiohttp.ClientSession(self.context.params["url"])

    async def map(self, key, word):
        async with self.session.get(f"/{word}") as response:
            yield word, await response.text()

    async def cleanup(self):
        await self.session.close()


@per_process
def session(url):
    return aiohttp.ClientSession(url)


class AsksInOneSession(Mapper):
    async def map(self, key, word):
        async with session(self.context.params["url"]).get(f"/{word}") as response:
            return [(word, await response.text())]


WORDS = [f"word{number}" for number in range(170)]
TEXT = "".join(f"{word}\n" for word in WORDS)
ANSWERS = [(word, word.upper()) for word in WORDS]
