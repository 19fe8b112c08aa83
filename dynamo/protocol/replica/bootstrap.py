"""Bootstrap: which partitions this node has completely, and which it still copies from others.

A node bootstraps a partition that is new to it, and all partitions if its disk was lost or restored
from an old copy. Until a partition is complete the node stores and acknowledges copies in it, but
serves no reads and coordinates no requests: a missing key would count as an answer and could hide
an acknowledged write.

The sources are the other owners in the ring that reads use. An acknowledged write is on W of N
owners, so on at least W - 1 of the others. Any N - W + 1 complete sources therefore include one
with the write, and the partition is complete after a full sync with that many. If there are not
that many complete sources, a sync with all sources, complete or not, is enough: together they have
everything there is.

When the number of replicas shrinks, an owner that stays may lack writes that only departing owners
have. It *catches up* in the same way, but goes on serving reads, which still ask the old quorum.
"""

from collections.abc import Callable, Collection, Iterable

from dynamo.disk.contract import BOOTSTRAPS, bootstrap_key, partition_of
from dynamo.disk.write_batch import WriteBatch
from dynamo.errors import CorruptData
from dynamo.protocol.settings import Settings


class Bootstrap:
    """The partitions that one node is bootstrapping. They are marked on disk, so the state survives
    a restart."""

    def __init__(self, staging: WriteBatch, settings: Settings, partitions: int) -> None:
        self._staging = staging
        self._settings = settings
        try:
            marked = [partition_of(disk_key) for disk_key, _ in staging.disk.scan(*BOOTSTRAPS)]
        except CorruptData:  # any partition may be incomplete
            marked = list(range(partitions))
        self._synced: dict[int, dict[str, bool]] = {partition: {} for partition in marked}
        """Partition -> peers synced with since its bootstrap began, and whether they were complete.
        A restart forgets the peers, but keeps the copies, so another sync is quick."""
        self._began_at: dict[int, float] = {}
        self._catching_up: set[int] = set()
        self.on_complete: list[Callable[[int], None]] = []
        """Called with each partition that has become complete."""

    @property
    def pending(self) -> Collection[int]:
        """The partitions that are not complete yet, or that catch up."""
        return self._synced.keys()

    def is_complete(self, partition: int) -> bool:
        return partition not in self._synced or partition in self._catching_up

    def start(self, partitions: Iterable[int]) -> None:
        """Mark these partitions as incomplete, durably with this step."""
        for partition in partitions:
            self._staging.put(bootstrap_key(partition), b"", durable=True)
            self._synced[partition] = {}
            self._began_at.pop(partition, None)
            self._catching_up.discard(partition)

    def catch_up(self, partitions: Iterable[int]) -> None:
        """Sync these partitions anew. Those that are complete stay so. A restart forgets this."""
        for partition in partitions:
            if self.is_complete(partition):
                self._catching_up.add(partition)
            self._synced[partition] = {}
            self._began_at.pop(partition, None)

    def cancel(self, partition: int) -> None:
        """End the bootstrap of a partition: it is complete, or not owned by this node any more."""
        self._catching_up.discard(partition)
        if self._synced.pop(partition, None) is not None:
            self._staging.delete(bootstrap_key(partition))

    def began_at(self, partition: int, now: float) -> float:
        """When the bootstrap of a partition began: the `now` of the first call."""
        return self._began_at.setdefault(partition, now)

    def synced_with(self, partition: int) -> Collection[str]:
        """The peers fully synced with since the bootstrap of a partition began."""
        return self._synced.get(partition, {}).keys()

    def synced(self, partition: int, peer: str, *, whole: bool) -> None:
        """This node has all copies that `peer` has in a partition. `whole` means that the peer's
        partition is complete."""
        if partition in self._synced:
            synced = self._synced[partition]
            synced[peer] = whole or synced.get(peer, False)

    def finish_if_complete(self, partition: int, sources: Collection[str], n: int) -> None:
        """End the bootstrap of a partition if it has synced with enough of its `sources`, the other
        owners of its `n` copies."""
        synced = self._synced.get(partition)
        if synced is None:
            return
        whole = sum(synced.get(source, False) for source in sources)
        enough = n - self._settings.write_quorum(n) + 1
        if whole >= enough or all(source in synced for source in sources):
            self.cancel(partition)
            for callback in self.on_complete:
                callback(partition)
