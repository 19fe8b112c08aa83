"""Whether tasks have seen a field that an SQL expression names.

A field that some rows or files lack is null, so no task can tell that a name is misspelt. The run
decides that from all tasks, before it commits its output.

The same rule finds an operation with `on_error="reject"` for which no task has seen a result.
"""

from collections.abc import Iterable, Mapping

import msgspec


class Sighting(msgspec.Struct, frozen=True):
    """What one task, or several, know of one field of one expression."""

    is_found: bool = False
    is_ruled_out: bool = False
    """True if all their input has exact columns, and these lack the field."""
    complaint: str = ""
    """What to tell the user. It is empty if they have found the field, or have seen nothing."""

    def merge(self, other: "Sighting") -> "Sighting":
        if self.is_found or other.is_found:
            return Sighting(is_found=True)
        complaint = max(self.complaint, other.complaint, key=len)  # one may suggest a name
        return Sighting(False, self.is_ruled_out and other.is_ruled_out, complaint)


def merge_all(several: Iterable[Mapping[str, Sighting]]) -> dict[str, Sighting]:
    merged: dict[str, Sighting] = {}
    for sightings in several:
        for subject, one in sightings.items():
            merged[subject] = merged.get(subject, one).merge(one)
    return merged
