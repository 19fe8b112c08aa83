"""Tests for encoding and decoding frames, and for rejecting invalid frames."""

import pytest

from dynamo.errors import CorruptData
from dynamo.net import wire
from dynamo.protocol.messages import (
    Accept,
    CheckTombstones,
    CheckTombstonesReply,
    ClearPlan,
    ClusterReply,
    Commit,
    CommitPlan,
    Completeness,
    DropCorrupt,
    DropCorruptReply,
    DropEphemeral,
    DropEphemeralReply,
    Envelope,
    ErrorReason,
    ErrorReply,
    FetchCopies,
    FetchCopiesReply,
    FetchHints,
    FetchHintsReply,
    Get,
    GetCluster,
    GetReply,
    GetRing,
    GetRingReply,
    GetTreeNodes,
    GetTreeNodesReply,
    GetTreeRoots,
    GetTreeRootsReply,
    GiveUpPartitions,
    GiveUpPartitionsReply,
    Gossip,
    GossipReply,
    Item,
    ListCopies,
    ListCopiesReply,
    ListedCopy,
    ListKeys,
    ListKeysReply,
    ListProposals,
    ListProposalsReply,
    ListSegments,
    ListSegmentsReply,
    Message,
    Outbid,
    OutlineCopies,
    OutlineCopiesReply,
    Ping,
    Pong,
    Prepare,
    Progress,
    Proposal,
    Put,
    PutReply,
    ReadCopies,
    ReadCopiesReply,
    ReapTombstones,
    ReapTombstonesReply,
    RequestLost,
    Round,
    RoundReply,
    Rumour,
    RumourReply,
    StageChange,
    StoreCopiesReply,
    Verdict,
    Vote,
    Winner,
)
from dynamo.values import versions
from dynamo.values.cluster import Change, ChangeKind, Delta, RingVersion, Seen, initial_state
from tests.dynamo.protocol.records import store_copies

SIBLINGS = versions.update(versions.EMPTY, None, "n1-1-1", b"\x00value", 12.5)
CHANGE = Change(ChangeKind.REPLACE, "n1", by="n3", address="127.0.0.1:3")
FOUNDED = initial_state({"n1": "127.0.0.1:1", "n2": "127.0.0.1:2"}, partitions=2, n=2)
SEEN = {"n1": Seen(FOUNDED.ring_state.ring_version, ready=True)}
CLUSTER = FOUNDED._replace(ring_state=FOUNDED.ring_state._replace(staged=(CHANGE,)), seen=SEEN)
PROPOSAL = Proposal(9, SIBLINGS, (Winner(9, 2**62, "version"),))
MESSAGES: list[Message] = [
    Put(1, (Item("key", b"value", {"n1-1-1": 3}),), 12.5, n=3, w=2, timeout_s=1.5, durable=False),
    Put(1, (Item("key", None),), 0.0),
    PutReply(1, ("n1", "n2")),
    Get(2, ("schlüssel",), r=1),
    GetReply(2, (SIBLINGS,), ("n1",)),
    ListKeys(3, "/books/", "", 10),
    ListKeysReply(3, ("a", "b"), "b"),
    Get(2, ("key",), round=Round(9, 8, 2**62, 12.5, "version"), asked=("n1", "n2")),
    RoundReply(2, Verdict.NO, "version", SIBLINGS),
    Prepare(2, "key", 9),
    Accept(2, "key", PROPOSAL),
    Commit(2, "key", SIBLINGS),
    Vote(2, SIBLINGS, PROPOSAL),
    Outbid(2, 10),
    GetRing(4),
    GetRingReply(4, ("n1", "n1"), 1, {"n1": "127.0.0.1:1"}, 3, 2, 2, 10.0),
    ErrorReply(5, ErrorReason.QUORUM, "", 2, ("n1",), ("n2",), 1.0),
    store_copies(2**62, (("key", SIBLINGS),)),
    store_copies(2**62, (("key", SIBLINGS),), durable=False, hint_for="n2"),
    StoreCopiesReply(6),
    CheckTombstones(1, RingVersion(3), 7, (("key", b"digest"),)),
    CheckTombstonesReply(1, ("key",)),
    ReapTombstones(1, RingVersion(3), (("key", b"digest"),)),
    ReapTombstonesReply(1, 1),
    Ping(6),
    Pong(6),
    Progress(6),
    RequestLost(6),
    FetchCopies(7, ("key",)),
    FetchCopiesReply(7, (versions.EMPTY,)),
    ReadCopies(7, 3, "key", 500),
    ReadCopiesReply(7, (("key", b"record"),), is_last=True),
    FetchHints(8, "key"),
    ListProposals(8, "/", (3, "/a")),
    ListProposalsReply(8, (b"value",), (3, "/b")),
    DropCorrupt(8, "key"),
    DropCorruptReply(8),
    DropEphemeral(8, "piece:"),
    DropEphemeralReply(8, 3, ("n1",)),
    FetchHintsReply(8, {"n2": SIBLINGS, "n3": versions.EMPTY}),
    Put(
        9,
        (
            Item("a", b"1"),
            Item("b", None),
        ),
        12.5,
        n=3,
        w=2,
        timeout_s=1.5,
        durable=False,
    ),
    Get(9, ("a", "schlüssel"), r=1),
    GetReply(9, (SIBLINGS, versions.EMPTY), ("n1", "n2")),
    store_copies(10, (("a", SIBLINGS), ("b", versions.EMPTY)), written_at=12.5),
    FetchCopies(10, ("a", "b")),
    FetchCopiesReply(10, (SIBLINGS,)),
    Gossip(11, b"digest"),
    Rumour(11, Delta(*CLUSTER)),
    Rumour(11, Delta(None, {}, CLUSTER.seen)),
    GossipReply(11, CLUSTER),
    RumourReply(11),
    GetCluster(11),
    StageChange(11, CHANGE),
    ClearPlan(11),
    CommitPlan(11, CLUSTER.ring_state.ring_version),
    ClusterReply(11, CLUSTER),
    ListCopies(8, "", "", 5),
    ListCopiesReply(8, (ListedCopy("a", b"dots", 5.0, b"sum"),), "a", epoch=1, filling=(3, 5)),
    OutlineCopies(8, ("a",)),
    OutlineCopiesReply(8, {"a": SIBLINGS}, epoch=1),
    GetTreeRoots(11, (0, 1), 10.0),
    GiveUpPartitions(10, (1, 2)),
    GiveUpPartitionsReply(10),
    GetTreeRootsReply(11, ((0, b"hash"),), filling={1: Completeness.BEHIND}),
    GetTreeNodes(12, 7, 1, (0, 31)),
    GetTreeNodesReply(12, ((0, (b"a", b"b")), (31, (b"c", b"d")))),
    ListSegments(13, 7, (1, 2)),
    ListSegmentsReply(
        13, ((1, {"schlüssel": b"digest"}), (2, {})), completeness=Completeness.LACKING
    ),
]


@pytest.mark.parametrize("message", MESSAGES, ids=lambda message: type(message).__name__)
def test_every_message_survives_encoding_and_decoding(message: Message) -> None:
    frame = wire.Frame("client-1", 3, [Envelope("client-1", "n1", message)])
    assert wire.decode(wire.encode(frame)) == frame


def test_sample_messages_cover_every_message_type() -> None:
    assert {type(message) for message in MESSAGES} == set(Message.__args__)  # type: ignore[attr-defined]


@pytest.mark.parametrize(
    ("data", "complaint"),
    [
        ("text", "takes one frame of bytes, not str"),
        (b"\x00\x90", "version"),
        (b"", "version"),
        (wire.VERSION + b"\xc1", "can't be read"),
        (wire.VERSION + b"\x93\xa1a\x00\x91\x93\xa1a\xa1b\x91\xa4Nope", "can't be read"),
        (wire.VERSION + bytes(wire.REFUSED_BYTES), "over the limit"),
    ],
)
def test_invalid_frame_is_refused_with_the_reason(data: object, complaint: str) -> None:
    with pytest.raises(CorruptData, match=complaint):
        wire.decode(data)


def test_estimated_message_size_includes_its_values() -> None:
    value = bytes(1 << 20)
    big = versions.update(versions.EMPTY, None, "a", value, 0.0)
    for message in (
        Put(1, (Item("k", value),), 0.0),
        store_copies(1, (("k", big),)),
        FetchCopiesReply(1, (big,)),
        GetReply(1, (big,), ()),
    ):
        assert wire.estimated_bytes(Envelope("a", "b", message)) >= len(value)
