"""Pickles the classes of `msgspec.Struct` by value.

cloudpickle makes an empty class and sets its attributes afterwards. But a struct gets its fields,
its options and `__post_init__` only when it is made, so it would arrive without them.
"""

import contextlib
import functools
import inspect
import typing
from types import GetSetDescriptorType, MemberDescriptorType, WrapperDescriptorType
from typing import Any

import msgspec

_OPTIONS = (
    *("frozen", "eq", "order", "gc", "weakref", "dict", "cache_hash", "repr_omit_defaults"),
    *("array_like", "omit_defaults", "forbid_unknown_fields", "tag", "tag_field"),
)
_GENERATED = (GetSetDescriptorType, MemberDescriptorType, WrapperDescriptorType)


def with_fields(kind: Any, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
    """Rewrite cloudpickle's reduce tuple for a struct class to preserve its fields and options."""
    make, (metaclass, name, bases, namespace, *tracking), (attributes, slots), *rest = reduced
    annotations = _annotations(kind)
    own = [field for field in annotations if field in kind.__struct_fields__]
    options = {option: getattr(kind.__struct_config__, option) for option in _OPTIONS}
    options["kw_only"] = any(field not in kind.__match_args__ for field in own)
    options["rename"] = dict(zip(kind.__struct_fields__, kind.__struct_encode_fields__))
    # The real field types are set after creation, because they may refer to the class itself.
    namespace = {**namespace, "__annotations__": dict.fromkeys(own, Any)}
    if "__post_init__" in vars(kind):
        namespace["__post_init__"] = kind.__post_init__
    defaults = dict(zip(reversed(kind.__struct_fields__), reversed(kind.__struct_defaults__)))
    values = {}
    factories = {}
    for field in own:
        default = defaults.get(field, msgspec.NODEFAULT)
        if type(default).__name__ == "Factory":
            factories[field] = default.factory
        elif default is not msgspec.NODEFAULT:
            values[field] = default
    attributes = {key: value for key, value in attributes.items() if not _is_generated(key, value)}
    create = functools.partial(make_struct, metaclass, options, factories)
    arguments = create, name, bases, namespace | values, *tracking
    return make, arguments, ({**attributes, "__annotations__": annotations}, slots), *rest


def reduced_constraints(meta: msgspec.Meta) -> tuple[Any, ...]:
    """Return a reduce tuple for `msgspec.Meta` constraints, which pickle can't handle itself."""
    return functools.partial(msgspec.Meta, **dict(meta.__rich_repr__())), ()


def make_struct(
    metaclass: Any,
    options: dict[str, Any],
    factories: dict[str, Any],
    name: str,
    bases: tuple[type, ...],
    namespace: dict[str, Any],
) -> Any:
    """Create a struct class during unpickling. Stored jobs refer to this function by name."""
    fields = {field: msgspec.field(default_factory=make) for field, make in factories.items()}
    return metaclass(name, bases, namespace | fields, **options)


def _annotations(kind: type) -> dict[str, Any]:
    """Return a class's own annotations, resolving strings now since tasks lack the globals."""
    own = inspect.get_annotations(kind)
    # Unresolvable annotations can stay strings, because only decoding needs the types.
    with contextlib.suppress(NameError, TypeError, AttributeError):
        hints = typing.get_type_hints(kind, include_extras=True)
        return {name: hints[name] for name in own}
    return own


def _is_generated(name: str, value: Any) -> bool:
    is_of_msgspec = name.startswith(("__struct_", "__msgspec_")) or name == "__slots__"
    return is_of_msgspec or isinstance(value, _GENERATED)
