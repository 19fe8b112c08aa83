"""Describes the wire format of types, in strings that are readable in a diff.

A schema is plain JSON:

    "entries": an item of the protocol -> its type, its signature, or the value of a sample
    "types":   name of a class -> its "form", its "tag" if it has one, and its "fields"

A field is `name: type` or `name: type = default`. The form is "map" or "array" if a decoder skips
further fields, else "fixed map" or "fixed array". Types with the same encoding, such as lists and
tuples, have the same description, and nothing depends on how a version of Python prints a type.
"""

import enum
import inspect
import json
import types
import typing

import msgspec
from msgspec import inspect as kinds

SIMPLE = {
    kinds.AnyType: "any",
    kinds.RawType: "any",
    kinds.NoneType: "nil",
    kinds.BoolType: "bool",
    kinds.IntType: "int",
    kinds.FloatType: "float",
    kinds.StrType: "str",
    kinds.BytesType: "bytes",
    kinds.ByteArrayType: "bytes",
    kinds.MemoryViewType: "bytes",
}
LIMITS = ("gt", "ge", "lt", "le", "multiple_of", "min_length", "max_length", "pattern")


class Describer:
    """A builder for the schema of one protocol.

    The classes in `fixed` must not gain fields. The classes in `apart` have their own entries, so a
    union of them is not spelled out.
    """

    def __init__(self, fixed=(), apart=()):
        self._fixed, self._apart = fixed, apart
        self._entries, self._types = {}, {}
        self.names = {}
        """Maps each described class to its name in the schema."""

    @property
    def schema(self):
        return {"entries": _sorted(self._entries), "types": _sorted(self._types)}

    def add(self, label, annotation):
        self._entries[label] = self._of(annotation)

    def add_sample(self, label, value):
        self._entries[label] = _text(value)

    def add_call(self, label, method):
        hints = typing.get_type_hints(method)
        _, *parameters = inspect.signature(method).parameters.values()
        arguments = [
            _field(
                one.name, self._of_argument(hints[one.name]), one.default, one.default is one.empty
            )
            for one in parameters
        ]
        self._entries[label] = f"({', '.join(arguments)}) -> {self._of(hints['return'])}"

    def _of_argument(self, annotation):
        """Describe an argument type, even a union that msgspec can't decode (`bytes | str`)."""
        if typing.get_origin(annotation) in (typing.Union, types.UnionType):
            return " | ".join(sorted(map(self._of, typing.get_args(annotation))))
        return self._of(annotation)

    def _of(self, annotation):
        return self._type(kinds.type_info(annotation))

    def _type(self, info):
        limits = [f"{n}={v}" for n in LIMITS if (v := getattr(info, n, None)) is not None]
        return self._unlimited(info) + (f"({', '.join(limits)})" if limits else "")

    def _unlimited(self, info):
        match info:
            case kinds.Metadata():
                return self._type(info.type)
            case kinds.CollectionType():
                return f"list[{self._type(info.item_type)}]"
            case kinds.TupleType():
                return f"tuple[{', '.join(map(self._type, info.item_types))}]"
            case kinds.DictType():
                return f"dict[{self._type(info.key_type)}, {self._type(info.value_type)}]"
            case kinds.EnumType():
                return _choice(member.value for member in info.cls)
            case kinds.LiteralType():
                return _choice(info.values)
            case kinds.UnionType():
                return self._union(info.types)
            case kinds.StructType() | kinds.NamedTupleType():
                return self._class(info)
        return SIMPLE[type(info)]

    def _union(self, members):
        if all(getattr(member, "cls", None) in self._apart for member in members):
            return "any message"
        # Sort by tag instead of by name, because a class may be renamed.
        tagged = sorted((one for one in members if _tag(one)), key=_tag)
        others = sorted(self._type(one) for one in members if not _tag(one))
        return " | ".join([*map(self._type, tagged), *others])

    def _class(self, info):
        cls = typing.get_origin(info.cls) or info.cls
        if cls not in self.names:
            name = cls.__name__
            while name in self.names.values():
                name += "_"
            self.names[cls] = name
            tag = {"tag": _tag(info)} if _tag(info) else {}
            fields = [
                _field(one.encode_name, self._type(one.type), _default(one), one.required)
                for one in info.fields
            ]
            self._types[name] = {"form": self._form(info), **tag, "fields": fields}
        return self.names[cls]

    def _form(self, info):
        if isinstance(info, kinds.NamedTupleType):
            return "fixed array"
        is_fixed = info.forbid_unknown_fields or info.cls in self._fixed
        return ("fixed " if is_fixed else "") + ("array" if info.array_like else "map")


def _sorted(mapping):
    return dict(sorted(mapping.items()))


def _tag(info):
    if getattr(info, "tag", None) is None:
        return ""
    return str(info.tag) if info.array_like else f"{info.tag_field}={info.tag}"


def _choice(values):
    return f"enum[{', '.join(sorted(map(_text, values)))}]"


def _field(name, kind, default, is_required):
    return f"{name}: {kind}" if is_required else f"{name}: {kind} = {_text(default)}"


def _default(field):
    return field.default if field.default_factory is msgspec.NODEFAULT else field.default_factory()


def _text(value):
    return json.dumps(_plain(value), sort_keys=True).replace('"', "'")


def _plain(value):
    """Convert a value to plain JSON data.

    Struct fields that equal their defaults are omitted, so a new field does not change the result.
    """
    match value:
        case msgspec.UNSET | msgspec.NODEFAULT:  # `msgspec.inspect` reports UNSET as NODEFAULT
            return "left out"
        case msgspec.Struct():
            given = ((one, getattr(value, one.name)) for one in msgspec.structs.fields(value))
            return {one.encode_name: _plain(its) for one, its in given if its != _default(one)}
        case enum.Enum():
            return value.value
        case bytes() | msgspec.Raw():
            return bytes(value).hex()
        case dict():
            return {key: _plain(one) for key, one in value.items()}
        case tuple() | list():
            return [_plain(one) for one in value]
        case set() | frozenset():
            return sorted(map(_plain, value))
    return value
