"""The `nulls` argument of `Dataset.read`: the strings that stand for a missing value."""

import itertools
from collections.abc import Collection, Mapping
from typing import Any, NamedTuple

from mapreduce.data.formats.contract import shown
from mapreduce.engine.plan import plan_version
from mapreduce.errors import JobError

FIRST_NULLS = ("N/A", "NA", "NULL", "NaN", "null")
"""The `DEFAULT_NULLS` of the jobs that were stored with a plan version below 5."""
DEFAULT_NULLS = tuple(
    "".join(letters)
    for mark in ("#N/A", "N/A", "NA", "NAN", "NULL")
    for letters in itertools.product(*(sorted({letter, letter.lower()}) for letter in mark))
)
"""The strings that mean a missing value, except in a string field, where NA may be Namibia."""
ByField = tuple[tuple[Any, tuple[str, ...]], ...]
"""Pairs of a field and the strings that stand for None in that field."""


class MissingValues(NamedTuple):
    """The `nulls` that a user has passed, as a list or as a dict by field."""

    listed: tuple[str, ...] | None = None
    by_field: ByField = ()

    @property
    def defaults(self) -> tuple[str, ...]:
        """The usual strings for None outside of string fields, unless a list replaces them."""
        if self.listed is not None:
            return ()
        return DEFAULT_NULLS if plan_version.current() >= 5 else FIRST_NULLS

    def of(self, name: Any) -> tuple[str, ...]:
        """Return all strings that stand for None in a field that is not a string field."""
        return "", *(self.listed or ()), *self.defaults, *dict(self.by_field).get(name, ())

    def advice(self, name: Any, marks: Collection[str]) -> str:
        """Return a `nulls=` that adds `marks` to one field. This can't extend a list."""
        by_field = {field: list(texts) for field, texts in self.by_field}
        return f"nulls={by_field | {name: [*by_field.get(name, ()), *marks]}}"

    def check_applies_to(self, declared: Collection[Any]) -> None:
        """Raise `JobError` if an entry would have no effect, because no types are inferred."""
        if any(name not in declared for name, _ in self.by_field) or (self.listed and not declared):
            raise JobError(
                "with infer_types=False, `nulls` applies only to declared fields: list the fields "
                'in `types`, as in types={"name": str}'
            )


def checked(nulls: object) -> MissingValues:
    """Return the `nulls` argument in sorted order, or raise `JobError`."""
    if isinstance(nulls, Mapping):
        return MissingValues(None, tuple((name, _sorted(texts)) for name, texts in nulls.items()))
    return MissingValues(None if nulls is None else _sorted(nulls))


def _sorted(texts: Any) -> tuple[str, ...]:
    is_list = isinstance(texts, Collection) and not isinstance(texts, str | Mapping)
    if not (is_list and all(isinstance(text, str) for text in texts)):
        raise JobError(
            '`nulls` must be a list of strings, as in ["NA", "-"], or a dict of such lists by '
            f"field, not {shown(texts)}"
        )
    return tuple(sorted(texts))
