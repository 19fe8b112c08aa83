"""`MemoryStore` can replace a client in the unit tests of asynchronous handlers."""

import asyncio
import inspect

import pytest

from dynamo import Client
from dynamo.errors import Conflict, RequestError
from dynamo.store import MemoryStore

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("kind", ["memory", "cluster"])
def test_async_calls_behave_the_same_in_memory_and_on_a_cluster(kind, client):
    store = MemoryStore() if kind == "memory" else client

    async def handler():
        context = (await store.get_async("awaited")).context
        await store.put_async("awaited", b"tea", context=context)
        await store.put_async("awaited", b"milk", context=context)
        return await store.get_async("awaited")

    assert set(asyncio.run(handler()).values) == {b"tea", b"milk"}
    assert isinstance(store.put_async("awaited", b"", if_absent=True).exception(), Conflict)
    with pytest.raises(RequestError):
        store.put_async("awaited", b"", ttl_s=-1)
    with pytest.raises(RequestError):
        store.get_async("")


@pytest.mark.parametrize("name", ["get_async", "put_async"])
def test_async_signatures_of_memory_store_and_client_are_equal(name):
    assert inspect.signature(getattr(MemoryStore, name)) == inspect.signature(getattr(Client, name))
