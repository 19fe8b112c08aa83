"""The Paxos acceptor on each owner of a key. Every vote is on disk before it is sent."""

from collections.abc import Callable, Iterable

from dynamo.errors import CorruptData
from dynamo.protocol.component import NodeContext
from dynamo.protocol.messages import (
    Accept,
    Commit,
    Envelope,
    ErrorReason,
    ErrorReply,
    Handlers,
    Outbid,
    Prepare,
    Trip,
    Vote,
)
from dynamo.protocol.paxos.abstentions import Abstentions
from dynamo.protocol.paxos.records import Records, intact
from dynamo.protocol.replica.replica import Replica
from dynamo.values.wording import listed


class Acceptor:
    """Votes on `Prepare`, `Accept` and `Commit` requests.

    It refuses while `knows_its_disk` returns False, which means that no other member has shown
    yet whether this node's disk is an outdated copy.
    """

    def __init__(
        self,
        node: NodeContext,
        replica: Replica,
        records: Records,
        abstentions: Abstentions,
        knows_its_disk: Callable[[], bool],
    ) -> None:
        self._view = node.view
        self._staging = node.staging
        self._replica = replica
        self._records = records
        self._abstentions = abstentions
        self._knows_its_disk = knows_its_disk
        self.handlers: Handlers = dict.fromkeys((Prepare, Accept, Commit), self._on_trip)

    def vote(self, trip: Trip) -> Vote | Outbid | ErrorReply:
        is_look = isinstance(trip, Prepare) and not trip.ballot
        if self.read_only and not is_look:
            return ErrorReply(trip.id, ErrorReason.BOOTSTRAPPING, self.read_only, is_disk_full=True)
        if obstacle := self.obstacle(trip.key):
            return ErrorReply(trip.id, ErrorReason.BOOTSTRAPPING, obstacle)
        try:
            match trip:
                case Prepare():
                    return self._prepare(trip)
                case Accept():
                    return self._accept(trip)
                case Commit():
                    return self._commit(trip)
        except CorruptData:
            return ErrorReply(trip.id, ErrorReason.CORRUPT, f"{self._view.me} has a corrupt copy")

    def _prepare(self, trip: Prepare) -> Vote | Outbid:
        copy = intact(self._replica.read(trip.key))
        if not trip.ballot:  # ballot 0 only reads, and promises nothing
            return Vote(trip.id, copy, read_only=self.read_only)
        # An equal ballot is refused too, so that only one round can use a ballot even if two
        # callers pick it.
        if trip.ballot <= (promised := self._records.promised(trip.key)):
            return Outbid(trip.id, promised)
        accepted = self._records.accepted(trip.key)
        self._records.promise(trip.key, trip.ballot)
        return Vote(trip.id, copy, accepted)

    def _accept(self, trip: Accept) -> Vote | Outbid:
        if trip.proposal.ballot < (promised := self._records.promised(trip.key)):
            return Outbid(trip.id, promised)
        self._records.accept(trip.key, trip.proposal)
        return Vote(trip.id)

    def _commit(self, trip: Commit) -> Vote:
        """Merge the chosen copy into the local copy.

        Unlike a put, a commit is never retried with a later timestamp, because that could undo
        values that were chosen since.
        """
        self._replica.merge(trip.key, trip.copy, durable=True)
        return Vote(trip.id)

    @property
    def read_only(self) -> str:
        """Why this node can't store a vote, or "". Reads with ballot 0 work regardless."""
        return f"{self._view.me} is read-only" if self._staging.read_only else self._staging.full

    def obstacle(self, key: str) -> str:
        """Return why this node may neither vote nor serve Paxos reads for `key`, or ""."""
        view = self._view
        me = self._view.me
        partition = view.partition_of(key)
        if me not in view.members or me not in view.replicas(partition):
            return f"{me} is not an owner of the key"
        if not self._knows_its_disk():
            return f"{me} has reached no other member since it started"
        if awaited := self._abstentions.awaited(partition):
            return f"{me} may have lost records, and must first copy from {listed(awaited)}"
        # A future owner may vote while it bootstraps, because until it has finished, each round
        # also needs a majority of the old owners.
        serves_reads = me in view.ring.partition_owners(partition, view.ring.n)
        is_lacking = serves_reads and not self._replica.has_complete(key)
        return self._replica.obstacle(key) if is_lacking else ""

    def _on_trip(self, envelope: Envelope, now: float) -> Iterable[Envelope]:
        return [envelope.reply(self.vote(envelope.message))]  # type: ignore[arg-type]
