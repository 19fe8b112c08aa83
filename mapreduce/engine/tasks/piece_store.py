"""Writes and reads pieces in the store, many blocks in one call.

A map task writes its pieces for all reducers with one call for each 4 MiB. A reduce task reads up
to 256 blocks with one call. 1,000 map tasks with small pieces for 100 reducers need about 1,400
calls.
"""

import contextlib
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial

import msgspec

from dynamo.errors import BatchFailed, CorruptData, DynamoError, QuorumFailed
from dynamo.store import Reading, Store
from mapreduce.engine.plan import store_keys
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.shuffle.blocks import is_intact
from mapreduce.engine.shuffle.piece_reader import windows
from mapreduce.engine.shuffle.pieces import PIECE_COPIES, PIECE_TTL_S, BlockId, Fetch, Piece
from mapreduce.engine.tasks import piece_copies
from mapreduce.errors import PieceLost

_SINK_BYTES = 4 << 20


class PiecesUnreachable(PieceLost):
    """The holders of some pieces don't answer. The scheduler waits before it reruns the maps."""

    def __init__(
        self, pieces: Sequence[Piece], holders: Callable[[Piece], frozenset[str]], cause: Exception
    ) -> None:
        super().__init__(pieces[0].map_index, f"its nodes don't answer ({cause})")
        self._map_indexes.update(piece.map_index for piece in pieces)
        self._holders = holders
        self._silent = set(map(holders, pieces))

    def affects(self, piece: Piece) -> bool:
        return not piece.attached and self._holders(piece) in self._silent


class PieceSink:
    """Stores the blocks of one map attempt. Discards them if `store` is None.

    `salts` contains the salt of each partition, or is empty if the keys have no salts.
    """

    def __init__(
        self,
        store: Store | None,
        attempt: AttemptId,
        ttl_s: float = PIECE_TTL_S,
        salts: bytes = b"",
    ) -> None:
        self._salts = salts
        self._ttl_s = ttl_s
        self.stored_bytes = 0
        self._store = store
        self._attempt = attempt
        self._waiting: dict[str, bytes] = {}
        self._waiting_bytes = 0

    def put(self, partition: int, run: int, block: int, data: bytes) -> None:
        task = self._attempt.task
        salt = self._salts[partition] if self._salts else 0
        key = store_keys.block(
            task.job, partition, task.index, self._attempt.number, run, block, salt
        )
        self._waiting[key] = data
        self._waiting_bytes += len(data)
        if self._waiting_bytes >= _SINK_BYTES:
            self.flush()

    def finish(self, pieces: tuple[Piece, ...], attached_bytes: int) -> tuple[Piece, ...]:
        """Store the remaining blocks, and return the pieces with their salts set.

        If the attempt's blocks total at most `attached_bytes`, they are embedded in the
        returned pieces instead of being stored.
        """
        if self._salts:
            pieces = tuple(
                msgspec.structs.replace(piece, salt=self._salts[piece.partition])
                for piece in pieces
            )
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
            piece_copies.put(self._store, self._waiting, self._ttl_s)
        self.stored_bytes += self._waiting_bytes
        self._waiting = {}
        self._waiting_bytes = 0


def make_fetch(store: Store, job: str) -> Fetch:
    """Return a function that reads shuffle blocks from the store.

    It reads from one holder first. Missing and corrupt blocks are retried with a quorum, and
    then with all replicas. A block that is corrupt everywhere is returned as it is, or as
    None if the store itself detects the corruption. Raises `PiecesUnreachable` if the holders of a
    block don't answer.
    """

    def fetch(wanted: Sequence[BlockId]) -> list[bytes | None]:
        keys = [store_keys.block_key(job, piece, index) for piece, index in wanted]
        attached = {
            key: piece.attached[index]
            for key, (piece, index) in zip(keys, wanted)
            if piece.attached
        }
        asked = [key for key in keys if key not in attached]
        try:
            blocks = _read_once(store, asked) | attached
            for read in (_read_blocks, _read_from_all_replicas):
                asked = [key for key, data in blocks.items() if not (data and is_intact(data))]
                blocks.update(read(store, asked) if asked else {})
        except DynamoError as error:
            pieces = {key: piece for key, (piece, _) in zip(keys, wanted)}
            if silent := [pieces[key] for key in _unanswered(error, asked)]:
                raise PiecesUnreachable(silent, partial(_holders, store, job), error) from error
            raise
        return [blocks.get(key) for key in keys]

    return fetch


def _holders(store: Store, job: str, piece: Piece) -> frozenset[str]:
    return frozenset(store.locate(store_keys.block_key(job, piece, 0))[:PIECE_COPIES])


def _unanswered(error: DynamoError, keys: Iterable[str]) -> list[str]:
    """Return the keys whose get has failed because their replicas don't answer."""
    failed = piece_copies.failures(error, keys)
    return [key for key, cause in failed.items() if piece_copies.silent_nodes(cause)]


def _read_once(store: Store, keys: Sequence[str]) -> dict[str, bytes | None]:
    """Read each block from one of its holders, or from another owner if they don't answer."""
    n = piece_copies.count(store, keys)
    try:
        return _read_blocks(store, keys, n=n, r=1)
    except DynamoError as error:
        if not (n and _unanswered(error, keys)):
            raise
        blocks = _read_blocks(store, keys, r=1)
        # Usually the other owners have no copy, which does not show that the block is lost.
        if not all(map(blocks.get, _unanswered(error, keys))):
            raise
        return blocks


def _read_blocks(
    store: Store, keys: Sequence[str], n: int | None = None, r: int | None = None
) -> dict[str, bytes | None]:
    """Read blocks by key, omitting those the store reports as corrupt. Other errors are raised."""
    try:
        readings = store.multi_get(keys, n=n, r=r)
    except DynamoError as error:
        if not all(map(is_corruption, piece_copies.failures(error, keys).values())):
            raise
        readings = _readings_in(error)
    return {key: reading.value for key, reading in readings.items()}


def is_corruption(error: DynamoError) -> bool:
    """Return True if a get failed because the stored copies are corrupt.

    With several replicas a get waits for a repair, and then fails with a `QuorumFailed` in
    which only `reason` shows the cause.
    """
    if isinstance(error, QuorumFailed):
        return not error.silent and error.reason.startswith("corrupt on ")
    return isinstance(error, CorruptData)


def _readings_in(error: DynamoError) -> dict[str, Reading]:
    done = error.done if isinstance(error, BatchFailed) else {}
    return {key: result for key, result in done.items() if isinstance(result, Reading)}


def _read_from_all_replicas(store: Store, keys: Sequence[str]) -> dict[str, bytes | None]:
    """Read each key from all its replicas, and return an intact block where there is one.

    A key is omitted if one of its replicas does not answer, because its map task can run again.
    """
    try:
        readings = store.multi_get(keys, r=len(store.locate(keys[0])) or 1)
    except DynamoError as error:
        readings = _readings_in(error)
    return {
        key: data for key, reading in readings.items() for data in reading.values if is_intact(data)
    }


@contextlib.contextmanager
def reporting_all_losses(pieces: Iterable[Piece], fetch: Fetch) -> Iterator[None]:
    """Check all pieces when `PieceLost` is raised, and add every lost map to that error.

    A power failure loses many pieces, and the reduce task would otherwise restart for each.
    """
    try:
        yield
    except PiecesUnreachable as error:
        # Reading the other pieces would wait for the same nodes again and again.
        error._map_indexes.update(piece.map_index for piece in pieces if error.affects(piece))
        raise
    except PieceLost as error:
        lost = error._map_indexes
        with contextlib.suppress(DynamoError):  # unreachable pieces are not lost
            for window in windows(piece for piece in pieces if piece.map_index not in lost):
                for (piece, _), data in zip(window, fetch(window)):
                    if data is None or not is_intact(data):
                        lost.add(piece.map_index)
        raise
