"""Pickles what newer Pythons evaluate lazily: `type` aliases, and from 3.14 on annotations.

cloudpickle drops the annotations of a class, so pydantic would find a `TypedDict` without fields.
Here all of these travel as their values. What has no value, as a name that only type checkers
import, travels as a reference by name, like an annotation in quotes. Sources: PEP 649 and PEP 695.
"""

import contextlib
import functools
import importlib
import sys
import typing
from collections.abc import Callable
from types import FunctionType
from typing import Any

ARE_LAZY = sys.version_info >= (3, 14)
ALIAS: Any = getattr(typing, "TypeAliasType", None)

_library: Any = importlib.import_module("annotationlib") if ARE_LAZY else None

Reduced = tuple[Any, ...]


def annotate(annotations: dict[str, Any], format: int) -> Any:
    """With its first argument bound, an `__annotate__`. Stored jobs name this function."""
    if format == _library.Format.STRING:
        return _library.annotations_to_string(annotations)
    return dict(annotations)


def with_annotations(kind: type, reduced: Reduced, can_pickle: Callable[[Any], bool]) -> Reduced:
    """Complete what cloudpickle has `reduced` the class `kind` to."""
    if not vars(kind).get("__annotate_func__"):
        return reduced
    make, arguments, (attributes, slots), *rest = reduced
    values = {
        name: value if can_pickle(value) else _library.type_repr(value)
        for name, value in _values(kind).items()
    }
    added = {
        "__annotations_cache__": values,
        "__annotate_func__": functools.partial(annotate, values),
    }
    return make, arguments, (attributes | added, slots), *rest


def evaluated(function: FunctionType) -> FunctionType:
    """A twin whose `__annotations__` raises no `NameError`."""
    twin = FunctionType(function.__code__, function.__globals__, closure=function.__closure__)
    for name in ("name", "qualname", "module", "doc", "dict", "defaults", "kwdefaults"):
        setattr(twin, f"__{name}__", getattr(function, f"__{name}__"))
    twin.__annotations__ = _values(function)
    return twin


def without_scope(value: Any) -> Reduced | None:
    """For the two objects that hold all globals or a whole class body, to evaluate them later. None
    for others."""
    if type(value) is typing.ForwardRef:
        make = functools.partial(typing.ForwardRef, module=value.__forward_module__)
        return make, (value.__forward_arg__,)
    if type(value) is FunctionType and value.__name__ == "__annotate__":  # wrappers copy it
        values = _library.call_annotate_function(value, _library.Format.FORWARDREF)
        return functools.partial, (annotate, values)
    return None


def reduced_alias(alias: Any, *, is_recursive: bool) -> Reduced:
    """pickle would send only its name, which the task's module lacks."""
    with contextlib.suppress(NameError):
        if not is_recursive:
            make = functools.partial(ALIAS, type_params=alias.__type_params__)
            return make, (alias.__name__, alias.__value__)
    return typing.ForwardRef, (alias.__name__,)


def _values(owner: Any) -> dict[str, Any]:
    return dict(_library.get_annotations(owner, format=_library.Format.FORWARDREF))
