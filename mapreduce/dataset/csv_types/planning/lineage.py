"""Traces the fields of a dataset's items back to the CSV fields whose types were inferred.

A user's function hides where its results come from. They may depend on every field that the
function receives, and a field that keeps its name is presumed to be a copy.
"""

import itertools
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any, NamedTuple

from mapreduce.data.formats.wanted import ALL, ONLY_NAMES, Wanted
from mapreduce.data.sql.paths import lower
from mapreduce.dataset.base.fields import Field, names_in
from mapreduce.dataset.base.operations import Call, KeepsRows, MakesKeys, Operation
from mapreduce.dataset.csv_types.declared_types import declared_for
from mapreduce.dataset.csv_types.remedies import OWN_TYPES
from mapreduce.dataset.csv_types.source_types import FieldType, SourceTypes
from mapreduce.dataset.plan.nodes import Source
from mapreduce.dataset.shuffles.aggregation import PartialRows
from mapreduce.dataset.shuffles.positions import WithIndex
from mapreduce.dataset.shuffles.sql_aggregates import SqlAggregates
from mapreduce.dataset.verbs.awaited import Awaited
from mapreduce.dataset.verbs.keying import CountBy, KeyBy
from mapreduce.dataset.verbs.rows import DistinctKeys, Drop, Rename, Select
from mapreduce.dataset.verbs.sql_verbs import WithColumns

if TYPE_CHECKING:
    from mapreduce.data.sql.expression import Expression


class Origin(NamedTuple):
    """A CSV field that is unclear, may contain codes, or whose type the user has not asked for."""

    source: Source
    type: FieldType

    @property
    def is_converted_implicitly(self) -> bool:
        """True if the field is converted, although the user may expect its text."""
        is_default = self.source.infer_types is None
        return self.type.is_converted and (is_default or bool(self.type.notation))


Origins = tuple[Origin, ...]


class Column(NamedTuple):
    """The origins of one field."""

    copied: Origins = ()
    """The CSV fields whose values the field contains."""
    computed: Origins = ()
    """The CSV fields from which an expression or aggregate has computed the field."""
    is_as_read: bool = False
    """True if the rows may still contain the field's text, so that a later task can convert it."""
    has_strings: bool = True
    """False if all values stem from CSV fields that were inferred as numbers or dates."""

    @property
    def origins(self) -> Origins:
        return self.copied + self.computed

    @property
    def converted(self) -> "Column":
        """The field after an operation that needs its type, as for a key."""
        return self._replace(is_as_read=False)


@dataclass(frozen=True)
class Lineage:
    """The origins of all fields of a dataset's items."""

    columns: Mapping[Any, Column] = field(default_factory=dict)
    hidden: Origins = ()
    """The CSV fields that a user's function has received."""
    is_only_csv: bool = False
    """True if any field outside of `columns` can only be a CSV field that the sample lacks."""
    entries: str = ""
    """The user's `types`, for the remedy for such a field; see `Typed.entries`."""

    @classmethod
    def of_source(cls, source: Source, types: SourceTypes) -> "Lineage":
        def column(kind: FieldType) -> Column:
            origin = Origin(source, kind)
            is_traced = origin.is_converted_implicitly or kind.problem or kind.equal_spellings
            has_strings = not kind.is_converted or bool(kind.problem) or types.has_other_formats
            copied = (origin,) if is_traced else ()
            return Column(copied, (), not types.has_other_formats, has_strings)

        columns = {kind.name: column(kind) for kind in types.fields}
        is_only_csv = not (types.refusal or types.has_other_formats)
        return cls(columns, (), is_only_csv, declared_for(source).entries())

    @classmethod
    def merged(cls, lineages: Sequence["Lineage"], *, is_union: bool) -> "Lineage":
        """Return the lineage of a union or join."""
        if len(lineages) == 1:
            return lineages[0]
        columns: dict[Any, Column] = {}
        for name, column in itertools.chain(*(lineage.columns.items() for lineage in lineages)):
            known = columns.get(name, column)
            is_untraced = is_union and any(name not in other.columns for other in lineages)
            columns[name] = Column(
                _distinct(known.copied, column.copied),
                _distinct(known.computed, column.computed),
                known.is_as_read and column.is_as_read,
                known.has_strings or column.has_strings or is_untraced,
            )
        hidden = _distinct(*(lineage.hidden for lineage in lineages))
        entries = OWN_TYPES if any(lineage.entries for lineage in lineages) else ""
        return cls(columns, hidden, all(lineage.is_only_csv for lineage in lineages), entries)

    @property
    def all_origins(self) -> Origins:
        return _distinct(self.hidden, *(column.origins for column in self.columns.values()))

    @property
    def copied_numbers(self) -> tuple[Any, ...]:
        """The fields whose strings can only be the text of converted values."""
        return tuple(name for name, column in self.columns.items() if not column.has_strings)

    @property
    def is_empty(self) -> bool:
        return self == Lineage()

    def column(self, name: Any) -> Column:
        return self.columns.get(name, Column(computed=self.hidden))

    def used_by(self, key: Callable[[Any], Any] | None) -> Origins:
        """Return the CSV fields on which a key may depend."""
        if not isinstance(key, Field):
            return self.all_origins
        return _distinct(self.hidden, *(self.column(name).origins for name in names_in(key)))

    def names_like(self, sql_names: Iterable[str]) -> list[str]:
        """Return the known fields that the lower-case names of a SQL expression refer to."""
        wanted = set(sql_names)
        return [name for name in self.columns if isinstance(name, str) and lower(name) in wanted]

    def after(self, operation: Operation) -> "Lineage":
        """Return the lineage of an operation's results."""
        match operation:
            case Select(names):
                return self._with({n: self.columns[n] for n in names if n in self.columns})
            case Drop(names):
                return self._with({n: col for n, col in self.columns.items() if n not in names})
            case Rename(names):
                return self._with({names.get(n, n): col for n, col in self.columns.items()})
            case WithColumns():
                added = zip(operation.names, map(self._of_expression, operation.expressions))
                if isinstance(operation, SqlAggregates):
                    return self._with({**self.after(operation.partial).columns, **dict(added)})
                return self._with({**self._converted(operation.looks_at), **dict(added)})
            case CountBy(key=key):
                return self._with({"key": self._of_key(key), "value": Column()})
            case PartialRows(keys, results):
                columns = {k.name if type(k) is Field else "key": self._of_key(k) for k in keys}
                for result in results:
                    counts_rows = result.of is None and result.fold == "count"
                    columns[result.name] = Column(
                        (), () if counts_rows else self.used_by(result.of)
                    )
                return self._with(columns)
            case _ if operation.wanted(ALL) == ONLY_NAMES:
                # No value is passed on, as from the right side of a semi join.
                return Lineage(is_only_csv=True)
            case KeyBy(method="group_by") | WithIndex():
                return Lineage(self.columns, self.all_origins)
            case Call() | Awaited() if not _is_filter(operation):
                columns = {n: col._replace(has_strings=True) for n, col in self.columns.items()}
                return Lineage(columns, self.all_origins)
            case DistinctKeys():
                return self._with(self._converted(ALL))
            case MakesKeys(compares=Wanted(names=tuple(key_names))):
                as_keys = {n: self.columns[n].converted for n in key_names if n in self.columns}
                return self._with({**self.columns, **as_keys})
            case KeepsRows(looks_at=Wanted(names=tuple()) as named):
                return self._with(self._converted(named))
            case KeepsRows() | Awaited():
                # A function has received the rows, and only dicts get their text back afterwards.
                positions = tuple(str(name) for name in self.columns if isinstance(name, int))
                return self._with(self._converted(Wanted(positions)))
        # Only the operations above are known to leave a field's text where a later task expects it.
        return self._with({name: column.converted for name, column in self.columns.items()})

    def _with(self, columns: Mapping[Any, Column]) -> "Lineage":
        return replace(self, columns=columns)

    def _converted(self, typed: Wanted) -> dict[Any, Column]:
        """Return the columns after an operation that needs the types of the fields `typed`."""
        return {n: c.converted if typed.includes(str(n)) else c for n, c in self.columns.items()}

    def _of_key(self, key: Callable[[Any], Any] | None) -> Column:
        if type(key) is Field:
            return self.column(key.name).converted
        return Column((), self.used_by(key))

    def _of_expression(self, expression: "Expression") -> Column:
        source = next(map(self.column, self.names_like([expression.copied])), Column())
        used = (self.columns[name].origins for name in self.names_like(expression.fields))
        return source._replace(computed=_distinct(self.hidden, *used), is_as_read=False)


def _is_filter(operation: Call | Awaited) -> bool:
    return isinstance(operation, KeepsRows) or operation.method == "filter"


def _distinct(*origins: Origins) -> Origins:
    return tuple(dict.fromkeys(itertools.chain(*origins)))
