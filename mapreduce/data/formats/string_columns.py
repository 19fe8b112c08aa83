"""The record of the CSV or TSV columns in which a job has written strings that look like numbers.

A reader can't see whether 1.234 was a float, or a string that may mean 1234. Among tabs, the string
10,20 may be a pair. So `_SUCCESS` lists the indexes of the columns with such strings, and type
inference leaves their values unclear. Outputs of release 0.9.0 lack the record.
"""

from collections.abc import Mapping
from typing import Any

FIELD = "string_columns"
ENDINGS = {";": (r"\.\d{3}",), "\t": (r"\.\d{3}", r",\d+")}
"""For each delimiter, the patterns of what follows the first digits in such strings."""


def record_in(summary: Mapping[str, Any] | None) -> set[int]:
    """Return the indexes that the content of `_SUCCESS` lists."""
    indexes = (summary or {}).get(FIELD)
    return {at for at in indexes if type(at) is int} if isinstance(indexes, list) else set()
