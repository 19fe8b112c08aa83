"""The invariants of values with a time to live, and of ephemeral values.

A value reads as absent once it has expired by the clock of the answering node. The history does
not record that node, and its clock may be wrong. So a returned value must be unexpired by at
least one clock, and a hidden value must be expired by at least one clock.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence

from dynamo.disk.contract import EXPIRIES
from dynamo.simulation.history import Clocks, History, Operation
from dynamo.simulation.writes import Violation
from dynamo.values.versions import Version


def check(history: History) -> list[Violation]:
    """Check that no get returned an expired value or hid an unexpired one."""
    puts = {written_at: op for op in history.of_kind("put") for written_at in op.times if op.ttl_s}
    gets = [op for op in history.of_kind("get") if op.succeeded]
    violations: list[Violation] = []
    for get in gets if puts else ():
        for version in get.siblings.versions if get.siblings else ():
            put = puts.get(version.written_at)
            if put is not None and version.expires_at == put.expires_at:
                violations += _wrongly_shown(get, version, history.clocks)
    return violations


def _wrongly_shown(get: Operation, version: Version, clocks: Clocks) -> Iterator[Violation]:
    ended_at = get.ended_at if get.ended_at is not None else get.began_at
    if version.value is not None and version.expires_at <= clocks.earliest(get.began_at, ended_at):
        yield Violation("expired value", get.key, f"{get} shows {version}, which has expired")
    if version.value is None and version.expires_at > clocks.latest(get.began_at, ended_at):
        yield Violation("hidden value", get.key, f"{get} hides {version}, which has not expired")


def leftovers(
    history: History, ephemeral: Sequence[str], disks: Mapping[str, Collection[bytes]]
) -> Iterator[Violation]:
    """Check that no trace of the `ephemeral` keys is left on `disks` after they have expired.

    Deleted keys may remain, because a delete that finds no copy writes an ordinary tombstone.
    """
    deleted = {op.key.encode() for op in history.of_kind("delete")}
    names = [key.encode() for key in ephemeral]
    for node, disk in disks.items() if names else ():
        for disk_key in disk:
            for key in names:
                if disk_key.endswith(key) and not _may_remain(disk_key, key, deleted):
                    text = f"{node} still has {disk_key!r} on its disk"
                    yield Violation("leftover", key.decode(), text)


def _may_remain(disk_key: bytes, key: bytes, deleted: Collection[bytes]) -> bool:
    return key in deleted and not EXPIRIES[0] <= disk_key < EXPIRIES[1]
