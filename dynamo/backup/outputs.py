"""Outputs of jobs that a backup could not save whole (`dynamo.files.publishing`).

One that a job was publishing is left out. One that was whole, but was replaced or updated while the
backup read it, may have files of two runs. These stay in the backup, because a table that grows all
day would else be in none. But it loses its `_SUCCESS` and gets the mark, so readers refuse it.
"""

from collections.abc import Collection, Iterable, Sequence
from contextlib import suppress
from typing import NamedTuple

import msgspec

from dynamo.backup.folder import Damaged, Folder
from dynamo.backup.format import Backup, SavedKey, Segment, Value
from dynamo.files import of_small_file
from dynamo.files.publishing import PUBLISHING, SUCCESS, Marks, is_unfinished


class Incomplete(NamedTuple):
    """What a backup does about such an output in the folder `path`."""

    path: str
    left_out: Sequence[str]
    added: Sequence[SavedKey]
    warning: str


def incomplete(
    folder: Folder,
    segments: Sequence[Segment],
    before: Marks,
    after: Marks,
    changed: Collection[str],
) -> list[Incomplete]:
    """The outputs in `segments` that are not whole. They were read between `before` and `after`,
    and in that time the outputs `changed` have changed."""
    unfinished = before.unfinished | after.unfinished
    found = []
    for path in sorted({*unfinished, *changed}):
        keys = _keys_in(folder, segments, path)
        if path in unfinished:
            warning = (
                f"{path} is left out, because a job was publishing its output there; if that job "
                f"has died, run it again, or delete {path}/{PUBLISHING}"
            )
            found.append(Incomplete(path, keys, (), warning))
        elif keys or f"{path}/{SUCCESS}" in after.values:  # else it was deleted
            found.append(_of_two_runs(path, keys))
    return found


def _of_two_runs(path: str, keys: Collection[str]) -> Incomplete:
    mark = f"{path}/{PUBLISHING}"
    success = f"{path}/{SUCCESS}"
    entry = SavedKey(mark, (Value(msgspec.msgpack.encode(of_small_file(b""))),))
    warning = (
        f"{success} is left out, because a job wrote that folder during the backup; its files may "
        f"be of two runs, so readers refuse a restored copy until you delete {mark}"
    )
    left_out = [success] if success in keys else []
    return Incomplete(path, left_out, [entry] if keys and mark not in keys else [], warning)


def has_whole(folder: Folder, backup: Backup, path: str) -> bool:
    """True if `backup` has a whole output in the folder `path`. Backups of earlier releases don't
    say which of their outputs are incomplete, so this looks at the keys."""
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
