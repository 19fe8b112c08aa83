"""Tests for how long a link waits for an unresponsive node."""

import pytest

from dynamo.net.transport.link import MAX_TIMEOUT_S, Links, Patience
from dynamo.net.transport.sockets import shared
from dynamo.protocol.messages import Envelope, Pong


def after(*took_s: float) -> Patience:
    patience = Patience()
    for each_s in took_s:
        patience.took(each_s)
    return patience


def test_link_timeout_adapts_to_observed_latency() -> None:
    assert after(*[0.01] * 50).expected_s < 0.02
    assert after(*[0.5, 1.5] * 50).expected_s > 1.5
    assert after(*[1.0] * 50, *[0.01] * 50).expected_s < 0.1


def test_link_timeout_grows_after_each_timeout_up_to_a_maximum() -> None:
    patience = after(*[0.01] * 50)
    for _ in range(4):
        patience.took(max(1.0, patience.expected_s))
    assert patience.expected_s > 2.0
    for _ in range(50):
        patience.took(max(1.0, patience.expected_s))
    assert patience.expected_s == MAX_TIMEOUT_S


class DownLink:
    """A fake link that is down until its node is heard from."""

    up = False

    def heard(self) -> None:
        self.up = True


def test_incoming_call_marks_a_member_as_up_immediately(monkeypatch: pytest.MonkeyPatch) -> None:
    told: list[Envelope] = []
    links = Links("n1", dict, told.extend, lambda requests, error: None, shared())
    monkeypatch.setitem(links._links, "n2", DownLink())
    links.heard("n2")
    links.heard("n2")
    links.heard("n3")
    assert told == [Envelope("n2", "n1", Pong(0))]
