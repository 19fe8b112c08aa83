"""Tests for `MemoryStore`, including the contract that all stores share."""

import itertools

import pytest

from dynamo.errors import BatchFailed, RequestError, Unreachable
from dynamo.store import MemoryStore, Store
from dynamo.update import update
from tests.dynamo.store_battery import StoreBattery


class TestMemoryStore(StoreBattery):
    @pytest.fixture
    def store(self) -> MemoryStore:
        return MemoryStore()


@pytest.mark.parametrize("call", ["get", "get_current"])
def test_result_of_a_get_is_true_only_if_the_key_has_a_value(call: str) -> None:
    store = MemoryStore()
    store.multi_put({"empty": b"", "deleted": b"1"})
    store.delete("deleted")
    assert [key for key in ("empty", "deleted", "missing") if getattr(store, call)(key)] == [
        "empty"
    ]


@pytest.mark.parametrize("call", ["multi_get", "multi_get_versions", "multi_delete"])
@pytest.mark.parametrize("keys", ["ab", "a", ""])
def test_one_string_is_refused_as_a_list_of_keys(call: str, keys: str) -> None:
    store = MemoryStore()
    store.put("a", b"1")
    with pytest.raises(RequestError, match=rf"{call}\(\['{keys}'\]\)"):
        getattr(store, call)(keys)
    assert store.get("a")


def test_list_accepts_a_tuple_of_prefixes() -> None:
    store = MemoryStore()
    store.multi_put(dict.fromkeys(["a1", "b1", "c1"], b""))
    assert list(store.list(("a", "c"))) == ["a1", "c1"]


def test_second_put_wins_when_timestamps_are_equal() -> None:
    store = MemoryStore(clock=lambda: 5.0)
    store.put("key", b"1")
    store.put("key", b"2")
    assert store.get("key").values == (b"2",)


def test_a_clock_that_goes_back_loses_no_write() -> None:
    times = [5.0]
    store = MemoryStore(clock=lambda: times[-1])
    store.put("key", b"1")
    times.append(3.0)
    store.put("key", b"2")
    assert store.get("key").values == (b"2",)


def test_update_works_in_a_store_that_only_reads_and_writes() -> None:
    inner = MemoryStore()

    class Plain(Store):
        _read, _write = inner._read, inner._write

    inner.put("hits", b"|")
    update(Plain(), "hits", lambda seen: seen.values[0] + b"|")
    assert inner.get("hits").values == (b"||",)


def test_passing_a_reading_as_version_suggests_its_version_attribute() -> None:
    store = MemoryStore()
    with pytest.raises(RequestError, match=r"get_current\(key\)\.version"):
        store.compare_and_set("a", store.get_current("a"), b"1")


def test_multi_put_asks_for_a_mapping_instead_of_pairs() -> None:
    with pytest.raises(RequestError, match=r"not list; convert pairs with dict\(pairs\)"):
        MemoryStore().multi_put([("a", b"1")])


@pytest.mark.parametrize("now", [0.0, 1000.0, 1.8e9])
def test_last_write_wins_while_the_clock_stands_still(now: float) -> None:
    writes = itertools.product([b"on", b"off", None], [False, True])
    for history in itertools.product(writes, repeat=3):
        store = MemoryStore(lambda: now)
        for value, has_context in history:
            context = store.get("switch").context if has_context else None
            if value is None:
                store.delete("switch", context=context)
            else:
                store.put("switch", value, context=context)
            assert store.get("switch").values == ((value,) if value else ()), history


def test_resolver_applies_to_the_readings_of_a_failed_multi_get() -> None:
    class PartlyDown(MemoryStore):
        def _read_many(self, keys, options):
            done = super()._read_many(keys[:1], options)
            raise BatchFailed("get", done, dict.fromkeys(keys[1:], Unreachable("down")))

    store = PartlyDown()
    store.put("cart", b"book", context={})
    store.put("cart", b"lamp", context={})
    with pytest.raises(BatchFailed) as raised:
        store.multi_get(["cart", "other"], resolver=lambda values: b" ".join(sorted(values)))
    assert raised.value.done["cart"].values == (b"book lamp",)
