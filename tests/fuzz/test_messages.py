"""Fuzz tests of network messages: each message must be handled or cleanly rejected.

`make fuzz` tries many more messages than `make test`.
"""

from dataclasses import replace

import pytest
from hypothesis import given
from hypothesis import strategies as st

from dynamo import users
from dynamo.errors import CorruptData, DynamoError, NotPermitted, RequestError
from dynamo.keyfiles import Role
from dynamo.net import wire
from dynamo.net.server.permissions import CLIENTS, filter_frame, refusal_for
from dynamo.net.transport.access import Caller
from dynamo.protocol.messages import (
    Condition,
    Envelope,
    ErrorReply,
    FetchCopies,
    FetchHints,
    Get,
    GetCluster,
    GetRing,
    Item,
    ListKeys,
    ListProposals,
    Put,
    Reply,
)
from mapreduce.cluster.master.calls import plain_spec
from mapreduce.cluster.messages import VERSION, decode_report
from tests.dynamo.protocol.bench import SETTINGS, Bench, ring_of

pytestmark = pytest.mark.slow

ANN = Caller("ann", Role.USER)
NUMBERS = st.one_of(st.integers(-(1 << 63), (1 << 63) - 1), st.sampled_from([0, 1, 2, 3, -1]))
TIMES = st.one_of(st.floats(), st.sampled_from([0.0, 1.0, -1.0]))
KEYS = st.one_of(st.sampled_from(["", "a", "b", "file:{a/b}", "/x"]), st.text(max_size=8))
CONTEXTS = st.none() | st.dictionaries(
    st.one_of(st.text(max_size=6), st.sampled_from(["*", "n1-1-1", "n1", "~", "+"])),
    NUMBERS,
    max_size=3,
)
ITEMS = st.builds(Item, KEYS, st.none() | st.binary(max_size=8), CONTEXTS)
REQUESTS = st.one_of(
    st.builds(
        Put,
        NUMBERS,
        st.lists(ITEMS, max_size=3).map(tuple),
        TIMES,
        n=NUMBERS,
        w=NUMBERS,
        timeout_s=TIMES,
        durable=st.booleans(),
        expires_at=TIMES,
        ephemeral=st.booleans(),
        condition=st.sampled_from(Condition),
    ),
    st.builds(
        Get, NUMBERS, st.lists(KEYS, max_size=3).map(tuple), n=NUMBERS, r=NUMBERS, timeout_s=TIMES
    ),
    st.builds(ListKeys, NUMBERS, KEYS, KEYS, NUMBERS, n=NUMBERS, r=NUMBERS, timeout_s=TIMES),
    st.builds(GetRing, NUMBERS),
    st.builds(GetCluster, NUMBERS),
    st.builds(FetchCopies, NUMBERS, st.lists(KEYS, max_size=3).map(tuple)),
    st.builds(FetchHints, NUMBERS, KEYS),
    st.builds(ListProposals, NUMBERS, KEYS, st.tuples(NUMBERS, KEYS)),
)
FRAMES = st.builds(
    lambda name, requests: wire.Frame(name, 0, [Envelope(name, "n1", one) for one in requests]),
    st.sampled_from(["client-1", "asking-1", "n2"]),
    st.lists(REQUESTS, max_size=4),
)


@given(FRAMES)
def test_a_node_survives_every_request_that_a_user_may_send(frame: wire.Frame) -> None:
    # Encode and decode the frame, as if it had arrived over the network.
    received = wire.decode(wire.encode(frame))
    if received.address == "n2":
        with pytest.raises(NotPermitted):
            filter_frame(received, refusal_for(ANN))
        return
    permitted, _ = filter_frame(received, refusal_for(ANN))
    bench = Bench(ring=ring_of(1), settings=replace(SETTINGS, n=1, r=1, w=1))
    answers = []
    for _ in range(4):
        answers += bench.step(*permitted.envelopes).envelopes
        permitted = wire.Frame(permitted.address, permitted.unanswered, [], permitted.connection)
        bench.now += SETTINGS.timeout_s
    assert all(isinstance(one.message, Reply) for one in answers)


@given(st.binary(max_size=200), FRAMES, st.integers(0, 200))
def test_random_bytes_are_decoded_as_a_frame_or_rejected(
    noise: bytes, frame: wire.Frame, place: int
) -> None:
    valid = bytes(wire.encode(frame))
    for data in noise, wire.VERSION + noise, valid[:place], valid[:place] + noise + valid[place:]:
        try:
            decoded = wire.decode(data)
        except CorruptData:
            continue
        refusal = refusal_for(Caller("eve", Role.READER))
        if not decoded.address.startswith(CLIENTS):
            with pytest.raises(NotPermitted):
                filter_frame(decoded, refusal)
            continue
        permitted, refused = filter_frame(decoded, refusal)
        assert len(permitted.envelopes) + len(refused) == len(decoded.envelopes)
        assert all(isinstance(one.message, ErrorReply) for one in refused)


PLAIN = st.recursive(
    st.none() | st.booleans() | NUMBERS | TIMES | st.text(max_size=5) | st.binary(max_size=5),
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(st.text(max_size=5), inner),
    max_leaves=8,
)
FIELDS = [
    "name",
    "inputs",
    "output",
    "steps",
    "reducers",
    "params",
    "files",
    "owner",
    "input_format",
]


@given(st.dictionaries(st.sampled_from(FIELDS) | st.text(max_size=5), PLAIN))
def test_random_job_spec_is_parsed_or_raises_request_error(fields: dict[str, object]) -> None:
    try:
        plain_spec.read(fields, "")
    except RequestError as error:
        assert str(error)


@given(st.binary(max_size=100))
def test_random_worker_report_is_decoded_or_raises_request_error(data: bytes) -> None:
    try:
        decode_report(VERSION + data)
    except RequestError as error:
        assert "not a worker's report" in str(error)


@given(st.lists(st.binary(max_size=100), max_size=2))
def test_random_user_list_is_decoded_or_raises_corrupt_data(values: list[bytes]) -> None:
    try:
        users.decode(values)
    except DynamoError as error:
        assert isinstance(error, CorruptData)
