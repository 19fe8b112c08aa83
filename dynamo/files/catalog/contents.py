"""Finds the chunks and uploads of files, following the indexes of large files.

Only files with an index (`dynamo.files.index`) need reads from the store. An index section
that is missing on all owners is skipped: either its file was just purged, or the chunks below
it can never be read again. If an owner that may have the section is down, an error is raised.
"""

from collections.abc import Iterable, Iterator, Sequence, Set
from functools import partial

import dynamo.files.index as index
from dynamo.files.catalog import calls, keys
from dynamo.files.chunks import Expected
from dynamo.files.manifest import Manifest
from dynamo.store import Store


def load(store: Store, wanted: Sequence[Expected]) -> dict[str, bytes]:
    """Return the stored bytes of index sections by key, leaving out missing sections.

    A section that one replica lacks is requested from all replicas, because a write that was
    acknowledged while nodes were down may be on a single owner.
    """
    readings = dict(calls.read_all(store, (section.key for section in wanted), r=1))
    if missing := [section.key for section in wanted if section.key not in readings]:
        readings.update(calls.read_all(store, missing, calls.replicas(store)))
    return {key: reading.values[0] for key, reading in readings.items()}


def with_sections(store: Store, manifests: Iterable[Manifest]) -> Iterator[Manifest]:
    """Yield each file's index sections, children first, and then its manifest.

    In this order the caller may delete the chunks of each item as soon as it is yielded.
    """
    for manifest in manifests:
        yield from index.tree(manifest, partial(load, store)) if manifest.depth else [manifest]


def uploads(store: Store, manifests: Iterable[Manifest]) -> set[str]:
    return keys.uploads_in(with_sections(store, manifests))


def chunk_keys(store: Store, manifests: Iterable[Manifest]) -> Iterator[str]:
    return (key for section in with_sections(store, manifests) for key in section.chunk_keys)


def names_any(store: Store, manifest: Manifest, chunks: Set[str]) -> bool:
    """Return whether any of the chunk keys `chunks` belongs to the file."""
    return bool(chunks) and not chunks.isdisjoint(chunk_keys(store, [manifest]))
