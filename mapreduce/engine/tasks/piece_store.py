"""Writes and reads pieces in the store, many blocks in one call.

A map task writes its pieces for all reducers with one call for each 4 MiB. A reduce task reads up
to 256 blocks with one call. 1,000 map tasks with small pieces for 100 reducers need about 1,400
calls.
"""

import contextlib
from collections.abc import Sequence

import msgspec

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.shuffle.blocks import is_intact
from mapreduce.engine.shuffle.pieces import PIECE_TTL_S, BlockId, Fetch, Piece

_SINK_BYTES = 4 << 20


class PieceSink:
    """Stores the blocks of one map attempt. Discards them if `store` is None."""

    def __init__(self, store: Store | None, attempt: AttemptId, ttl_s: float = PIECE_TTL_S) -> None:
        self._ttl_s = ttl_s
        self.stored_bytes = 0
        self._store = store
        self._attempt = attempt
        self._waiting: dict[str, bytes] = {}
        self._waiting_bytes = 0

    def put(self, partition: int, run: int, block: int, data: bytes) -> None:
        task = self._attempt.task
        key = store_keys.block(task.job, partition, task.index, self._attempt.number, run, block)
        self._waiting[key] = data
        self._waiting_bytes += len(data)
        if self._waiting_bytes >= _SINK_BYTES:
            self.flush()

    def finish(self, pieces: tuple[Piece, ...], attached_bytes: int) -> tuple[Piece, ...]:
        """Store the last blocks of the attempt's `pieces`. If there are at most `attached_bytes` in
        all, attach them instead. Returns the pieces."""
        if self._store is None or self.stored_bytes + self._waiting_bytes > attached_bytes:
            self.flush()
            return pieces
        self.stored_bytes = self._waiting_bytes
        return tuple(
            msgspec.structs.replace(piece, attached=self._blocks_of(piece)) for piece in pieces
        )

    def _blocks_of(self, piece: Piece) -> tuple[bytes, ...]:
        return tuple(
            self._waiting[key] for key in store_keys.block_keys(self._attempt.task.job, piece)
        )

    def flush(self) -> None:
        """Store the buffered blocks, without waiting for fsync: lost pieces can be made again."""
        if self._waiting and self._store is not None:
            self._store.multi_put(self._waiting, ttl_s=self._ttl_s, ephemeral=True)
        self.stored_bytes += self._waiting_bytes
        self._waiting, self._waiting_bytes = {}, 0


def make_fetch(store: Store, job: str) -> Fetch:
    """Make a function that reads blocks: first from one replica, then missing and corrupt ones
    from a quorum, then from all replicas. Those that are corrupt everywhere are returned, too."""

    def fetch(wanted: Sequence[BlockId]) -> list[bytes | None]:
        keys = [store_keys.block_key(job, piece, index) for piece, index in wanted]
        attached = {
            key: piece.attached[index]
            for key, (piece, index) in zip(keys, wanted)
            if piece.attached
        }
        blocks = _read_blocks(store, [key for key in keys if key not in attached], 1) | attached
        for read in (_read_blocks, _read_from_all_replicas):
            if bad := [key for key, data in blocks.items() if data is None or not is_intact(data)]:
                blocks.update(read(store, bad))
        return [blocks[key] for key in keys]

    return fetch


def _read_blocks(
    store: Store, keys: Sequence[str], r: int | None = None
) -> dict[str, bytes | None]:
    return {key: reading.value for key, reading in store.multi_get(keys, r=r).items()}


def _read_from_all_replicas(store: Store, keys: Sequence[str]) -> dict[str, bytes | None]:
    """Read the first intact value on any replica. Keys with a replica that does not answer are left
    out: their map task can run again."""
    blocks: dict[str, bytes | None] = {}
    for key in keys:
        replicas = len(store.locate(key)) or 1
        with contextlib.suppress(DynamoError):
            if intact := [data for data in store.get(key, r=replicas).values if is_intact(data)]:
                blocks[key] = intact[0]
    return blocks
