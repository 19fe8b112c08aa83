"""Records of whether tasks have seen the fields that SQL expressions name.

A field that some rows or files lack is null, so a single task can't tell that a name is
misspelled. The run merges the records of all tasks and decides before it commits its output.

The same mechanism checks `Dataset.read(columns=)`, and detects an operation with
`on_error="reject"` that rejected every item.
"""

from collections.abc import Iterable, Mapping

import msgspec


class Sighting(msgspec.Struct, frozen=True):
    """Whether one or more tasks found a field that an SQL expression names in their input."""

    is_found: bool = False
    is_ruled_out: bool = False
    """True if the columns of all the tasks' input are known, and don't include the field."""
    complaint: str = ""
    """The message about the missing field. Empty if it was found, or no rows were seen."""

    def merge(self, other: "Sighting") -> "Sighting":
        if self.is_found or other.is_found:
            return Sighting(is_found=True)
        # Prefer the longer message, which may suggest the correct field name.
        complaint = max(self.complaint, other.complaint, key=len)
        return Sighting(False, self.is_ruled_out and other.is_ruled_out, complaint)


def merge_all(task_sightings: Iterable[Mapping[str, Sighting]]) -> dict[str, Sighting]:
    merged: dict[str, Sighting] = {}
    for sightings in task_sightings:
        for subject, sighting in sightings.items():
            merged[subject] = merged.get(subject, sighting).merge(sighting)
    return merged
