"""Contract tests that every `Store` must pass, whether in memory or on a cluster.

A test module subclasses `StoreBattery` and provides the fixture `store`. The store may be shared
and already contain other keys, so each test writes under its own prefix.
"""

import threading
from concurrent.futures import ThreadPoolExecutor
from enum import Enum
from typing import Any
from uuid import uuid4

import numpy
import pytest

from dynamo.errors import Conflict, DynamoError, RequestError, TooLarge
from dynamo.store import KEY_LIMIT_BYTES, VALUE_LIMIT_BYTES, Store
from dynamo.update import update
from dynamo.values.versions import NOTHING_SEEN
from tests.dynamo.register_battery import RegisterBattery
from tests.support.waiting import wait_until


def replica_count(store: Store, key: str) -> int:
    """Return the number of the key's replicas."""
    return len(store.locate(key))


class StoreBattery(RegisterBattery):
    @pytest.fixture
    def at(self) -> str:
        """Return a key prefix that no other test uses."""
        return f"battery-{uuid4().hex}/"

    # Single-key operations -------------------------------------------------------------------

    def test_get_returns_the_value_that_was_put(self, store: Store, at: str) -> None:
        written = store.put(at + "colour", b"green")
        reading = store.get(at + "colour")
        assert reading.value == b"green"
        assert reading.values == (b"green",)
        assert reading.context
        assert written.nodes
        assert reading.nodes

    def test_missing_key_has_no_values_and_an_empty_context(self, store: Store, at: str) -> None:
        reading = store.get(at + "nothing")
        assert reading.value is None
        assert reading.values == ()
        assert reading.context == NOTHING_SEEN

    @pytest.mark.parametrize(
        "value", [b"", b"\x00\xff\n", bytes(range(256)) * 5000], ids=["empty", "bytes", "large"]
    )
    def test_arbitrary_bytes_are_accepted_as_a_value(
        self, store: Store, at: str, value: bytes
    ) -> None:
        store.put(at + "key", value)
        assert store.get(at + "key").value == value

    @pytest.mark.parametrize(
        "name", ["a b", "ключ", "😀", "{}", "a{b}c", "//", "new\nline", "\x00"]
    )
    def test_arbitrary_string_is_accepted_as_a_key(self, store: Store, at: str, name: str) -> None:
        store.put(at + name, b"1")
        assert store.get(at + name).value == b"1"
        assert list(store.list(at)) == [at + name]

    def test_numpy_scalars_are_accepted_as_arguments(self, store: Store, at: str) -> None:
        key = numpy.str_(at + "key")
        options = {"n": numpy.int64(3), "timeout_s": numpy.float64(100)}
        store.put(key, numpy.bytes_(b"1\0"), ttl_s=numpy.float64(3600), durable=1, **options)
        reading = store.get(key, **options)
        assert (reading.value, type(reading.value)) == (b"1\0", bytes)
        context = {numpy.str_(actor): numpy.uint64(n) for actor, n in reading.context.items()}
        store.put(key, b"2", context=context)
        assert store.multi_get([key], **options)[key].values == (b"2",)
        assert list(store.list(numpy.str_(at), limit=True, **options)) == [key]

    def test_results_contain_the_callers_key_objects(self, store: Store, at: str) -> None:
        key = Enum("Keys", {"COLOUR": at + "colour"}, type=str).COLOUR
        written = store.multi_put({key: b"green"})
        assert store.get(at + "colour").value == b"green"
        for result in written, store.multi_get([key]), store.multi_delete([key]):
            assert [member.name for member in result] == ["COLOUR"]

    def test_wrong_context_or_prefix_is_refused(self, store: Store, at: str) -> None:
        with pytest.raises(RequestError, match="the `context` attribute of a get's result"):
            store.put(at, b"", context=store.get(at))
        with pytest.raises(RequestError, match="prefix must be a string, not b'cart'"):
            store.list(b"cart")
        with pytest.raises(RequestError, match="can't be written as UTF-8"):
            store.list(at, after="\ud800")

    def test_later_put_replaces_the_earlier_value(self, store: Store, at: str) -> None:
        for number in range(5):
            store.put(at + "key", b"%d" % number)
        assert store.get(at + "key").values == (b"4",)

    def test_non_durable_put_and_delete_are_visible(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1", durable=False)
        assert store.get(at + "key").value == b"1"
        store.delete(at + "key", durable=False)
        assert store.get(at + "key").value is None

    # Contexts and siblings -------------------------------------------------------------------

    def test_put_with_a_context_replaces_the_value_that_was_read(
        self, store: Store, at: str
    ) -> None:
        store.put(at + "key", b"1")
        seen = store.get(at + "key")
        store.put(at + "key", b"2", context=seen.context)
        assert store.get(at + "key").values == (b"2",)
        assert store.get(at + "key").context != seen.context

    def test_two_puts_with_the_same_context_create_siblings(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1")
        seen = store.get(at + "key")
        store.put(at + "key", b"2", context=seen.context)
        store.put(at + "key", b"3", context=seen.context)
        both = store.get(at + "key")
        assert sorted(both.values) == [b"2", b"3"]
        store.put(at + "key", b"4", context=both.context)
        assert store.get(at + "key").values == (b"4",)

    def test_puts_with_an_empty_context_create_siblings(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1", context=NOTHING_SEEN)
        store.put(at + "key", b"2", context=NOTHING_SEEN)
        assert sorted(store.get(at + "key").values) == [b"1", b"2"]

    def test_equal_siblings_are_returned_as_one_value(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1", context=NOTHING_SEEN)
        store.put(at + "key", b"1", context=NOTHING_SEEN)
        assert store.get(at + "key").values == (b"1",)

    # Time to live ----------------------------------------------------------------------------

    @pytest.mark.parametrize("ephemeral", [False, True])
    def test_value_expires_after_its_ttl(self, store: Store, at: str, ephemeral: bool) -> None:
        store.put(at + "stays", b"1", ttl_s=3600.0, ephemeral=ephemeral)
        store.put(at + "goes", b"1", ttl_s=0.2, ephemeral=ephemeral)
        store.multi_put({at + "goes too": b"1"}, ttl_s=0.2, ephemeral=ephemeral)
        wait_until(lambda: list(store.list(at)) == [at + "stays"], "the end of both")
        assert store.get(at + "goes").values == ()
        assert store.multi_get([at + "stays", at + "goes too"])[at + "goes too"].values == ()
        assert store.get(at + "stays").value == b"1"

    def test_a_key_that_has_expired_can_be_put_again(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1", ttl_s=0.1)
        wait_until(lambda: not store.get(at + "key").values, "its end")
        store.put(at + "key", b"2")
        assert store.get(at + "key").values == (b"2",)

    def test_ephemeral_key_can_be_overwritten_and_deleted(self, store: Store, at: str) -> None:
        for value in (b"1", b"2"):
            store.put(at + "key", value, ttl_s=60.0, ephemeral=True)
            assert store.get(at + "key").values == (value,)
        store.delete(at + "key")
        assert store.get(at + "key").values == ()
        assert list(store.list(at)) == []
        store.put(at + "key", b"3", ttl_s=60.0, ephemeral=True)
        assert store.get(at + "key").values == (b"3",)

    def test_ephemeral_put_over_a_non_ephemeral_value_is_refused(
        self, store: Store, at: str
    ) -> None:
        store.put(at + "key", b"1", w=replica_count(store, at + "key"))
        with pytest.raises(RequestError, match="ephemeral put"):
            store.put(at + "key", b"2", ttl_s=60.0, ephemeral=True)
        items = {f"{at}key": b"2", f"{at}other": b"2"}
        with pytest.raises(DynamoError, match="ephemeral put"):
            store.multi_put(items, ttl_s=60.0, ephemeral=True)
        assert store.get(at + "key").values == (b"1",)

    @pytest.mark.parametrize(
        ("options", "text"),
        [
            ({"ttl_s": 0}, "`ttl_s` must be a number of seconds above 0"),
            ({"ttl_s": -1.0}, "`ttl_s` must be a number of seconds above 0"),
            ({"ttl_s": float("nan")}, "`ttl_s` must be a number of seconds above 0"),
            ({"ephemeral": True}, "needs `ttl_s`"),
            ({"if_absent": True, "context": NOTHING_SEEN}, "give only one of"),
            ({"if_absent": True, "if_context": NOTHING_SEEN}, "give only one of"),
        ],
    )
    def test_invalid_put_options_are_refused(
        self, store: Store, at: str, options: dict[str, Any], text: str
    ) -> None:
        with pytest.raises(RequestError, match=text):
            store.put(at + "key", b"1", **options)
        assert store.get(at + "key").values == ()

    # Conditions and resolvers ----------------------------------------------------------------

    def test_put_if_absent_conflicts_while_the_key_exists(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1", if_absent=True)
        with pytest.raises(Conflict) as refused:
            store.put(at + "key", b"2", if_absent=True)
        assert refused.value.values == 1
        assert refused.value.context == store.get(at + "key").context
        assert store.get(at + "key").values == (b"1",)
        store.delete(at + "key")
        store.put(at + "key", b"3", if_absent=True)
        assert store.get(at + "key").values == (b"3",)

    def test_put_if_context_conflicts_after_another_write(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1", if_context=NOTHING_SEEN)
        seen = store.get(at + "key")
        store.put(at + "key", b"2", if_context=seen.context)
        with pytest.raises(Conflict):
            store.put(at + "key", b"3", if_context=seen.context)
        assert store.get(at + "key").values == (b"2",)

    def test_concurrent_updates_lose_no_change(self, store: Store, at: str) -> None:
        def add() -> None:
            for _ in range(5):
                update(
                    store, at + "key", lambda seen: b"%d" % (int(seen.value or 0) + 1), attempts=200
                )

        threads = [threading.Thread(target=add) for _ in range(3)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert store.get(at + "key").values == (b"15",)

    def test_get_applies_the_requested_resolver_to_siblings(self, store: Store, at: str) -> None:
        for value in (b"milk", b"eggs"):
            store.put(at + "key", value, context=NOTHING_SEEN)
        both = store.get(at + "key")
        assert store.get(at + "key", resolver="siblings").values == both.values
        assert store.get(at + "key", resolver="last_write").values == (b"eggs",)
        merged = store.get(at + "key", resolver=lambda values: b" ".join(sorted(values)))
        assert merged.values == (b"eggs milk",)
        store.put(at + "key", b"eggs milk", context=merged.context)
        assert store.get(at + "key").values == (b"eggs milk",)
        with pytest.raises(RequestError, match="`resolver` must be"):
            store.get(at + "key", resolver="newest")  # type: ignore[arg-type]

    # Deletes ---------------------------------------------------------------------------------

    def test_deleted_key_has_no_values_and_is_not_listed(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1")
        assert store.delete(at + "key").nodes
        assert store.get(at + "key").values == ()
        assert list(store.list(at)) == []

    def test_deleting_a_missing_key_succeeds(self, store: Store, at: str) -> None:
        store.delete(at + "nothing")
        store.delete(at + "nothing", context=store.get(at + "nothing").context)
        assert store.get(at + "nothing").values == ()

    def test_a_deleted_key_can_be_put_again(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1")
        store.delete(at + "key")
        store.put(at + "key", b"2", context=store.get(at + "key").context)
        assert store.get(at + "key").values == (b"2",)
        assert list(store.list(at)) == [at + "key"]

    def test_delete_with_a_stale_context_keeps_the_newer_value(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1")
        seen = store.get(at + "key")
        store.put(at + "key", b"2", context=seen.context)
        store.delete(at + "key", context=seen.context)
        assert store.get(at + "key").values == (b"2",)

    # Multi-key operations --------------------------------------------------------------------

    def test_multi_key_calls_write_read_and_delete_all_keys(self, store: Store, at: str) -> None:
        items = {f"{at}{number:04d}": b"%d" % number for number in range(300)}
        written = store.multi_put(items)
        assert written.keys() == items.keys()
        readings = store.multi_get([*items, at + "nothing"])
        assert {key: reading.value for key, reading in readings.items()} == {
            **items,
            at + "nothing": None,
        }
        assert store.multi_delete(items).keys() == items.keys()
        assert all(not reading.values for reading in store.multi_get(items).values())

    def test_multi_key_calls_accept_empty_input(self, store: Store) -> None:
        assert store.multi_get([]) == {}
        assert store.multi_put({}) == {}
        assert store.multi_delete([]) == {}

    def test_multi_key_calls_accept_generators_and_duplicate_keys(
        self, store: Store, at: str
    ) -> None:
        store.put(at + "key", b"1")
        readings = store.multi_get(at + name for name in ("key", "other", "key"))
        assert {key: reading.value for key, reading in readings.items()} == {
            at + "key": b"1",
            at + "other": None,
        }
        store.multi_delete(at + name for name in ("key", "key"))
        assert store.get(at + "key").value is None

    # Listing keys ----------------------------------------------------------------------------

    def test_keys_are_listed_by_prefix_in_order_of_code_points(self, store: Store, at: str) -> None:
        names = ["b", "a", "aa", "a/b", "ab", "ключ", "\uffff", "😀"]
        store.multi_put({at + name: b"" for name in names})
        assert list(store.list(at)) == [at + name for name in sorted(names)]
        assert list(store.list(at + "a")) == [at + name for name in ("a", "a/b", "aa", "ab")]
        assert list(store.list(at + "x")) == []

    def test_listing_resumes_after_the_given_key(self, store: Store, at: str) -> None:
        store.multi_put({at + name: b"" for name in "abcd"})
        assert list(store.list(at, after=at + "b")) == [at + "c", at + "d"]
        assert list(store.list(at, after=at + "bb")) == [at + "c", at + "d"]
        assert list(store.list(at, after=at + "d")) == []

    def test_listing_applies_limit_and_delimiter(self, store: Store, at: str) -> None:
        store.multi_put({at + name: b"" for name in ("a", "b|", "b|c", "b|d|e", "c|gone", "d")})
        store.delete(at + "c|gone")

        def names(**options: object) -> list[str]:
            return [key.removeprefix(at) for key in store.list(at, **options)]

        assert (names(limit=2), names(limit=0)) == (["a", "b|"], [])
        assert names(delimiter="|") == ["a", "b|", "d"]
        assert names(delimiter="|", after=at + "b|") == ["d"]
        with pytest.raises(RequestError, match="`limit` must be a number of keys"):
            names(limit=-1)

    def test_listing_of_several_pages_is_complete(self, store: Store, at: str) -> None:
        keys = [f"{at}{number:05d}" for number in range(2500)]
        store.multi_put(dict.fromkeys(keys, b""), durable=False)
        store.multi_delete(keys[::7], durable=False)
        live = [key for place, key in enumerate(keys) if place % 7]
        assert list(store.list(at)) == live

    # Key placement ---------------------------------------------------------------------------

    def test_keys_with_the_same_routing_part_share_their_replicas(
        self, store: Store, at: str
    ) -> None:
        places = store.locate(f"{{{at}}}:1")
        assert len(places) == len(set(places)) >= 1
        assert store.locate(f"{{{at}}}:2") == places
        written = store.put(f"{{{at}}}:1", b"1")
        assert set(written.nodes) <= set(places)

    # Invalid arguments -----------------------------------------------------------------------

    @pytest.mark.parametrize("key", ["", 5, None, b"bytes", "\ud800"])
    def test_invalid_key_is_refused(self, store: Store, key: str) -> None:
        for call in (store.get, store.delete, store.locate, lambda k: store.put(k, b"")):
            with pytest.raises(RequestError, match="key"):
                call(key)

    def test_a_key_over_its_limit_is_refused(self, store: Store, at: str) -> None:
        longest = at + "k" * (KEY_LIMIT_BYTES - len(at))
        store.put(longest, b"1")
        assert store.get(longest).value == b"1"
        with pytest.raises(TooLarge, match="key of 1,025 bytes is over the limit of 1,024"):
            store.put(longest + "k", b"1")

    def test_key_size_limit_is_measured_in_bytes(self, store: Store) -> None:
        with pytest.raises(TooLarge) as refused:
            store.get("ж" * 513)
        assert (refused.value.what, refused.value.size_bytes) == ("key", 1026)

    def test_a_value_over_its_limit_is_refused(self, store: Store, at: str) -> None:
        store.put(at + "key", b"before")
        with pytest.raises(TooLarge, match="store it as a file"):
            store.put(at + "key", bytes(VALUE_LIMIT_BYTES + 1))
        assert store.get(at + "key").value == b"before"

    @pytest.mark.parametrize("value", ["text", None, 5, bytearray(b"1")])
    def test_non_bytes_value_is_refused(self, store: Store, at: str, value: bytes) -> None:
        with pytest.raises(RequestError, match="a value must be bytes, not"):
            store.put(at + "key", value)
        assert store.get(at + "key").values == ()

    def test_batch_with_an_invalid_item_writes_nothing(self, store: Store, at: str) -> None:
        with pytest.raises(RequestError):
            store.multi_put({at + "good": b"1", at + "bad": "text"})  # type: ignore[dict-item]
        with pytest.raises(RequestError):
            store.multi_put({at + "good": b"1", "": b"2"})
        assert store.get(at + "good").values == ()
        store.put(at + "good", b"1")
        with pytest.raises(RequestError):
            store.multi_delete([at + "good", ""])
        assert store.get(at + "good").values == (b"1",)

    # Thread safety ---------------------------------------------------------------------------

    def test_concurrent_threads_lose_no_writes(self, store: Store, at: str) -> None:
        def write(thread: int) -> None:
            for number in range(20):
                store.put(f"{at}{thread}/{number}", b"%d" % number, context=NOTHING_SEEN)
                store.put(f"{at}shared", b"%d.%d" % (thread, number), context=NOTHING_SEEN)

        threads = [threading.Thread(target=write, args=(thread,)) for thread in range(8)]
        for thread in threads:
            thread.start()
        for thread in threads:
            thread.join()
        assert len(list(store.list(at))) == 8 * 20 + 1
        assert len(store.get(at + "shared").values) == 8 * 20

    # Compare-and-set and update, combined with TTLs and siblings -----------------------------

    def test_compare_and_set_replaces_a_value_whose_sibling_has_expired(
        self, store: Store, at: str
    ) -> None:
        store.put(at + "key", b"lasts", context=NOTHING_SEEN)
        store.put(at + "key", b"expires", context=NOTHING_SEEN, ttl_s=0.05)
        wait_until(lambda: store.get_current(at + "key").values == (b"lasts",), "an expiry")
        store.compare_and_set(at + "key", store.get_current(at + "key").version, b"one")
        assert store.get(at + "key").values == (b"one",)

    def test_compare_and_set_refuses_an_ephemeral_key(self, store: Store, at: str) -> None:
        store.put(at + "key", b"1", ttl_s=1000, ephemeral=True)
        with pytest.raises(RequestError, match="has an ephemeral value"):
            store.compare_and_set(at + "key", None, b"2")

    @pytest.mark.parametrize("ephemeral", [False, True])
    def test_an_update_keeps_the_time_to_live(self, store: Store, at: str, ephemeral: bool) -> None:
        def expires_at() -> float:
            copy = store.multi_get_versions([at])[at]
            return max(one.expires_at for one in copy.versions if one.value is not None)

        store.put(at, b"ann", ttl_s=1000, ephemeral=ephemeral)
        before = expires_at()
        update(store, at, lambda seen: seen.values[0] + b", dark")
        assert expires_at() == pytest.approx(before, abs=100)
        update(store, at, lambda seen: seen.values[0], ttl_s=5000)
        assert expires_at() == pytest.approx(before + 4000, abs=100)

    def test_update_callback_sees_which_nodes_answered(self, store: Store, at: str) -> None:
        update(store, at, lambda seen: " ".join(seen.nodes).encode())
        nodes = store.get(at).values[0].decode().split()
        assert nodes and set(nodes) <= set(store.locate(at))

    @pytest.mark.slow
    def test_contending_updates_succeed_within_twenty_attempts(self, store: Store, at: str) -> None:
        def increment(_: int) -> None:
            update(store, at, lambda seen: (seen.value or b"") + b"|", attempts=20)

        with ThreadPoolExecutor(16) as threads:
            list(threads.map(increment, range(48)))
        assert store.get(at).values == (b"|" * 48,)
