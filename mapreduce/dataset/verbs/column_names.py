"""Detects misspelled names in `Dataset.read(columns=)`.

Older files may lack a column, so only all tasks together can tell that no file has it: see
`mapreduce.columns.sightings`.
"""

import difflib
import zlib
from collections.abc import Collection, Iterator, Sequence
from typing import Any

from mapreduce.api import Context
from mapreduce.columns.exact_columns import OTHERS
from mapreduce.columns.sightings import Sighting
from mapreduce.data.formats.wanted import squeezed
from mapreduce.errors import JobError

MAX_KNOWN = 10_000
"""How many field names are remembered. The rows of JSON files may use data as names."""


class ColumnCheck:
    """Tracks which of the `names` occur in a task's input."""

    def __init__(self, names: Sequence[str], context: Context) -> None:
        self.known: set[Any] = set()
        """The fields that tell nothing new if they are seen again."""
        self.is_complete = not names
        """True once all names have been seen."""
        self._names = names
        self._by_squeezed = {squeezed(name): name for name in names}
        self._unseen = set(names)
        self._context = context
        self._has_input = False
        self._subject = f"columns {zlib.crc32(ascii(names).encode()):08x}"
        # A task that stops early rules nothing out.
        context._engine.sightings |= {self._subject_of(name): Sighting() for name in names}

    def look_at(self, fields: Collection[Any]) -> None:
        """Note the fields of a row or file. Raise `JobError` if one misspells a name."""
        self._has_input = True
        for field in fields:
            if field in self.known:
                continue
            if field in self._unseen:
                self._unseen.remove(field)
                self._context._engine.sightings[self._subject_of(field)] = Sighting(is_found=True)
            name = self._by_squeezed.get(squeezed(field)) if isinstance(field, str) else None
            if name is None or field in self._names:
                if len(self.known) < MAX_KNOWN:
                    self.known.add(field)
            elif name not in fields:
                raise JobError(
                    f"`columns` names the field {name!r}, which {self._context.input!r} spells "
                    f"{field!r}: write that name. If the files differ, read both spellings with "
                    f"columns={[*self._names, field]!r}"
                )
        self.is_complete = not self._unseen

    def finish(self) -> Iterator[Any]:
        """Report the names that are still unseen when this empty generator is reached."""
        for schema in self._context._engine.input_types.value.rows if self._unseen else ():
            # A file without rows has only its schema. Its spelling changes no value.
            self._has_input |= OTHERS not in schema
            self.known.update(schema)
        for name in self._unseen:
            subject = self._subject_of(name)
            if name in self.known:
                self._context._engine.sightings[subject] = Sighting(is_found=True)
            elif self._has_input:
                self._context._engine.sightings[subject] = Sighting(
                    False, True, self._complaint(name)
                )
            else:
                del self._context._engine.sightings[subject]
        yield from ()

    def _subject_of(self, name: str) -> str:
        return f"{self._subject}.{self._names.index(name)}"

    def _complaint(self, name: str) -> str:
        others = [field for field in self.known - {*self._names} if isinstance(field, str)]
        nearest = difflib.get_close_matches(name, others, n=1)
        remedy = f"did you mean {nearest[0]!r}? Otherwise remove it" if nearest else "remove it"
        return (
            f"no file has the field {name!r} that `columns` names: {remedy}, and add an empty "
            f"field with with_columns({{{name!r}: 'NULL'}}) if you need one"
        )
