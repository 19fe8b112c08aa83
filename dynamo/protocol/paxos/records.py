"""What an acceptor has promised and accepted for each key.

A higher ballot replaces a lower one, just as a later blind write replaces an earlier one. So
the promise and the proposal are stored as ordinary copies of two reserved keys in the key's
partition, with the ballot in place of the timestamp. Anti-entropy, handoff, the scrub and
corruption repair then need no special code. A promise is a tombstone, and a proposal is a
long-expired value. So readers never see them, and the reaper drops them once all owners have
agreed on them for hours.

A key's tombstone is reaped only after its proposal, which may still contain the deleted value.
If corrupt data on an old disk hides a record from both the scan and the index, `discard` misses it.
"""

import msgspec

from dynamo.disk.contract import copy_range, key_of_copy
from dynamo.disk.write_batch import WriteBatch
from dynamo.errors import UNDECODABLE, CorruptData
from dynamo.protocol.messages import Proposal
from dynamo.protocol.replica.replica import Replica
from dynamo.protocol.replica.trees import Trees
from dynamo.values.contexts import BLIND, Dot, newest_blind
from dynamo.values.ring import ACCEPTED, PROMISED, RECORDS
from dynamo.values.versions import Siblings, Version

_LONG_AGO = 1.0
_decoder = msgspec.msgpack.Decoder(Proposal)


class Records:
    """A node's stored promises and proposals. Reading a corrupt record raises `CorruptData`."""

    def __init__(self, staging: WriteBatch, replica: Replica, trees: Trees) -> None:
        self._staging = staging
        self._replica = replica
        self._trees = trees

    def promised(self, key: str) -> int:
        """Return the highest ballot promised or accepted for `key`, or 0 if there is none."""
        return max(self._ballot(PROMISED + key), self._ballot(ACCEPTED + key))

    def accepted(self, key: str) -> Proposal:
        copy = intact(self._replica.read(ACCEPTED + key))
        try:
            return _decoder.decode(copy.values[0]) if copy.values else Proposal()
        except UNDECODABLE as error:
            raise CorruptData(f"the proposal for {key!r} can't be read: {error}") from error

    def promise(self, key: str, ballot: int) -> None:
        self._write(PROMISED + key, ballot, None)

    def accept(self, key: str, proposal: Proposal) -> None:
        self._write(ACCEPTED + key, proposal.ballot, msgspec.msgpack.encode(proposal))

    def discard(self, partition: int) -> None:
        """Delete a partition's Paxos records because they come from an outdated disk.

        The newer records that would supersede them may already have been reaped.
        """
        for key in sorted(self._keys(partition)):
            self._replica.drop(key)

    def _keys(self, partition: int) -> set[str]:
        """Return the keys of a partition's Paxos records, using the index if a scan fails."""
        keys: set[str] = set()
        for prefix in RECORDS:
            try:
                for disk_key, _ in self._staging.disk.outlines(*copy_range(partition, prefix, "")):
                    keys.add(key_of_copy(disk_key))
            except CorruptData:
                keys.update(key for key in self._trees.keys(partition) if key.startswith(prefix))
        return keys

    # For the reaper ------------------------------------------------------------------------------

    def holds_back(self, key: str) -> bool:
        """Return whether `key` has a proposal that could revive it if its tombstone were reaped."""
        proposal = self._replica.read_outline(ACCEPTED + key)
        return proposal is None or bool(proposal.context)

    def before_drop(self, reserved: str) -> None:
        """Commit a proposal that is about to be reaped.

        All owners store the proposal, so it is chosen, but its proposer may have failed before
        the commit reached all of them.
        """
        if reserved.startswith(ACCEPTED):
            key = reserved.removeprefix(ACCEPTED)
            self._replica.merge(key, self.accepted(key).copy, durable=False)

    def _ballot(self, reserved: str) -> int:
        return newest_blind(intact(self._replica.read_outline(reserved)).context)

    def _write(self, reserved: str, ballot: int, value: bytes | None) -> None:
        version = Version(Dot(BLIND, ballot), value, written_at=0.0, expires_at=_LONG_AGO)
        self._replica.merge(reserved, Siblings({BLIND: ballot}, (version,)), durable=True)


def intact(copy: Siblings | None) -> Siblings:
    if copy is None:
        raise CorruptData("the copy is corrupt")
    return copy
