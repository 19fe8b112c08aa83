"""Refuses expressions whose result would depend on more than their row or their group."""

import functools
import re
from collections import defaultdict

from mapreduce.data.sql.database import Node, nodes, query, receiver, tree_of
from mapreduce.data.sql.expression import Scope

CLOCK_WORDS = ("current_date", "current_time", "current_timestamp", "localtime", "localtimestamp")
"""Keywords that DuckDB parses as fields, but that read the clock if no such column exists."""
CLOCK = 'reads the clock: write $now, and pass values={"now": datetime.now(UTC)}'

_AGGREGATE = "needs many rows: add OVER (PARTITION BY ...), or use aggregate()"
_WINDOW = "needs other rows: add OVER (PARTITION BY ... ORDER BY ...)"
_VOLATILE = "differs from call to call: use sample() or shuffle(), or hash a field"
_CLASSES = {
    "SUBQUERY": "subqueries, ANY and ALL need other rows: use join(), pass an action's result "
    "in values, or write `x in list`",
    "STAR": "* and COLUMNS stand for several fields: name each",
    "POSITIONAL_REFERENCE": "fields have no positions: name them",
}
_NOT_IN_AGGREGATES = {
    "WINDOW": "a window has a result for each row: use with_columns before or after aggregate",
    "PARAMETER": "aggregate takes no values: use an earlier with_columns",
}
_FUNCTIONS = {
    "unnest|unlist": "makes several rows: use flat_map()",
    r"now|today|transaction_timestamp|(get_)?current_(local)?(date|time|timestamp)": CLOCK,
    r"current_\w+|txid_current|version|getvariable": "depends on the machine: pass it in values",
}
"""Patterns for the names of rejected functions, with the reasons.

They are listed by hand because DuckDB's catalog does not distinguish them from allowed
functions such as `year` and `+`, which depend only on the time zone setting.
"""


def objection(tree: Node, scope: Scope) -> str | None:
    """Return why an expression is not allowed and what to use instead, or None if it is."""
    for node in nodes(tree):
        if node["class"] in _CLASSES:
            return _CLASSES[node["class"]]
        if scope == "group" and node["class"] in _NOT_IN_AGGREGATES:
            return _NOT_IN_AGGREGATES[node["class"]]
        if node["class"] == "WINDOW" and sum(n["class"] == "WINDOW" for n in nodes(node)) > 1:
            return "windows can't be nested: compute the inner one in an earlier with_columns"
        if node["class"] == "FUNCTION" and not node["is_operator"]:
            name = node["function_name"].lower()
            count = len(node.get("arguments", ())) + bool(receiver(node))
            if reason := CLOCK if (name, count) == ("age", 1) else _objection_to(name, scope):
                return f"{name}() {reason}"
    return None


@functools.cache
def _objection_to(function: str, scope: Scope) -> str | None:
    for pattern, reason in _FUNCTIONS.items():
        if re.fullmatch(pattern, function):
            return reason
    for kind, stability, macro in _catalog().get(function, ()):
        if kind == "window" or (kind == "aggregate" and scope != "group"):
            return _AGGREGATE if kind == "aggregate" else _WINDOW
        if stability == "VOLATILE" and function != "error":
            return _VOLATILE
        if kind == "macro":
            if any(word in macro.lower() for word in CLOCK_WORDS):
                return CLOCK
            if inner := objection(tree_of(macro), scope):
                return f"is a macro in which {inner}"
    return None


@functools.cache
def _catalog() -> dict[str, list[list[str]]]:
    """Return the kind, stability and macro body of each overload of each DuckDB function."""
    overloads = defaultdict(list)
    columns = "lower(function_name), function_type, stability, macro_definition"
    for name, *overload in query(f"select {columns} from duckdb_functions()").fetchall():
        overloads[name].append(overload)
    return overloads
