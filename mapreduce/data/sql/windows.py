"""Reads and rewrites the parse trees of window functions and aggregates.

DuckDB leaves the order of tied rows open. So wherever that order shows, a row's `POSITION` becomes
the last sort key. DuckDB also casts the default of `lag` to the type of the values, which may be
integer in one group and float in another. So the values take the default's type too.
"""

import re

from mapreduce.data.sql.database import Node, nodes, text_of, tree_of
from mapreduce.data.sql.expression import POSITION

_BY_EXTREME = r"arg_?(min|max).*|(min|max)_by"
_BY_ORDER = re.compile(
    rf"{_BY_EXTREME}|(first|last|nth|any)(_value)?|arbitrary|mode|list|listagg|(array|string)_agg"
    "|group_concat"
)
"""The functions whose result depends on the order of their rows."""
_ORDERS_OR_ADDS = re.compile("min|max|sum|avg|mean|median|quantile.*")
_FIRST_NOT_NULL = {
    "type": "WINDOW_FIRST_VALUE",
    "function_name": "first_value",
    "qualified_name": {"path": ["first_value"]},
    "ignore_nulls": True,
    "has_ignore_nulls": True,
}
"""What turns `any_value` into an equal function, which is not quadratic with an ORDER BY."""
_WITHOUT_FRAME = ("row_number", "ntile", "lag", "lead")
_OF_PEERS = ("rank", "dense_rank", "rank_dense", "percent_rank", "cume_dist", "fill")


def windows_in(tree: Node) -> list[Node]:
    return [node for node in nodes(tree) if node["class"] == "WINDOW"]


def keys_of(window: Node) -> tuple[str, ...]:
    """Return the SQL of each expression in a window's PARTITION BY."""
    keys = window.get("partitions", ())
    if any(node["class"] == "COLLATE" for key in keys for node in nodes(key)):
        raise ValueError("PARTITION BY can't use a collation: write lower(...) instead")
    return tuple(map(text_of, keys))


def ordered_operands(node: Node) -> list[Node]:
    """Return the expressions that a window function or an aggregate orders or adds."""
    orders = *node.get("orders", ()), *_own_orders(node)
    name, arguments = node.get("function_name", "").lower(), node.get("arguments", [])
    if re.fullmatch(_BY_EXTREME, name):
        orders += tuple(arguments[1:2])
    elif _ORDERS_OR_ADDS.fullmatch(name):
        orders += tuple(arguments[:1])
    return [order["expression"] for order in orders]


def grouped_operands(node: Node) -> list[Node]:
    """Return the expressions whose equal values a window function or an aggregate merges."""
    distinct = node.get("arguments", ()) if node.get("distinct") else ()
    return [*node.get("partitions", ()), *(argument["expression"] for argument in distinct)]


def repeatable(tree: Node) -> str:
    """Change a tree as the module's docstring describes, and return its SQL."""
    for node in list(nodes(tree)):
        name, arguments = node.get("function_name", "").lower(), node.get("arguments", [])
        if re.fullmatch(_BY_EXTREME, name) and len(arguments) > 1 and not _own_orders(node):
            _decide_in_argument(arguments[1], "-" if "max" in name else "")
            name = ""  # The order of its rows no longer matters, unlike the extent of its frame.
        if node["class"] == "WINDOW" and name in ("lag", "lead") and len(arguments) == 3:
            value, _, default = (text_of(argument["expression"]) for argument in arguments)
            arguments[0]["expression"] = tree_of(f"if(true, {value}, {default})")
        if node["class"] == "WINDOW" and name not in _OF_PEERS:
            _decide_in_window(node, name)
        elif node["class"] == "FUNCTION" and _BY_ORDER.fullmatch(name) and arguments:
            node["order_bys"]["orders"] = _completed(node, [])
    return text_of(tree)


def _decide_in_argument(argument: Node, sign: str) -> None:
    """Let `arg_max` compare pairs of a value and a position. An ORDER BY would be quadratic."""
    value = text_of(argument["expression"])
    pair = f'case when ({value}) is not null then row({value}, {sign}"{POSITION}") end'
    argument["expression"] = tree_of(pair)


def _decide_in_window(window: Node, name: str) -> None:
    orders = window.get("orders", [])
    by_position = [*orders, _ascending(field(POSITION))]
    counts_rows = "_ROWS" in window["start"] + window["end"]
    if counts_rows and window["exclude_clause"] in ("GROUP", "TIES"):
        raise ValueError("EXCLUDE GROUP and EXCLUDE TIES need a RANGE or GROUPS frame")
    has_own_order = bool(_own_orders(window))  # With it, even `lag` sees only its frame.
    if counts_rows or (name in _WITHOUT_FRAME and not has_own_order):
        window["orders"] = by_position
        if not has_own_order:
            return
    elif not (name in _WITHOUT_FRAME or _BY_ORDER.fullmatch(name)):
        return
    if name == "any_value" and not (window["distinct"] or "filter_expr" in window):
        window |= _FIRST_NOT_NULL
    # Order the function's arguments, because another ORDER BY would change a RANGE or GROUPS frame.
    window["arg_orders"] = _completed(window, orders)


def _own_orders(call: Node) -> list[Node]:
    """Return the ORDER BY among a call's arguments."""
    orders: list[Node] = call.get("arg_orders") or call.get("order_bys", {}).get("orders", [])
    return orders


def _completed(call: Node, of_window: list[Node]) -> list[Node]:
    """Return an ORDER BY for a call's arguments that leaves no ties."""
    if call["distinct"]:  # SQL lets such a call order only by its arguments.
        return _own_orders(call) or [_ascending(call["arguments"][0]["expression"])]
    return [*_own_orders(call), *of_window, _ascending(field(POSITION))]


def _ascending(expression: Node) -> Node:
    return {"type": "ASCENDING", "null_order": "ORDER_DEFAULT", "expression": expression}


def field(name: str) -> Node:
    return {"class": "COLUMN_REF", "type": "COLUMN_REF", "column_names": [name]}
