"""Names of formats, which include their options.

    name     = format *(":" option "=" value)
    value    = "yes" / "no" / number / one of a list / text

Examples: "text", "text:errors=replace", "csv:header=yes:delimiter=semicolon". The options of a
format are the fields of its dataclass. Their type hints determine the valid values.
"""

import contextlib
import dataclasses
import functools
import types
import typing
from collections.abc import Mapping
from typing import Any, Literal, NamedTuple, TypeVar

from mapreduce.errors import JobError

Format = TypeVar("Format")

_ALIASES = {"jsonl": "jsonlines"}
_SHARED = ("errors", "encoding")
"""Options that many formats share. `name_of` writes them after a format's own options."""


def parse(kind: str, name: str, known: Mapping[str, type[Format]]) -> Format:
    """Create a format object from its name and options.

    `kind` is "input" or "output". An unknown format or option raises a JobError that lists
    the valid choices.

    >>> @dataclasses.dataclass
    ... class Fixed:
    ...     size: int
    >>> parse("input", "fixed:size=100", {"fixed": Fixed})
    Fixed(size=100)
    """
    first, parts = Spelling.of(name)
    if first not in known:
        raise JobError(f"no {kind} format {first!r}; there are {', '.join(known)}")
    format_type: type = known[first]
    hints = _option_types(format_type)
    options = {}
    for option in parts:
        field, equals, value = option.partition("=")
        if field in options:
            raise JobError(f"the {kind} format {name!r} sets the option `{field}` twice")
        if field not in hints or not equals:
            raise JobError(_no_such_option(kind, first, option, hints))
        options[field] = _value(f"{kind} format {first}", field, value, hints[field])
    try:
        return known[first](**options)
    except (TypeError, ValueError) as error:
        raise JobError(f"the {kind} format {name!r} is not valid: {error}") from None


class Spelling(NamedTuple):
    """A format name split into its parts, which shows which options the user specified.

    >>> str(Spelling.of("csv:header=no").with_defaults(header="yes", split="large"))
    'csv:header=no:split=large'
    """

    name: str
    parts: tuple[str, ...]

    @classmethod
    def of(cls, text: str) -> "Spelling":
        name, *parts = _separated(text)
        return cls(_ALIASES.get(name, name), tuple(parts))

    @property
    def options(self) -> dict[str, str]:
        return {field: value for field, _, value in (part.partition("=") for part in self.parts)}

    def with_defaults(self, **defaults: str) -> "Spelling":
        added = (f"{field}={defaults[field]}" for field in defaults if field not in self.options)
        return self._replace(parts=(*self.parts, *added))

    def __str__(self) -> str:
        return ":".join([self.name, *self.parts])


def _separated(name: str) -> list[str]:
    """Split a name at its colons, except those inside the brackets of column types.

    >>> _separated("parquet:types=struct<a:int32>:keys=no")
    ['parquet', 'types=struct<a:int32>', 'keys=no']
    """
    parts: list[str] = []
    for text in name.split(":"):
        last = parts[-1] if parts else ""
        if last.startswith("types=") and sum(map(last.count, "<[")) > sum(map(last.count, ">]")):
            parts[-1] += f":{text}"
        else:
            parts.append(text)
    return parts


def name_of(instance: Any, known: Mapping[str, type[Any]]) -> str:
    """Return the name, with options, from which `parse` recreates a format object."""
    name = next(name for name, kind in known.items() if type(instance) is kind)
    fields = sorted(dataclasses.fields(instance), key=lambda field: field.name in _SHARED)
    options = (
        (field.name, getattr(instance, field.name))
        for field in fields
        if getattr(instance, field.name) != field.default
    )
    return ":".join([name, *(f"{field}={_text(value)}" for field, value in options)])


def _text(value: Any) -> str:
    return {True: "yes", False: "no"}[value] if isinstance(value, bool) else str(value)


@functools.cache  # cached because every task parses its formats
def _option_types(format_type: type) -> Mapping[str, Any]:
    """Return the type hint of each option of a format class."""
    hints = typing.get_type_hints(format_type)
    return {field.name: hints[field.name] for field in dataclasses.fields(format_type)}


def _no_such_option(kind: str, name: str, option: str, hints: Mapping[str, Any]) -> str:
    existing = ", ".join(f"{field}={'|'.join(_choices(hint))}" for field, hint in hints.items())
    return f"the {kind} format {name} has no option {option!r}; it has {existing or 'none'}"


def _value(where: str, field: str, text: str, hint: Any) -> Any:
    kinds = _parts(hint)
    if bool in kinds and text in ("yes", "no"):
        return text == "yes"
    if int in kinds:
        with contextlib.suppress(ValueError):
            return int(text)
    if str in kinds or text in _choices(hint):
        return text
    raise JobError(f"`{field}` of the {where} must be {' or '.join(_choices(hint))}, not {text!r}")


def _choices(hint: Any) -> list[str]:
    """List the valid values for an option's type hint, for error messages."""
    if hint is bool:
        return ["yes", "no"]
    if hint is int:
        return ["NUMBER"]
    if hint is str:
        return ["TEXT"]
    if typing.get_origin(hint) is Literal:
        return [str(choice) for choice in typing.get_args(hint)]
    if hint is types.NoneType:  # the default of an option; it can't be written in a name
        return []
    return [choice for part in _parts(hint) for choice in _choices(part)]


def _parts(hint: Any) -> tuple[Any, ...]:
    """Return the members of a union type, or any other type as a 1-tuple."""
    is_union = typing.get_origin(hint) in (typing.Union, types.UnionType)
    return typing.get_args(hint) if is_union else (hint,)
