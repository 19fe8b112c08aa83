"""Key functions made from field names, as in `sort("price")`."""

from collections.abc import Callable, Collection, Iterable, Sequence
from dataclasses import dataclass
from typing import Any

from mapreduce.api import Context
from mapreduce.columns.exact_columns import NO_TYPE, Columns
from mapreduce.data import columnar
from mapreduce.data.columnar.tables import ItemLayout, ItemTable
from mapreduce.data.formats import tabular
from mapreduce.data.formats.contract import shown
from mapreduce.data.formats.wanted import Wanted, squeezed
from mapreduce.errors import JobError


@dataclass(frozen=True)
class Field:
    """A key function that returns one field of an item.

    >>> Field("id")({"id": 7}), Field("value")(("be", 2))
    (7, 2)
    """

    name: str

    def __call__(self, item: Any) -> Any:
        row = item if type(item) is dict else tabular.as_row(item)
        try:
            return row[self.name]
        except KeyError:
            raise JobError(
                f"an item has no field {self.name!r}, only {shown(list(row))}"
                + (
                    near_miss(self.name, row)
                    or nested_advice(self.name)
                    or f"; if some rows lack it, write lambda row: row.get({self.name!r})"
                )
            ) from None

    def __repr__(self) -> str:
        return repr(self.name)


@dataclass(frozen=True, repr=False)
class Fields(Field):
    """A key function that returns a tuple of fields. `name` joins their names with commas."""

    parts: tuple[Field, ...]

    def __call__(self, item: Any) -> Any:
        return tuple([part(item) for part in self.parts])


def near_miss(name: object, present: Iterable[object]) -> str:
    """Return a hint for a missing-field error if another field differs only in spaces or case.

    >>> near_miss("price", ["ID", "PRICE"])
    "; 'PRICE' differs only in case: use that name"
    """
    if not isinstance(name, str):
        return ""
    for other in present:
        if not isinstance(other, str) or squeezed(other) != squeezed(name):
            continue
        if other.strip() == name:
            return f"; {other!r} has spaces around it: use that name, or a format like csv:trim=yes"
        what = "case" if other.casefold() == name.casefold() else "spaces or case"
        return f"; {other!r} differs only in {what}: use that name"
    return ""


def nested_advice(name: str) -> str:
    """Return the end of a message about a missing field whose name may be a path, such as a.b."""
    if "." not in name:
        return ""
    path = ".".join(f'"{step}"' for step in name.split("."))
    return f"; if it is a nested field, first add with_columns({{{name!r}: {path!r}}})"


def warn_of_near_misses(
    option: str, names: Iterable[object], row: Collection[object], context: Context
) -> None:
    """Warn about each of `names` that the row lacks, but has with other spaces or case."""
    for name in names:
        if name not in row and (cause := near_miss(name, row)):
            warning = f"{option} names the field {name!r}, which a row lacks{cause}"
            if warning not in context._engine.warnings:
                context._engine.warnings.append(warning)


def function_of(key: Callable[[Any], Any] | Sequence[str] | None) -> Any:
    """Convert a field name or list of names to a key function; return anything else as is."""
    if isinstance(key, list | tuple) and key and all(isinstance(name, str) for name in key):
        return Fields(",".join(key), tuple(map(Field, key)))
    return Field(key) if isinstance(key, str) else key


def names_in(function: object) -> tuple[str, ...]:
    """Return the field names of a `Field` or `Fields` key, or () for a user's function."""
    parts = function.parts if isinstance(function, Fields) else [function]
    return tuple(part.name for part in parts if isinstance(part, Field))


def used_by(function: object) -> Wanted:
    """Return the fields that a key function may read: all of them for a user's function."""
    return Wanted(tuple(dict.fromkeys(names_in(function))) or None)


def type_of(function: object, columns: Columns) -> str:
    """Return the column type of a single-field key, or `NO_TYPE` if it is unknown."""
    return columns.get(function.name, NO_TYPE) if type(function) is Field else NO_TYPE


def key_in(table: ItemTable, function: object, *, allows_nan: bool = False) -> ItemLayout:
    """Return the column or columns that a `Field` key selects from a table.

    Raises `NeedsRows` if their values can't be compared in columnar form.
    """
    columns = key_columns(table, names_in(function), allows_nan=allows_nan)
    return columns if isinstance(function, Fields) else columns[0]


def key_columns(table: ItemTable, names: Sequence[str], *, allows_nan: bool = False) -> ItemLayout:
    """Return a table's key columns as a tuple; raise `NeedsRows` if they can't be compared."""
    row = table.row(names)
    columnar.arrays.check_keys({name: row[name] for name in names}, allows_nan=allows_nan)
    return tuple(row[name] for name in names)
