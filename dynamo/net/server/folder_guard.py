"""Enforces the rules of folders (`dynamo.files.catalog.folders`) on the puts and deletes of users.

    a path              its folder's rule permits the user, and for a put the quota is not reached
    a deleted file      the rule of its path permits the user
    a chunk             its upload has no mark
    a mark              it is put, and does not expire

The last two hold once any folder is guarded, as a chunk does not say which files use it. They
hinder no writer: only the collector deletes marks and marked chunks (`catalog.census`).
"""

import math
import time
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence

from gevent.lock import BoundedSemaphore

from dynamo.errors import DynamoError, NotPermitted, RequestError
from dynamo.files.catalog import folders, keys
from dynamo.files.catalog.folders import Folders
from dynamo.net.transport.access import note_refusal
from dynamo.protocol.messages import ErrorReason, ErrorReply, Item, Message, Put

GUARDED = ("/", keys.DELETED, keys.CHUNKS, keys.SHARED)

Read = Callable[[Collection[str], int, float], Mapping[str, tuple[bytes, ...]]]
"""Returns the values of keys, given r and a timeout; 0 for the cluster's. Raises `DynamoError`."""


def concerns(message: Message) -> bool:
    """True for a request that must pass the guard."""
    return type(message) is Put and any(item.key.startswith(GUARDED) for item in message.items)


class FolderGuard:
    """The guard of one node. Its calls block their greenlet while they `read`."""

    def __init__(self, read: Read) -> None:
        self._read = read
        self._known: Folders | None = None
        self._read_at = -math.inf
        self._reading = BoundedSemaphore()

    def refusals(self, user: str, puts: Sequence[Put]) -> list[ErrorReply | None]:
        """For each put the reply that refuses it, or None if it is permitted."""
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
        """The rules of at most `FRESH_S` ago. While they can't be read, the last known ones."""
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
        """The marked uploads among those whose chunks are written."""
        uploads = {keys.upload_of(item.key) for put in puts for item in put.items} - {""}
        marks = self._read([keys.SHARED + upload for upload in uploads], 0, 0)
        return {key.removeprefix(keys.SHARED) for key, values in marks.items() if values}


def _objection(
    known: Folders, marked: set[str] | None, user: str, put: Put, item: Item
) -> RequestError | None:
    """`marked` is None if no folder is guarded."""
    key = item.key
    is_delete = item.value is None
    if key.startswith("/"):
        return known.not_permitted(user, key) or (None if is_delete else known.over_quota(key))
    if key.startswith(keys.DELETED):
        return known.not_permitted(user, keys.path_in(key))
    if marked is None:
        return None
    ends_mark = key.startswith(keys.SHARED) and (is_delete or put.expires_at or put.ephemeral)
    if ends_mark or keys.upload_of(key) in marked:
        return NotPermitted(
            f"{user} may not change the chunks of a file that may be in a folder with an owner, "
            "nor their mark; replace or delete the file by its path"
        )
    return None


def _reply(put: Put, objections: Iterable[RequestError | None]) -> ErrorReply | None:
    error = next(filter(None, objections), None)
    if error is None:
        return None
    note_refusal(str(error).partition(";")[0])
    return ErrorReply(put.id, ErrorReason.KEY, str(error), refusal=type(error).__name__)
