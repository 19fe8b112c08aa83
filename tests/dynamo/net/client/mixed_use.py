"""A program that randomly mixes requests, `status`, `close`, forks and threads.

Usage: mixed_use.py PATCHES SEED ADDRESS...

PATCHES says when gevent patches threads: "never", "first", or "after-fork". The program prints the
key of each write that a client accepts. All those keys must be stored when it exits.
"""

import sys

from gevent import monkey

if sys.argv[1] == "first":
    monkey.patch_all()

import io
import os
import random
import threading

from dynamo import Client, files
from dynamo.errors import Unreachable
from dynamo.net.transport.hub import CLOSED

PATCHES, SEED, *ADDRESSES = sys.argv[1:]
LARGE = bytes(200_000)


def connect():
    return Client(ADDRESSES, silence_s=120)


def accepted(key):
    os.write(1, f"{key}\n".encode())


def act(client, name, action):
    match action:
        case "put":
            client.put(name, LARGE)
            accepted(name)
            assert client.get(name).value == LARGE
        case "put_async":
            client.put_async(name, LARGE)
            accepted(name)
        case "forget":
            connect().put_async(name, b"")
            accepted(name)
        case "file":
            files.write(connect(), f"/{name}", io.BytesIO(LARGE))
            accepted(f"/{name}")
        case "status":
            assert list(client.status()) == ADDRESSES
        case "close":
            client.close()
        case "close in a callback":
            client.get_async(name).add_done_callback(lambda _: client.close())


def use(client, name):
    weights = {"put": 8, "put_async": 12, "forget": 2, "file": 3, "status": 8}
    weights |= {"close": 1, "close in a callback": 1}
    actions = random.Random(name).choices(list(weights), list(weights.values()), k=5)
    for number, action in enumerate(actions):
        try:
            act(client, f"{name}.{number}", action)
        except Unreachable as error:
            if str(error) != CLOSED:
                raise


def live(client, name, generations):
    """Fork with puts in flight, use the client in both processes, and exit with puts in flight."""
    child = 0
    if generations:
        act(client, f"{name}.connected", "put")
        for number in range(5):
            act(client, f"{name}.in-flight.{number}", "put_async")
        if not (child := os.fork()):
            if PATCHES == "after-fork" and not monkey.is_module_patched("threading"):
                monkey.patch_all(ssl=False)
            live(client, f"{name}.child", generations - 1)
    threads = [threading.Thread(target=use, args=[client, f"{name}.{one}"]) for one in range(6)]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    if child:
        assert os.waitpid(child, 0)[1] == 0
    act(connect(), f"{name}.last", "put_async")
    sys.exit()


live(connect(), f"mixed:{PATCHES}:{SEED}:", generations=2)
