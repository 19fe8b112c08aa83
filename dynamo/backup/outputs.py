"""Handles job outputs that a backup could not save consistently (`dynamo.files.publishing`).

An output that a job was still publishing is left out. An output that was replaced or updated
while the backup read it may mix the files of two runs. Its files are kept, because a table that
grows all day would otherwise never be backed up. But its `_SUCCESS` is replaced by a
`_PUBLISHING` marker, so that readers refuse a restored copy.
"""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec

from dynamo.backup.folder import Damaged, Folder
from dynamo.backup.format import Backup, SavedKey, Segment, Value
from dynamo.files import of_small_file
from dynamo.files.publishing import Markers
from dynamo.markers import PUBLISHING, SUCCESS, is_unfinished


class Incomplete(NamedTuple):
    """An inconsistent job output at `path`, with the keys that the backup omits and adds for it."""

    path: str
    left_out: Sequence[str]
    added: Sequence[SavedKey]
    warning: str


def incomplete(
    folder: Folder,
    segments: Sequence[Segment],
    before: Markers,
    after: Markers,
    changed: Collection[str],
) -> list[Incomplete]:
    """Return the job outputs in `segments` that were not saved consistently.

    `before` and `after` are snapshots of the `_SUCCESS` and `_PUBLISHING` files from before and
    after the segments were read. `changed` names the output folders that changed in between.
    """
    unfinished = before.unfinished | after.unfinished
    outputs = []
    for path in sorted({*unfinished, *changed}):
        keys = _keys_in(folder, segments, path)
        if path in unfinished:
            warning = (
                f"{path} is left out, because a job was publishing its output there; if that job "
                f"has died, run it again, or delete {path}/{PUBLISHING}"
            )
            outputs.append(Incomplete(path, keys, (), warning))
        elif keys or f"{path}/{SUCCESS}" in after.values:  # otherwise the output was deleted
            outputs.append(_mixed_output(path, keys))
    return outputs


def _mixed_output(path: str, keys: Collection[str]) -> Incomplete:
    marker = f"{path}/{PUBLISHING}"
    success = f"{path}/{SUCCESS}"
    entry = SavedKey(marker, (Value(msgspec.msgpack.encode(of_small_file(b""))),))
    warning = (
        f"{success} is left out, because a job wrote that folder during the backup; its files may "
        f"be of two runs, so readers refuse a restored copy until you delete {marker}"
    )
    # With `_UPDATE`, readers would take the saved marker of an append for a commit in progress.
    left_out = [key for key in (success, f"{path}/_UPDATE") if key in keys]
    return Incomplete(path, left_out, [entry] if keys and marker not in keys else [], warning)


def has_whole(folder: Folder, backup: Backup, path: str) -> bool:
    """Return whether `backup` contains a complete job output in the folder `path`.

    The keys are examined too, because backups of earlier releases don't list incomplete outputs.
    """
    with suppress(Damaged):
        keys = set(_keys_in(folder, backup.segments, path))
        lacks_keys = path in backup.incomplete or f"{path}/{SUCCESS}" in backup.left_out
        restored = keys.difference(backup.left_out)
        return bool(restored) and not lacks_keys and not is_unfinished(path, keys.__contains__)
    return False


def _keys_in(folder: Folder, segments: Iterable[Segment], path: str) -> list[str]:
    prefix = f"{path}/"
    near = (segment for segment in segments if segment.may_have([prefix]))
    entries = (entry for segment in near for entry in folder.segment(segment.name))
    return [entry.key for entry in entries if entry.key.startswith(prefix)]
