"""Makes an `Expression` of a text, with all checks that need no types."""

import re
from collections.abc import Iterator, Mapping, Set
from datetime import date
from decimal import Decimal
from typing import Any

from mapreduce.data.formats import tabular
from mapreduce.data.formats.arrow import column_building, columns
from mapreduce.data.formats.arrow.column_casts import UNFIT
from mapreduce.data.formats.contract import shown
from mapreduce.data.sql.database import (
    VERSION,
    Error,
    Node,
    cause,
    children,
    nodes,
    query,
    receiver,
    statements,
)
from mapreduce.data.sql.expression import Expression
from mapreduce.data.sql.paths import ITEM, Path, Paths, lower, spelling
from mapreduce.data.sql.purity import CLOCK, CLOCK_WORDS, objection
from mapreduce.data.sql.results import leaves
from mapreduce.errors import JobError

Scope = Mapping[str, Path | None]
"""The variables of lambdas, each with the path of its values if these are parts of the row."""

_BARE_SELECT = {
    "type": "SELECT_NODE",
    "cte_map": {},
    "from_table": {"type": "EMPTY"},
    "aggregate_handling": "STANDARD_HANDLING",
}
_EXTRACTIONS = ("struct_extract", "array_extract", "list_extract")


def parse(text: str, values: Mapping[str, Any]) -> Expression:
    """Raises `JobError` unless `text` is one expression of a row, with `values` for its parameters.

    >>> parse("[upper(tag.name) for tag in Tags][$n]", {"n": 1}).paths
    (('tags',), ('tags', 'ITEM', 'name'))
    """
    try:
        tree = _tree(text)
        if reason := objection(tree):
            raise ValueError(reason)
        all_nodes = list(nodes(tree))
        names = (lower(node["identifier"]) for node in all_nodes if node["class"] == "PARAMETER")
        own = {name: _value(name, values) for name in names}
        _check_lists(all_nodes, own)
        _check_quotes(all_nodes, set(map(lower, values)) - set(own))
        kinds = [lower(node["type_name"]) for node in all_nodes if node["class"] == "TYPE"]
        kinds += (kind.id for value in own.values() for kind in leaves(_type_of(value)))
        paths = _checked_paths(tree, text)
    except (ValueError, RecursionError, Error) as error:
        raise JobError(f"can't use the SQL {shown(text)}: {cause(error)}") from None
    operands = (_operands(node) for node in all_nodes if node["type"].startswith("COMPARE_"))
    comparisons = tuple(tuple(_plain_operand(one, own) for one in sides) for sides in operands)
    is_cast = tree["class"] == "CAST"
    return Expression(text, paths, own, "decimal" in kinds, is_cast, comparisons, VERSION)


def _tree(text: str) -> Node:
    remedy = """write one expression, such as: town = 'Oslo' and "unit price" is not null"""
    try:
        select, *others = statements(f"select {text}")
        listed: list[Node] = select.pop("select_list", [])
        select["from_table"] = {"type": select.get("from_table", {}).get("type")}
        if others or len(listed) != 1 or select != _BARE_SELECT:
            raise ValueError("it has several parts")
        if alias := listed[0].get("alias"):
            remedy = "remove it, add the operator before it, or put a name with spaces in quotes"
            raise ValueError(f"{alias!r} would be an alias")
        statements(f"select {text}\n as it")  # it may end with a comma or a semicolon
    except ValueError as error:
        raise ValueError(f"{error}; {remedy}") from None
    return listed[0]


# Values ------------------------------------------------------------------------------------------


def _value(name: str, values: Mapping[str, Any]) -> Any:
    """A copy in Python's own classes. A set gets an order that is the same in each process."""
    if name.isdigit():
        raise ValueError('parameters need names: write $town, and pass values={"town": ...}')
    if (given := spelling(name, values)) is None:
        raise ValueError(f'${name} has no value: pass values={{"{name}": ...}}')
    value = values[given]
    if type(value) in (int, float, str, date, Decimal):  # pyarrow would first import pandas
        return value
    try:
        plain = tabular.plain(sorted(value, key=repr) if isinstance(value, Set) else value)
        return columns.values(column_building.array([plain]))[0]
    except UNFIT:
        raise ValueError(
            f"${name} is {shown(value)}, which has no type in SQL: pass a number, a string, a "
            "time without nanoseconds, or a list of one of these"
        ) from None


def _check_lists(all_nodes: list[Node], values: Mapping[str, Any]) -> None:
    """`id in ($ids)` would compare `id` with the whole list."""
    for node in all_nodes:
        match node:
            case {"type": "COMPARE_IN" | "COMPARE_NOT_IN", "children": [_, {"identifier": name}]}:
                if isinstance(values[lower(name)], list):
                    raise ValueError(f"${name} is a list: write `in ${name}`, without parentheses")


def _check_quotes(all_nodes: list[Node], unused: Set[str]) -> None:
    for node in all_nodes:
        for name in re.findall(r"\$(\w+)", node.get("literal", {}).get("text", "")):
            if lower(name) in unused:
                raise ValueError(f"${name} is inside quotes: remove them, and join texts with ||")


def _plain_operand(node: Node, values: Mapping[str, Any]) -> Path | str:
    """For `Expression.comparisons`. A text of digits does not count, as no type would round it."""
    match node:
        case {"literal": {"kind": "INTEGER" | "NUMERIC"}}:
            return "number"
        case {"literal": {"kind": "STRING", "text": value}}:
            pass
        case {"identifier": name}:
            value = values[lower(name)]
        case _:
            return _path(node, {}) or ""
    if isinstance(value, str):
        return "" if value.isdigit() else "text"
    return "number" if isinstance(value, int | float | Decimal) else ""


def _type_of(value: Any) -> Any:
    return query("select $value", {"value": value}).types[0]


# Fields ------------------------------------------------------------------------------------------


def _checked_paths(tree: Node, text: str) -> Paths:
    paths = tuple(dict.fromkeys(_paths(tree, {})))
    for name, *_ in paths:
        if name in CLOCK_WORDS and f'"{name}"' not in text.lower():
            raise ValueError(f"{name} {CLOCK}; a field of that name needs double quotes")
    return paths


def _paths(node: Node, scope: Scope) -> Iterator[Path]:
    """The parts of the row that a node uses as a whole."""
    operands = _operands(node)
    if path := _path(node, scope):
        yield path
        while operands:  # an index may name fields too
            inner, index = operands
            yield from _paths(index, scope)
            operands = _operands(inner)
    for operand in operands:
        if operand.get("syntax_type") == "LAMBDA_KEYWORD":
            yield from _paths(operand["expr"], _in_lambda(operand, operands[0], scope))
        else:
            yield from _paths(operand, scope)


def _path(node: Node, scope: Scope) -> Path | None:
    """None unless the node is a field, or a part of one."""
    if node["class"] == "COLUMN_REF":
        first, *rest = map(lower, node["column_names"])
        start = scope.get(first, (first,))
        return start and (*start, *rest)
    operands = _operands(node)
    if lower(node.get("function_name", node["type"])) in _EXTRACTIONS and len(operands) == 2:
        start, key = _path(operands[0], scope), operands[1].get("literal", {})
        return start and (
            *start,
            lower(key.get("text", "")) if key.get("kind") == "STRING" else ITEM,
        )
    return None


def _operands(node: Node) -> list[Node]:
    operands = list(children(node))
    if node["class"] == "FUNCTION" and (names := receiver(node)):
        return [{"class": "COLUMN_REF", "column_names": names}, *operands]
    return operands


def _in_lambda(function: Node, items: Node, scope: Scope) -> Scope:
    """The first variable takes the `items`."""
    variables = (one for one in nodes(function["lhs"]) if one["class"] == "COLUMN_REF")
    first, *others = (lower(one["column_names"][0]) for one in variables)
    path = _path(items, scope)
    return {**scope, **dict.fromkeys(others), first: path and (*path, ITEM)}
