"""Keeps `dynamo undelete` from mixing two loads of a table that jobs have updated.

A *load* is one job's write to the table. Each load uses its own file names, so a restored part
would otherwise end up next to the parts that replaced it.
"""

import posixpath
from collections import defaultdict
from collections.abc import Iterable, Mapping

from dynamo.files.catalog import trash
from dynamo.files.manifest import Manifest
from dynamo.markers import enclosing_outputs
from mapreduce.data.locations import SUCCESS
from mapreduce.data.outputs.parts import holds_output, tag_in


def table_of(path: str) -> str:
    """Return the root folder of the table that a part file belongs to, or "" for other files.

    >>> table_of("/sales/day=1/part-00000.csv"), table_of("/sales/notes.txt")
    ('/sales', '')
    """
    folder, name = posixpath.split(path)
    return [folder, *enclosing_outputs(folder)][-1] if holds_output(name) else ""


class Tables:
    """An index of the existing parts of updated tables, to find what replaced a deleted part."""

    def __init__(self, deleted: Iterable[trash.Deleted], present: Mapping[str, Manifest]) -> None:
        known = [*((record.path, record.manifest) for record in deleted), *present.items()]
        tables = {table_of(path) for path, _ in known if tag_in(path)} - {""}
        written = {(path, file.modified_at) for path, file in known}
        self._parts: dict[str, dict[float, list[str]]] = defaultdict(lambda: defaultdict(list))
        """Existing part paths, by the folder that their job may have replaced and by write time."""
        for path, file in present.items():
            if (table := table_of(path)) in tables:
                is_whole = not tag_in(path) and (f"{table}/{SUCCESS}", file.modified_at) in written
                folder = table if is_whole else posixpath.dirname(path)
                self._parts[folder][file.modified_at].append(path)
        self._later: dict[tuple[str, float], frozenset[str]] = {}

    def successors(self, deleted: trash.Deleted) -> frozenset[str]:
        """Return the existing parts that replaced a deleted part, or were added since."""
        if not (table := table_of(deleted.path)):
            return frozenset()
        key = posixpath.dirname(deleted.path), deleted.deleted_at
        if key not in self._later:
            loads = (load for folder in {table, key[0]} for load in self._parts[folder].items())
            later = (paths for written_at, paths in loads if written_at >= deleted.deleted_at)
            self._later[key] = frozenset().union(*later)
        return self._later[key]
