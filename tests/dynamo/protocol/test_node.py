"""`Node.step` computes writes and messages, and leaves all I/O to its caller."""

import pytest

from dynamo.disk.contract import MemoryDisk
from dynamo.protocol import messages
from dynamo.protocol.messages import (
    Envelope,
    Get,
    GetReply,
    Item,
    Put,
    PutReply,
    Request,
    StoreCopiesReply,
)
from dynamo.protocol.node import Node
from dynamo.protocol.settings import Settings
from dynamo.values.ring import Ring
from dynamo.values.versions import Context
from tests.dynamo.protocol.bench import SETTINGS, Bench, cluster_of

PUT = Put(7, (Item("colour", b"green"),), 1.0)


def test_node_step_returns_writes_without_touching_the_disk() -> None:
    disk = MemoryDisk()
    node = Node("n1", cluster_of(Ring(("n1",)), 1), Settings(n=1, r=1, w=1), disk, incarnation=7)
    step = node.step([Envelope("client", "n1", PUT)], now=0.0, wall=0.0)
    assert sorted(write.key[:1] for write in step.writes) == [b"c", b"m", b"v", b"w"]
    assert step.sync
    assert list(disk.scan(b"", b"\xff")) == []


def test_node_step_commits_only_the_last_write_of_each_key() -> None:
    bench = Bench()
    puts = [Put(number, (Item(f"key{number % 2}", b"%d" % number),), number) for number in range(6)]
    step = bench.step(*(Envelope("client", "n1", put) for put in puts))
    assert len(step.writes) == 2 * 2  # two copies and their index entries
    assert bench.copy("key0").values == (b"4",)
    assert bench.copy("key1").values == (b"5",)


def test_a_get_sees_the_put_before_it_in_the_same_step() -> None:
    bench = Bench()
    sent = bench.hears(PUT, Get(8, ("colour",), r=1))
    [done] = [each.message for each in sent if isinstance(each.message, GetReply)]
    assert done.siblings[0].values == (b"green",)


def test_every_message_has_its_handler() -> None:
    assert set(Bench().node._handlers) == set(messages.Message.__args__)


def test_each_reply_goes_to_the_component_that_asked() -> None:
    node = Bench().node
    sources = [
        component._next_id for component in node._requesters if hasattr(component, "_next_id")
    ]
    ids = [next_id() for next_id in sources for _ in range(3)]
    assert len(set(ids)) == len(ids)
    assert len({id % len(node._requesters) for id in ids}) == len(sources) >= 7


def test_a_node_that_has_nothing_in_flight_never_wakes() -> None:
    bench = Bench()
    bench.step()
    assert bench.node.next_wake() is None
    bench.hears(PUT)
    assert bench.node.next_wake() == 0.5


def test_late_reply_from_before_a_restart_is_ignored() -> None:
    bench = Bench(incarnation=1)
    [store, _] = bench.hears(PUT)
    late = StoreCopiesReply(store.message.id)
    bench.restart(incarnation=2)
    bench.hears(PUT)
    assert bench.hears(late, sender="n2") == []


def test_request_ids_of_the_largest_incarnation_fit_in_63_bits() -> None:
    bench = Bench(incarnation=(1 << 38) - 1)
    [store, _] = bench.hears(PUT)
    assert store.message.id < 1 << 63


def test_value_put_through_one_node_is_readable_through_another() -> None:
    benches = {name: Bench(name, incarnation=3) for name in ("n1", "n2", "n3")}
    answers: list[Envelope] = []

    def deliver(envelopes: list[Envelope]) -> None:
        for envelope in envelopes:
            if envelope.receiver in benches:
                deliver(benches[envelope.receiver].step(envelope).envelopes)
            else:
                answers.append(envelope)

    deliver([Envelope("client", "n1", PUT)])
    deliver([Envelope("client", "n3", Get(8, ("colour",)))])
    put, get = (answer.message for answer in answers)
    assert isinstance(put, PutReply)
    assert isinstance(get, GetReply)
    assert get.siblings[0].values == (b"green",)
    assert all((bench.copy("colour"),) == get.siblings for bench in benches.values())


@pytest.mark.parametrize("context", [None, {}])
def test_duplicated_put_creates_one_version(context: Context | None) -> None:
    bench = Bench()
    put = Put(7, (Item("colour", b"green", context),), 1.0)
    bench.hears(put, put)
    assert len(bench.copy("colour").versions) == 1


def test_default_read_and_write_quorums_overlap() -> None:
    defaults = Settings()
    assert defaults.r + defaults.w > defaults.n
    assert SETTINGS.r + SETTINGS.w > SETTINGS.n


def test_put_is_a_request_instance_and_a_reply_is_not() -> None:
    assert isinstance(PUT, Request)
    assert not isinstance(StoreCopiesReply(1), Request)
