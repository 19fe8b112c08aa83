"""The invariants that every simulated run must satisfy, whatever faults were injected.

The module `writes` computes which writes the result of a get accounts for. The invariants of
expiry and of conditional puts are in `ttl_checks` and `conditional_put_checks`.
"""

import math
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from itertools import permutations

from dynamo.protocol.messages import Condition
from dynamo.protocol.settings import quorum
from dynamo.simulation.history import History, Operation
from dynamo.simulation.writes import Violation, Writes
from dynamo.values.cluster import ClusterState, Phase
from dynamo.values.versions import EPHEMERAL, Dot, Siblings, Version


def check(
    history: History,
    owners: Mapping[str, Sequence[str]],
    copies: Mapping[str, Mapping[str, Siblings]],
    w: int,
    reap_after_s: float = math.inf,
) -> list[Violation]:
    """Check the operations and final copies of a run, and return the violations.

    Args:
        history: The operations of all clients.
        owners: The owners of each key.
        copies: For each key, the copy on each owner's disk at the end of the run.
        w: The write quorum, or 0 for a majority.
        reap_after_s: The minimum age at which tombstones are reaped.
    """
    violations: list[Violation] = []
    keys = list(owners)
    for key in keys:
        writes = Writes(key, history, reap_after_s)
        gets = [op for op in history.of_kind("get") if op.key == key and op.succeeded]
        violations += invented_values(key, writes, gets, copies[key])
        current_gets = [get for get in gets if not history.may_be_stale(get)]
        violations += lost_writes(key, writes, current_gets, owners[key], w)
        violations += hidden_writes(key, writes, current_gets, history)
        violations += resurrected(key, writes, current_gets, owners[key], w)
        violations += read_again(key, writes, current_gets, owners[key], w)
        violations += written_twice(key, writes, gets)
        violations += reordered_puts(key, writes)
        violations += false_siblings(key, writes, gets)
        violations += differing_copies(key, copies[key])
    violations += wrong_lists(history, owners, w)
    violations += wrong_scans(history, owners, w)
    violations += quiet_failures(history)
    return violations


def invented_values(
    key: str, writes: Writes, gets: Iterable[Operation], copies: Mapping[str, Siblings]
) -> Iterator[Violation]:
    """Check that every version was written by a client, and that no two writes share a dot."""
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
            if not _are_same_write(dots.setdefault(version.dot, version), version):
                other = dots[version.dot]
                text = f"{source} has {version} with the dot of {other}"
                yield Violation("dot used twice", key, text)


def _matches(version: Version, op: Operation) -> bool:
    """Return whether the write `op` can have created `version`. Expiry sets a value to None."""
    if version.value is None and version.expires_at:
        return version.expires_at >= op.expires_at
    return (version.value, version.expires_at) == (op.value, op.expires_at)


def _are_same_write(version: Version, other: Version) -> bool:
    """Return whether two versions are the same write, ignoring differences caused by expiry."""
    if version.expires_at and None in (version.value, other.value):
        other = other._replace(value=version.value)
    if _differ_in_expiry_only(version, other):
        return True
    return version == other


def _differ_in_expiry_only(version: Version, other: Version) -> bool:
    """Return whether two versions are the same ephemeral tombstone, except for its expiry.

    This happens when two nodes coordinate the same delete, because each node makes the
    tombstone last as long as the data that it replaced on that node.
    """
    is_tombstone = version.value is None and version.dot.actor.endswith(EPHEMERAL)
    return is_tombstone and version == other._replace(expires_at=version.expires_at)


def lost_writes(
    key: str, writes: Writes, gets: Iterable[Operation], owners: Sequence[str], w: int
) -> Iterator[Violation]:
    """Check that a get returns each write acknowledged before it, or a write that replaced it.

    If fallbacks were part of the write's quorum, this holds only after hinted handoff. Such a
    write is therefore checked only against the final gets, when the faults have ended.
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


def hidden_writes(
    key: str, writes: Writes, gets: Iterable[Operation], history: History
) -> Iterator[Violation]:
    """Check that a get misses no write while all owners are up, however many refuse writes."""
    for get in gets:
        missing = ~writes.accounted(get)
        for number, op in enumerate(writes.all):
            is_missed = missing >> number & 1 and op.succeeded and ended_before(op, get)
            if is_missed and history.owners_were_up(op, get):
                text = f"all owners were up, but {get} does not include {op}: {shown(get)}"
                yield Violation("hidden write", key, text)


def resurrected(
    key: str, writes: Writes, gets: Iterable[Operation], owners: Sequence[str], w: int
) -> Iterator[Violation]:
    """Check that no get returns a value after the delete of that value was acknowledged.

    A value must also stay gone if it was replaced by a put with a time to live, even after
    that put has expired, or by a blind put, however slow its writer's clock is.
    """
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
    """Return whether the delete or put `writes.all[number]` certainly replaced `version`.

    A delete with a context replaces what the context covers. A blind delete replaces all
    earlier writes, on every replica. A replica may forget the delete of ephemeral data once
    that data would have expired.
    """
    put_number = writes.number.get(version.written_at)
    delete = writes.all[number]
    if put_number is None:
        return False
    put = writes.all[put_number]
    ended_at = get.ended_at or math.inf
    if put.ephemeral and writes.may_have_expired(put, delete.began_at, ended_at):
        return False
    if delete.context is not None:
        has_seen = writes.ancestors[number] >> put_number & 1 == 1
        return has_seen and writes.knows_all_of(number, put_number)
    if not ended_before(put, delete):
        return False
    if put.written_at < delete.written_at:
        return True
    # The deleting client's clock is slow. If the two quorums overlap, a node has told that
    # client about the put, so the delete must still win.
    return all(in_owners(op, owners, w=0) for op in (put, delete))


def read_again(
    key: str, writes: Writes, gets: Sequence[Operation], owners: Sequence[str], w: int
) -> Iterator[Violation]:
    """Check that a value which was read and then replaced is never read again.

    This must hold even if the put of that value has failed or is still in progress.
    """
    reads: dict[int, list[tuple[Operation, Version]]] = {}
    for get, version, number in _versions_read(writes, gets):
        if version.value is not None and not writes.all[number].ephemeral:
            reads.setdefault(number, []).append((get, version))
    permanent_writes = [
        (number, op)
        for number, op in enumerate(writes.all)
        if op.succeeded and op.durable and not op.ephemeral and in_owners(op, owners, w)
    ]
    for number, value_reads in reads.items():
        first, version = value_reads[0]
        last, _ = value_reads[-1]
        for later, op in permanent_writes:
            if not (ended_before(first, op) and ended_before(op, last)):
                continue
            has_seen = writes.ancestors[later] >> number & 1 and writes.knows_all_of(later, number)
            if has_seen or (op.is_blind and op.written_at > version.written_at):
                text = f"{first} read {writes.all[number]}, {op} replaced it, and {last} read it"
                yield Violation("read again", key, text)
                break


def written_twice(key: str, writes: Writes, gets: Iterable[Operation]) -> Iterator[Violation]:
    """Check that a write which was resent with a later timestamp is never read with the old one."""
    for get, version, number in _versions_read(writes, gets):
        if version.written_at != writes.all[number].written_at:
            text = f"{get} shows {version}, but {writes.all[number]} got a later time"
            yield Violation("written twice", key, text)


def reordered_puts(key: str, writes: Writes) -> Iterator[Violation]:
    """Check that a blind write is later than its client's unfinished puts, so that it wins."""
    for number, put in enumerate(writes.all):
        for later in () if put.is_awaited else writes.all[number + 1 :]:
            is_follower = later.client == put.client and later.is_blind
            overlaps = later.began_at < (put.ended_at or math.inf)
            if is_follower and overlaps and later.written_at <= put.written_at:
                yield Violation("reordered put", key, f"{put} has a later time than {later}")


def _versions_read(
    writes: Writes, gets: Iterable[Operation]
) -> Iterator[tuple[Operation, Version, int]]:
    """Yield (get, version, index in `writes.all`) for each version that a get returned."""
    for get in gets:
        for version in get.siblings.versions if get.siblings else ():
            if version.written_at in writes.number:  # `invented_values` reports unknown versions
                yield get, version, writes.number[version.written_at]


def in_owners(op: Operation, owners: Sequence[str], w: int) -> bool:
    """Return whether a write reached its quorum without fallbacks, in every member's view."""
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
    """Check that at least W owners store each acknowledged, durable write or its replacement.

    `at_rest` maps each key to its copy on each owner's disk after the cluster has settled, and
    before the final gets cause read repair.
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
    """Check that all hints were delivered. `hints` are those left on each node's disk."""
    return [
        Violation("forgotten hint", "", f"{node} still has {hint!r}")
        for node, remaining in hints.items()
        for hint in remaining
    ]


def misplaced_copies(
    stored: Mapping[str, Sequence[str]], owners: Mapping[str, Sequence[str]]
) -> Iterator[Violation]:
    """Check that in the end only owners store a key. `stored` lists the keys on each node."""
    for node, keys in stored.items():
        for key in keys:
            if node not in owners[key]:
                text = f"{node} has a copy that belongs to {', '.join(owners[key])}"
                yield Violation("misplaced copy", key, text)


def unfinished_changes(cluster: ClusterState) -> Iterator[Violation]:
    """Check that every membership change is complete, and that all members know the result."""
    state = cluster.ring_state
    seen = {name: seen.ring_version for name, seen in cluster.seen.items()}
    unaware = [name for name in state.members if seen.get(name) != state.ring_version]
    if state.phase is not Phase.STABLE or state.leaving or state.dead or unaware:
        text = f"{state.phase} at {state.ring_version}, leaving {state.leaving}, dead {state.dead}"
        yield Violation("unfinished change", "", f"{text}, not seen by {unaware}")


def false_siblings(key: str, writes: Writes, gets: Iterable[Operation]) -> Iterator[Violation]:
    """Check that siblings are really concurrent: neither writer had seen the other's write.

    Also check that a write appears only once, however often and to whichever nodes it was
    delivered. `_are_same_delete` describes the only exception.
    """
    for get in gets:
        assert get.siblings is not None
        current = [
            (v, writes.number[v.written_at])
            for v in get.siblings.versions
            if v.written_at in writes.number and not _is_extra_tombstone(v, writes)
        ]
        for (version, number), (other, later) in permutations(current, 2):
            if number == later and not _are_same_delete(version, other):
                text = f"{get} shows {writes.all[number]} twice: {version} and {other}"
                yield Violation("false sibling", key, text)
            if writes.ancestors[later] >> number & 1 and writes.knows_all_of(later, number):
                text = f"{get} shows {version} and {other}, whose writer had seen it"
                yield Violation("false sibling", key, text)


def _are_same_delete(version: Version, other: Version) -> bool:
    """Return whether two versions are different tombstones that one repeated delete may leave.

    They may differ in expiry. Or only one of them is ephemeral, because the client repeated
    the delete at a node that had already dropped the expired value.
    """
    is_ephemeral, other_is_ephemeral = (v.dot.actor.endswith(EPHEMERAL) for v in (version, other))
    are_of_both_kinds = (
        version.value is None and other.value is None and is_ephemeral != other_is_ephemeral
    )
    return are_of_both_kinds or _differ_in_expiry_only(version, other)


def _is_extra_tombstone(version: Version, writes: Writes) -> bool:
    """Return whether `version` is a tombstone that was written along with an ephemeral put.

    Such a tombstone is added when the replaced data would have outlived the new value.
    """
    put = writes.all[writes.number[version.written_at]]
    return put.kind == "put" and version.value is None and version.expires_at > put.expires_at


def differing_copies(
    key: str, copies: Mapping[str, Siblings], rule: str = "differing copies"
) -> Iterator[Violation]:
    """Check that all replicas store the same copy of `key`."""
    first = next(iter(copies.values()))
    if any(copy != first for copy in copies.values()):
        text = "; ".join(f"{node} has {copy}" for node, copy in copies.items())
        yield Violation(rule, key, text)


def not_converged(at_rest: Mapping[str, Mapping[str, Siblings]]) -> Iterator[Violation]:
    """Check that the replicas of each key have become equal without the help of read repair.

    `at_rest` maps each key to its copy on each owner's disk, some time after the last fault.
    """
    for key, copies in at_rest.items():
        yield from differing_copies(key, copies, "not converged")


def wrong_lists(
    history: History, owners: Mapping[str, Sequence[str]], w: int
) -> Iterator[Violation]:
    """Check that listings are sorted and include every key that certainly exists.

    The final listings must contain exactly the keys for which the final gets found a value.
    """
    keys = list(owners)
    final = {op.key: op.siblings for op in history.of_kind("get") if op.client == "reader"}
    live = [key for key in sorted(keys) if (copy := final.get(key)) is not None and copy.values]
    certain = _never_deleted(history, owners, w)
    for op in history.of_kind("list"):
        if not op.succeeded:
            continue
        if op.listed != sorted(set(op.listed)):
            yield Violation("wrong list", op.key, f"{op} is out of order: {op.listed}")
        must_exist = {} if history.may_be_stale(op) else certain
        required = [key for key, since in must_exist.items() if since < op.began_at]
        if not set(required) <= set(op.listed) <= set(keys):
            text = f"{op} returned {op.listed}, but these keys exist: {required}"
            yield Violation("wrong list", op.key, text)
        if op.client == "reader" and op.listed != live:
            yield Violation("wrong list", op.key, f"{op} returned {op.listed}, but gets {live}")


def wrong_scans(
    history: History, owners: Mapping[str, Sequence[str]], w: int
) -> Iterator[Violation]:
    """Check that a scan includes its key if that key certainly exists, with a current value."""
    certain = _never_deleted(history, owners, w)
    puts = {(put.key, put.value): put for put in history.of_kind("put")}
    for scan in (op for op in history.of_kind("scan") if op.succeeded):
        key = scan.key
        value = scan.scanned.get(key)
        if scan.listed != sorted(set(scan.listed)):
            yield Violation("wrong scan", key, f"{scan} is out of order: {scan.listed}")
        is_current = not history.may_be_stale(scan)
        if is_current and value is None and certain.get(key, math.inf) < scan.began_at:
            yield Violation("wrong scan", key, f"{scan} returned only {scan.listed}")
        if value and (key, value) not in puts:
            yield Violation("invented value", key, f"{scan} has {value!r}, which no client wrote")
        elif value and is_current:
            version = Version(Dot("", 0), value, puts[key, value].written_at)
            as_get = replace(scan, siblings=Siblings({}, (version,)))
            yield from resurrected(key, Writes(key, history), [as_get], owners[key], w)


def _never_deleted(
    history: History, owners: Mapping[str, Sequence[str]], w: int
) -> dict[str, float]:
    """Return the keys that can't have disappeared, each with the time since when it must exist.

    These keys were only written durably, and were never deleted or given a time to live.
    """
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
    """Check that all final reads succeeded, because they run after the faults have ended."""
    for op in history.operations:
        if op.client == "reader" and not op.succeeded:
            yield Violation("no answer", op.key, f"{op} failed although all nodes run")


def shown(get: Operation) -> str:
    """Format the values that a get returned, for the text of a violation."""
    versions = get.siblings.versions if get.siblings else ()
    return ", ".join((v.value or b"a tombstone").decode() for v in versions) or "nothing"
