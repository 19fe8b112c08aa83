"""A parsed and validated SQL expression. It is plain data, so reuse can fingerprint it."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any, Literal

from mapreduce.data.sql.paths import Path, Paths, branches

SHOWN_CHARACTERS = 200
Operand = Path | int | str
"""A field's path, the decimal places of a number, a string constant, or "" for anything else."""
Scope = Literal["row", "key", "window", "group"]
"""What a result is computed from: one row, a row's windows, or a group, which has one result.

A "key" is part of a PARTITION BY. It needs only one row, but treats None as its window does.
"""

POSITION = "the position of a row"
"""The name of a column that numbers the rows of a batch. It decides ties."""
GROUP = "the group of a row"
"""The name of a column that numbers the groups of a batch, for aggregates."""


@dataclass(frozen=True)
class Expression:
    text: str
    paths: Paths
    values: Mapping[str, Any]
    """The values of the `$name` parameters that the expression uses."""
    has_decimals: bool
    """True if a parameter or a cast is a decimal. Literals such as 1.19 are not included."""
    is_cast: bool
    """True if the outermost operation is a cast, so the result type is the same for all rows."""
    comparisons: tuple[tuple[Operand, ...], ...]
    """The operands of each comparison."""
    duckdb_version: str
    """Included for the fingerprint, because another DuckDB version may give other results."""
    ordered: tuple[str, ...] = ()
    """The fields that the expression orders or adds without converting them, as in `price > 5`."""
    copied: str = ""
    """The field whose values the expression returns without converting them, if any."""
    uncast: tuple[tuple[str, bool], ...] = ()
    """The fields whose numeric type may matter, each with whether it is only compared."""
    may_share_query: bool = False
    """False with a lambda, because DuckDB would read its `x.a` from any column named `x`."""
    null_rules: tuple[tuple[Path, str], ...] = ()
    """Pairs of a field path and the rule from `nulls` for the type its nulls may be given."""
    checks_durations: bool = False
    """True to refuse durations with nanoseconds. Jobs stored before plan version 5 don't."""
    differences: tuple[tuple[Path, ...], ...] = ()
    """The operands of each subtraction, with () for an operand that is not a field."""
    width_sensitive: tuple[str, ...] = ()
    """The fields whose width as integers may change the result, as in `hash(id)`."""
    scope: Scope = "row"
    query: str = ""
    """The SQL that DuckDB runs, if it is not `text`."""
    partitions: tuple[tuple[str, ...], ...] = ()
    """For each window, the SQL of the expressions in its PARTITION BY."""
    grouped: tuple[str, ...] = ()
    """The fields whose equal values PARTITION BY or DISTINCT bring together."""
    key_fields: tuple[str, ...] = ()
    """The fields of an aggregate's key, which it may use outside of aggregate functions."""

    @property
    def clauses(self) -> str:
        """The end of the expression's query, which also puts the results in order."""
        if self.scope != "group":
            return f'order by "{POSITION}"' if self.scope == "window" else ""
        names = (name.replace('"', '""') for name in self.key_fields if name in self.fields)
        return f'group by "{GROUP}"' + "".join(f', "{n}"' for n in names) + f' order by "{GROUP}"'

    @property
    def fields(self) -> Mapping[str, Paths]:
        """The top-level fields that the expression uses, each with the paths used inside it."""
        return branches(self.paths)

    def __str__(self) -> str:
        text = " ".join(self.text.split())
        return text[:SHOWN_CHARACTERS] + "..." if len(text) > SHOWN_CHARACTERS else text
