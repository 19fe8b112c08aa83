"""Decides once for each `read` what the point or comma in 1.500 and 1,500 means.

Spreadsheets that write decimal commas separate their fields with semicolons, and most programs that
write tabs have decimal points. So a field that shows the usual mark of its delimiter settles the
others. In a TSV file, a comma may also separate a pair such as 10,20.

Nothing is settled in a job's output, because its fields may come from different sources.
"""

import functools
from collections import defaultdict
from collections.abc import Mapping

from mapreduce.dataset.csv_types import readings
from mapreduce.dataset.csv_types.missing_values import MissingValues
from mapreduce.dataset.csv_types.notations import DECIMAL_COMMA, DECIMAL_POINT, PLAIN, Notation
from mapreduce.dataset.csv_types.sampled import FieldValues
from mapreduce.dataset.csv_types.source_types import FieldName


class DecimalMarks:
    """The decimal marks that the sampled files show in the `fields` that may contain numbers."""

    def __init__(self, fields: Mapping[FieldName, FieldValues], missing: MissingValues) -> None:
        self._fields = fields
        self._missing = missing
        self._delimiters = set[str]().union(*(values.delimiters for values in fields.values()))

    def settled(self, name: FieldName, values: FieldValues) -> Notation | None:
        """Return the notation that other fields show for the numbers of a field, if any."""
        usual = {";": ",", "\t": "."}.get("".join(self._delimiters))
        if not usual or values.written - {"elsewhere"}:
            return None
        # A stray decimal point, as in a coordinate, does not make the commas of a file doubtful.
        allows_both = usual == "," and not values.has_sign(".")
        for marks in self._marks_by_file:
            if not marks[usual] or (all(marks.values()) and not allows_both):
                return None
        if not any(marks[usual] - {name} for marks in self._marks_by_file):
            return None
        if usual == ",":
            return DECIMAL_COMMA
        return DECIMAL_POINT if values.has_sign(",") else PLAIN

    def may_be_pairs(self, values: FieldValues) -> bool:
        """Return whether the commas in a TSV field of numbers may separate pairs instead."""
        if self._delimiters != {"\t"} or not values.has_sign(","):
            return False
        if values.fits(DECIMAL_POINT):
            return False  # The commas group thousands, as in 1,500 and 1,005.25.
        if "strings" in values.written or any(marks["."] for marks in self._marks_by_file):
            return True
        return any(map(_is_padded_unevenly, values.by_file.values()))

    @functools.cached_property
    def _marks_by_file(self) -> list[dict[str, set[FieldName]]]:
        """For each file that shows a mark, the fields that have fractions with each mark."""
        shown: dict[str, dict[str, set[FieldName]]] = defaultdict(lambda: {".": set(), ",": set()})
        for name, of_field in self._fields.items():
            for path, of_file in of_field.by_file.items():
                if mark := _mark_of(of_file.without(self._missing.of(name))):
                    shown[path][mark].add(name)
        return list(shown.values())


def _is_padded_unevenly(values: FieldValues) -> bool:
    """Return whether a file has both 10,20 and 9,2, which no program writes for one column."""
    places = len(next(iter(values.matching(r",\d+0$")), "").partition(",")[2])
    return bool(places and values.matching(rf",\d{{{places}}}$|^[^,]*$", is_wanted=False))


def _mark_of(values: FieldValues) -> str:
    """Return the decimal mark of a field's fractions, or "" unless that is certain."""
    reading = readings.infer(values) if values.matching(r"[.,]\d") else None
    if isinstance(reading, readings.Unclear):
        reading = reading.without_marks
    if not (reading and reading.is_number and values.matching(rf"[{reading.decimal_mark}]\d")):
        return ""
    return reading.decimal_mark
