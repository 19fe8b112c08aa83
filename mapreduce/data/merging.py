"""Merges sorted files into one sorted sequence of pairs.

Text formats don't record key types: "10" may have been a number, which sorts after "9", or a
string. The order is therefore detected from the files: if all of them are sorted numerically,
the keys were numbers, otherwise strings. For tuples this applies to each field. Other formats
preserve the keys, which are in the order of `portable_hash.order`.

At most `MAX_OPEN_FILES` files are read at a time. If there are more, groups of them are first
merged into temporary files on the local disk, in as many passes as needed.
"""

import heapq
import pickle
import tempfile
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import count
from operator import itemgetter
from pathlib import Path
from typing import Any, NamedTuple

from mapreduce.api import Pair
from mapreduce.data.batching import BATCH_BYTES, batches
from mapreduce.data.merge_passes import merge_in_passes
from mapreduce.errors import JobError
from mapreduce.values.portable_hash import order

TEXTS = frozenset(["text", "tsv", "csv"])
"""The output formats whose keys are read back as strings."""

MAX_OPEN_FILES = 32
"""The maximum number of files to read at once. Each needs memory and up to two threads."""
_BATCH = 1000
"""The number of pairs that are written to the local disk together."""

Way = Callable[[Any], Any]
"""A sort key function: it maps the key of a pair to the *rank* by which files are sorted."""


class Sorted(NamedTuple):
    """A file whose pairs are sorted by key. Each call of `pairs` reads it from the beginning."""

    name: str
    pairs: Callable[[], Iterator[Pair]]


def merged(files: Sequence[Sorted], way: Way, descending: bool = False) -> Iterator[Pair]:
    """Yield the pairs of all files in key order; equal keys keep the order of the files.

    `way` is the sort key function of the files, as detected by `detect_sort_key`.

    Raises `JobError` at the first key that is out of order in its file, and if the local disk is
    full (it is used for more than `MAX_OPEN_FILES` files).

    >>> first = Sorted("part-00000", lambda: iter([("2", "a"), ("10", "b")]))
    >>> other = Sorted("part-00001", lambda: iter([("1", "c"), ("9", "d")]))
    >>> [key for key, _ in merged([first, other], detect_sort_key([first, other]))]
    ['1', '2', '9', '10']
    """
    if len(files) <= MAX_OPEN_FILES:
        yield from _merged(files, way, descending)
        return
    with tempfile.TemporaryDirectory(prefix="mapreduce-merged-") as folder:
        paths = (Path(folder, str(number)) for number in count())
        files = merge_in_passes(
            list(files),
            MAX_OPEN_FILES,
            lambda group: _merged_file(group, way, descending, next(paths)),
        )
        yield from _merged(files, way, descending)


def _merged(files: Sequence[Sorted], way: Way, descending: bool) -> Iterator[Pair]:
    ranked = (_checked(file, way, descending) for file in files)
    for _, pair in heapq.merge(*ranked, key=itemgetter(0), reverse=descending):
        yield pair


def _merged_file(files: Sequence[Sorted], way: Way, descending: bool, path: Path) -> Sorted:
    """Merge `files` into one temporary file at `path`."""
    pairs = _merged(files, way, descending)
    try:
        with path.open("wb") as file:
            for batch in batches(pairs, _BATCH, BATCH_BYTES // MAX_OPEN_FILES):
                pickle.dump(batch, file)
    except OSError as error:
        raise JobError(
            f"more than {MAX_OPEN_FILES} files are merged by way of the local disk, and writing to "
            f"{path.parent} failed: {error.strerror}; free space there, or set TMPDIR to a folder "
            "on a larger disk"
        ) from error
    return Sorted(path.name, partial(_read, path))


def _read(path: Path) -> Iterator[Pair]:
    """Yield the pairs of a temporary file, then delete the file."""
    with path.open("rb") as file:
        while file.peek(1):
            yield from pickle.load(file)
    path.unlink()


def detect_sort_key(
    files: Sequence[Sorted], descending: bool = False, *, texts: bool = True
) -> Way:
    """Detect the sort key function by which the files are sorted.

    `texts` is False if their format preserves the types of keys.

    Files of a text format are read until only one order is possible: up to the first key that is
    not a number, or to the end if all are numbers.
    """
    possible: list[Way] = [_number, _with_numbers, _generic_rank] if texts else [_generic_rank]
    for file in files if texts else ():
        before: dict[Way, Any] = {}
        for key, _ in file.pairs():
            possible = [rank for rank in possible if _fits(rank, key, before, descending)]
            if len(possible) < 2:
                return possible[0] if possible else _generic_rank
    return possible[0]


def _fits(rank: Way, key: Any, before: dict[Way, Any], descending: bool) -> bool:
    """Return whether `key` is in order under the sort key function `rank`.

    `before` maps each function to the rank of the previous key, and is updated.
    """
    try:
        now = rank(key)
    except (TypeError, ValueError):
        return False
    if rank in before and _is_out_of_order(before[rank], now, descending):
        return False
    before[rank] = now
    return True


def _is_out_of_order(before: Any, now: Any, descending: bool) -> bool:
    return bool(before < now if descending else now < before)


def _checked(file: Sorted, rank: Way, descending: bool) -> Iterator[tuple[Any, Pair]]:
    """Yield (rank, pair) for each pair of a file. Raise `JobError` if it is not sorted."""
    before: tuple[Any, Pair] | None = None
    for pair in file.pairs():
        try:
            now = rank(pair[0]), pair
        except TypeError as error:
            shown = repr(pair[0])[:60]
            raise JobError(f"{file.name}: the key {shown} has no order: {error}") from None
        if before and _is_out_of_order(before[0], now[0], descending):
            raise _unsorted_error(file, before[1][0], pair[0])
        yield now
        before = now


def _unsorted_error(file: Sorted, before: Any, now: Any) -> JobError:
    return JobError(
        f"{file.name} is not in order of its keys: {repr(now)[:60]} comes after "
        f"{repr(before)[:60]}. Either the reducer emits other keys than it receives, or the keys "
        "sort differently as strings; the output formats pickle and jsonlines preserve their types"
    )


def _number(key: Any) -> float:
    """Parse a string as a number. Raises ValueError or TypeError for anything else."""
    if not isinstance(key, str):
        raise TypeError
    try:
        return int(key)
    except ValueError:
        number = float(key)
        if number != number:
            raise
        return number


def _with_numbers(key: Any) -> Any:
    """Return the sort key of a tuple of strings, treating numeric strings as numbers."""
    if not isinstance(key, tuple):
        raise TypeError
    return order(tuple(map(_number_or_text, key)))


def _number_or_text(field: Any) -> Any:
    try:
        return _number(field)
    except (TypeError, ValueError):
        return field


def _generic_rank(key: Any) -> Any:
    return order(_with_tuples(key))


def _with_tuples(key: Any) -> Any:
    """Convert the lists in `key` back to tuples, which JSON wrote as arrays."""
    return tuple(map(_with_tuples, key)) if isinstance(key, list) else key
