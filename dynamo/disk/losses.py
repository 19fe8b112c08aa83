"""Detects that a database has lost records, and remembers the loss until the node has reacted.

Opening a database destroys the evidence, because the engine replaces a corrupt or missing log with
a new one. So a marker file is synced first. The marker is deleted when the node has committed the
start of its bootstrap (`dynamo.protocol.replica.bootstrap`).

A truncated log is not detected here, because a power failure leaves the same traces.

The records that remain after a loss are outdated (`dynamo.disk.outdated`), unless only the end of
the log was torn (`dynamo.disk.torn_logs`).
"""

import logging
from collections.abc import Collection
from pathlib import Path

from dynamo.disk.folder import CURRENT, database_files, new_subfolder
from dynamo.disk.free_space import mib
from dynamo.disk.markers import Marker
from dynamo.disk.value_files import ValueFiles
from dynamo.system import lookup

log = logging.getLogger("dynamo.disk")

MARKER = Marker("RECORDS-LOST")
TORN = Marker("TORN-LOG")
"""Records that the end of a log was cut off. Without `MARKER`, nothing else was lost."""
GAP = Marker("TWO-LOGS")
"""Records that `may_have_gap` was true. It is deleted once the saved hash trees are invalidated."""
_BEING_CREATED = b"MANIFEST-000001\n"
"""The contents of CURRENT in a new database. Both engines change it after creating the log."""


def missing_part(folder: Path, files: ValueFiles) -> str:
    """Describe what is missing from `folder` without the engine noticing, or return ""."""
    current = folder / CURRENT
    if any(path.suffix == ".log" for path in database_files(folder)):
        return ""
    if lookup.exists(current) and current.read_bytes() != _BEING_CREATED:
        return "its write-ahead log, NUMBER.log, is missing"
    if next(files.numbers(), None) is not None:
        return "only its value files are left"
    return ""


def may_have_gap(folder: Path) -> bool:
    """Return whether a power failure may have lost commits that precede surviving commits.

    Neither engine syncs its log when it begins the next log. LevelDB never syncs the old log again,
    and RocksDB does so with the next synced commit. The lost commits were not durable, so the node
    need not bootstrap. But the saved hash trees may include them, and hide them from anti-entropy.
    """
    return sum(path.suffix == ".log" for path in database_files(folder)) > 1


def set_aside(folder: Path, files: ValueFiles, numbers: Collection[int]) -> None:
    """Move the value files of lost records into a new subfolder, and log its path and size."""
    aside = new_subfolder(folder, "orphaned")
    log.warning(
        "moving %s of value files to %s, because their records are lost. Delete that folder once "
        "all data is back",
        mib(sum(map(files.size, numbers))),
        aside,
    )
    files.move(numbers, aside)
