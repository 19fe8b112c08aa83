"""Pickles what newer Pythons evaluate lazily: `type` aliases, and from 3.14 on annotations.

cloudpickle drops the annotations of a class, so pydantic would find a `TypedDict` without fields.
This module pickles their evaluated values. A name that can't be evaluated, such as one that only
type checkers import, becomes a forward reference. Sources: PEP 649 and PEP 695.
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
    """Return `annotations` in `format`, as an `__annotate__` function does.

    Stored jobs refer to this function by name.
    """
    if format == _library.Format.STRING:
        return _library.annotations_to_string(annotations)
    return dict(annotations)


def with_annotations(kind: type, reduced: Reduced, can_pickle: Callable[[Any], bool]) -> Reduced:
    """Add the annotations of the class `kind` to cloudpickle's reduce tuple for it."""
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
    """Copy a function, with forward references for the undefined names in its annotations."""
    twin = FunctionType(function.__code__, function.__globals__, closure=function.__closure__)
    for name in ("name", "qualname", "module", "doc", "dict", "defaults", "kwdefaults"):
        setattr(twin, f"__{name}__", getattr(function, f"__{name}__"))
    twin.__annotations__ = _values(function)
    return twin


def without_scope(value: Any) -> Reduced | None:
    """Return a reduce tuple for a `ForwardRef` or `__annotate__` function, or else None.

    The tuple omits the globals or class body that these objects hold for later evaluation.
    """
    if type(value) is typing.ForwardRef:
        make = functools.partial(typing.ForwardRef, module=value.__forward_module__)
        return make, (value.__forward_arg__,)
    # `functools.wraps` copies `__annotate__` to wrappers, so it can turn up as an attribute.
    if type(value) is FunctionType and value.__name__ == "__annotate__":
        values = _library.call_annotate_function(value, _library.Format.FORWARDREF)
        return functools.partial, (annotate, values)
    return None


def reduced_alias(alias: Any, *, is_recursive: bool) -> Reduced:
    """Reduce a `type` alias by value, because a task could not look it up by name."""
    with contextlib.suppress(NameError):
        if not is_recursive:
            make = functools.partial(ALIAS, type_params=alias.__type_params__)
            return make, (alias.__name__, alias.__value__)
    return typing.ForwardRef, (alias.__name__,)


def _values(owner: Any) -> dict[str, Any]:
    return dict(_library.get_annotations(owner, format=_library.Format.FORWARDREF))
