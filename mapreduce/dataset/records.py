"""The two ends of a chain: from the engine's records, which are pairs, to items, and back."""

import dataclasses
import operator
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context, Pair
from mapreduce.dataset.operations import Items, Operation

NO_KEY = b"\0mapreduce item"
"""In pickled files an item that is a pair is a record as it is, so jobs and datasets read each
other's outputs. Any other item is the value of a record with this key."""


# Reading -----------------------------------------------------------------------------------------


@dataclass(frozen=True)
class Values(Operation):
    """Records without their positions."""

    table_format: str = ""
    """The format of the input, if it can be read as tables too."""

    def apply(self, items: Items, context: Context) -> Items:
        return map(operator.itemgetter(1), items)


class Pairs(Operation):
    """Records whose keys are data."""

    def apply(self, items: Items, context: Context) -> Items:
        return items


class Unpack(Operation):
    """The items of records that `Pack` has made."""

    def apply(self, items: Items, context: Context) -> Items:
        return unpacked(items)


def unpacked(records: Iterator[Pair]) -> Items:
    for record in records:
        key = record[0]
        yield record[1] if type(key) is bytes and key == NO_KEY else record


# Writing -----------------------------------------------------------------------------------------


class Pack(Operation):
    """Records for a pickled file."""

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        for item in items:
            yield item if type(item) is tuple and len(item) == 2 else (NO_KEY, item)


# Tables ------------------------------------------------------------------------------------------


def flat(item: Any) -> Any:
    """As in the output of a job, a value that is a tuple or list becomes several fields."""
    if type(item) is tuple and len(item) == 2 and isinstance(item[1], tuple | list):
        return item[0], *item[1]
    return item


def as_row(item: Any) -> dict[str, Any]:
    """An item as a row of a table.

    >>> as_row({"id": 7}), as_row(("be", 2)), as_row("be")
    ({'id': 7}, {'key': 'be', 'value': 2}, {'value': 'be'})
    """
    if isinstance(item, dict):
        return item
    if type(item) is tuple and len(item) == 2:
        return {"key": item[0], "value": item[1]}
    if isinstance(item, tuple) and hasattr(item, "_fields"):
        return dict(zip(item._fields, item))
    if isinstance(item, tuple):
        return {str(index): field for index, field in enumerate(item)}
    if dataclasses.is_dataclass(item):
        return {field.name: getattr(item, field.name) for field in dataclasses.fields(item)}
    return {"value": item}
