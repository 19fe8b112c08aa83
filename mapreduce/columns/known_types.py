"""The column types that a task knows for its rows.

Rows travel as Python objects, which don't distinguish int32 from int64. So the types of the
original tables are sent along as `ColumnTypes`, which contain two kinds of entries:

- A `Hint` restores a column's type if its values still fit that type. Hints are kept across a
  user's function, and don't say which fields exist.
- *Exact columns* supply the fields and types when there are no values to infer them from: see
  `mapreduce.columns.exact_columns`.

Types are given by name, so this module needs no pyarrow. Pieces, the frames of pickled files and
stored operations contain them as text, with one line for each entry:

    hint    = fields TAB fields [TAB JSON [TAB fields [TAB fields]]]    the parts of `Hint`
    columns = ("=" / "<" / ">") JSON                                    `rows`, `left` or `right`

Readers skip all other lines.
"""

import functools
import itertools
import json
import weakref
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any, TypeVar

from mapreduce.columns.exact_columns import (
    NO_TYPE,
    OTHERS,
    TEXT,
    UNKNOWN,
    UNREAD,
    UNTYPED,
    Columns,
    FrozenColumns,
    format_fields,
    parse_fields,
    unite,
)
from mapreduce.columns.placeholders import GUESSES, usual_type
from mapreduce.errors import JobError

_Entry = TypeVar("_Entry")
_EMPTY = FrozenColumns({})


@dataclass(frozen=True)
class Hint:
    """What is lost when the rows of one table become Python objects.

    Each part maps column names to one kind of information.
    `mapreduce.data.formats.arrow.travelling_types` creates hints and applies them.
    """

    schema: Columns = _EMPTY
    texts: Columns = _EMPTY
    """The time columns that a reader turned into strings. Only these are parsed back."""
    orders: Mapping[str, str] = _EMPTY
    """The listings of ordered categories; see `categories`."""
    losses: Mapping[str, str] = _EMPTY
    """Warnings about what can't be restored. Each is worded to follow the column's name."""
    in_utc: Columns = _EMPTY
    """The types of columns whose naive timestamps stand for UTC; see `naive_utc`."""
    assumed: Columns = _EMPTY
    """The types that pandas has assumed for columns without values; see `assumed_types`."""

    def __post_init__(self) -> None:
        for name, part in vars(self).items():
            object.__setattr__(self, name, FrozenColumns.of(part))

    def __bool__(self) -> bool:
        return any(vars(self).values())

    def of_columns(self, is_kept: Callable[[str], bool]) -> "Hint":
        """Return the hint for only the columns for which `is_kept` is true."""
        parts = vars(self).values()
        return Hint(*({name: part[name] for name in part if is_kept(name)} for part in parts))

    def plus(self, other: "Hint") -> "Hint":
        """Return one hint for the columns of both hints, which must have no column in common."""
        pairs = zip(vars(self).values(), vars(other).values())
        return Hint(*(dict([*own.items(), *added.items()]) for own, added in pairs))

    def renamed(self, names: Mapping[str, str]) -> "Hint":
        """Rename columns, replacing any that already have a new name. `names` maps old to new."""
        replaced = set(names.values()).difference(names)
        kept = self.of_columns(lambda name: name not in replaced)
        parts = vars(kept).values()
        return Hint(*({names.get(name, name): part[name] for name in part} for part in parts))


NO_HINT = Hint()


@dataclass(frozen=True)
class ColumnTypes:
    """The hints and exact columns of all tables that some rows may stem from.

    Entries that say nothing are dropped, so the value is false if nothing is known.

    Examples:
        >>> types = ColumnTypes([Hint({"id": "int32"})], rows=[{"id": "int32", "day": "null"}])
        >>> types.encode()
        '={"id": "int32", "day": "null"}\\nid:int32\\t'
        >>> ColumnTypes.decode(types.encode()) == types
        True
    """

    hints: Sequence[Hint] = ()
    rows: Sequence[Columns] = ()
    """The exact columns of the items, for each schema that the task has read."""
    left: Sequence[Columns] = ()
    """Inside `join(on=)`, the exact columns of the left side."""
    right: Sequence[Columns] = ()

    def __post_init__(self) -> None:
        rows = (columns for columns in self.rows if columns != UNKNOWN)
        object.__setattr__(self, "hints", tuple(filter(None, self.hints)))
        object.__setattr__(self, "rows", tuple(map(FrozenColumns.of, rows)))
        object.__setattr__(self, "left", tuple(map(FrozenColumns.of, self.left)))
        object.__setattr__(self, "right", tuple(map(FrozenColumns.of, self.right)))

    def __bool__(self) -> bool:
        return bool(self.hints or self.rows or self.left or self.right)

    # Combining and changing

    @classmethod
    def concatenate(cls, all_types: Iterable["ColumnTypes"]) -> "ColumnTypes":
        """Return all entries of `all_types`, in the order given."""
        by_field = zip(*((types.hints, types.rows, types.left, types.right) for types in all_types))
        return cls(*(list(itertools.chain(*entries)) for entries in by_field))

    def union(self, *others: "ColumnTypes") -> "ColumnTypes":
        """Return the distinct entries of all these types, in the order in which they are stored.

        The order decides between conflicting entries, so it must not depend on which came first.
        """
        every = self.concatenate([self, *others])
        return ColumnTypes(
            _distinct(every.hints, _format_hint),
            _distinct(every.rows, _format_columns),
            _distinct(every.left, _format_columns),
            _distinct(every.right, _format_columns),
        )

    @functools.cached_property
    def only_hints(self) -> "ColumnTypes":
        """What is still known after a user's function, which may return other fields."""
        return ColumnTypes(self.hints)

    def map_hints(self, change: Callable[[Hint], Hint]) -> "ColumnTypes":
        return replace(self, hints=[change(hint) for hint in self.hints])

    def map_rows(self, change: Callable[[Columns], Columns]) -> "ColumnTypes":
        """Apply `change` to each schema in `rows`, or to `UNKNOWN` if there is none."""
        rows = [change(columns) for columns in self.rows or [UNKNOWN]]
        return ColumnTypes(self.hints, rows, self.left, self.right)

    # The columns of the rows

    @functools.cached_property
    def columns(self) -> Columns:
        """The merged columns of all `rows`, with types that can be written to a file."""
        columns = unite(self.rows or [UNKNOWN])
        in_files = {**dict.fromkeys(GUESSES, NO_TYPE), UNTYPED: TEXT}
        return {name: in_files.get(kind, usual_type(kind)) for name, kind in columns.items()}

    @property
    def complete_columns(self) -> Columns:
        """The columns to give an empty result, or {} unless all columns are known."""
        return {} if OTHERS in self.columns else self.columns

    @functools.cached_property
    def unread(self) -> tuple[str, ...]:
        """The columns that the reader left blank because nothing uses them."""
        if not any(UNREAD in columns.values() for columns in self.rows):
            return ()
        return tuple(name for name, common in unite(self.rows).items() if common == UNREAD)

    @functools.cached_property
    def vague(self) -> Columns:
        """The columns whose time zone or decimal places no value has shown, with their types."""
        if all(GUESSES.keys().isdisjoint(columns.values()) for columns in self.rows):
            return {}
        return {name: kind for name, kind in unite(self.rows).items() if kind in GUESSES}

    @functools.cached_property
    def time_strings(self) -> Columns:
        """The time columns that became strings although the user did not ask for that."""
        texts = (entry for hint in self.hints for entry in hint.texts.items())
        return {name: kind for name, kind in texts if kind != NO_TYPE}

    def certain_types(self, name: str) -> set[str]:
        """Return a column's types in all `rows`, except those that pandas has only assumed."""
        assumed = {hint.assumed.get(name) for hint in self.hints}
        return {columns[name] for columns in self.rows if name in columns} - assumed

    # The stored form

    def encode(self) -> str:
        lines = [_format_hint(hint) for hint in self.hints]
        for marker, schemas in zip(_MARKERS, (self.rows, self.left, self.right)):
            lines += (marker + _format_columns(columns) for columns in schemas)
        return "\n".join(sorted(lines))

    @classmethod
    def decode(cls, text: str) -> "ColumnTypes":
        """Parse what `encode` has returned in any release.

        Raises ValueError or TypeError if a line is malformed.
        """
        if not text:
            return NO_TYPES
        hints = []
        schemas: dict[str, list[Columns]] = {marker: [] for marker in _MARKERS}
        for line in text.split("\n"):
            if "\t" in line:
                hints.append(_parse_hint(line))
            elif line.startswith(_MARKERS):
                schemas[line[0]].append(_parse_columns(line[1:]))
        return cls(hints, *schemas.values())


NO_TYPES = ColumnTypes()


def unrepresentable_time(name: str) -> JobError:
    """Return the error for one of the `time_strings` that user code or a result would receive."""
    return JobError(
        f"the column {name!r} has a time that Python can't represent, such as a year outside 1 to "
        "9999, or nanoseconds without pandas or in a time of day: leave the column out, cast it, "
        'or read the times of Parquet files as strings, with format="parquet:times=text"'
    )


class KnownTypes:
    """A growing set of column types.

    The set includes the types of its `sources`, even those that are added to them later.
    `change` is applied to the value of each source.

    Examples:
        >>> read = KnownTypes()
        >>> both = KnownTypes(read)
        >>> both.add(ColumnTypes(rows=[{"size": "float"}]))
        >>> read.add(ColumnTypes(rows=[{"id": "int32"}]))
        >>> both.value.columns
        {'id': 'int32', 'size': 'float'}
    """

    def __init__(
        self, *sources: "KnownTypes", change: Callable[[ColumnTypes], ColumnTypes] | None = None
    ) -> None:
        self.on_growth: Callable[[], object] | None = None
        """A callback that `add` calls when it has added a new entry."""
        self._added: tuple[set[Any], ...] = set(), set(), set(), set()
        """The added entries for each field of `ColumnTypes`.

        They are sorted only when `value` is read, because a function may return many schemas.
        """
        self._last_added = NO_TYPES
        self._sources = sources
        self._change = change
        self._value = NO_TYPES
        self._inputs: list[object] = []
        """What `_value` was computed from."""
        self.is_current = False
        """True if nothing was added here or to any source since `_value` was computed."""
        self._dependents = weakref.WeakSet[KnownTypes]()  # a broadcast's types outlive a task
        for source in sources:
            source._dependents.add(self)

    def add(self, types: ColumnTypes) -> None:
        if types is self._last_added:  # each block of rows adds its types again
            return
        self._last_added = types
        count = self._count_added()
        for added, entries in zip(self._added, (types.hints, types.rows, types.left, types.right)):
            added.update(entries)
        if self._count_added() > count:
            self._outdate()
            if self.on_growth:
                self.on_growth()

    def _outdate(self) -> None:
        waiting = [self]
        while waiting:
            if (types := waiting.pop()).is_current:
                types.is_current = False
                waiting += types._dependents

    def _count_added(self) -> int:
        return sum(map(len, self._added))

    @property
    def value(self) -> ColumnTypes:
        """All types known so far, in an order that does not depend on when they were added."""
        waiting = [self]  # a chain of operations may be too long for recursion
        while not self.is_current:
            if outdated := [source for source in waiting[-1]._sources if not source.is_current]:
                waiting += reversed(outdated)
            else:
                waiting.pop()._update()
        return self._value

    def _update(self) -> None:
        """Compute this object's value from the current values of its sources."""
        inherited = [source._value for source in self._sources] or [NO_TYPES]
        inputs = [self._count_added(), *inherited]
        if inputs != self._inputs:
            changed = [*map(self._change, inherited)] if self._change else inherited
            # `change` may have called `add`. Most jobs have no types, and skip the union.
            if any(self._added) or any(changed):
                self._value = ColumnTypes(*map(tuple, self._added)).union(*changed)
            else:
                self._value = NO_TYPES
        self._inputs = inputs
        self.is_current = True


# Lines of the stored form ------------------------------------------------------------------------

_MARKERS = "=", "<", ">"


def _distinct(entries: Sequence[_Entry], format_line: Callable[[_Entry], str]) -> list[_Entry]:
    distinct = set(entries)
    return sorted(distinct, key=format_line) if len(distinct) > 1 else list(distinct)


def _format_columns(columns: Columns) -> str:
    return json.dumps(dict(columns.items()))


def _format_hint(hint: Hint) -> str:
    parts = [format_fields(hint.schema), format_fields(hint.texts)]
    if hint.orders or hint.losses or hint.in_utc or hint.assumed:
        parts.append(json.dumps([dict(hint.orders), dict(hint.losses)]))
    if hint.in_utc or hint.assumed:
        parts.append(format_fields(hint.in_utc))
    if hint.assumed:
        parts.append(format_fields(hint.assumed))
    return "\t".join(parts)


@functools.lru_cache(maxsize=256)  # each frame of a file repeats the lines
def _parse_columns(line: str) -> Columns:
    return FrozenColumns(json.loads(line))


@functools.lru_cache(maxsize=256)
def _parse_hint(line: str) -> Hint:
    schema, texts, *rest = line.split("\t")
    orders, losses = json.loads(rest[0]) if rest else ({}, {})
    optional = map(parse_fields, rest[1:])
    return Hint(parse_fields(schema), parse_fields(texts), orders, losses, *optional)
