"""Lists files with their sizes and times, without fetching their manifests.

Nodes send a *summary* of each manifest with its path. Where they can't, as for siblings, the
manifest is read.
"""

from collections.abc import Iterable, Iterator
from typing import Literal

import msgspec

from dynamo.errors import UNDECODABLE
from dynamo.files.catalog import calls
from dynamo.files.manifest import Manifest
from dynamo.options import Listing
from dynamo.store import Store, entries_of
from dynamo.values.groups import group_of

Tag = Literal["version", "etag", "none"]
"""Which content identifier a summary includes: `Manifest.version`, `Manifest._entity_tag` or none.

It is optional because computing it doubles the cost of a summary.
"""

SUMMARY_LIMIT_BYTES = 256
"""The maximum size of a file's summary, so that a forged manifest can't inflate listings."""


class Summary(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """The metadata of a key in a listing. `modified_at` is None if the value is not a file."""

    size_bytes: int
    modified_at: float | None = None
    writer: str = ""
    tag: str = ""


_manifest = msgspec.msgpack.Decoder(Manifest)
_summary = msgspec.msgpack.Decoder(Summary)
_encoder = msgspec.msgpack.Encoder()


def summary_of(key: str, value: bytes | memoryview, tag: str) -> Summary:
    if not key.startswith("/"):
        return Summary(len(value))
    try:
        file = _manifest.decode(value)
    except UNDECODABLE:
        return Summary(len(value))
    identifier = ""
    if tag == "etag":
        identifier = file._entity_tag
    elif tag == "version":
        identifier = file.version
    return Summary(file.size_bytes, file.modified_at, file.writer, identifier)


def summarize(tag: str, key: str, value: memoryview) -> bytes:
    """Return the encoded summary that a node sends in a listing, or b"" if it is too large."""
    encoded = _encoder.encode(summary_of(key, value, tag))
    return encoded if len(encoded) <= SUMMARY_LIMIT_BYTES else b""


def summaries(store: Store, listed: Iterable[tuple[str, bytes]], tag: Tag) -> dict[str, Summary]:
    """Decode the summaries in a listing from `entries_of`, keeping their order.

    Keys that came without a summary are read, and left out if they have just been deleted.
    """
    by_key = {key: _summary.decode(sent) if sent else None for key, sent in listed}
    for key, reading in calls.read_all(store, [key for key in by_key if by_key[key] is None]):
        by_key[key] = summary_of(key, reading.values[0], tag)
    return {key: summary for key, summary in by_key.items() if summary}


def described(
    store: Store, prefix: str, tag: Tag = "none", delimiter: str = ""
) -> Iterator[tuple[str, Summary | None]]:
    """Yield (key, summary) for each key that begins with `prefix`.

    With a `delimiter`, each subfolder is yielded once, with None as its summary.

    >>> from dynamo.store import MemoryStore
    >>> store = MemoryStore()
    >>> _ = store.multi_put({"/a": b"plain", "/b/c": b""})
    >>> list(described(store, "/", delimiter="/"))
    [('/a', Summary(size_bytes=5, modified_at=None, writer='', tag='')), ('/b/', None)]
    """
    for batch in calls.in_batches(entries_of(store, Listing(prefix, "", delimiter, summary=tag))):
        groups = {name for name, _ in batch if group_of(name, prefix, delimiter)}
        by_key = summaries(store, (entry for entry in batch if entry[0] not in groups), tag)
        yield from (
            (name, by_key.get(name)) for name, _ in batch if name in by_key or name in groups
        )
