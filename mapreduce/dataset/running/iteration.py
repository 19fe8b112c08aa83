"""`iter_batches`: cuts the items of a result into batches, in flat memory."""

import functools
import itertools
import random
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from typing import Any

from mapreduce.data.batching import Batcher
from mapreduce.dataset.base.batch_formats import CONVERSIONS
from mapreduce.dataset.verbs.batches import lists

SHUFFLED_ITEMS = 10_000
SHUFFLED_BYTES = 128 << 20
"""About so many neighbours are shuffled among each other; fewer if they have more bytes."""
AHEAD = 2
"""Batches that are prepared while the program works on one."""


@dataclass(frozen=True)
class Batching:
    """Items are read in *windows*, each a whole number of batches for every rank. All ranks order a
    window in the same way, and take its items in turn."""

    size: int
    seed: int | None
    rank: int
    ranks: int
    drop_last: bool

    def of_items(self, items: Iterable[Any]) -> Iterator[list[Any]]:
        order = random.Random(self.seed)
        batcher = Batcher(SHUFFLED_BYTES)
        rest = itertools.chain(items)
        while window := batcher.take(rest, self._window):
            window += itertools.islice(rest, -len(window) % self._for_all)
            yield from ([window[at] for at in batch] for batch in self._places(len(window), order))
            window.clear()  # before the next one is read

    def of_tables(
        self, tables: Iterable[Any], batch_format: str, *, in_pandas: bool = False
    ) -> Iterator[Any]:
        from mapreduce.data.formats.arrow.copies import copy_of  # these need pyarrow
        from mapreduce.data.formats.arrow.windows import picker, windows

        order = random.Random(self.seed)
        convert = functools.partial(CONVERSIONS[batch_format], in_pandas=in_pandas)
        for window in windows(tables, self._window, self._for_all, SHUFFLED_BYTES):
            if self.seed is not None or self.ranks > 1:
                yield from map(convert, map(picker(window), self._places(len(window), order)))
            elif len(window) == self.size or not self.drop_last:
                yield convert(copy_of(window.combine_chunks()))
            del window  # before the next one is read

    @property
    def _for_all(self) -> int:
        return self.size * self.ranks

    @property
    def _window(self) -> int:
        for_all = self._for_all
        return for_all if self.seed is None else for_all * max(1, SHUFFLED_ITEMS // for_all)

    def _places(self, count: int, order: random.Random) -> Iterator[Sequence[int]]:
        """This rank's batches in a window of `count` items."""
        places = list(range(count))
        if self.seed is not None:
            order.shuffle(places)
        if self.drop_last:
            del places[count - count % self._for_all :]
        return lists(iter(places[self.rank :: self.ranks]), self.size)


def prefetched(batches: Iterator[Any]) -> Iterator[Any]:
    """The same batches, none of which is None, prepared by a thread."""
    with ThreadPoolExecutor(1, thread_name_prefix="batches") as thread:
        coming = deque(thread.submit(next, batches, None) for _ in range(AHEAD))
        while (batch := coming.popleft().result()) is not None:
            coming.append(thread.submit(next, batches, None))
            yield batch
