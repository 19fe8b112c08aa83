"""The marker files of a database that is *outdated*: older than what its node has acknowledged.

Such a database has lost its log, or is an old copy of the disk. It may contain values whose
tombstones the other nodes have dropped. Nobody can tell such a value from the only copy of a write,
so the node refuses to serve, and an operator decides (`dynamo.net.server.outdated_advice`).

The node never discards the database by itself, because all replicas may be outdated at once.
"""

import contextlib
from pathlib import Path

from dynamo.disk.markers import Marker

MARKER = Marker("OUTDATED")
"""Keeps the finding across restarts. It contains the node's name once the node has refused."""
ACCEPTED = Marker("ACCEPT-OLD-RECORDS")
"""The file with which an operator lets the node start once on an outdated database.

The node deletes the file, so that it does not cover a later loss too.
"""


def note_refusal(node: str, folder: Path) -> None:
    """Record that `node` has refused to serve, for its next start and for `has_refused`."""
    with contextlib.suppress(OSError):  # on a full disk, the next start asks the members again
        MARKER.create(folder)
        (folder / MARKER.name).write_text(node)


def has_refused(node: str, folder: Path) -> bool:
    """Return whether `node` is known to refuse its folder on this machine.

    This is for messages only, so a folder that this account can't read counts as False.
    """
    try:
        refuser = (folder / MARKER.name).read_bytes()
        return refuser == node.encode() and not ACCEPTED.is_in(folder)
    except OSError:
        return False
