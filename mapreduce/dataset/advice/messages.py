"""Composes the messages that quote the examples in `habits`."""

import inspect
import json
import textwrap
from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any

from mapreduce.dataset.advice import habits
from mapreduce.engine.plan.options import suggestion

GroupFields = Sequence[str] | None
"""The key's field names for the result of `group_by`, and None for any other dataset."""

_GROUPS = "group_by gives a Dataset of pairs (key, list of items), which"


def for_attribute(name: str, members: Sequence[str], group_fields: GroupFields) -> str:
    """Return the message for a missing attribute of a dataset whose `dir` is `members`."""
    cause = f"has no attribute {name!r}"
    example = _example(habits.NAMES, name) or _respelled(name, members)
    if group_fields is not None:
        if example := _example(habits.OF_GROUPS, name) or example:
            return _advice(f"{_GROUPS} {cause}", example)
        return for_groups(f"{cause}{_nearest(name, members)}", group_fields, name)
    if example:
        return _advice(f"a Dataset {cause}", example)
    return f"a Dataset {cause}{_nearest(name, members)}"


def for_class_attribute(name: str, members: Sequence[str]) -> str:
    cause = f"Dataset has no attribute {name!r}"
    if example := _example(habits.NAMES, name):
        return _advice(cause, example)
    return _advice(cause + _nearest(name, members), habits.SOURCES, "to make a dataset, write")


def for_module_attribute(name: str) -> str:
    example = _example(habits.NAMES, name) or habits.SOURCES
    cause = f"module 'mapreduce' has no attribute {name!r}"
    return _advice(cause, f"from mapreduce import Dataset\n{example}")


def for_syntax(syntax: str) -> str:
    return _advice(f"a Dataset does not support {syntax}", habits.SYNTAX[syntax])


def for_subscript(key: object, group_fields: GroupFields) -> str:
    """Return the message for `dataset[key]`."""
    cause = "is not subscriptable"
    keys = key if isinstance(key, list | tuple) else [key]
    names = [name for name in keys if isinstance(name, str)]
    if group_fields is not None:
        return for_groups(cause, group_fields, *names[:1])
    if isinstance(key, str):
        example = _field_examples(key)
    elif names:
        example = f"ds.select({', '.join(map(_literal, names))})"
    else:
        example = habits.ROWS
    return _advice(f"a Dataset {cause}", example)


def for_groups(
    cause: str, group_fields: Sequence[str], field: str = "price", statistic: str = "sum"
) -> str:
    """Return the message for a use of `group_by`'s result that needs `aggregate` instead."""
    key = _literal(group_fields if len(group_fields) > 1 else next(iter(group_fields), "town"))
    return _advice(
        f"{_GROUPS} {cause}",
        f'ds.aggregate({key}, rows="count", result=({_literal(field)}, "{statistic}"))',
        "for statistics of each group, replace group_by with",
    )


def for_call(method: Callable[..., Any], keywords: Iterable[str], error: Exception) -> str:
    """Return a better message for an error from a call of `method`, or "" if there is none.

    The caller must be the frame that called `method` and caught the error.
    """
    name = method.__name__
    parameters = inspect.signature(method).parameters
    unknown = [keyword for keyword in keywords if keyword not in parameters]
    table = habits.KEYWORDS.get(name, {})
    examples = {keyword: _example(table, keyword) for keyword in unknown}
    if habitual := [keyword for keyword in unknown if examples[keyword]]:
        lines = "\n".join(dict.fromkeys(map(examples.__getitem__, habitual)))
        return _advice(f"{name} has no argument {' or '.join(habitual)}", lines)
    has_started = error.__traceback__ is not None and error.__traceback__.tb_next is not None
    if has_started:  # the arguments fit the signature, and the method has explained its error
        return ""
    cause = str(error).removeprefix(method.__qualname__.removesuffix(name))
    if unknown and "unexpected keyword" in cause:
        names = (keyword + suggestion(keyword, parameters) for keyword in unknown)
        cause = f"{name} has no argument {' or '.join(names)}"
    if "inplace" in unknown:
        cause += ", and no operation changes a dataset, so assign the result"
    if name in habits.USAGE:
        return _advice(cause, habits.USAGE[name])
    return f"{cause}: see help(Dataset.{name})"


def usage_of(method: Callable[..., Any]) -> str:
    """Return a note for an error from an operation, or "" if there is no example.

    Operations are lazy, so their errors are always about their arguments. That is not true of
    actions, which are the methods with `**options`.
    """
    example = habits.USAGE.get(method.__name__)
    if example is None or "options" in inspect.signature(method).parameters:
        return ""
    return f"for example:\n{_indented(example)}"


def _example(table: Mapping[str, str], name: str) -> str:
    """Look up a name regardless of case and underscores. Return "" if the table lacks it."""
    for names, example in table.items():
        if _squeezed(name) in _squeezed(names).split():
            return example
    return ""


def _respelled(name: str, members: Sequence[str]) -> str:
    """Return an example of the method that differs only in case and underscores, or ""."""
    for member in members:
        if not member.startswith("_") and _squeezed(member) == _squeezed(name):
            return habits.USAGE.get(member, f"ds.{member}(...)")
    return ""


def _squeezed(name: str) -> str:
    return name.replace("_", "").lower()


def _nearest(name: str, members: Sequence[str]) -> str:
    return suggestion(name, (member for member in members if not member.startswith("_")))


def _field_examples(name: str) -> str:
    in_sql = name if name.isidentifier() else '"{}"'.format(name.replace('"', '""'))
    return habits.FIELD.format(
        name=_literal(name), condition=_literal(f"{in_sql} > 5"), product=_literal(f"{in_sql} * 2")
    )


def _literal(value: str | Sequence[str]) -> str:
    """Return Python's notation for strings, with double quotes as in the other examples."""
    return json.dumps(value, ensure_ascii=False)


def _advice(cause: str, example: str, lead: str = "instead, write") -> str:
    return f"{cause}; {lead}:\n{_indented(example)}"


def _indented(example: str) -> str:
    return textwrap.indent(example, "    ")
