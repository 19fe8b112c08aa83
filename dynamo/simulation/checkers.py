"""Rules that must hold for every history, whatever the faults.

`writes` computes which writes the result of a get accounts for. The rules for expiry and for
conditional puts are in `ttl_checks` and `conditional_put_checks`.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from itertools import permutations

from dynamo.protocol.messages import Condition
from dynamo.protocol.settings import quorum
from dynamo.simulation.history import History, Operation
from dynamo.simulation.writes import Violation, Writes
from dynamo.values.cluster import ClusterState, Phase
from dynamo.values.versions import EPHEMERAL, Siblings, Version


def check(
    history: History,
    owners: Mapping[str, Sequence[str]],
    copies: Mapping[str, Mapping[str, Siblings]],
    w: int,
    reap_after_s: float = math.inf,
) -> list[Violation]:
    """Check a run. `owners` has the owners of each key; `copies` has the copy on each owner's disk
    at the end, by key; `reap_after_s` is the minimum age of tombstones that are reaped. A `w` of 0
    stands for a majority."""
    violations: list[Violation] = []
    keys = list(owners)
    for key in keys:
        writes = Writes(key, history, reap_after_s)
        gets = [op for op in history.of_kind("get") if op.key == key and op.succeeded]
        violations += invented_values(key, writes, gets, copies[key])
        violations += lost_writes(key, writes, gets, owners[key], w)
        violations += resurrected(key, writes, gets, owners[key], w)
        violations += read_again(key, writes, gets, owners[key], w)
        violations += written_twice(key, writes, gets)
        violations += false_siblings(key, writes, gets)
        violations += differing_copies(key, copies[key])
    violations += wrong_lists(history, owners, w)
    violations += quiet_failures(history)
    return violations


def invented_values(
    key: str, writes: Writes, gets: Iterable[Operation], copies: Mapping[str, Siblings]
) -> Iterator[Violation]:
    """Every version is the write of a client, and no two writes have the same dot."""
    sources = [(str(get), get.siblings) for get in gets] + [
        (f"the disk of {node}", siblings) for node, siblings in copies.items()
    ]
    dots: dict[tuple[str, int], Version] = {}
    for source, siblings in sources:
        for version in siblings.versions if siblings else ():
            number = writes.number.get(version.written_at)
            if number is None or not _matches(version, writes.all[number]):
                text = f"{source} has {version}, which no client wrote"
                yield Violation("invented value", key, text)
            if not _are_one(dots.setdefault(version.dot, version), version):
                other = dots[version.dot]
                text = f"{source} has {version} with the dot of {other}"
                yield Violation("dot used twice", key, text)


def _matches(version: Version, op: Operation) -> bool:
    """True if `version` can be the write `op`. The value of an expired version is None."""
    if version.value is None and version.expires_at:
        return version.expires_at >= op.expires_at
    return (version.value, version.expires_at) == (op.value, op.expires_at)


def _are_one(one: Version, other: Version) -> bool:
    if one.expires_at and None in (one.value, other.value):
        other = other._replace(value=one.value)
    if _differ_in_expiry_only(one, other):
        return True
    return one == other


def _differ_in_expiry_only(one: Version, other: Version) -> bool:
    """True for the tombstones of an ephemeral delete that two nodes have coordinated: each lasts as
    long as the data that it has replaced there."""
    is_tombstone = one.value is None and one.dot.actor.endswith(EPHEMERAL)
    return is_tombstone and one == other._replace(expires_at=one.expires_at)


def lost_writes(
    key: str, writes: Writes, gets: Iterable[Operation], owners: Sequence[str], w: int
) -> Iterator[Violation]:
    """A get that began after a write was acknowledged accounts for that write.

    If fallbacks were part of the write's quorum, this holds only when they have delivered their
    hints: for the gets at the end, when faults have ended.
    """
    acknowledged = [
        (number, op, in_owners(op, owners, w))
        for number, op in enumerate(writes.all)
        if op.succeeded
    ]
    for get in gets:
        missing = ~writes.accounted(get)
        for number, op, is_in_owners in acknowledged:
            must_be_seen = is_in_owners or get.client == "reader"
            if missing >> number & 1 and must_be_seen and ended_before(op, get):
                text = f"{op} was acknowledged, but {get} does not include it: {shown(get)}"
                yield Violation("lost write", key, text)


def resurrected(
    key: str, writes: Writes, gets: Iterable[Operation], owners: Sequence[str], w: int
) -> Iterator[Violation]:
    """A get that began after a delete was acknowledged shows nothing that was deleted. The same
    holds for what a value with a time to live has replaced, however long ago it expired, and for
    what a blind put has replaced, however slow its writer's clock is."""
    deletes = [
        (number, op, in_owners(op, owners, w))
        for number, op in enumerate(writes.all)
        if (op.kind == "delete" or op.expires_at or op.is_blind)
        and op.condition is not Condition.ABSENT
        and op.succeeded
    ]
    for get in gets:
        lost = writes.may_be_lost(get.ended_at or 0.0)
        for number, op, is_in_owners in deletes:
            must_be_seen = is_in_owners or get.client == "reader"
            if not must_be_seen or not ended_before(op, get) or lost >> number & 1:
                continue
            for version in get.siblings.versions if get.siblings else ():
                # A tombstone may come back from an owner that missed the request to reap it.
                if version.value is not None and _deleted(version, number, get, writes, owners):
                    text = f"{get} shows {version}, which {op} had deleted or replaced"
                    yield Violation("resurrected", key, text)


def _deleted(
    version: Version, number: int, get: Operation, writes: Writes, owners: Sequence[str]
) -> bool:
    """True if the delete certainly replaced this version.

    A delete with a context replaced what the context covers. A blind one replaced everything that
    was written before it, on every replica. A replica need not remember the delete of ephemeral
    data longer than that data would have lived.
    """
    number_of_put = writes.number.get(version.written_at)
    delete = writes.all[number]
    if number_of_put is None:
        return False
    put = writes.all[number_of_put]
    ended_at = get.ended_at or math.inf
    if put.ephemeral and writes.may_have_expired(put, delete.began_at, ended_at):
        return False
    if delete.context is not None:
        has_seen = writes.ancestors[number] >> number_of_put & 1 == 1
        return has_seen and writes.knows_all_of(number, number_of_put)
    if not ended_before(put, delete):
        return False
    if put.written_at < delete.written_at:
        return True
    # If one node stored both, a client with a slow clock has learned of the put.
    return all(in_owners(op, owners, w=0) for op in (put, delete))


def read_again(
    key: str, writes: Writes, gets: Sequence[Operation], owners: Sequence[str], w: int
) -> Iterator[Violation]:
    """Read, replaced, never read again: also if the value's client still waits, or has failed."""
    reads: dict[int, list[tuple[Operation, Version]]] = {}
    for get, version, number in _versions_read(writes, gets):
        if version.value is not None and not writes.all[number].ephemeral:
            reads.setdefault(number, []).append((get, version))
    lasting = [
        (number, op)
        for number, op in enumerate(writes.all)
        if op.succeeded and op.durable and not op.ephemeral and in_owners(op, owners, w)
    ]
    for number, found in reads.items():
        (first, version), (last, _) = found[0], found[-1]
        for later, op in lasting:
            if not (ended_before(first, op) and ended_before(op, last)):
                continue
            has_seen = writes.ancestors[later] >> number & 1 and writes.knows_all_of(later, number)
            if has_seen or (op.is_blind and op.written_at > version.written_at):
                text = f"{first} read {writes.all[number]}, {op} replaced it, and {last} read it"
                yield Violation("read again", key, text)
                break


def written_twice(key: str, writes: Writes, gets: Iterable[Operation]) -> Iterator[Violation]:
    """A put or delete gets a later time only if no get can see it with the earlier one."""
    for get, version, number in _versions_read(writes, gets):
        if version.written_at != writes.all[number].written_at:
            text = f"{get} shows {version}, but {writes.all[number]} got a later time"
            yield Violation("written twice", key, text)


def _versions_read(
    writes: Writes, gets: Iterable[Operation]
) -> Iterator[tuple[Operation, Version, int]]:
    """Each get with each version that it shows, and the number of that write."""
    for get in gets:
        for version in get.siblings.versions if get.siblings else ():
            if version.written_at in writes.number:  # otherwise see `invented_values`
                yield get, version, writes.number[version.written_at]


def in_owners(op: Operation, owners: Sequence[str], w: int) -> bool:
    """True if owners alone were the quorum of an acknowledged write, in every member's view."""
    lists = op.lists or (owners,)
    return all(
        sum(node in owners for node in op.nodes) >= quorum(w, len(owners)) for owners in lists
    )


def ended_before(op: Operation, other: Operation) -> bool:
    return op.ended_at is not None and op.ended_at < other.began_at


def thin_writes(
    history: History,
    at_rest: Mapping[str, Mapping[str, Siblings]],
    w: int,
    reap_after_s: float = math.inf,
) -> Iterator[Violation]:
    """When the cluster is at rest, before the first read, w owners have every acknowledged write.

    `at_rest` has the copy on each owner's disk at that time, by key.
    """
    for key, copies in at_rest.items():
        writes = Writes(key, history, reap_after_s)
        reads = [Operation("get", siblings=copy, ended_at=math.inf) for copy in copies.values()]
        accounted = list(map(writes.accounted, reads))
        for number, op in enumerate(writes.all):
            owners = sum(mask >> number & 1 for mask in accounted)
            if op.succeeded and op.durable and owners < quorum(w, len(copies)):
                text = (
                    f"{op} was acknowledged by {', '.join(op.nodes)}, but {owners} owners have it"
                )
                yield Violation("thin write", key, text)


def forgotten_hints(hints: Mapping[str, Sequence[bytes]]) -> list[Violation]:
    """At the end all hints have been delivered. `hints` are those still on each node's disk."""
    return [
        Violation("forgotten hint", "", f"{node} still has {hint!r}")
        for node, remaining in hints.items()
        for hint in remaining
    ]


def misplaced_copies(
    stored: Mapping[str, Sequence[str]], owners: Mapping[str, Sequence[str]]
) -> Iterator[Violation]:
    """At the end only its owners have a copy of a key. `stored` has the keys on each disk."""
    for node, keys in stored.items():
        for key in keys:
            if node not in owners[key]:
                text = f"{node} has a copy that belongs to {', '.join(owners[key])}"
                yield Violation("misplaced copy", key, text)


def unfinished_changes(cluster: ClusterState) -> Iterator[Violation]:
    """At the end every membership change is complete, and all members know it."""
    state = cluster.ring_state
    seen = {name: seen.ring_version for name, seen in cluster.seen.items()}
    unaware = [name for name in state.members if seen.get(name) != state.ring_version]
    if state.phase is not Phase.STABLE or state.leaving or state.dead or unaware:
        text = f"{state.phase} at {state.ring_version}, leaving {state.leaving}, dead {state.dead}"
        yield Violation("unfinished change", "", f"{text}, not seen by {unaware}")


def false_siblings(key: str, writes: Writes, gets: Iterable[Operation]) -> Iterator[Violation]:
    """Siblings were written by clients that did not know each other's write.

    A write also appears only once, however often a client, a forwarding node or the network has
    delivered it, and to whichever nodes. `_are_one_delete` is an exception.
    """
    for get in gets:
        assert get.siblings is not None
        current = [
            (v, writes.number[v.written_at])
            for v in get.siblings.versions
            if v.written_at in writes.number and not _is_extra_tombstone(v, writes)
        ]
        for (version, number), (other, later) in permutations(current, 2):
            if number == later and not _are_one_delete(version, other):
                text = f"{get} shows {writes.all[number]} twice: {version} and {other}"
                yield Violation("false sibling", key, text)
            if writes.ancestors[later] >> number & 1 and writes.knows_all_of(later, number):
                text = f"{get} shows {version} and {other}, whose writer had seen it"
                yield Violation("false sibling", key, text)


def _are_one_delete(one: Version, other: Version) -> bool:
    """True for the tombstones of a delete of which one is ephemeral and the other is not: when the
    client repeated it, at another node, that node had dropped the expired value already."""
    is_ephemeral, other_is = (v.dot.actor.endswith(EPHEMERAL) for v in (one, other))
    are_of_both_kinds = one.value is None and other.value is None and is_ephemeral != other_is
    return are_of_both_kinds or _differ_in_expiry_only(one, other)


def _is_extra_tombstone(version: Version, writes: Writes) -> bool:
    """True for the tombstone that is written with an ephemeral value if the data that it replaces
    would have lived longer."""
    put = writes.all[writes.number[version.written_at]]
    return put.kind == "put" and version.value is None and version.expires_at > put.expires_at


def differing_copies(
    key: str, copies: Mapping[str, Siblings], rule: str = "differing copies"
) -> Iterator[Violation]:
    """At the end all replicas have the same copy."""
    first = next(iter(copies.values()))
    if any(copy != first for copy in copies.values()):
        text = "; ".join(f"{node} has {copy}" for node, copy in copies.items())
        yield Violation(rule, key, text)


def not_converged(at_rest: Mapping[str, Mapping[str, Siblings]]) -> Iterator[Violation]:
    """Some time after the last fault all replicas have the same copy, without any read.

    `at_rest` has the copy on each owner's disk at that time, by key.
    """
    for key, copies in at_rest.items():
        yield from differing_copies(key, copies, "not converged")


def wrong_lists(
    history: History, owners: Mapping[str, Sequence[str]], w: int
) -> Iterator[Violation]:
    """Lists are in order and include every key that certainly exists. At the end they are exact."""
    keys = list(owners)
    final = {op.key: op.siblings for op in history.of_kind("get") if op.client == "reader"}
    live = [key for key in sorted(keys) if (copy := final.get(key)) is not None and copy.values]
    certain = _never_deleted(history, owners, w)
    for op in history.of_kind("list"):
        if not op.succeeded:
            continue
        if op.listed != sorted(set(op.listed)):
            yield Violation("wrong list", op.key, f"{op} is out of order: {op.listed}")
        required = [key for key, since in certain.items() if since < op.began_at]
        if not set(required) <= set(op.listed) <= set(keys):
            text = f"{op} returned {op.listed}, but these keys exist: {required}"
            yield Violation("wrong list", op.key, text)
        if op.client == "reader" and op.listed != live:
            yield Violation("wrong list", op.key, f"{op} returned {op.listed}, but gets {live}")


def _never_deleted(
    history: History, owners: Mapping[str, Sequence[str]], w: int
) -> dict[str, float]:
    """Key -> first acknowledgement, for the keys that were only written durably, and never deleted
    or given a time to live."""
    excluded = {
        op.key
        for op in history.of_kind("put", "delete")
        if op.kind == "delete" or op.ttl_s or not op.durable
    }
    since: dict[str, float] = {}
    for op in history.of_kind("put"):
        acknowledged = op.succeeded and in_owners(op, owners[op.key], w)
        if acknowledged and op.ended_at is not None and op.key not in excluded:
            since[op.key] = min(op.ended_at, since.get(op.key, op.ended_at))
    return since


def quiet_failures(history: History) -> Iterator[Violation]:
    """When faults have ended, every operation succeeds."""
    for op in history.operations:
        if op.client == "reader" and not op.succeeded:
            yield Violation("no answer", op.key, f"{op} failed although all nodes run")


def shown(get: Operation) -> str:
    """The result of a get, for messages."""
    versions = get.siblings.versions if get.siblings else ()
    return ", ".join((v.value or b"a tombstone").decode() for v in versions) or "nothing"
