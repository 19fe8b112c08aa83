"""`ItemTable`, which stores many items of the same structure as Arrow columns.

The *layout* of a table looks like one of its items:

    {"id": ids, "name": names}              rows
    (ids, (Same(True), {"id": ids}))        pairs such as (7, (True, {"id": 7}))

So code that transforms a table looks like code that transforms an item. Only a column's
Python values matter, not its Arrow type: the output types are tracked separately, as they are
for rows (`mapreduce.columns.known_types`).
"""

import functools
import itertools
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Any, Literal

from mapreduce.data import batching
from mapreduce.data.dicts import dicts_of
from mapreduce.values.partials import Partial, PartialTotal

MARK = b"Columns\0"
"""The first bytes of a serialized table, which tell it from a pickle (first byte 0x80)."""
DECODED_ITEMS = 4096
"""The maximum number of a table's items that are converted to Python objects at a time."""

Column = Any
"""A `pyarrow.Array` that `arrays.carried` has accepted.

Only the keys on their way from a file to an aggregation can be dictionary arrays.
"""
ItemLayout = Any
"""The structure of a table's items: a `Column`, `Same`, `Made`, or a tuple or dict of these."""
Shape = Any
"""A layout as plain data, in which each column is replaced by its index."""


class NeedsRows(Exception):
    """Raised to fall back to rows when a columnar operation can't match their result.

    The message tells the user why. It is empty if the rows are going to raise their own error.
    """


@dataclass(frozen=True)
class Same:
    """A layout node for a constant: every item has this value."""

    value: Any


@dataclass(frozen=True)
class Made:
    """A layout node for objects that a function in `_MAKERS` builds from the values of `parts`."""

    maker: Literal["optional", "total", "mean"]
    parts: tuple[ItemLayout, ...]


def _terms(total: Any) -> tuple[Any, ...]:
    """Convert a partial sum from `folds` to a tuple of terms. An empty list means 0.0."""
    if total is None:
        return ()
    return tuple(total or [0.0]) if type(total) is list else (total,)


_MAKERS: dict[str, Callable[..., Any]] = {
    "optional": lambda is_present, value: value if is_present else None,
    "total": lambda total: PartialTotal(_terms(total)),
    "mean": lambda count, total: Partial(count, _terms(total)),
}


@dataclass(frozen=True, eq=False)
class ItemTable:
    """A sequence of `size` items stored as columns. Iterating creates the Python objects.

    >>> import pyarrow
    >>> ids = pyarrow.array([7, None])
    >>> pairs = ItemTable.of((ids, {"id": ids, "sold": Same(0)}), 2)
    >>> list(pairs), len(pairs.columns)
    ([(7, {'id': 7, 'sold': 0}), (None, {'id': None, 'sold': 0})], 1)
    """

    shape: Shape
    columns: Sequence[Column]
    size: int

    @classmethod
    def of(cls, layout: ItemLayout, size: int) -> "ItemTable":
        numbered: dict[int, tuple[int, Column]] = {}
        shape = _shape_of(layout, numbered)
        return cls(shape, [column for _, column in numbered.values()], size)

    @functools.cached_property
    def layout(self) -> ItemLayout:
        return _layout_of(self.shape, self.columns)

    @functools.cached_property
    def size_bytes(self) -> int:
        """The columns' size; at least a byte per item, so that budgets limit any table."""
        # `nbytes` is slow even for blank columns, which have no buffers.
        filled = (column for column in self.columns if column.get_total_buffer_size())
        return max(self.size, sum(int(column.nbytes) for column in filled))

    @property
    def object_bytes(self) -> int:
        """The estimated size of the items as Python objects."""
        return self.size_bytes + self.size * (len(self.columns) + 1) * batching.OBJECT_BYTES

    @property
    def types(self) -> list[Any]:
        return [column.type for column in self.columns]

    def __len__(self) -> int:
        return self.size

    def with_layout(self, layout: ItemLayout) -> "ItemTable":
        """Return a table with the same number of items and a different layout."""
        return ItemTable.of(layout, self.size)

    @functools.cached_property
    def keys(self) -> "ItemTable":
        """The keys of this table of pairs, as a table."""
        return self.with_layout(self.pair()[0])

    @property
    def values(self) -> "ItemTable":
        """The values of this table of pairs, as a table."""
        return self.with_layout(self.pair()[1])

    def pair(self) -> tuple[ItemLayout, ItemLayout]:
        """Return the key and value layouts. Raises `NeedsRows` if the items are not tuples."""
        if type(self.layout) is not tuple:
            raise NeedsRows
        return self.layout

    def row(self, needed: Iterable[str] = ()) -> dict[str, Column]:
        """Return the columns by field name. Pairs have the fields `key` and `value`.

        Raises `NeedsRows` if a `needed` field is absent, or if a field is not a plain column.
        """
        layout = self.layout
        row = layout if type(layout) is dict else dict(zip(("key", "value"), self.pair()))
        if any(name not in row for name in needed):
            raise NeedsRows
        if any(isinstance(col, tuple | dict | Same | Made) for col in row.values()):
            raise NeedsRows("pairs have a key or a value of several parts")
        return row

    def slice(self, start: int, stop: int | None = None) -> "ItemTable":
        size = len(range(self.size)[start:stop])
        if size == self.size:
            return self
        return ItemTable(self.shape, [col.slice(start, size) for col in self.columns], size)

    def slices(self, size: int) -> Iterator["ItemTable"]:
        return (self.slice(start, start + size) for start in range(0, self.size, size))

    def divide(self, budget_bytes: int) -> Iterator["ItemTable"]:
        """Split the table into slices of about `budget_bytes`."""
        return self.slices(batching.fitting(self.size, self.size_bytes, budget_bytes))

    def take(self, places: Any) -> "ItemTable":
        """Return the items at the indexes `places`. Index -1 gives a null in each column."""
        from mapreduce.data.columnar.vectors import take  # numpy is optional

        return ItemTable(self.shape, take(self.columns, places), len(places))

    def filter(self, mask: Column) -> "ItemTable":
        if (size := mask.true_count) == self.size:
            return self
        return ItemTable(self.shape, [column.filter(mask) for column in self.columns], size)

    def item(self, place: int) -> Any:
        return next(self.slice(place, place + 1)._decode())

    def portions(self) -> Iterator[Iterator[Any]]:
        """Convert the items to Python objects, in chunks that fit in memory."""
        size = min(DECODED_ITEMS, batching.fitting(self.size, self.object_bytes))
        return map(ItemTable._decode, self.slices(size))

    def __iter__(self) -> Iterator[Any]:
        return itertools.chain.from_iterable(self.portions())

    def _decode(self) -> Iterator[Any]:
        from mapreduce.data.formats.arrow.columns import values  # pyarrow is optional

        lists = list(map(values, self.columns))
        return iter(_items_of(_layout_of(self.shape, lists), self.size))


def _shape_of(layout: ItemLayout, numbered: dict[int, tuple[int, Column]]) -> Shape:
    """Return a layout's shape, and collect its columns in `numbered`.

    Columns are deduplicated by `id`, because a key is usually also a field of its row.
    """
    match layout:
        case Same(value):
            return "same", value
        case Made(maker, parts):
            return "made", maker, _shape_of(parts, numbered)
        case dict():
            return "dict", tuple(layout), _shape_of(tuple(layout.values()), numbered)
        case tuple():
            return "tuple", *(_shape_of(part, numbered) for part in layout)
    return numbered.setdefault(id(layout), (len(numbered), layout))[0]


def _layout_of(shape: Shape, columns: Sequence[Any]) -> ItemLayout:
    match shape:
        case "same", value:
            return Same(value)
        case "made", maker, parts:
            return Made(maker, _layout_of(parts, columns))
        case "dict", names, parts:
            return dict(zip(names, _layout_of(parts, columns)))
        case "tuple", *parts:
            return tuple(_layout_of(part, columns) for part in parts)
    return columns[shape]


def _items_of(layout: ItemLayout, size: int) -> Iterable[Any]:
    """Assemble the items of a layout whose columns have been converted to Python lists."""
    match layout:
        case Same(value):
            return itertools.repeat(value, size)
        case Made(maker, parts):
            return itertools.starmap(_MAKERS[maker], _items_of(parts, size))
        case dict():
            return dicts_of(list(layout), _items_of(tuple(layout.values()), size))
        case tuple():
            return zip(*(_items_of(part, size) for part in layout)) if layout else [()] * size
    values: list[Any] = layout
    return values
