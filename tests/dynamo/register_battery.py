"""Contract tests for `compare_and_set` that every `Store` must pass.

A test module subclasses `RegisterBattery` and provides the fixture `store`, which may contain other
keys.
"""

from concurrent.futures import ThreadPoolExecutor
from uuid import uuid4

import pytest

from dynamo.errors import Conflict, RequestError
from dynamo.store import Current
from tests.support.waiting import wait_until


class RegisterBattery:
    @pytest.fixture
    def key(self):
        return f"register-{uuid4().hex}"

    def test_compare_and_set_creates_replaces_and_deletes_a_key(self, store, key):
        assert store.get_current(key) == Current((), None)
        first = store.compare_and_set(key, None, b"one")
        assert store.get_current(key) == Current((b"one",), first)
        second = store.compare_and_set(key, first, b"")
        assert (store.get(key).values, list(store.list(key))) == ((b"",), [key])
        assert store.compare_and_set(key, second, None) is None
        assert (store.get_current(key).version, list(store.list(key))) == (None, [])
        assert store.compare_and_set(key, None, b"again") not in (first, second, None)

    def test_an_old_version_conflicts_although_the_value_is_the_same(self, store, key):
        first = store.compare_and_set(key, None, b"same")
        second = store.compare_and_set(key, first, b"same")
        for version in first, None:
            with pytest.raises(Conflict, match="has 1 live value"):
                store.compare_and_set(key, version, b"other")
        assert store.get_current(key) == Current((b"same",), second)

    def test_compare_and_set_sees_plain_puts_and_deletes(self, store, key):
        store.put(key, b"plain")
        version = store.compare_and_set(key, store.get_current(key).version, b"set")
        store.delete(key)
        with pytest.raises(Conflict):
            store.compare_and_set(key, version, b"late")
        assert store.get_current(key).value is None

    def test_expired_lock_can_be_acquired_but_not_renewed(self, store, key):
        held = store.compare_and_set(key, None, b"ann", ttl_s=0.05)
        wait_until(lambda: store.get_current(key).version is None, "its end")
        with pytest.raises(Conflict, match="or has expired"):
            store.compare_and_set(key, held, b"ann")
        store.compare_and_set(key, None, b"bob", ttl_s=1000)
        assert store.get_current(key).value == b"bob"

    @pytest.mark.parametrize("version", ["", "green", b"0123456789abcdef", {}])
    def test_compare_and_set_rejects_a_malformed_version(self, store, key, version):
        with pytest.raises(RequestError, match="`version` must be None, the result of"):
            store.compare_and_set(key, version, b"value")

    @pytest.mark.slow
    def test_concurrent_compare_and_set_loses_no_increment(self, store, key):
        def increment(_):
            while True:
                seen = store.get_current(key)
                try:
                    return store.compare_and_set(key, seen.version, (seen.value or b"") + b"|")
                except Conflict:
                    continue

        with ThreadPoolExecutor(16) as threads:
            assert len(set(threads.map(increment, range(16)))) == 16
        assert store.get_current(key).value == b"|" * 16
