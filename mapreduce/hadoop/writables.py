"""Typed keys and values: `IntWritable`, `Text` and others, and base classes for the user's own.

In the shuffle a Writable is represented by a built-in Python value: an int, a string, a tuple of
fields. `write` returns this value, and `read_fields` creates the object from it. So the shuffle
sorts, hashes and pickles plain values, as fast as in other jobs and equally on all machines. The
user may change an object and write it again, as Hadoop's programs do.
"""

import dataclasses
import functools
import inspect
import typing
from collections.abc import Callable
from typing import Any, ClassVar, Self

from mapreduce.errors import JobError, raised_by


class Writable:
    """The base class of values.

    A dataclass is serialized as a tuple of its fields, which may be Writables too. Any other
    subclass must define `write` and `read_fields`.

    >>> @dataclasses.dataclass
    ... class Visit(Writable):
    ...     page: Text
    ...     seconds: float
    >>> Visit(Text("/home"), 1.5).write()
    ('/home', 1.5)
    >>> Visit.read_fields(('/home', 1.5))
    Visit(page=Text('/home'), seconds=1.5)
    >>> Visit(Text("/home"), 1.5).output()
    '/home\\t1.5'
    """

    __slots__ = ()

    def write(self) -> Any:
        """Serialize the object to built-in types, from which `read_fields` can recreate it."""
        return tuple(
            getattr(self, name) if kind is None else getattr(self, name).write()
            for name, kind in _fields_of(type(self))
        )

    @classmethod
    def read_fields(cls, written: Any) -> Self:
        """Create the object from a value that `write` returned."""
        fields = zip(_fields_of(cls), written)
        values = (value if kind is None else kind.read_fields(value) for (_, kind), value in fields)
        return cls(*values)

    def output(self) -> Any:
        """Return the value that text output formats write for this object."""
        return str(self)

    def __str__(self) -> str:
        return "\t".join(str(getattr(self, name)) for name, _ in _fields_of(type(self)))


class WritableComparable(Writable):
    """The base class of keys.

    A dataclass is sorted by its fields, in their order. A class that defines `compare_to` is
    sorted by that method, and keys for which it returns 0 form one group.

    >>> @dataclasses.dataclass
    ... class Temperature(WritableComparable):
    ...     city: str
    ...     celsius: float
    ...     def compare_to(self, other):
    ...         return other.celsius - self.celsius
    >>> sorted([Temperature("Oslo", 3.5), Temperature("Rome", 17.0)])[0]
    Temperature(city='Rome', celsius=17.0)
    """

    __slots__ = ()

    def compare_to(self, other: Any) -> int:
        """Compare this key with another key.

        Returns:
            A negative number if this key comes first, a positive number if `other` does, or else 0.
        """
        value = self.write()
        other_value = other.write()
        return int(value > other_value) - int(value < other_value)

    def hash_code(self) -> int:
        """Return the key's hash. Its partition is this hash modulo the number of partitions.

        The hash must be the same for equal keys and, unlike Python's `hash`, in all processes.
        If a class does not define this method, the result of `write` is hashed.
        """
        raise NotImplementedError

    def __lt__(self, other: Any) -> bool:
        return self.compare_to(other) < 0


Rank = Callable[[Any], Any]
"""A sort key function, which takes a key as serialized by `Writable.write`."""


def rank_of(kind: type[WritableComparable]) -> Rank | None:
    """Return the sort key function of a key class, or None if it defines no custom order."""
    if kind.compare_to is not WritableComparable.compare_to:
        return Ranked(kind, kind.compare_to)
    if kind.__lt__ is not WritableComparable.__lt__:
        return Ranked(kind, _by_less)
    return None


@dataclasses.dataclass(frozen=True)
class Ranked:
    """A sort key function that deserializes keys of class `kind` and orders them by `compare`."""

    kind: type[Writable]
    compare: Callable[[Any, Any], int]

    @property
    def __wrapped__(self) -> Callable[[Any, Any], int]:
        """The user's comparison function, so that error messages can name it."""
        return self.compare

    def __call__(self, written: Any) -> Any:
        return functools.cmp_to_key(self._compared)(self.kind.read_fields(written))

    def _compared(self, key: Any, other: Any) -> int:
        try:
            return self.compare(key, other)
        except Exception as error:
            detail = f", for the keys {repr(key)[:60]} and {repr(other)[:60]}"
            error = raised_by(self.compare, error, detail)
            raise error


def _by_less(key: Any, other: Any) -> int:
    return int(other < key) - int(key < other)


def reader_of(kind: type[Writable]) -> Callable[[Any], Any]:
    """Return the fastest function that deserializes `kind`: its constructor or `read_fields`."""
    is_plain = issubclass(kind, _Box) and kind.__init__ is _Box.__init__
    read = inspect.getattr_static(kind, "read_fields")
    return kind if is_plain and read is vars(_Box)["read_fields"] else kind.read_fields


_Fields = tuple[tuple[str, type[Writable] | None], ...]


def _find_fields(kind: Any) -> _Fields:
    """Return (name, class) for each dataclass field. The class is None unless it is a Writable."""
    name = kind.__qualname__
    if not dataclasses.is_dataclass(kind):
        raise JobError(
            f"{name} does not define its fields: make it a dataclass, or define write(self) and a "
            "classmethod read_fields(cls, written)"
        )
    try:
        hints = typing.get_type_hints(kind)
    except NameError as error:
        raise JobError(
            f"the types of {name}'s fields can't be determined: {error}; define that name at the "
            "top level of the module, without `from __future__ import annotations`, or define "
            f"write and read_fields in {name}"
        ) from None
    kinds = (hints[field.name] for field in dataclasses.fields(kind))
    return tuple(
        (field.name, hint if isinstance(hint, type) and issubclass(hint, Writable) else None)
        for field, hint in zip(dataclasses.fields(kind), kinds)
    )


_fields_of: Callable[[Any], _Fields] = functools.cache(_find_fields)


def check_holds(kind: type[Writable]) -> None:
    """Raise `JobError` if a Writable class can't be serialized or deserialized."""
    read = inspect.getattr_static(kind, "read_fields")
    if not isinstance(read, classmethod | staticmethod):
        raise JobError(
            f"{kind.__qualname__}.read_fields must be a class method that returns a new object: "
            "@classmethod def read_fields(cls, written)"
        )
    if kind.write is not Writable.write and read is not vars(Writable)["read_fields"]:
        return
    for _, field in _fields_of(kind):
        if field is not None:
            check_holds(field)


# Hadoop's types ----------------------------------------------------------------------------------


class _Box(WritableComparable):
    """A Writable that wraps one value of a built-in type, with Hadoop's `get` and `set`."""

    __slots__ = ("value",)
    _default: ClassVar[Any] = None
    """The value to wrap if the constructor receives none."""
    _holds: ClassVar[type] = object
    """The exact type that the wrapped value must have."""

    def __init__(self, value: Any = None) -> None:
        self.value = self._default if value is None else value

    def get(self) -> Any:
        """Return the wrapped value."""
        return self.value

    def set(self, value: Any) -> None:
        """Replace the value. Its type is checked when the object is written."""
        self.value = value

    def write(self) -> Any:
        if type(self.value) is not self._holds:
            self._raise_wrong_value(f"a {self._holds.__name__}")
        return self.value

    @classmethod
    def read_fields(cls, written: Any) -> Self:
        return cls(written)

    def output(self) -> Any:
        return self.write()

    def _raise_wrong_value(self, wanted: str) -> typing.NoReturn:
        kind = type(self).__name__
        article = "an" if kind[0] in "AEIOU" else "a"
        raise JobError(f"{article} {kind} holds {wanted}, not {repr(self.value)[:60]}")

    def __eq__(self, other: object) -> bool:
        return type(self) is type(other) and self.value == other.value

    def __hash__(self) -> int:
        return hash(self.value)

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self.value,)

    def __repr__(self) -> str:
        return f"{type(self).__name__}({self.value!r})"

    def __str__(self) -> str:
        return str(self.value)


class Text(_Box):
    """A string. Sorted by code points, which is the order of the UTF-8 bytes, as in Hadoop.

    >>> word = Text("whale")
    >>> word.set("sea")
    >>> word, str(word)
    (Text('sea'), 'sea')
    """

    __slots__ = ()
    _default = ""
    _holds = str


class LongWritable(_Box):
    """A signed 64-bit integer."""

    __slots__ = ()
    _default = 0
    _holds = int
    _limit: ClassVar[int] = 1 << 63

    def write(self) -> Any:
        value = self.value
        if type(value) is not int or not -self._limit <= value < self._limit:
            self._raise_wrong_value(f"an int of {self._limit.bit_length()} bits")
        return value

    def __int__(self) -> int:
        return int(self.value)


class IntWritable(LongWritable):
    """A signed 32-bit integer. Writing a larger number is an error, where Java would overflow.

    >>> IntWritable(1 << 31).write()
    Traceback (most recent call last):
        ...
    mapreduce.errors.JobError: an IntWritable holds an int of 32 bits, not 2147483648
    """

    __slots__ = ()
    _limit = 1 << 31


class DoubleWritable(_Box):
    """A float. Text formats write it as Python does: 1e+16, not Java's 1.0E16."""

    __slots__ = ()
    _default = 0.0
    _holds = float

    def __float__(self) -> float:
        return float(self.value)


class BooleanWritable(_Box):
    """A bool. Text formats write it as true or false."""

    __slots__ = ()
    _default = False
    _holds = bool

    def output(self) -> Any:
        return str(self)

    def __str__(self) -> str:
        return "true" if self.value else "false"


class BytesWritable(_Box):
    """A byte string."""

    __slots__ = ()
    _default = b""
    _holds = bytes


class NullWritable(_Box):
    """A placeholder for an absent key or value. Text formats omit it and its separator."""

    __slots__ = ()
    _holds = type(None)

    @staticmethod
    def get() -> "NullWritable":
        """Return the shared `NullWritable` instance."""
        return _NULL

    def __str__(self) -> str:
        return "(null)"


def text_output(writable: Writable) -> Any:
    """Return the value that the format `text` writes for an object.

    As in Hadoop, a subclass of a built-in Writable may define its own text with `__str__`. Other
    formats store the wrapped value, so they call `output` directly.
    """
    kind = type(writable)
    if kind.output is _Box.output and kind.__str__ not in (_Box.__str__, NullWritable.__str__):
        return str(writable)
    return writable.output()


_NULL = NullWritable()

_FOR: dict[type, type[Writable]] = {
    kind._holds: kind
    for kind in (Text, LongWritable, DoubleWritable, BooleanWritable, BytesWritable, NullWritable)
}


def wrapped(value: Any) -> Any:
    """Wrap an input key or value in the Writable for its type. Other types are left unchanged.

    >>> wrapped(7), wrapped("line"), wrapped(["a", "row"])
    (LongWritable(7), Text('line'), ['a', 'row'])
    """
    kind: Any = _FOR.get(type(value))
    return value if kind is None else kind(value)
