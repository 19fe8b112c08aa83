"""The messages between clients and nodes, and between nodes.

Every message travels in an `Envelope` from one address to another. A reply repeats the `id` of its
request. Nodes answer every request; if a node or the network fails, the requester's deadline
passes instead.

The reply to a request NAME is NAMEReply, with these exceptions. Any request may also be answered
by an `ErrorReply`, and get any number of `Progress` before its reply.

    GetCluster, StageChange, ClearPlan, CommitPlan   ClusterReply
    Ping                                             Pong
    Put, Get with a `round`                          RoundReply
    Prepare, Accept, Commit                          Vote, Outbid

Clients send Put, Get, ListKeys and GetRing; a node without the keys forwards them to one that has
them. Commands of operators send GetCluster, StageChange, ClearPlan and CommitPlan, FetchHints
(`dynamo explain`), DropCorrupt and GiveUpPartitions (`dynamo give-up`). Masters send DropEphemeral.
All others travel between nodes only.

These messages carry a *batch*, one or more keys that the same nodes store: Put and StoreCopies keys
with the same owners, Get and FetchCopies keys of one partition.
"""

from collections.abc import Callable, Iterable, Mapping
from enum import IntEnum, StrEnum
from typing import TYPE_CHECKING, NamedTuple, TypeVar, Union

import msgspec

from dynamo.values.cluster import Change, ClusterState, Delta, Layout, RingVersion
from dynamo.values.hashtree import Hashes
from dynamo.values.rebalance import Lists
from dynamo.values.ring import Ring
from dynamo.values.versions import EMPTY, Context, Dot, Siblings


class Request(msgspec.Struct, frozen=True, array_like=True, tag=True, gc=False):
    """A message that is answered by a reply with the same `id`."""

    id: int


class Reply(msgspec.Struct, frozen=True, array_like=True, tag=True, gc=False):
    """The answer to the request `id`."""

    id: int


_AnyMessage = TypeVar("_AnyMessage", bound=Request | Reply)


# From clients. Zero for n, r, w or timeout_s means the cluster's own setting. ---------------------


class Condition(StrEnum):
    """A condition that the coordinator checks before a put. Best effort, without consensus."""

    NONE = ""
    ABSENT = "absent"
    """The key has no live value."""
    UNCHANGED = "unchanged"
    """The put's context covers all current versions of the key."""


class Item(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One write of a `Put`; `dynamo.values.versions.update` says what it replaces."""

    key: str
    value: bytes | None
    """None deletes the key."""
    context: Context | None = None
    """What the client has read of the key; None for a blind write."""
    dot: Dot | None = None
    """The dot that an earlier coordinator has given this write, before it gave the put back."""


class Round(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """Makes a put of one key a compare-and-set, and a get the read that goes with it: see
    `dynamo.protocol.paxos`."""

    ballot: int
    """0 for a read that only looks whether a majority agrees."""
    first_ballot: int
    """That of the call's first try that may have proposed its write."""
    call: int
    """The same in all tries of one call."""
    clock: float
    """Seconds since 1970 by the client's clock."""
    version: str = ""
    """What a put expects: see `dynamo.values.register`."""


class Put(Request, frozen=True):
    """Write the items of one batch. Of several items with one key only the last is written.

    The reply comes when all are written. After an error some may have been written.
    """

    items: tuple[Item, ...]
    written_at: float
    """Seconds since 1970 by the client's clock."""
    n: int = 0
    w: int = 0
    timeout_s: float = 0.0
    durable: bool = True
    expires_at: float = 0.0
    """When the values expire, in seconds since 1970; 0 for never. Then the keys read as absent."""
    ephemeral: bool = False
    """The values leave no tombstone when they expire. The keys must hold ephemeral values only."""
    condition: Condition = Condition.NONE
    """A put with a condition has one item."""
    first_try: bool = False
    """The coordinator is to reject overtaken items: their writer can tell that no other try has
    written them. Whoever sends a put again that a node may have written, or hands it to a node
    again, must clear this: see `repeated`. With a `round`, each ballot has its own first try."""
    round: Round | None = None

    @property
    def keys(self) -> tuple[str, ...]:
        return tuple([item.key for item in self.items])

    @property
    def key(self) -> str:
        """The first key, which determines the owners of all."""
        return self.items[0].key


def is_first_try(message: Request | Reply) -> bool:
    """True for a put that no node has had before."""
    return isinstance(message, Put) and message.first_try


def repeated(message: _AnyMessage) -> _AnyMessage:
    """A message as it must be sent when it may have arrived before."""
    if isinstance(message, Put) and message.first_try:
        return msgspec.structs.replace(message, first_try=False)
    return message


class Overtaker(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The writes on one replica that have overtaken an item of a put."""

    key: str
    written_at: float
    """The time of the newest, by its writer's clock."""
    age_s: float
    """How long before the put arrived the replica first acknowledged a newer write, even one that
    was replaced since. 0.0 if it has not done so yet; infinite if it does not remember."""
    node: str = ""
    """The replica."""


class PutReply(Reply, frozen=True):
    nodes: tuple[str, ...]
    """The nodes that had stored the values when the write quorum was complete."""
    overtakers: tuple[Overtaker, ...] = ()
    """With these the put is not finished: see `dynamo.protocol.overtaken`."""
    rejected: tuple[str, ...] = ()
    """The keys of a first try that the coordinator found overtaken, and did not write."""


class Get(Request, frozen=True):
    """Read the keys of one batch."""

    keys: tuple[str, ...]
    n: int = 0
    r: int = 0
    timeout_s: float = 0.0
    round: Round | None = None
    asked: tuple[str, ...] = ()
    """If the client coordinates: all nodes that it asks. Each replies with its own copy, but only
    the first with the values; and with none unless these nodes are a read quorum."""

    @property
    def key(self) -> str:
        """The first key, which determines the owners of all."""
        return self.keys[0]


class GetReply(Reply, frozen=True):
    siblings: tuple[Siblings, ...]
    """Those of the first keys, in the order of the request, as many as fit one reply."""
    nodes: tuple[str, ...]
    """The nodes whose copies were merged."""


PAGE_LIMIT = 2000
"""The largest `limit` of a listing."""


class Verdict(StrEnum):
    YES = "yes"
    NO = "no"
    """The key has another version than the put expects, and nothing was written."""
    UNKNOWN = "unknown"
    """So many others have written since the first try that nobody knows whether that has won."""
    AGAIN = "again"
    """The round has not ended. Its proposal may be chosen all the same, unless `is_unwritten`."""


class RoundReply(Reply, frozen=True):
    verdict: Verdict
    version: str = ""
    """That which a put has written; otherwise that of `copy`."""
    copy: Siblings = EMPTY
    """For a get; after `NO` with empty values."""
    promised: int = 0
    """With `AGAIN`: the ballot that the next try must exceed."""
    is_unwritten: bool = False
    """With `AGAIN`, as in `ErrorReply`: nothing was proposed under this ballot, or ever will be."""


class ListKeys(Request, frozen=True):
    """List one page of the live keys that begin with `prefix` and sort after `after`. Each member
    sends up to `limit`, so a page may have more."""

    prefix: str
    after: str
    limit: int
    n: int = 0
    r: int = 0
    timeout_s: float = 0.0
    delimiter: str = ""
    """Groups are listed instead of their keys: see `dynamo.values.groups`."""
    summary: str = ""
    """Which kind of summary of the values to send: see `Settings.summarize`."""
    partition: int | None = None
    """Makes it a page of a scan, whose summaries are values: see `dynamo.protocol.requests.scan`.
    Nodes before 0.5.0 ignore this, so a key without a summary may be of any partition."""


class ListKeysReply(Reply, frozen=True):
    keys: tuple[str, ...]
    after: str
    """`after` for the next page; "" at the end. An empty page need not be the last one."""
    summaries: tuple[bytes, ...] = ()
    """If they were asked for, one for each key; b"" where there is none."""
    unsure: tuple[str, ...] = ()
    """The groups among `keys` that may have no live key. A listing of the group tells."""


class GetRing(Request, frozen=True):
    pass


class GetRingReply(Reply, frozen=True):
    owners: tuple[str, ...]
    epoch: int
    addresses: dict[str, str]
    n: int
    r: int
    w: int
    timeout_s: float
    lists: Lists = ()
    node: str = ""
    """The node that answers. A client may know it by another address, that of a tunnel."""
    can_drop: bool = False
    """That node knows `DropEphemeral`; one of 0.2.0 does not."""
    has_application: bool = False
    """Bulk work may have to wait at that node: see `dynamo.protocol.admission`."""

    @property
    def ring(self) -> Ring:
        return Ring(self.owners, self.epoch, self.lists, self.n)


class DropEphemeral(Request, frozen=True):
    """Drop the receiver's ephemeral copies and hints of the keys that begin with `prefix`."""

    prefix: str


class DropEphemeralReply(Reply, frozen=True):
    copies: int
    """How many were dropped, including hints."""
    members: tuple[str, ...]
    """As the node knows them. The caller may not have heard of one that has just joined."""


class ErrorReason(StrEnum):
    """Why a request failed."""

    QUORUM = "quorum"
    """Too few replicas answered before the deadline."""
    REQUEST = "request"
    """The request is invalid or can't succeed in this cluster; `detail` says why."""
    OVERLOADED = "overloaded"
    """A bounded queue is full; `detail` says which."""
    OVERDUE = "overdue"
    """The node's disk is slow or hangs; see `dynamo.protocol.cluster.disk_watch`."""
    KEY = "key"
    """A key can't take the write; `detail` says why."""
    CONFLICT = "conflict"
    """The condition of a put does not hold. `context` is that of the key, `values` the number of
    its live values."""
    CORRUPT = "corrupt"
    """The copy of a key is corrupt. It counts neither as a value nor as the absence of one."""
    READ_ONLY = "read-only"
    """The node's disk is read-only; `detail` names the node and says why."""
    BOOTSTRAPPING = "filling"
    """The node's partition is not complete, and `detail` says why; see
    `dynamo.protocol.replica.bootstrap`."""


class ErrorReply(Reply, frozen=True):
    reason: ErrorReason
    detail: str = ""
    needed: int = 0
    answered: tuple[str, ...] = ()
    silent: tuple[str, ...] = ()
    after_s: float = 0.0
    context: Context | None = None
    values: int = 0
    size_bytes: int = 0
    limit_bytes: int = 0
    """With `KEY`, if the siblings would be too large: their size would be `size_bytes`, and
    this is the limit; otherwise 0."""
    refusal: str = ""
    """Why the caller is refused: "NotPermitted" or "OverQuota". Earlier releases ignore it."""
    is_unwritten: bool = False
    """The request is the first try of a put, which this node has not written and never will."""
    dots: dict[str, Dot] = {}
    """With `OVERDUE`: for `Item.dot`, by key."""
    is_disk_full: bool = False
    """A round, or a vote in one, has failed because disks are full or read-only. The reason is not
    `READ_ONLY`, for which clients of 0.2.0 would raise another error than their programs expect."""

    @property
    def concerns_one_key(self) -> bool:
        """True if one key caused the error. The others of its batch may succeed alone."""
        return self.reason in _KEY_ERRORS


_KEY_ERRORS = frozenset({ErrorReason.KEY, ErrorReason.CORRUPT})


def with_dots(request: _AnyMessage, given_back: ErrorReply) -> _AnyMessage:
    """A request as it must be sent to the next node after `given_back`."""
    if not isinstance(request, Put) or not given_back.dots:
        return request
    items = [
        msgspec.structs.replace(item, dot=given_back.dots.get(item.key, item.dot))
        for item in request.items
    ]
    return msgspec.structs.replace(request, items=tuple(items))


# Changes of the cluster, from operators and between nodes ----------------------------------------


class Gossip(Request, frozen=True):
    """Compare the cluster state with the receiver's. `digest` is that of the sender's."""

    digest: bytes


class GossipReply(Reply, frozen=True):
    cluster: ClusterState | None
    """The replying node's state, if it differs."""


class Rumour(Request, frozen=True):
    """Changes of the cluster state that the sender has learned. It doesn't wait for the reply."""

    news: Delta


class RumourReply(Reply, frozen=True):
    pass


class GetCluster(Request, frozen=True):
    """Read the cluster state: members, partitions, and a change that is planned or in progress."""


class StageChange(Request, frozen=True):
    """Add a change to the plan. It takes effect when the plan is committed."""

    change: Change


class ClearPlan(Request, frozen=True):
    """Discard the plan."""


class CommitPlan(Request, frozen=True):
    """Carry out the plan, if the ring state still has the version `rank`."""

    rank: RingVersion
    layout: Layout | None = None
    """None leaves the number of replicas and the sites as they are."""


class ClusterReply(Reply, frozen=True):
    cluster: ClusterState


# Between nodes -----------------------------------------------------------------------------------


class StoreCopies(Request, frozen=True):
    """Merge these copies into the receiver's, or store them as hints for the owner `hint_for`,
    which is down."""

    copies: tuple[tuple[str, bytes], ...]
    """Each key with the record of its copy (`dynamo.disk.record`), which has no actor. A receiver
    without a copy stores the record unchanged."""
    durable: bool = True
    hint_for: str = ""
    written_at: float = 0.0
    """The time of the put that the copies belong to, or 0.0. The reply reports newer writes."""
    blind: bool = False
    """True if that put has an item without a context."""


class StoreCopiesReply(Reply, frozen=True):
    hint_for: str = ""
    """As in the request."""
    overtakers: tuple[Overtaker, ...] = ()
    """As in `PutReply`."""


class FetchCopies(Request, frozen=True):
    """Read the receiver's copies."""

    keys: tuple[str, ...]
    even_if_incomplete: bool = False
    """Answer even while the partition bootstraps. The requester does not count a missing copy as
    the absence of a value."""


class FetchCopiesReply(Reply, frozen=True):
    siblings: tuple[Siblings, ...]
    """Those of the first keys, in the order of the request: as many as fit one reply, and none from
    a corrupt copy on."""


class FetchHints(Request, frozen=True):
    """Read the hints that the receiver holds for `key`."""

    key: str


class FetchHintsReply(Reply, frozen=True):
    hints: dict[str, Siblings]
    """Owner -> siblings of the hint for it."""


class DropCorrupt(Request, frozen=True):
    """Drop the receiver's copy of `key`, which is corrupt and has no intact replica."""

    key: str


class DropCorruptReply(Reply, frozen=True):
    pass


class GiveUpPartitions(Request, frozen=True):
    """Serve those of these partitions that are unknown, without what absent disks have of them."""

    partitions: tuple[int, ...]


class GiveUpPartitionsReply(Reply, frozen=True):
    pass


class CheckTombstones(Request, frozen=True):
    """Ask which of these deleted keys of a partition can be reaped, as far as the receiver
    knows."""

    rank: RingVersion
    """The sender's version of the ring state."""
    partition: int
    items: tuple[tuple[str, bytes], ...]
    """Each key with the digest of the copy that its owners should have."""
    expire_at: dict[str, float] = {}
    """For each key that has values: when the last one expires, in seconds since 1970."""


class CheckTombstonesReply(Reply, frozen=True):
    keys: tuple[str, ...]


class ReapTombstones(Request, frozen=True):
    """Drop the receiver's copies of these keys if they still have these digests."""

    rank: RingVersion
    items: tuple[tuple[str, bytes], ...]


class ReapTombstonesReply(Reply, frozen=True):
    dropped: int


class Ping(Request, frozen=True):
    """Check whether the receiver is up."""


class Pong(Reply, frozen=True):
    pass


class RequestLost(Reply, frozen=True):
    """From a node's own driver: the envelope's sender will not answer the request `id`."""

    silent: bool = True
    """True if the peer does not respond; False if it has restarted and lost the request."""


class Progress(Reply, frozen=True):
    """The request `id` is not answered yet because a link is slow, and bytes are moving on that.
    From the requester's own driver, or from a coordinator that waits for such a link. A node also
    sends it after each slice of a drop, and while bulk work waits."""


class ListCopies(Request, frozen=True):
    """List the receiver's copies that have a value: at most `limit`, in order, and of each group
    only the first. The fields are those of `ListKeys`."""

    prefix: str
    after: str
    limit: int
    delimiter: str = ""
    summary: str = ""
    partition: int | None = None


class ListedCopy(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A key in a member's page. Copies with equal `dots` have the same versions."""

    key: str
    dots: bytes
    expires_at: float = 0.0
    """When its last value expires; 0 for never."""
    summary: bytes = b""


class ListCopiesReply(Reply, frozen=True):
    copies: tuple[ListedCopy, ...]
    end: str
    """The page says nothing about keys after this one; "" if it is complete."""
    epoch: int
    """The epoch of the ring that determined the node's partitions."""
    filling: tuple[int, ...] = ()
    """Partitions that the listing may lack keys of, because they bootstrap or have a corrupt
    copy."""
    obstacle: str = ""
    """Why it may lack them, for an error message."""


class OutlineCopies(Request, frozen=True):
    """Send the versions of keys about which the pages of a listing disagree."""

    keys: tuple[str, ...]


class OutlineCopiesReply(Reply, frozen=True):
    """The last three fields are those of `ListCopiesReply`."""

    outlines: dict[str, Siblings]
    """Their values are empty; tombstones stay None."""
    epoch: int
    filling: tuple[int, ...] = ()
    obstacle: str = ""


# Compare-and-set between nodes: see `dynamo.protocol.paxos` --------------------------------------


class Winner(NamedTuple):
    """A call whose write is in a proposal, or was replaced by one that is."""

    ballot: int
    call: int
    version: str


class Proposal(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The next copy of a key. Nodes also store it in this form."""

    ballot: int = 0
    copy: Siblings = EMPTY
    winners: tuple[Winner, ...] = ()
    """The latest ones, in order."""


class Prepare(Request, frozen=True):
    """Promise to accept no proposal below `ballot`. With 0 nothing is promised."""

    key: str
    ballot: int


class Accept(Request, frozen=True):
    """Record a proposal, unless a higher ballot was promised."""

    key: str
    proposal: Proposal


class Commit(Request, frozen=True):
    """Merge a copy that has been chosen."""

    key: str
    copy: Siblings


class Vote(Reply, frozen=True):
    """After `Prepare` it has the acceptor's copy, and the proposal that it has accepted last."""

    copy: Siblings = EMPTY
    accepted: Proposal = Proposal()
    read_only: str = ""
    """After a look: why the acceptor's disk would refuse a round, if it would."""


class Outbid(Reply, frozen=True):
    promised: int


Trip = Prepare | Accept | Commit


class ListProposals(Request, frozen=True):
    """One page of the values in the receiver's open proposals for keys with `prefix`."""

    prefix: str
    after: tuple[int, str] = (0, "")
    """A partition, and a key in it."""


class ListProposalsReply(Reply, frozen=True):
    values: tuple[bytes, ...]
    after: tuple[int, str] | None = None
    """For the next page; None at the end."""


# Anti-entropy between nodes: see `dynamo.values.hashtree` -----------------------------------------


class Completeness(IntEnum):
    """How much a node has of the writes that it should have in a partition."""

    LACKING = 0
    """It may lack any: the partition is new to it, or its disk is new, damaged or an old copy."""
    BEHIND = 1
    """It lacks only the latest, which other owners have: its disk was absent and has returned."""
    COMPLETE = 2


class GetTreeRoots(Request, frozen=True):
    """Read the roots of these partitions' hash trees. Those of releases up to 0.4.0 lag behind
    their writes, by at most `max_age_s`."""

    partitions: tuple[int, ...]
    max_age_s: float


class GetTreeRootsReply(Reply, frozen=True):
    roots: tuple[tuple[int, bytes], ...]
    """Partition and root. Trees that are not hashed yet are left out."""
    filling: dict[int, Completeness]
    """The requested partitions that this node is bootstrapping."""


class GetTreeNodes(Request, frozen=True):
    """Read the hashes of the children of these inner nodes of one level of a hash tree."""

    partition: int
    level: int
    indexes: tuple[int, ...]


class GetTreeNodesReply(Reply, frozen=True):
    nodes: tuple[tuple[int, Hashes], ...]
    """Index and children; empty if the tree is not hashed yet."""


class ListSegments(Request, frozen=True):
    """List the keys of these segments, with the digests of the receiver's copies."""

    partition: int
    segments: tuple[int, ...]


class ListSegmentsReply(Reply, frozen=True):
    segments: tuple[tuple[int, dict[str, bytes]], ...]
    """The first of the requested segments: at least one, and as many as fit a message."""
    completeness: Completeness
    fetches_slowly: bool = False
    """The node's own exchanges fill a slow link, so it wants no copies pushed to it."""


KeyRequest = Put | Get
"""Requests to the owners of a batch."""
ClientRequest = KeyRequest | ListKeys | GetRing

if TYPE_CHECKING:
    Message = Request | Reply
else:  # msgspec decodes a union of concrete classes
    Message = Union[*Request.__subclasses__(), *Reply.__subclasses__()]


class Envelope(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A message from one address to another."""

    sender: str
    receiver: str
    message: Message
    may_return: bool = False
    """The sender has another node for this request, so an overdue receiver is to give it back."""
    is_application: bool = False
    """Bulk work yields to this request: see `dynamo.protocol.admission`."""
    may_wait_s: float = 0.0
    """Marks a request as bulk work, which may wait so long before it is coordinated. If this is
    less than the request's `timeout_s`, the wait counts towards the timeout."""
    latency_s: float = 0.0
    """From a node: the 99th percentile of an application that it knows of; 0.0 for none."""

    def reply(self, message: Message) -> "Envelope":
        """An envelope with `message` to the sender of this one."""
        return Envelope(self.receiver, self.sender, message)

    def repeated(self) -> "Envelope":
        """This envelope as it must be delivered when it may have arrived before."""
        return msgspec.structs.replace(self, message=repeated(self.message))

    def decline(self, reason: ErrorReason, detail: str) -> "Envelope":
        """The error reply to a request for which this node has done nothing, and will do
        nothing."""
        is_unwritten = is_first_try(self.message)
        return self.reply(ErrorReply(self.message.id, reason, detail, is_unwritten=is_unwritten))

    def refuse(self, reason: ErrorReason, detail: str = "") -> list["Envelope"]:
        """The error reply to the request in this envelope, as the only one to send."""
        return [self.reply(ErrorReply(self.message.id, reason, detail))]


Handlers = Mapping[type, Callable[[Envelope, float], Iterable[Envelope]]]
"""Message class -> handles a message that arrives at this time; returns the envelopes to send."""
