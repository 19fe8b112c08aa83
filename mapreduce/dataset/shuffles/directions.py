"""The argument `reverse` of `sort` and `map_groups`."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any

from mapreduce.data.formats.contract import shown
from mapreduce.engine.shuffle.ordering import Descending, RanksKeys
from mapreduce.errors import JobError
from mapreduce.values.ties import sort_rank


def options_for(key: object, reverse: object) -> dict[str, Any]:
    """Return the step options for `sort`'s `reverse`, which is one flag or one per key field."""
    if not isinstance(reverse, list | tuple):
        return {"descending": reverse}
    count: int | None = None  # the length of a function's keys is not known yet
    if isinstance(key, list | tuple):
        count = len(key)
    elif isinstance(key, str):
        count = 1
    if not reverse or count not in (None, len(reverse)) or not all(x in (0, 1) for x in reverse):
        raise JobError(
            "`reverse` must be True, False, or a list with one flag for each field, as in "
            f'sort(["shop", "sold"], reverse=[False, True]), not {shown(reverse)}'
        )
    if len(set(reverse)) == 1:
        return {"descending": bool(reverse[0])}
    return {"sort_key": _Directed(tuple(map(bool, reverse)))}


def flags_for(names: Sequence[str], reverse: object) -> tuple[bool, ...]:
    """Check `reverse`, and return whether each of these fields is sorted in descending order."""
    options_for(names, reverse)
    flags = reverse if isinstance(reverse, list | tuple) else [reverse] * len(names)
    return tuple(map(bool, flags))


@dataclass(frozen=True)
class Reversed:
    """A sort key function with the opposite order of `key`, or of the values themselves."""

    key: Callable[[Any], Any] | None

    def __call__(self, value: Any) -> Descending:
        return Descending(sort_rank(value if self.key is None else self.key(value)))


@dataclass(frozen=True)
class _Directed(RanksKeys):
    """A sort key function that reverses the order of selected elements of a tuple."""

    reverse: tuple[bool, ...]

    def __call__(self, key: Any) -> Sequence[Any]:
        if not isinstance(key, tuple) or len(key) != len(self.reverse):
            raise JobError(
                f"reverse has {len(self.reverse)} directions, so keys must be tuples of as many "
                f"values, not {shown(key)}"
            )
        parts = zip(map(sort_rank, key), self.reverse)
        return tuple([Descending(part) if down else part for part, down in parts])
