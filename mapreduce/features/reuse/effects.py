"""The blocking operations that move results between the reuse cache and a run."""

import hashlib
import re
from collections.abc import Iterable, Iterator, Sequence
from typing import TypeVar

import msgspec
from msgspec.structs import replace

from dynamo.errors import UNDECODABLE
from dynamo.store import Store
from mapreduce.data import outputs
from mapreduce.data.locations import is_url
from mapreduce.data.outputs import Output, Part
from mapreduce.data.outputs.parts import USER_NAMED
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.call_counters import CALL_COUNTERS
from mapreduce.engine.plan.specs import SubjobSpec
from mapreduce.engine.runs import effects
from mapreduce.engine.runs.run import Run
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.engine.scheduling.usage import Usage
from mapreduce.engine.shuffle.pieces import Piece
from mapreduce.engine.tasks import piece_copies
from mapreduce.features.outcomes import FullResult
from mapreduce.features.reuse.contract import Finished, Wanted
from mapreduce.features.reuse.fingerprints import digest
from mapreduce.features.reuse.messages import FingerprintTask, LookTask, Query
from mapreduce.features.reuse.requests import Resources

T = TypeVar("T")

_TASK_NUMBER = re.compile(r"\d{5,}(?=(\.[^/]*)?$)")


def fingerprinting(
    run: Run, name: str, query: Query | None = None, began_ns: int = 0
) -> tuple[SubjobSpec, FingerprintTask | LookTask]:
    """Build a subjob whose only task fingerprints the code, or answers `query` if given."""
    subjob = SubjobSpec(name=name, spec=run.spec, run=run.id, code=run.code)
    attempt = AttemptId(TaskId(name, "map", 0), 1)
    if query:
        return subjob, LookTask(attempt=attempt, query=query, began_ns=began_ns)
    return subjob, FingerprintTask(attempt=attempt)


def read_record(using: Resources, key: str, kind: type[T]) -> T | None:
    try:
        return msgspec.msgpack.decode(using.cache.read_record(key) or b"", type=kind)
    except UNDECODABLE:
        return None


def write_record(using: Resources, key: str, value: object, ttl_s: float | None) -> None:
    using.cache.write_record(key, msgspec.msgpack.encode(value), ttl_s)


def split_points(using: Resources, step: int) -> bytes:
    return using.store.get(store_keys.split_points(using.run.id, step)).value or b""


# Entries -----------------------------------------------------------------------------------------


def save(using: Resources, finished: Sequence[Finished], ttl_s: float | None) -> int:
    """Cache finished tasks, with a sampling task's split points, and return how many fitted."""
    for task in finished:
        if (step := _step_of_split_points(using.run, task.attempt)) is not None:
            key = digest("split points", task.fingerprint)
            using.cache.write_record(key, split_points(using, step), ttl_s)
    return using.cache.save(finished, ttl_s)


def restore(using: Resources, wanted: Sequence[Wanted]) -> list[FullResult | None]:
    """Restore the wanted results from the cache, with None for each task that has to run."""
    results = using.cache.restore(wanted) if wanted else []
    return [
        as_reused(result, request) if result and _restore_split_points(using, request) else None
        for request, result in zip(wanted, results, strict=True)
    ]


def as_reused(result: FullResult, wanted: Wanted) -> FullResult:
    """Renumber a cached result for its new attempt, and clear the old attempt's measurements."""
    index = wanted.attempt.task.index
    number = wanted.attempt.number
    return replace(
        result,
        pieces=result.pieces and replace(result.map_output, map_index=index, attempt=number),
        parts=tuple(_renumbered(part, index) for part in result.parts),
        counters={name: n for name, n in result.counters.items() if name not in CALL_COUNTERS},
        notes=tuple(note for note in result.notes if note.topic == "warning"),
        usage=Usage(),
        profile=(),
        isolation=None,
        reused_as=wanted.fingerprint,
        despite_changes=False,
    )


def _renumbered(part: Part, index: int) -> Part:
    if part.name.startswith(USER_NAMED):  # The digits in IMG_20240501.jpg are no task number.
        return part
    return replace(part, name=_TASK_NUMBER.sub(f"{index:05d}", part.name, 1))


def _restore_split_points(using: Resources, wanted: Wanted) -> bool:
    """Restore a sampling task's split points. Return False if they are needed but missing."""
    step = _step_of_split_points(using.run, wanted.attempt)
    if step is None or not wanted.with_main_part:
        return True
    if points := using.cache.read_record(digest("split points", wanted.fingerprint)):
        using.store.put(store_keys.split_points(using.run.id, step), points)
    return bool(points)


def _step_of_split_points(run: Run, attempt: AttemptId) -> int | None:
    subjob = run.subjobs[attempt.task.job]
    return subjob.step if subjob.sampling and attempt.task.kind == "reduce" else None


def differs(using: Resources, fresh: Finished, spare: AttemptId) -> bool:
    """Return whether a task's fresh output differs from its cache entry.

    For the comparison, the entry is temporarily restored as the attempt `spare`.
    """
    [saved] = using.cache.restore([wanted := Wanted(fresh.fingerprint, spare)])
    if saved is None:
        return False
    saved = as_reused(saved, wanted)
    try:
        return _contents(using, spare, saved) != _contents(using, fresh.attempt, fresh.result)
    finally:
        effects.delete(using.store, using.run, [(spare, saved)])


def _contents(using: Resources, attempt: AttemptId, result: FullResult) -> list[bytes]:
    store = using.store
    run = using.run
    return [
        *(_hashed(blocks_of(store, attempt, piece)) for piece in result.pieces),
        *(_hashed(folder_of(store, run, attempt, part).read_part(part)) for part in result.parts),
    ]


def _hashed(blocks: Iterable[bytes]) -> bytes:
    hashed = hashlib.sha256()
    for block in blocks:
        hashed.update(block)
    return hashed.digest()


# Locating an attempt's output --------------------------------------------------------------------


def blocks_of(store: Store, attempt: AttemptId, piece: Piece) -> Iterator[bytes]:
    """Yield the blocks of a piece. Raise `FileNotFoundError` if a block is missing."""
    yield from piece.attached
    for key in store_keys.block_keys(attempt.task.job, piece):
        if (block := store.get(key, r=piece_copies.overlapping_r(store, key)).value) is None:
            raise FileNotFoundError(f"the output of {attempt} is lost")
        yield block


def folder_of(store: Store, run: Run, attempt: AttemptId, part: Part) -> Output:
    return run.open_output(store, path_of(run, attempt, part))


def path_of(run: Run, attempt: AttemptId, part: Part) -> str:
    step = run.subjobs[attempt.task.job].step
    return run.folder(step) if outputs.is_main(part.name) else run.spec.output


def are_remote(run: Run, attempt: AttemptId, parts: Iterable[Part]) -> bool:
    """Return whether a cluster run writes any of the parts to a remote URL.

    Such parts are not cached, because the master would have to download them.
    """
    paths = (path_of(run, attempt, part) for part in parts if run.files == "store")
    return any(is_url(path) and not path.startswith("file://") for path in paths)
