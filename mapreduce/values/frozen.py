"""A frozen dataclass that is quick to define.

`dataclass(frozen=True)` compiles six methods for each class, which took a quarter of the package's
import time. `frozen` compiles only `__init__`, and all classes share the other methods.
"""

import dataclasses
from typing import Any, TypeVar, dataclass_transform

T = TypeVar("T")


@dataclass_transform(frozen_default=True, field_specifiers=(dataclasses.field,))
def frozen(cls: type[T]) -> type[T]:
    """Make a dataclass that is compared and hashed by its fields. Only mypy prevents assignments.

    Don't use it for keys or values of a job, whose classes must be ordinary dataclasses.

    >>> @frozen
    ... class Point:
    ...     x: int
    ...     name: str = dataclasses.field(default="", compare=False, repr=False)
    >>> {Point(1, "a"), Point(1, "b")}
    {Point(x=1)}
    """
    cls.__doc__ = cls.__doc__ or cls.__name__  # Otherwise `dataclass` formats the signature.
    for name, method in _METHODS.items():
        if name not in vars(cls):
            setattr(cls, name, method)
    return dataclasses.dataclass(eq=False, repr=False)(cls)


def _compared(instance: Any) -> tuple[Any, ...]:
    fields = dataclasses.fields(instance)
    return tuple([getattr(instance, field.name) for field in fields if field.compare])


def _equals(self: Any, other: Any) -> Any:
    return _compared(self) == _compared(other) if type(other) is type(self) else NotImplemented


def _hash(self: Any) -> int:
    return hash(_compared(self))


def _repr(self: Any) -> str:
    names = (field.name for field in dataclasses.fields(self) if field.repr)
    arguments = ", ".join(f"{name}={getattr(self, name)!r}" for name in names)
    return f"{type(self).__qualname__}({arguments})"


_METHODS = {"__eq__": _equals, "__hash__": _hash, "__repr__": _repr}
