"""The output of a step at a URL, which later steps read where the tasks wrote it.

An object store can rename a file only by copying it. So each attempt gives its part the final name
at once, in a folder of its own:

    step-1/ATTEMPT-RANDOM/part-00003

The folder also contains the parts of attempts that have lost, so nobody may list it. The run knows
the winners' paths, which are the tokens of their parts, and passes them to the readers.
"""

import os
import uuid
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import Any

from mapreduce.data.outputs.parts import Part
from mapreduce.data.outputs.tree import TreePartWriter
from mapreduce.data.outputs.url import UrlOutput


class InPlaceOutput(UrlOutput):
    """A step's folder at a URL, whose commit moves no files."""

    def open(self, name: str, attempt: str) -> TreePartWriter:
        return TreePartWriter(self, name, f"{attempt}-{uuid.uuid4().hex[:8]}/{name}")

    def written(self, part: Part) -> str:
        return os.fsdecode(part.token)

    def commit_intermediate(self, parts: Sequence[Part], summary: Mapping[str, Any]) -> None:
        """Do nothing, because the parts are already in their places."""

    def read_published(self, part: Part) -> Iterator[bytes]:
        return self.read_part(part)

    def retract(self, late: Iterable[str] = (), merged: str | None = None) -> None:
        """Delete the whole folder, which only this run writes."""
        self.remove_folder("")
