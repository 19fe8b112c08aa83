"""`Dataset.read(types=)`: converts fields of rows from texts.

Types are named, never guessed: a guess would depend on the rows that a task happens to get.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from datetime import date, datetime, time
from typing import Any

from mapreduce.api import Context
from mapreduce.data.formats.contract import shown
from mapreduce.dataset.operations import Items, Operation, label_of
from mapreduce.errors import JobError

Types = Mapping[Any, Callable[[str], Any]]
"""The name of a field, or in rows without names its index -> a type, or a function of the text."""

_TRUTH = {"true": True, "yes": True, "1": True, "false": False, "no": False, "0": False}


def _truth(text: str) -> bool:
    if (truth := _TRUTH.get(text.strip().lower())) is None:
        raise ValueError(f"a bool is one of {', '.join(_TRUTH)}")
    return truth


_PARSERS: dict[Any, Callable[[str], Any]] = {
    bool: _truth,
    **{kind: kind.fromisoformat for kind in (date, datetime, time)},
}
"""For the types that don't parse a text when they are called."""


@dataclass(frozen=True)
class Typed(Operation):
    types: Types

    def __post_init__(self) -> None:
        if not isinstance(self.types, Mapping) or not all(map(callable, self.types.values())):
            raise JobError(
                'types has a type or a function for each field, as in {"price": float, "day": '
                f"datetime.date}}, not {shown(self.types)}"
            )

    @property
    def label(self) -> str:
        return label_of("types", *self.types)

    def apply(self, items: Items, context: Context) -> Items:
        parsers = [(name, _PARSERS.get(kind, kind)) for name, kind in self.types.items()]
        for row in items:
            for name, parse in parsers:
                try:
                    value = row[name]
                except (LookupError, TypeError):
                    raise JobError(
                        f"types names the field {name!r}, which the row {shown(row)} of "
                        f"{context.input!r} lacks"
                    ) from None
                try:
                    is_missing = value is None or (value == "" and parse is not str)
                    row[name] = None if is_missing else parse(str(value))
                except Exception as error:
                    raise JobError(
                        f"the field {name!r} is {shown(value)} in the row {shown(row)} of "
                        f"{context.input!r}: {error}; give types a function that reads such "
                        "texts, or drop these rows with skip_bad_records"
                    ) from error
            yield row
