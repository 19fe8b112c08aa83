"""How long a link waits for a node that says nothing."""

import pytest

from dynamo.net.transport.link import MAX_TIMEOUT_S, Links, Patience
from dynamo.net.transport.sockets import shared
from dynamo.protocol.messages import Envelope, Pong


def after(*took_s: float) -> Patience:
    patience = Patience()
    for each_s in took_s:
        patience.took(each_s)
    return patience


def test_it_comes_to_what_exchanges_take() -> None:
    assert after(*[0.01] * 50).expected_s < 0.02
    assert after(*[0.5, 1.5] * 50).expected_s > 1.5
    assert after(*[1.0] * 50, *[0.01] * 50).expected_s < 0.1


def test_from_one_that_was_given_up_to_the_next_it_grows_and_ends_somewhere() -> None:
    patience = after(*[0.01] * 50)
    for _ in range(4):
        patience.took(max(1.0, patience.expected_s))
    assert patience.expected_s > 2.0
    for _ in range(50):
        patience.took(max(1.0, patience.expected_s))
    assert patience.expected_s == MAX_TIMEOUT_S


class LeftAlone:
    """A link to a node that did not answer."""

    up = False

    def heard(self) -> None:
        self.up = True


def test_a_member_that_calls_is_up_at_once(monkeypatch: pytest.MonkeyPatch) -> None:
    told: list[Envelope] = []
    links = Links("n1", dict, told.extend, lambda requests, error: None, shared())
    monkeypatch.setitem(links._links, "n2", LeftAlone())
    links.heard("n2")
    links.heard("n2")
    links.heard("n3")
    assert told == [Envelope("n2", "n1", Pong(0))]
