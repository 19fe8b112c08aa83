"""The implementation of `mapreduce.features.reuse.contract.Cache` on a local folder.

An entry is one file: the task's result, the blocks of its pieces, then the bytes of its parts. A
run copies what it reuses, and checks it on the way. So it notices damage before any task depends on
the entry, and needs nothing of the cache afterwards.
"""

import contextlib
from collections.abc import Iterable, Iterator, Sequence

import msgspec
from msgspec.structs import replace

from dynamo.errors import UNDECODABLE
from dynamo.store import Store
from mapreduce.data.outputs import Part, is_main
from mapreduce.engine.runs.run import Run
from mapreduce.engine.tasks.piece_store import PieceSink
from mapreduce.features.outcomes import FullResult
from mapreduce.features.reuse.contract import Finished, Wanted
from mapreduce.features.reuse.effects import blocks_of, folder_of
from mapreduce.features.reuse.local.cache_folder import CacheFolder, Damaged

_decoder = msgspec.msgpack.Decoder(FullResult)


class LocalCache:
    """A cache that copies results between `folder` and a run whose pieces are in `store`."""

    def __init__(self, folder: CacheFolder, store: Store, run: Run) -> None:
        self._folder = folder
        self._store = store
        self._run = run

    def find(self, fingerprints: Iterable[str]) -> dict[str, FullResult]:
        results = {}
        for fingerprint in fingerprints:
            with contextlib.suppress(OSError, *UNDECODABLE):
                results[fingerprint] = _decoder.decode(_next(self._folder.read(fingerprint)))
        return results

    def restore(self, wanted: Sequence[Wanted]) -> list[FullResult | None]:
        return list(map(self._restore, wanted))

    def _restore(self, wanted: Wanted) -> FullResult | None:
        parts: list[Part] = []
        try:
            frames = self._folder.read(wanted.fingerprint)
            result = _decoder.decode(_next(frames))
            is_needed = [wanted.with_main_part or not is_main(part.name) for part in result.parts]
            if wanted.with_pieces or any(is_needed):
                self._restore_pieces(wanted, result, frames)
                for part, needed in zip(result.parts, is_needed):
                    parts += self._restore_part(
                        wanted, part, _until(part.size_bytes, frames), needed
                    )
        except (OSError, *UNDECODABLE) as error:
            if isinstance(error, Damaged):
                self._folder.remove(wanted.fingerprint)
            for part in parts:
                folder_of(self._store, self._run, wanted.attempt, part).discard(part)
            return None
        self._folder.touch(wanted.fingerprint)
        pieces = result.pieces if wanted.with_pieces else ()
        return replace(result, pieces=pieces, parts=tuple(parts))

    def _restore_pieces(self, wanted: Wanted, result: FullResult, frames: Iterator[bytes]) -> None:
        sink = PieceSink(self._store if wanted.with_pieces else None, wanted.attempt)
        for piece in result.pieces:
            for block in range(piece.blocks):
                sink.put(piece.partition, piece.run, block, _next(frames))
        sink.flush()

    def _restore_part(
        self, wanted: Wanted, part: Part, blocks: Iterator[bytes], is_needed: bool
    ) -> list[Part]:
        if not is_needed:
            for _ in blocks:
                pass
            return []
        folder = folder_of(self._store, self._run, wanted.attempt, part)
        copy = folder.write(part.name, str(wanted.attempt), ((block, 0) for block in blocks))
        return [replace(part, token=copy.token)]

    def save(self, finished: Sequence[Finished], ttl_s: float | None = None) -> int:
        saved = 0
        for task in finished:
            size_bytes = sum(part.size_bytes for part in task.result.parts)
            size_bytes += task.result.counters.get("shuffle_bytes", 0) if task.result.pieces else 0
            name = self._run.spec.name
            saved += self._folder.write(
                task.fingerprint, name, self._frames(task), size_bytes, ttl_s
            )
        return saved

    def _frames(self, finished: Finished) -> Iterator[bytes]:
        yield msgspec.msgpack.encode(finished.result)
        for piece in finished.result.pieces:
            yield from blocks_of(self._store, finished.attempt, piece)
        for part in finished.result.parts:
            folder = folder_of(self._store, self._run, finished.attempt, part)
            is_visible = finished.is_published and is_main(part.name)
            yield from filter(
                None, folder.read_published(part) if is_visible else folder.read_part(part)
            )

    def read_record(self, key: str) -> bytes | None:
        try:
            return _next(self._folder.read(key))
        except OSError:
            return None

    def write_record(self, key: str, value: bytes, ttl_s: float | None = None) -> None:
        self._folder.write(key, self._run.spec.name, [value], len(value), ttl_s)


def _next(frames: Iterator[bytes]) -> bytes:
    if (frame := next(frames, None)) is None:
        raise Damaged("a file of the cache is cut off")
    return frame


def _until(size_bytes: int, frames: Iterator[bytes]) -> Iterator[bytes]:
    while size_bytes > 0:
        yield (frame := _next(frames))
        size_bytes -= len(frame)
