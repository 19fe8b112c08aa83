"""Each node decides locally which members are up (Dynamo paper, section 4.8.3)."""

from dynamo.protocol.messages import Ping, Pong, RequestLost, StoreCopiesReply
from tests.dynamo.protocol.bench import Bench, receivers


def test_member_is_marked_down_when_a_request_to_it_is_lost() -> None:
    bench = Bench()
    assert bench.node.members.up == {"n1", "n2", "n3"}
    bench.hears(RequestLost(99), sender="n2")
    assert bench.node.members.up == {"n1", "n3"}


def test_any_message_from_a_member_marks_it_up() -> None:
    bench = Bench()
    bench.hears(RequestLost(99), sender="n2")
    bench.hears(StoreCopiesReply(12345), sender="n2")
    assert bench.node.members.up == {"n1", "n2", "n3"}


def test_down_member_is_pinged_until_it_answers() -> None:
    bench = Bench()
    bench.hears(RequestLost(99), sender="n2")
    assert bench.at(0.5) == []
    [first] = bench.at(1.0)
    [second] = bench.at(2.0)
    assert receivers([first, second]) == ["n2", "n2"]
    assert isinstance(first.message, Ping)
    bench.hears(Pong(second.message.id), sender="n2")
    assert bench.at(10.0) == []
    assert bench.node.next_wake() is None


def test_a_ping_is_answered() -> None:
    [answer] = Bench().hears(Ping(7), sender="n2")
    assert (answer.receiver, answer.message) == ("n2", Pong(7))


def test_failure_detector_ignores_non_members_and_the_node_itself() -> None:
    bench = Bench()
    bench.hears(RequestLost(99), sender="n1")
    bench.hears(RequestLost(99), sender="client")
    assert bench.node.members.up == {"n1", "n2", "n3"}
    assert bench.node.next_wake() is None
