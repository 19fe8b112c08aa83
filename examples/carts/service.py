"""The shopping carts of the Dynamo paper, as a web service. It needs FastAPI and a running cluster.

    DYNAMO_CONFIG=cluster.ini uvicorn --app-dir examples/carts service:app --workers 4

The key cart:USER has a JSON list of items. popular.py writes the keys popular:ITEM.
"""

import json
import os
from contextlib import asynccontextmanager

from fastapi import FastAPI

from mapreduce import Cluster


@asynccontextmanager
async def lifespan(app: FastAPI):
    """Open one store client per process, which all requests share."""
    with Cluster(os.environ["DYNAMO_CONFIG"]) as cluster:
        app.state.store = cluster.store
        yield


app = FastAPI(lifespan=lifespan)


async def merged_cart(user: str, *added: str) -> list[str]:
    """Add items to a cart and return it, merging concurrent writes so that no item is lost."""
    store = app.state.store
    key = f"cart:{user}"
    reading = await store.get_async(key)
    items = sorted(set(added).union(*map(json.loads, reading.values)))
    if added or len(reading.values) > 1:
        await store.put_async(key, json.dumps(items).encode(), context=reading.context)
    return items


@app.get("/carts/{user}")
async def show_cart(user: str) -> list[str]:
    return await merged_cart(user)


@app.put("/carts/{user}/{item}")
async def add_to_cart(user: str, item: str) -> list[str]:
    return await merged_cart(user, item)


@app.get("/bought-with/{item}")
async def bought_with(item: str) -> list[str]:
    reading = await app.state.store.get_async(f"popular:{item}")
    return json.loads(reading.value or b"[]")
