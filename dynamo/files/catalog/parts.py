"""S3 multipart uploads, whose parts several processes may write and join.

    /TOP/.s3-uploads/ID/upload     the upload's record, which contains the target path
    /TOP/.s3-uploads/ID/NUMBER     a part
    /_s3/.s3-uploads/ID/00000      a joined file on its way to its target, under a new ID

Parts are ordinary files in the top-level folder of their target, so that folder's rule applies
to them. They may be deleted at any moment, so a target must not be replaced by a file whose
chunks only the parts refer to. Therefore `join` first stores the joined file at a temporary
path, and `publish` then moves it.
"""

import logging
import re
import secrets
import time
from collections.abc import Mapping
from contextlib import suppress

from dynamo.errors import DynamoError
from dynamo.files.catalog import calls, moves, naming
from dynamo.files.catalog.conditional import Condition, Unmet
from dynamo.files.manifest import Manifest
from dynamo.files.paths import MARKER
from dynamo.store import Reading, Store

log = logging.getLogger("dynamo.files")

FOLDER = ".s3-uploads"
RECORD = "upload"
ABANDONED_S = 24 * 3600.0
"""How long a multipart upload may receive no part before the collector deletes it."""

_FILE = re.compile(rf"(/[^/]+/{re.escape(FOLDER)}/[0-9a-f]{{32}}/)(?:{RECORD}|[0-9]{{5,}})")


def new_id() -> str:
    """Return a new id for a multipart upload. Ids sort by creation time."""
    return f"{time.time_ns():016x}{secrets.token_hex(8)}"


def folder_of(path: str) -> str:
    """Return the multipart upload folder that contains `path`, with a trailing slash, or ""."""
    match = _FILE.fullmatch(path)
    return match[1] if match else ""


def is_of_gateway(key: str) -> bool:
    """Return whether `key` is an internal file of the S3 gateway, hidden from its clients.

    >>> [is_of_gateway(key) for key in ("/b/.s3-folder", "/b/.s3-uploads/1", "/b/a/.s3-uploads/1")]
    [True, True, False]
    """
    root, *names = key.split("/")
    return not root and (names[-1:] == [MARKER] or names[1:-1][:1] == [FOLDER])


def join(store: Store, file: Manifest, sources: Mapping[str, Reading]) -> moves.Link:
    """Store the joined `file` at a temporary path, and return a link for `publish`.

    `sources` contains the readings of its parts. Raises `DynamoError` if a part is gone.
    """
    path = f"/_s3/{FOLDER}/{new_id()}/00000"
    try:
        moves.join(store, path, file, sources)
    except DynamoError:
        with suppress(DynamoError):  # the collector deletes the temporary file later
            drop(store, folder_of(path))
        raise
    return moves.Link(path, store.get(path, r=calls.majority(store)), file)


def publish(
    store: Store, joined: moves.Link, target: str, condition: Condition | None = None
) -> None:
    """Move the temporary file that `join` has stored to `target`.

    After an error other than `Unmet`, the put may still take effect. The temporary file is
    then left to the collector, so that the chunks remain referenced.
    """
    try:
        moves.link(store, {target: joined}, condition=condition)
    except Unmet:
        _forget(store, joined)
        raise
    _forget(store, joined)


def _forget(store: Store, joined: moves.Link) -> None:
    with suppress(DynamoError):
        naming.remove(store, {joined.source: joined.reading}, purge=True)


def drop(store: Store, folder: str) -> None:
    """Delete a multipart upload and all its parts."""
    # Delete the record first, so that nobody completes the upload with half of its parts, and
    # the writer of a part that the listing misses notices that the upload is gone.
    _purge(store, [folder + RECORD])
    paths = list(store.list(folder))
    for batch in calls.in_batches(filter(folder_of, paths)):
        _purge(store, batch)
    if foreign := [path for path in paths if not folder_of(path)]:
        log.warning("%s is kept, because %r is not a part of the upload", folder, foreign[0])


def _purge(store: Store, paths: list[str]) -> None:
    _, failed = naming.remove(store, dict(calls.read_all(store, paths)), purge=True)
    calls.raise_failed("delete", paths, failed)


def drop_abandoned(store: Store, written_at: Mapping[str, float]) -> None:
    """Delete the multipart uploads that have been inactive for `ABANDONED_S`.

    `written_at` maps each upload's folder to the time of its newest file.
    """
    for folder, at in sorted(written_at.items()):
        if at < time.time() - ABANDONED_S:
            drop(store, folder)
