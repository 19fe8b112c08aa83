"""The two ends of a chain: from the engine's records, which are pairs, to items, and back."""

import dataclasses
import functools
import itertools
import operator
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context, Pair
from mapreduce.data import formats
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.separators import separator
from mapreduce.data.locations import KEYS
from mapreduce.dataset.operations import ExpectPairs, Items, Operation
from mapreduce.errors import JobError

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


class Unpack(Operation):
    """The items of records whose keys are data, or that `Pack` has made."""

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


@dataclass(frozen=True)
class Rows(Operation):
    """Records for `output_format`, which writes only their values."""

    output_format: str

    def apply(self, items: Items, context: Context) -> Iterator[Pair]:
        convert = _converter(self.output_format)
        return zip(itertools.repeat(None), items if convert is None else map(convert, items))


def writer_for(output_format: str, output: str) -> tuple[Operation, str]:
    """What makes records of items, and the format that writes these records.

    >>> writer_for("csv", "out")
    (Rows(output_format='csv:keys=no'), 'csv:keys=no')
    """
    name, *options = output_format.split(":")
    form: Any = formats.writing(output_format)
    if output.startswith(KEYS):
        return ExpectPairs(f"write({KEYS})"), output_format
    if name == "pickle":
        return Pack(), output_format
    if "keys=yes" in options or getattr(form, "key_fields", 1) > 1:
        return ExpectPairs(f"write({output_format})"), output_format
    if getattr(form, "keys", False):
        output_format += ":keys=no"
    return Rows(output_format), output_format


def _converter(output_format: str) -> Callable[[Any], Any] | None:
    """The function from an item to the value that the format writes; None if they are the same."""
    form: Any = formats.writing(output_format)
    match output_format.partition(":")[0]:
        case "text":
            return functools.partial(_line, separator(form.separator), form.none)
        case "csv" | "tsv":
            return functools.partial(_fields, form.header.split(",") if form.header else [])
        case "parquet":
            return functools.partial(_columns, form.names) if form.columns else as_row
        case _:
            return None


def _line(between: str, none: str, item: Any) -> Any:
    if not isinstance(item, tuple):
        return item
    return between.join([none if field is None else str(field) for field in item])


def _fields(names: list[str], item: Any) -> Any:
    if not isinstance(item, dict):
        return flat(item)
    if not names or not item.keys() >= set(names):
        problem = f"lacks fields of header={','.join(names)}" if names else "is a dict"
        raise JobError(
            f"the item {shown(item)} {problem}: name the columns in the format, as in "
            f"csv:header={','.join(map(str, item))}"
        )
    return [item[name] for name in names]


def _columns(names: list[str], item: Any) -> Any:
    return flat(item) if len(names) > 2 else item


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
    if dataclasses.is_dataclass(item):
        return {field.name: getattr(item, field.name) for field in dataclasses.fields(item)}
    return {"value": item}
