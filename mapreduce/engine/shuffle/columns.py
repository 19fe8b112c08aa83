"""Containers and iterators that let the engine handle pairs in bulk instead of one by one."""

import itertools
from collections.abc import Iterable, Iterator, Sequence
from typing import Any, NamedTuple

from mapreduce.api import Pair
from mapreduce.engine.shuffle.pieces import Group


class Repeated(Sequence[Any]):
    """A sequence of `size` equal values. It stores the value once, in memory and in a block.

    >>> same = Repeated("x", 3)
    >>> list(same), len(same[1:]), same[0]
    (['x', 'x', 'x'], 2, 'x')
    """

    __slots__ = ("size", "value")

    def __init__(self, value: Any, size: int) -> None:
        self.value = value
        self.size = size

    def __len__(self) -> int:
        return self.size

    def __iter__(self) -> Iterator[Any]:
        return itertools.repeat(self.value, self.size)

    def __getitem__(self, index: Any) -> Any:
        selected = range(self.size)[index]
        return self.value if isinstance(selected, int) else Repeated(self.value, len(selected))

    def __reduce__(self) -> Any:
        return Repeated, (self.value, self.size)


class Results(Iterator[Pair]):
    """An iterator over a mapper's pairs that also exposes the result of each mapper call.

    To process whole tables before they are divided into pairs, iterate over `results`.

    >>> list(Results(iter([[("to", 1)], [("be", 1), ("or", 1)]])))
    [('to', 1), ('be', 1), ('or', 1)]
    """

    def __init__(self, results: Iterator[Iterable[Pair]]) -> None:
        self.results = results
        self._pairs = itertools.chain.from_iterable(results)

    def __iter__(self) -> Iterator[Pair]:
        return self._pairs

    def __next__(self) -> Pair:
        return next(self._pairs)


class TextLines(Results):
    """Pairs whose keys are None and whose values are lines of text.

    The text output format with `keys=no` writes each list in `blocks` at once.

    >>> list(TextLines(iter([["to", "be"]])))
    [(None, 'to'), (None, 'be')]
    """

    def __init__(self, blocks: Iterator[list[str]]) -> None:
        super().__init__(zip(itertools.repeat(None), block) for block in blocks)
        self.blocks = blocks


class Copies(Results):
    """Pairs that user code can no longer mutate, so the output writer need not copy them."""

    def __init__(self, pairs: Iterator[Pair]) -> None:
        super().__init__(iter([pairs]))


class Files(Results):
    """Pairs that are grouped by output file: each iterable in `results` becomes one file."""


class Columns(NamedTuple):
    """Pairs as two columns of the same length."""

    keys: Sequence[Any]
    values: Sequence[Any]


class ReducedGroups(Iterator[Group]):
    """Groups whose values are already reduced to a single result per key.

    The code that produces these groups updates the `reduce_input_groups` counter.

    >>> [(key, list(values)) for key, values in ReducedGroups([("to", 2), ("be", 2)])]
    [('to', [2]), ('be', [2])]
    """

    def __init__(self, pairs: Iterable[Pair]) -> None:
        self.pairs = pairs
        self._groups = ((key, iter([value])) for key, value in pairs)

    def __next__(self) -> Group:
        return next(self._groups)
