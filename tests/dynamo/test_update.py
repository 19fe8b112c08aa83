"""Tests that `update` uses the `get` and `put` of a user's store subclass or wrapper."""

import time

import pytest

from dynamo.store import MemoryStore
from dynamo.update import update


class Tenant(MemoryStore):
    """A store that prefixes its keys and stores values in upper case."""

    def get(self, key):
        reading = super().get(f"ann/{key}")
        return type(reading)(tuple(value.lower() for value in reading.values), reading.context)

    def put(self, key, value, **options):
        return super().put(f"ann/{key}", value.upper(), **options)


class MinimalWrapper:
    """A store wrapper with only the methods that `update` needs."""

    def __init__(self, inner, **options):
        self.inner, self.options = inner, options

    def get(self, key):
        return self.inner.get(key)

    def put(self, key, value, if_context):
        return self.inner.put(key, value, if_context=if_context, **self.options)


def append_x(seen):
    assert seen.value in (None, b"x")
    return (seen.value or b"") + b"x"


def stored(store, key):
    (version,) = store.multi_get_versions([key])[key].versions
    return version


@pytest.mark.parametrize("wrap", [lambda store: store, MinimalWrapper], ids=["subclass", "wrapper"])
@pytest.mark.parametrize("life", [{}, {"ttl_s": 5000}, {"ttl_s": 5000, "ephemeral": True}])
def test_update_keeps_the_ttl_in_a_store_that_rewrites_keys(wrap, life):
    store = Tenant()
    MemoryStore.put(store, "cart", b"x", ttl_s=1000)
    store.put("cart", b"x", **life)
    before = stored(store, "ann/cart")
    update(wrap(store), "cart", append_x)
    after = stored(store, "ann/cart")
    assert (after.value, after.expires_at) == (b"XX", pytest.approx(before.expires_at, abs=100))


def test_update_with_an_explicit_ttl_replaces_the_old_ttl():
    store = Tenant()
    update(store, "cart", append_x, ttl_s=1000)
    first = stored(store, "ann/cart").expires_at
    update(MinimalWrapper(store, ttl_s=5000), "cart", append_x)
    assert stored(store, "ann/cart").expires_at == pytest.approx(first + 4000, abs=100)


@pytest.mark.parametrize("ephemeral", [False, True])
def test_value_that_expires_during_an_update_does_not_lose_its_ttl(ephemeral, monkeypatch):
    times = [time.time()]
    monkeypatch.setattr(time, "time", lambda: times[-1])
    store = Tenant(clock=time.time)
    store.put("cart", b"x", ttl_s=5, ephemeral=ephemeral)
    update(store, "cart", lambda seen: times.append(times[-1] + 10) or append_x(seen))
    times.append(times[-1] + 1)
    assert store.get("cart").value is None
    update(store, "cart", append_x)
    times.append(times[-1] + 1000)
    assert store.get("cart").value == b"x"


def test_the_time_to_live_follows_the_clock_of_a_memory_store():
    now = 1000.0
    store = MemoryStore(lambda: now)
    store.put("key", b"1", ttl_s=60)
    now += 50
    update(store, "key", lambda reading: b"2")
    now += 9
    assert store.get("key").value == b"2"
    now += 2
    assert store.get("key").value is None
