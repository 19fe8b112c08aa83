"""Spare copies of items, from which a failed call can be repeated.

Unlike a snapshot, a spare copy must leave the original usable. An object that holds a stream often
reads that stream when it is pickled, as a streamed download or a lazily decoded picture does. So
the pickling methods of such an object are not called:

- An object that holds an open file or socket is shared between the original and the copy.
- An object that holds an in-memory stream is copied attribute by attribute.
"""

import copy
import io
import pickle
from _socket import socket  # the base class of sockets, which is much faster to import
from collections.abc import Collection, Iterator
from types import FunctionType, ModuleType
from typing import Any

from mapreduce.values.snapshots import IMMUTABLE, are_plain, copied

SEARCH_DEPTH = 2
"""An object holds the streams that are its attributes, or parts of its attributes.

A deeper search would find streams that are not the item's, such as those of a logger.
"""

_STREAMS = io.IOBase, socket
_IN_MEMORY = io.BytesIO, io.StringIO
_CODE = type, FunctionType, ModuleType


def spare_copy(item: Any) -> tuple[Any, bool]:
    """Return a deep copy of an item, and whether the copy shares an open file or socket with it.

    >>> spare, shares_stream = spare_copy(item := {"text": io.StringIO("to be")})
    >>> item["text"].read(), spare["text"].read(), shares_stream
    ('to be', 'to be', False)
    """
    kind = type(item)
    if kind in IMMUTABLE or (kind is tuple and are_plain(map(type, item))):
        return item, False
    if kind is dict and are_plain(map(type, [*item, *item.values()])):
        return item.copy(), False
    if kind is list and are_plain(map(type, item)):
        return item.copy(), False
    if kind is tuple:
        parts, shares_streams = zip(*map(spare_copy, item))
        return parts, any(shares_streams)
    copier = _Copier()
    return copied(item, copier.by_pickle, copier.by_deepcopy), copier.shares_stream


class _Copier:
    """Copies one item, and keeps track of the objects that are shared instead."""

    def __init__(self) -> None:
        self.shared: dict[int, Any] = {}
        self.shares_stream = False

    def by_pickle(self, item: Any) -> Any:
        pickler = _Pickler(buffer := io.BytesIO(), 5)
        pickler.copier = self
        pickler.dump(item)
        if not self.shared:
            return pickle.loads(buffer.getvalue())
        unpickler = _Unpickler(io.BytesIO(buffer.getvalue()))
        unpickler.shared = self.shared
        return unpickler.load()

    def by_deepcopy(self, item: Any) -> Any:
        # Pickling may have failed before it reached all objects that hold streams.
        return item if self.shares_stream else copy.deepcopy(item)


class _Pickler(pickle.Pickler):
    copier: _Copier

    def reducer_override(self, value: Any) -> Any:
        """Choose how to copy an object. Pickle does not call this for built-in data."""
        if value is _Shared:
            return NotImplemented
        if not isinstance(value, _CODE):
            streams = list(_streams_in(value, SEARCH_DEPTH))
            if not streams or isinstance(value, _IN_MEMORY):
                return NotImplemented
            if all(isinstance(stream, _IN_MEMORY) for stream in streams):
                return object.__new__, (type(value),), _attributes(value), None, None, _assign
            self.copier.shares_stream = True
        self.copier.shared[id(value)] = value
        return _Shared, (id(value),)


class _Shared:
    """In a pickle, `_Shared(id)` stands for the shared object with that id."""


class _Unpickler(pickle.Unpickler):
    shared: dict[int, Any]

    def find_class(self, module: str, name: str) -> Any:
        found = super().find_class(module, name)
        return self.shared.__getitem__ if found is _Shared else found


def _streams_in(value: Any, depth: int) -> Iterator[Any]:
    """Yield the open streams that are at most `depth` references away from a value."""
    if isinstance(value, _STREAMS):
        if not getattr(value, "closed", False):
            yield value
    elif depth and not isinstance(value, _CODE):
        parts = _parts(value)
        if not are_plain(map(type, parts)):
            for part in parts:
                if type(part) not in IMMUTABLE:
                    yield from _streams_in(part, depth - 1)


def _parts(value: Any) -> Collection[Any]:
    if type(value) in (list, tuple):
        return list(value)
    return (value if type(value) is dict else _attributes(value)).values()


def _attributes(value: Any) -> dict[str, Any]:
    """Return the contents of an object's `__dict__` and slots, ignoring its own `__getstate__`."""
    state: Any = object.__getstate__(value)
    in_dict, in_slots = state if type(state) is tuple else (state, {})
    return {**(in_dict or {}), **in_slots}


def _assign(value: Any, attributes: dict[str, Any]) -> None:
    for name, attribute in attributes.items():
        object.__setattr__(value, name, attribute)
