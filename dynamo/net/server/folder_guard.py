"""Enforces folder rules (`dynamo.files.catalog.folders`) on users' puts and deletes.

    kind of key         a write is permitted if
    a path              the folder's rule permits the user, and (for a put) the quota is not reached
    a deleted file      the rule for its original path permits the user
    a chunk             its upload has no sharing marker (`keys.SHARED`)
    a sharing marker    the write is a put that does not expire

The last two checks apply to all chunks once any folder is guarded, because a chunk does not
record which files use it. They don't hinder ordinary writers, because only the collector
deletes markers and the chunks of marked uploads (`catalog.census`).
"""

import math
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from gevent.lock import BoundedSemaphore

from dynamo.errors import DynamoError, NotPermitted, RequestError
from dynamo.files.catalog import folders, keys
from dynamo.files.catalog.folders import Folders
from dynamo.files.manifest import manifests_among
from dynamo.files.paths import MARKER
from dynamo.net.transport.access import note_refusal
from dynamo.protocol.messages import ErrorReason, ErrorReply, Item, Message, Put

GUARDED = ("/", keys.DELETED, keys.CHUNKS, keys.SHARED)
"""The prefixes of the keys whose writes are checked."""

Read = Callable[[Collection[str], int, float], Mapping[str, tuple[bytes, ...]]]
"""A function `read(keys, r, timeout_s)` that returns the values of each key.

An `r` or timeout of 0 selects the cluster's setting. The function may raise `DynamoError`.
"""


def needs_check(message: Message) -> bool:
    """Return whether `message` is a write that must be checked against the folder rules."""
    return type(message) is Put and any(item.key.startswith(GUARDED) for item in message.items)


class FolderGuard:
    """Checks writes against the folder rules on one node.

    A check may read from the store, which blocks the calling greenlet.
    """

    def __init__(self, read: Read) -> None:
        self._read = read
        self._known: Folders | None = None
        self._read_at = -math.inf
        self._reading = BoundedSemaphore()

    def refusals(self, user: str, puts: Sequence[Put]) -> list[ErrorReply | None]:
        """Return an error reply for each refused put, and None for each permitted put."""
        try:
            known = self._folders()
            if not known.rules:
                return [None] * len(puts)
            marked = self._marked(puts) if any(map(known.is_guarded, known.rules)) else None
        except DynamoError as error:
            detail = f"the rules of folders can't be checked: {error}"
            return [ErrorReply(put.id, ErrorReason.QUORUM, detail, needed=1) for put in puts]
        return [
            _reply(put, (_objection(known, marked, user, put, item) for item in put.items))
            for put in puts
        ]

    def _folders(self) -> Folders:
        """Return the folder rules, which are cached for `FRESH_S`.

        If a quorum read fails, use the last known rules, or else those of a single replica.
        """
        asked_at = time.monotonic()
        with self._reading:
            if self._known is None or asked_at > self._read_at + folders.FRESH_S:
                began_at = time.monotonic()
                try:
                    self._known = self._load(0, folders.FRESH_S)
                    self._read_at = began_at
                except DynamoError:
                    self._known, self._read_at = self._known or self._load(1, 0), time.monotonic()
            return self._known

    def _load(self, r: int, timeout_s: float) -> Folders:
        return folders.load(lambda key: self._read([key], r, timeout_s)[key])

    def _marked(self, puts: Iterable[Put]) -> set[str]:
        """Return the uploads that have a sharing marker and whose chunks `puts` would change."""
        uploads = {keys.upload_of(item.key) for put in puts for item in put.items} - {""}
        markers = self._read([keys.SHARED + upload for upload in uploads], 0, 0)
        return {key.removeprefix(keys.SHARED) for key, values in markers.items() if values}


def _objection(
    known: Folders, marked: set[str] | None, user: str, put: Put, item: Item
) -> RequestError | None:
    """Return the error that forbids `user` to write `item`, or None if the write is allowed.

    `marked` contains the uploads with protected chunks. It is None if no folder is guarded.
    """
    key = item.key
    is_delete = item.value is None
    if key.startswith("/"):
        is_adding = not (is_delete or _is_bucket_marker(item))
        return known.not_permitted(user, key) or (known.over_quota(key) if is_adding else None)
    if key.startswith(keys.DELETED):
        return known.not_permitted(user, keys.path_in(key))
    if marked is None:
        return None
    removes_marker = key.startswith(keys.SHARED) and (is_delete or put.expires_at or put.ephemeral)
    if removes_marker or keys.upload_of(key) in marked:
        return NotPermitted(
            f"{user} may not change the chunks of a file that may be in a folder with an owner, "
            "or the marker that protects them; replace or delete the file by its path"
        )
    return None


def _is_bucket_marker(item: Item) -> bool:
    """Return whether `item` is the empty marker file of a top-level folder.

    The quota does not apply to that file, because the S3 gateway must write it before it deletes
    a bucket's last object.
    """
    if item.value is None or item.key != f"{folders.top_of(item.key)}/{MARKER}":
        return False
    return any(manifest.size_bytes == 0 for manifest in manifests_among([item.value]))


def _reply(put: Put, objections: Iterable[RequestError | None]) -> ErrorReply | None:
    error = next(filter(None, objections), None)
    if error is None:
        return None
    note_refusal(str(error).partition(";")[0])
    return ErrorReply(put.id, ErrorReason.KEY, str(error), refusal=type(error).__name__)
