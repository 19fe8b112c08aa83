"""The marker files of a database that is *outdated*: older than what its node has acknowledged.

Such a database has lost its log, or is an old copy of the disk. It may contain values whose
tombstones the other nodes have dropped. Nobody can tell such a value from the only copy of a write,
so the node refuses to serve, and an operator decides (`dynamo.protocol.cluster.gossip`).

The node never discards the database by itself, because all replicas may be outdated at once.
"""

import contextlib
import shlex
from pathlib import Path

from dynamo.disk.value_files import sync_folder
from dynamo.system import lookup

MARKER = "OUTDATED"
"""Keeps the finding across restarts. It contains the node's name once the node has refused."""
ACCEPTED = "ACCEPT-OLD-RECORDS"
"""The file with which an operator lets the node start once on an outdated database."""


def refusal(node: str, folder: Path) -> str:
    """Return why `node` does not serve, with the remedies, as "CAUSE; REMEDY"."""
    path = shlex.quote(str(folder))
    return (
        f"node {node} does not serve: {folder} has lost its log or is an old copy of the disk, so "
        "it could bring deleted values back; if the other nodes are intact, move the files aside "
        f'and keep them, with `mv {path}/* "$(mktemp -d {path}/.outdated-XXXX)"`, and start the '
        "node. Do that on one node at a time. If no other replica is intact, accept the old "
        f"records with `touch {path}/{ACCEPTED}` instead (docs/operating/disks.md#an-outdated-disk)"
    )


def remember(folder: Path) -> None:
    (folder / MARKER).touch()
    sync_folder(folder)


def is_remembered(folder: Path) -> bool:
    return lookup.exists(folder / MARKER)


def forget(folder: Path) -> None:
    (folder / MARKER).unlink(missing_ok=True)


def note_refusal(node: str, folder: Path) -> None:
    """Record that `node` has refused to serve, for its next start and for `has_refused`."""
    with contextlib.suppress(OSError):  # on a full disk, the next start asks the members again
        remember(folder)
        (folder / MARKER).write_text(node)


def has_refused(node: str, folder: Path) -> bool:
    """Return whether `node` is known to refuse its folder on this machine.

    This is for messages only, so a folder that this account can't read counts as False.
    """
    try:
        return (folder / MARKER).read_bytes() == node.encode() and not is_accepted(folder)
    except OSError:
        return False


def is_accepted(folder: Path) -> bool:
    return lookup.exists(folder / ACCEPTED)


def end_acceptance(folder: Path) -> None:
    """Delete the operator's file, so that it does not cover a later loss too."""
    (folder / ACCEPTED).unlink(missing_ok=True)
    sync_folder(folder)
