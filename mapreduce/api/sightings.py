"""Records of whether tasks have seen the fields that SQL expressions name.

A field that some rows or files lack is null, so a single task can't tell that a name is
misspelled. The run merges the records of all tasks and decides before it commits its output.

The same mechanism checks `Dataset.read(columns=)`, and counts the items that a reader or an
operation with `on_error="reject"` has dropped.
"""

from collections.abc import Iterable, Mapping

import msgspec


class Sighting(msgspec.Struct, frozen=True, omit_defaults=True):
    """Whether one or more tasks found a field that an SQL expression names in their input."""

    is_found: bool = False
    is_ruled_out: bool = False
    """True if the columns of all the tasks' input are known, and don't include the field."""
    complaint: str = ""
    """The message about the missing field. Empty if it was found, or no rows were seen."""
    items: int = 0
    """For a reader or an operation with `on_error="reject"`, how many items it has received."""
    dropped: int = 0
    """How many of these `items` errors have made it drop."""
    name: str = ""
    """The name of that reader or operation, for messages."""

    def merge(self, other: "Sighting") -> "Sighting":
        counts = self.items + other.items, self.dropped + other.dropped, self.name or other.name
        if self.is_found or other.is_found:
            return Sighting(True, False, "", *counts)
        # Prefer the longer message, which may suggest the correct field name.
        complaint = max(self.complaint, other.complaint, key=len)
        return Sighting(False, self.is_ruled_out and other.is_ruled_out, complaint, *counts)


def merge_all(task_sightings: Iterable[Mapping[str, Sighting]]) -> dict[str, Sighting]:
    merged: dict[str, Sighting] = {}
    for sightings in task_sightings:
        for subject, sighting in sightings.items():
            merged[subject] = merged[subject].merge(sighting) if subject in merged else sighting
    return merged


def heavy_loss(sightings: Iterable[Sighting]) -> str:
    """Describe a reader or operation that has dropped more than half of its items, or return "".

    >>> heavy_loss([Sighting(items=4, dropped=2), Sighting(items=4, dropped=3, name="map(fetch)")])
    'errors made map(fetch) drop 3 of its 4 items'
    """
    for seen in sightings:
        if 2 * seen.dropped > seen.items:
            return f"errors made {seen.name} drop {seen.dropped:,} of its {seen.items:,} items"
    return ""
