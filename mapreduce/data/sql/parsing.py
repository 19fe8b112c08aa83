"""Parses SQL into an `Expression`, and runs all checks that don't need the fields' types."""

import re
from collections.abc import Callable, Iterator, Mapping, Set
from dataclasses import replace
from datetime import date
from decimal import Decimal
from typing import Any

import mapreduce.data.sql.nulls as nulls
import mapreduce.data.sql.windows as windows
from mapreduce.data.formats import tabular
from mapreduce.data.formats.arrow import column_building, columns
from mapreduce.data.formats.arrow.column_casts import UNFIT
from mapreduce.data.formats.contract import shown
from mapreduce.data.sql.database import (
    TOO_DEEP,
    VERSION,
    Error,
    Node,
    cause,
    children,
    count_tokens,
    nodes,
    query,
    receiver,
    statements,
    text_of,
)
from mapreduce.data.sql.expression import Expression, Operand, Scope
from mapreduce.data.sql.paths import ITEM, Path, Paths, lower, spelling
from mapreduce.data.sql.purity import CLOCK, CLOCK_WORDS, objection
from mapreduce.data.sql.results import leaves
from mapreduce.errors import JobError

Variables = Mapping[str, Path | None]
"""The lambda variables in scope, each with the field path it ranges over, if any."""

MAX_TOKENS = 2_500_000
"""The maximum size of an expression. DuckDB reparses it per batch, in seconds at this size."""

_BARE_SELECT = {
    "type": "SELECT_NODE",
    "cte_map": {},
    "from_table": {"type": "EMPTY"},
    "aggregate_handling": "STANDARD_HANDLING",
}
_EXTRACTIONS = ("struct_extract", "array_extract", "list_extract")
_SEE_WIDTHS = "hash", "bit_count", "typeof", "pg_typeof", "~"
_CONCATENATIONS = "concat", "concat_ws", "||"
_ORDERS = re.compile(r"compare_((less|greater)than(orequalto)?|between)|least|greatest|[-+*/]")
_STRING_TYPES = ("varchar", "text", "string")
_CLEANINGS = ("operator_coalesce", "nullif", "trim", "replace")
"""Functions that only tidy a string, so that a numeric string is still a numeric string."""


def parse(text: str, values: Mapping[str, Any], scope: Scope = "row") -> Expression:
    """Parse one SQL expression over a row's fields, or raise `JobError`.

    `values` supplies the expression's `$name` parameters. An expression with a window function
    gets the scope "window".

    >>> parse("[upper(tag.name) for tag in Tags][$n]", {"n": 1}).paths
    (('tags',), ('tags', 'ITEM', 'name'))
    """
    try:
        _check_size(text)
        tree = _tree(text)
        if reason := objection(tree, scope):
            raise ValueError(reason)
        all_nodes = list(nodes(tree))
        names = (lower(node["identifier"]) for node in all_nodes if node["class"] == "PARAMETER")
        parameters = {name: _value(name, values) for name in names}
        _check_lists(all_nodes, parameters)
        _check_quotes(all_nodes, set(map(lower, values)) - set(parameters))
        kinds = [lower(node["type_name"]) for node in all_nodes if node["class"] == "TYPE"]
        kinds += (kind.id for value in parameters.values() for kind in leaves(_type_of(value)))
        uses = list(_uses(tree))
        paths = tuple(dict.fromkeys(path for path, _ in uses))
        _check_clock_words(paths, text)
        partitions = tuple(map(windows.keys_of, windows.windows_in(tree)))
        scope = "window" if partitions else scope
        decided = windows.repeatable(_tree(text)) if scope in ("window", "group") else ""
    except (ValueError, RecursionError, Error) as error:
        raise JobError(f"can't use the SQL {shown(text)}: {cause(error)}") from None
    operands = (_operands(node) for node in all_nodes if node["type"].startswith("COMPARE_"))
    comparisons = tuple(
        tuple(_plain_operand(node, parameters) for node in sides) for sides in operands
    )
    ordering = (node for node in all_nodes if _ORDERS.fullmatch(_name(node)))
    ordered = [_bare_field(operand) for node in ordering for operand in _operands(node)]
    ordered += (_bare_field(part) for node in all_nodes for part in windows.ordered_operands(node))
    grouped = (_bare_field(part) for node in all_nodes for part in windows.grouped_operands(node))
    subtractions = (_operands(node) for node in all_nodes if _name(node) == "-")
    sizing = (inner for node in all_nodes if _name(node) in _SEE_WIDTHS for inner in nodes(node))
    keeping_width = [n for n in sizing if not (_cast_target(n) or _name(n) in _CONCATENATIONS)]
    return Expression(
        text,
        paths,
        parameters,
        has_decimals="decimal" in kinds,
        is_cast=tree["class"] == "CAST",
        comparisons=comparisons,
        duckdb_version=VERSION,
        ordered=tuple(dict.fromkeys(filter(None, ordered))),
        copied=_bare_field(tree),
        uncast=tuple(_uncast_fields(all_nodes).items()),
        may_share_query=all(node["class"] != "LAMBDA" for node in all_nodes),
        null_rules=tuple(nulls.rules_of_fields(uses).items()),
        checks_durations=True,
        differences=tuple(tuple(_path(n, {}) or () for n in sides) for sides in subtractions),
        width_sensitive=tuple(_uncast_fields(keeping_width)),
        scope=scope,
        query=decided,
        partitions=partitions,
        grouped=tuple(dict.fromkeys(filter(None, grouped))),
    )


def with_fields_for_windows(
    expression: Expression, field_for: Callable[[Expression], str | None]
) -> Expression:
    """Replace each window for which `field_for` returns a name by the field of that name."""
    if not expression.partitions:
        return expression
    tree = _tree(expression.text)
    for window in windows.windows_in(tree):
        if name := field_for(parse(text_of(window), expression.values)):
            window.clear()
            window |= windows.field(name)
    return replace(parse(text_of(tree), expression.values, "window"), text=expression.text)


def _check_size(text: str) -> None:
    if len(text) > MAX_TOKENS and (count := count_tokens(text)) > MAX_TOKENS:
        raise ValueError(
            f"it has {count:,} names, constants and symbols, and the limit is {MAX_TOKENS:,}: make "
            'a dataset of the constants, and use join(other, "semi", on=...)'
        )


def _tree(text: str) -> Node:
    remedy = """write one expression, such as: town = 'Oslo' and "unit price" is not null"""
    try:
        select, *others = statements(f"select {text}")
        listed: list[Node] = select.pop("select_list", [])
        select["from_table"] = {"type": select.get("from_table", {}).get("type")}
        if others or len(listed) != 1 or select != _BARE_SELECT:
            raise ValueError("it is not a single expression")
        if alias := listed[0].get("alias"):
            remedy = "remove it, add the operator before it, or put a name with spaces in quotes"
            raise ValueError(f"{alias!r} would be an alias")
        statements(f"select {text}\n as it")  # rejects a trailing comma or semicolon
    except ValueError as error:
        if str(error) == TOO_DEEP:
            raise
        raise ValueError(f"{error}; {remedy}") from None
    return listed[0]


# Values ------------------------------------------------------------------------------------------


def _value(name: str, values: Mapping[str, Any]) -> Any:
    """Return a parameter's value as built-in types. Sets are sorted to be deterministic."""
    if name.isdigit():
        raise ValueError('parameters need names: write $town, and pass values={"town": ...}')
    if (key := spelling(name, values)) is None:
        raise ValueError(f'${name} has no value: pass values={{"{name}": ...}}')
    value = values[key]
    # Skip pyarrow for simple values, because converting them would import pandas.
    if type(value) in (int, float, str, date, Decimal):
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
    """Reject `id in ($ids)` with a list parameter, which would compare with the whole list."""
    for node in all_nodes:
        match node:
            case {"type": "COMPARE_IN" | "COMPARE_NOT_IN", "children": [_, {"identifier": name}]}:
                if isinstance(values[lower(name)], list):
                    raise ValueError(f"${name} is a list: write `in ${name}`, without parentheses")


def _check_quotes(all_nodes: list[Node], unused: Set[str]) -> None:
    for node in all_nodes:
        for name in re.findall(r"\$(\w+)", node.get("literal", {}).get("text", "")):
            if lower(name) in unused:
                raise ValueError(f"${name} is inside quotes: remove them, and join strings with ||")


def _plain_operand(node: Node, values: Mapping[str, Any]) -> Operand:
    match node:
        case {"literal": {"kind": "INTEGER"}}:
            return 0
        case {"literal": {"kind": "NUMERIC", "text": text}} if "e" not in text.lower():
            value: object = Decimal(text)
        case {"literal": {"kind": "STRING", "text": text}}:
            value = text
        case {"identifier": name}:
            value = values[lower(name)]
        case _:
            return _path(node, {}) or ""
    if isinstance(value, int | Decimal):
        return len(f"{Decimal(value):f}".partition(".")[2])
    return value if isinstance(value, str) and "." in value else ""  # only fractions are rounded


def _bare_field(node: Node) -> str:
    """Return the top-level field that a node is, at most tidied, or "" for any other node."""
    while (_name(node) in _CLEANINGS or _cast_target(node) in _STRING_TYPES) and _operands(node):
        node = node.get("child") or _operands(node)[0]
    path = _path(node, {}) or ()
    return path[0] if len(path) == 1 else ""


def _cast_target(node: Node) -> str:
    """Return the lower-case name of the type to which a node casts, or "" for any other node."""
    return lower(node.get("type_expr", {}).get("type_name", "")) if node["class"] == "CAST" else ""


def _uncast_fields(all_nodes: list[Node]) -> dict[str, bool]:
    """Return `Expression.uncast`. A field's type is irrelevant to a test for null or a cast."""
    fields: dict[str, bool] = {}
    for node in all_nodes:
        is_numeric_cast = _cast_target(node) not in ("", *_STRING_TYPES)
        if is_numeric_cast or node["type"].startswith("OPERATOR_IS_"):
            continue
        for operand in _operands(node):
            if operand["class"] == "COLUMN_REF":
                name = lower(operand["column_names"][0])
                fields[name] = fields.get(name, True) and node["type"].startswith("COMPARE_")
    return fields


def _type_of(value: Any) -> Any:
    return query("select $value", {"value": value}).types[0]


# Fields ------------------------------------------------------------------------------------------


def _check_clock_words(paths: Paths, text: str) -> None:
    for name, *_ in paths:
        if name in CLOCK_WORDS and f'"{name}"' not in text.lower():
            raise ValueError(f"{name} {CLOCK}; a field of that name needs double quotes")


def _uses(tree: Node) -> Iterator[tuple[Path, nulls.Rule]]:
    """Yield (path, null rule) for each field reference in an expression, left to right.

    The tree is walked with an explicit stack, because a long sum is too deep for recursion.
    """
    waiting: list[tuple[Node, Variables, nulls.Rule]] = [(tree, {}, nulls.ANY_TYPE)]
    while waiting:
        node, variables, rule = waiting.pop()
        if path := _path(node, variables):
            yield path, rule
        operands = _indexes(node) if path else _operands(node)
        for place, operand in reversed(list(enumerate(operands))):
            if operand.get("syntax_type") == "LAMBDA_KEYWORD":
                waiting.append((operand["expr"], _in_lambda(operand, operands[0], variables), None))
            else:
                waiting.append((operand, variables, nulls.rule_of_operand(node, place, rule)))


def _indexes(field: Node) -> list[Node]:
    """Return the index expressions, such as x and y in `grid[x][y]`, which may use fields."""
    indexes = []
    while operands := _operands(field):
        field, index = operands
        indexes.append(index)
    return indexes


def _path(node: Node, variables: Variables) -> Path | None:
    """Return the path of the field or nested field that a node refers to, or None."""
    if node["class"] == "COLUMN_REF":
        first, *rest = map(lower, node["column_names"])
        start = variables.get(first, (first,))
        return start and (*start, *rest)
    operands = _operands(node)
    if _name(node) in _EXTRACTIONS and len(operands) == 2:
        start = _path(operands[0], variables)
        key = operands[1].get("literal", {})
        return start and (
            *start,
            lower(key.get("text", "")) if key.get("kind") == "STRING" else ITEM,
        )
    return None


def _name(node: Node) -> str:
    """Return the name of a node's function or operator, in lower case."""
    return lower(node.get("function_name", node.get("type")))


def _operands(node: Node) -> list[Node]:
    operands = list(children(node))
    if node["class"] == "FUNCTION" and (names := receiver(node)):
        return [{"class": "COLUMN_REF", "column_names": names}, *operands]
    return operands


def _in_lambda(function: Node, items: Node, variables: Variables) -> Variables:
    """Return the variables inside a lambda, whose first variable ranges over the list `items`."""
    declared = (node for node in nodes(function["lhs"]) if node["class"] == "COLUMN_REF")
    first, *others = (lower(node["column_names"][0]) for node in declared)
    path = _path(items, variables)
    return {**variables, **dict.fromkeys(others), first: path and (*path, ITEM)}
