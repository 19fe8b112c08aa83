"""Finds the fields whose null and non-null rows can be evaluated in the same query.

In JSON a null has no type, and the type of its neighbours could change its result: if `a` is null
and `b` is 1, `coalesce(a, b)::text` would be '1.0' beside floats. So each pattern of nulls takes a
query, except in the fields for which every use in the expression has one of these rules:

    PRESENCE   `a is null`: not even the type of a value matters.
    ANY_TYPE   `a::int`, `a > b`, `a + b > 3`, or `a + b` as the whole expression: the null passes
               through arithmetic alone, to a place whose type does not depend on it.
    a type     `coalesce(a, 0)`: the null always gets the type that the constant has in JSON.
"""

from collections import defaultdict
from collections.abc import Iterable, Mapping
from typing import Any

from mapreduce.data.sql.database import Node
from mapreduce.data.sql.paths import ITEM, Path

Rule = str | None
"""Which type a null may be given: `PRESENCE`, `ANY_TYPE`, a type name, or None if unsafe."""

PRESENCE = "presence"
ANY_TYPE = "any type"
EXAMPLES: Mapping[Rule, Any] = {"int64": 0, "string": "", "bool": False}
"""An example value for each rule that names a type."""
_OF_CONSTANTS = {"INTEGER": "int64", "STRING": "string", "BOOLEAN": "bool"}
"""The Arrow type of each kind of literal. 0.5 is omitted: SQL reads a decimal, JSON a float."""


def rule_of_operand(node: Node, place: int, rule_of_node: Rule) -> Rule:
    """Return the null rule for a node's operand at index `place`.

    `rule_of_node` is the node's own rule, which is `ANY_TYPE` for the root of the expression.
    """
    match node:
        case {"type": "OPERATOR_IS_NULL" | "OPERATOR_IS_NOT_NULL"}:
            return PRESENCE
        case {"class": "CAST" | "COMPARISON" | "CONJUNCTION"} | {"type": "OPERATOR_NOT"}:
            return ANY_TYPE
        case {"type": "COMPARE_IN" | "COMPARE_NOT_IN" | "COMPARE_BETWEEN"} if place == 0:
            return ANY_TYPE
        case {"function_name": "+" | "-" | "*" | "/"} if rule_of_node in (PRESENCE, ANY_TYPE):
            return ANY_TYPE
        case {"type": "OPERATOR_COALESCE", "children": [_, {"literal": {"kind": kind}}]}:
            return _OF_CONSTANTS.get(kind)
    return None


def rules_of_fields(uses: Iterable[tuple[Path, Rule]]) -> dict[Path, str]:
    """Return for each field path the null rule that satisfies all its uses, if there is one.

    A field has no rule if its list items are accessed, or if it is used both whole and in parts.

    >>> rules_of_fields([(("a",), PRESENCE), (("a",), "bool"), (("b",), None), (("b",), ANY_TYPE)])
    {('a',): 'bool'}
    """
    by_path = defaultdict(set)
    for path, rule in uses:
        by_path[path].add(rule)
    rules = {path: _strictest(candidates) for path, candidates in by_path.items()}
    whole = {path for path, rule in rules.items() if rule != PRESENCE}
    excluded = {
        path[0]
        for path in rules
        if ITEM in path or any(path[:end] in whole for end in range(len(path)))
    }
    return {path: rule for path, rule in rules.items() if rule and path[0] not in excluded}


def _strictest(rules: set[Rule]) -> Rule:
    strictest, *others = rules - {PRESENCE, ANY_TYPE} or rules - {PRESENCE} or rules
    return None if others else strictest
