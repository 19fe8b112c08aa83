"""Copies, moves and restores files by their manifests; no chunk is read or written.

Each operation marks the chunks as shared, and confirms that the source still refers to them.
From then on a purge of the source does not delete them, so the target can be written. It then
marks and confirms again, so that a concurrent scan by the collector notices the change. Only
after that does a move delete its source.

The files of a call are independent: if some fail, the others are done, and `BatchFailed` names the
failed ones. Call `paths.check_writable` first.
"""

import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import NamedTuple

import msgspec

from dynamo.errors import CorruptData, FileMissing, Unreachable
from dynamo.files.catalog import calls, contents, folders, keys, naming, sharing, trash
from dynamo.files.catalog.conditional import Condition
from dynamo.files.catalog.spool import ByPath, Spool, batches_of
from dynamo.files.manifest import Manifest, manifests_in, newest
from dynamo.store import Reading, Store

Progress = Callable[[int], object]
"""A callback that takes the number of files completed since its last call."""


class Link(NamedTuple):
    """A file to copy or move: its source key, what was read there, and the manifest to write."""

    source: str
    reading: Reading
    manifest: Manifest


def copy(store: Store, sources: Mapping[str, str], progress: Progress = int) -> None:
    """Copy files. `sources` maps each target to its source. Replaced files go to the trash.

    >>> from dynamo import files, store
    >>> from dynamo.files import smallfiles
    >>> memory = store.MemoryStore()
    >>> _ = smallfiles.write_many(memory, {"/a": b"text"})
    >>> copy(memory, {"/b": "/a"}); move(memory, {"/c": "/a"})
    >>> files.paths_under(memory, "/")
    ['/b', '/c']
    """
    link(store, copies_of(store, sources), progress)


def move(store: Store, sources: Mapping[str, str], progress: Progress = int) -> None:
    """Copy files as `copy` does, then delete exactly the versions that were copied.

    No target may also be a source.
    """
    link(store, moves_of(store, sources), progress, moving=True)


def moves_of(store: Store, sources: Mapping[str, str]) -> Spool[Link]:
    """Read the source files, and return a `Link` for each target that describes its move."""
    folders.check(store, sources.values(), adding=False)
    return Spool(_links(store, sources))


def copies_of(store: Store, sources: Mapping[str, str]) -> Spool[Link]:
    """Read the source files, and return a `Link` for each target that describes its copy.

    The copies have the current time and user in their manifests.
    """
    renewed = partial(msgspec.structs.replace, modified_at=time.time(), writer=store.person)
    return Spool(
        (target, link._replace(manifest=renewed(link.manifest)))
        for target, link in _links(store, sources)
    )


def undelete(
    store: Store, records: Iterable[tuple[str, trash.Deleted]], progress: Progress = int
) -> None:
    """Restore deleted files from (key, record) pairs. Files that they replace go to the trash."""
    chosen = dict(records)
    readings = dict(calls.read_all(store, chosen))
    missing = sharing.missing_chunks(store, (record.manifest for record in chosen.values()))
    links: dict[str, Link] = {}
    failed: calls.Errors = {}
    for key, record in chosen.items():
        if key in readings and not contents.names_any(store, record.manifest, missing):
            links[record.path] = Link(key, readings[key], record.manifest)
        else:
            failed[record.path] = CorruptData(f"{record.path!r} has been purged, and is gone")
    failed |= _link_all(store, links, progress, moving=True)
    calls.raise_failed("undelete", [record.path for record in chosen.values()], failed)


def link(
    store: Store,
    links: ByPath[Link],
    progress: Progress = int,
    *,
    moving: bool = False,
    condition: Condition | None = None,
) -> None:
    """Write each link's manifest to its target path, and delete its source if `moving`.

    `links` is keyed by target. A `condition` is checked separately for each target.
    """
    failed = _link_all(store, links, progress, moving, condition)
    calls.raise_failed("move" if moving else "copy", list(links), failed)


def delete_sources(store: Store, links: ByPath[Link]) -> None:
    """Delete the sources of files that `link` has copied, which turns the copies into moves."""
    failed: calls.Errors = {}
    for batch in batches_of(links):
        failed |= _delete_sources(store, batch, store.multi_get(batch, r=calls.majority(store)))
    calls.raise_failed("move", list(links), failed)


def join(store: Store, target: str, manifest: Manifest, sources: Mapping[str, Reading]) -> None:
    """Store a file at `target` that is made of the chunks of the files in `sources`.

    The source files are not deleted. Purging them later keeps the chunks of the new file.
    """
    folders.check(store, [target], adding=False)
    links = [Link(path, reading, newest(path, reading)) for path, reading in sources.items()]
    reason = "one of its parts was deleted meanwhile"
    sharing.mark(store, [manifest])
    before = store.multi_get([target, *sources], r=calls.majority(store))
    if not all(_is_named(store, link, before[link.source]) for link in links):
        raise _unchanged(target, reason)
    calls.raise_failed("join", [target], naming.put(store, {target: manifest}, before))
    sharing.mark(store, [manifest])
    now = store.multi_get(sources, r=calls.majority(store))
    if not all(_is_named(store, link, now[link.source]) for link in links):
        calls.raise_failed("join", [target], naming.unconfirmed(store, {target: manifest}, reason))


def _links(store: Store, sources: Mapping[str, str]) -> Iterator[tuple[str, Link]]:
    for batch in batches_of(sources):
        readings = dict(calls.read_all(store, batch.values()))
        for target, source in batch.items():
            if source not in readings:
                raise FileMissing(source)
            if target != source:
                yield target, Link(source, readings[source], newest(source, readings[source]))


def _link_all(
    store: Store,
    links: ByPath[Link],
    progress: Progress,
    moving: bool,
    condition: Condition | None = None,
) -> calls.Errors:
    failed = folders.refusals(store, links, adding=False)
    for batch in batches_of(links):
        permitted = {target: link for target, link in batch.items() if target not in failed}
        failed |= _link_batch(store, permitted, moving, condition)
        progress(len(batch))
    return failed


def _link_batch(
    store: Store, links: Mapping[str, Link], moving: bool, condition: Condition | None
) -> calls.Errors:
    reason = "its source was purged or moved meanwhile"
    # Mark before the put, so that a purge of the source keeps the chunks even if this process
    # dies right after the put.
    before, late = _confirm(store, links)
    failed: calls.Errors = {target: _unchanged(target, reason) for target in late}
    confirmed = {target: link.manifest for target, link in links.items() if target not in late}
    failed |= naming.put(store, confirmed, before, condition)
    made = {target: link for target, link in links.items() if target not in failed}
    # Mark again, in case a scan by the collector read the target before the put.
    now, late = _confirm(store, made)
    failed |= naming.unconfirmed(store, late, reason)
    if moving:
        failed |= _delete_sources(store, {t: made[t] for t in made if t not in failed}, now)
    return failed


def _confirm(
    store: Store, links: Mapping[str, Link]
) -> tuple[dict[str, Reading], dict[str, Manifest]]:
    """Mark the files' chunks as shared, then check that the sources still refer to them.

    Returns the readings of all targets and sources, and the manifests (by target) that fail
    the check.
    """
    sharing.mark(store, (link.manifest for link in links.values()))
    sources = (link.source for link in links.values())
    now = store.multi_get([*links, *sources], r=calls.majority(store))
    late = (
        target for target, link in links.items() if not _is_named(store, link, now[link.source])
    )
    return now, {target: links[target].manifest for target in late}


def _unchanged(target: str, reason: str) -> Unreachable:
    return Unreachable(f"{target!r} was not written: {reason}; write it again")


def _is_named(store: Store, link: Link, now: Reading) -> bool:
    """Return whether the source still refers to the chunks, from its path or from the trash."""
    if not keys.uploads_in([link.manifest]) or set(link.reading.values) <= set(now.values):
        return True
    kept = trash.records_under(store, link.source) if link.source.startswith("/") else ()
    return any(record.manifest.extents == link.manifest.extents for _, record in kept)


def _delete_sources(
    store: Store, links: Mapping[str, Link], now: Mapping[str, Reading]
) -> calls.Errors:
    """Delete the sources of moves, and return the errors by target.

    If another writer has overwritten a target, the moved file is first put into the trash,
    because that writer may not have seen and saved it.
    """
    displaced = {
        target: [link.manifest]
        for target, link in links.items()
        if link.manifest not in manifests_in(target, now[target])
    }
    _, failed = trash.keep(store, displaced)
    done = {target: link for target, link in links.items() if target not in failed}
    _, errors = calls.delete_read(store, {link.source: link.reading for link in done.values()})
    naming.Changes.note()
    return failed | {t: errors[link.source] for t, link in done.items() if link.source in errors}
