"""The total size of a key's siblings is limited, so the key can always be read and repaired."""

import pytest

from dynamo.net import wire
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    Item,
    Put,
    PutReply,
)
from dynamo.store import VALUE_LIMIT_BYTES
from dynamo.values.versions import Siblings, values_bytes
from tests.dynamo.protocol.bench import Bench
from tests.dynamo.protocol.records import store_copies

pytestmark = pytest.mark.slow

LARGE = bytes(VALUE_LIMIT_BYTES)
KEY = "colour"


def answer(bench: Bench, put: Put) -> PutReply | ErrorReply:
    """Return the reply to a put that needs no other node."""
    [done] = [e.message for e in bench.hears(put) if isinstance(e.message, PutReply | ErrorReply)]
    return done


def sibling_put(number: int, value: bytes = LARGE, node: str = "n1") -> Put:
    """Return a unique put that adds a sibling and replaces no value."""
    return Put(number, (Item(KEY, value, {}),), number + int(node[1:]) / 10, w=1)


def node_at_limit(name: str) -> Bench:
    """Return an isolated node that has accepted siblings up to the size limit."""
    bench = Bench(name)
    for number, value in enumerate((LARGE, LARGE, LARGE[: 2 << 20]), start=1):
        assert isinstance(answer(bench, sibling_put(number, value, name)), PutReply)
    assert isinstance(answer(bench, sibling_put(4, LARGE[: 1 << 20], name)), ErrorReply)
    return bench


def test_put_beyond_the_sibling_size_limit_is_refused_and_writes_nothing() -> None:
    bench = Bench()
    assert isinstance(answer(bench, sibling_put(1)), PutReply)
    assert isinstance(answer(bench, sibling_put(2)), PutReply)
    before = bench.disk.snapshot()  # type: ignore[attr-defined]
    refused = answer(bench, sibling_put(3))
    assert isinstance(refused, ErrorReply)
    assert refused.reason is ErrorReason.KEY
    assert refused.size_bytes == 3 * len(LARGE) > refused.limit_bytes > 2 * len(LARGE)
    assert "get the key and put with its context" in refused.detail
    assert bench.disk.snapshot() == before  # type: ignore[attr-defined]
    context = bench.copy(KEY).context
    assert isinstance(answer(bench, Put(4, (Item(KEY, LARGE, context),), 4.0, w=1)), PutReply)
    assert len(bench.copy(KEY).versions) == 1


def test_key_over_the_sibling_size_limit_accepts_puts_that_shrink_it() -> None:
    bench = Bench()
    for name in ("n2", "n3"):
        bench.hears(store_copies(9, ((KEY, node_at_limit(name).copy(KEY)),)), sender=name)
    assert isinstance(answer(bench, sibling_put(30, b"one more")), ErrorReply)
    some = dict([bench.copy(KEY).versions[0].dot])
    assert isinstance(answer(bench, Put(31, (Item(KEY, b"for some", some),), 31.0, w=1)), PutReply)
    assert isinstance(answer(bench, Put(32, (Item(KEY, None),), 32.0, w=1)), PutReply)
    assert values_bytes(bench.copy(KEY)) == 0


def test_whole_batch_is_refused_if_one_key_exceeds_the_sibling_limit() -> None:
    bench = Bench()
    assert isinstance(answer(bench, sibling_put(1)), PutReply)
    assert isinstance(answer(bench, sibling_put(2)), PutReply)
    partition = bench.ring.partition_of(KEY)
    keys = (f"key {number}" for number in range(1000))
    other = next(key for key in keys if bench.ring.partition_of(key) == partition)
    batch = Put(
        3,
        (
            Item(other, b"value"),
            Item(KEY, LARGE),
        ),
        written_at=0.5,
        w=1,
    )
    assert isinstance(answer(bench, batch), ErrorReply)
    assert bench.copy(other) == Siblings({}, ())


def test_merged_siblings_of_all_owners_fit_in_one_message() -> None:
    benches = [node_at_limit(name) for name in ("n1", "n2", "n3")]
    for bench in benches[1:]:
        benches[0].hears(store_copies(9, ((KEY, bench.copy(KEY)),)), sender=bench.name)
    merged = benches[0].copy(KEY)
    assert values_bytes(merged) == 3 * (18 << 20)
    [fetched] = benches[0].hears(FetchCopies(10, (KEY,)), sender="n2")
    assert isinstance(fetched.message, FetchCopiesReply)
    for message in (fetched.message, store_copies(11, ((KEY, merged),))):
        frame = wire.encode(wire.Frame("n1", 0, [Envelope("n1", "n2", message)]))
        assert wire.decode(frame).envelopes[0].message == message
