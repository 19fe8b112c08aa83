"""`iter_batches`: cuts the items of a result into batches, in constant memory."""

import itertools
import random
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from typing import Any

from dynamo.system.threads import ThreadPool
from mapreduce.data.batching import Batcher
from mapreduce.data.formats.arrow.times import TimeRules
from mapreduce.dataset.base.batch_formats import CONVERSIONS, assumed_types
from mapreduce.dataset.verbs.batches import lists
from mapreduce.values.frozen import frozen

SHUFFLED_ITEMS = 10_000
SHUFFLED_BYTES = 128 << 20
"""The approximate limits, in items and in bytes, of the window within which items are shuffled."""
AHEAD = 2
"""The number of batches to prefetch while the program works on the current one."""


@frozen
class Batching:
    """Cuts items into batches for one of several consumers (*ranks*), optionally shuffled.

    Items are read in *windows* that hold a whole number of batches per rank. All ranks shuffle
    a window identically, and divide its items round-robin.
    """

    size: int
    seed: int | None
    rank: int
    ranks: int
    drop_last: bool

    def of_items(self, items: Iterable[Any]) -> Iterator[list[Any]]:
        order = self._new_order()
        batcher = Batcher(SHUFFLED_BYTES)
        rest = itertools.chain(items)
        while window := batcher.take(rest, self._window):
            window += itertools.islice(rest, -len(window) % self._for_all)
            yield from ([window[at] for at in batch] for batch in self._places(len(window), order))
            window.clear()  # free the memory before reading the next window

    def of_tables(
        self, tables: Iterable[Any], batch_format: str, times: TimeRules
    ) -> Iterator[Any]:
        from mapreduce.data.formats.arrow.copies import copy_of  # these need pyarrow
        from mapreduce.data.formats.arrow.windows import picker, windows

        order = self._new_order()
        convert = CONVERSIONS[batch_format]
        typed = assumed_types().resolved(tables)
        for window in windows(typed, self._window, self._for_all, SHUFFLED_BYTES):
            if self.seed is not None or self.ranks > 1:
                batches = map(picker(window), self._places(len(window), order))
                yield from map(convert, batches, itertools.repeat(times))
                del batches
            elif len(window) == self.size or not self.drop_last:
                yield convert(copy_of(window.combine_chunks()), times)
            del window  # free the memory before reading the next window

    def _new_order(self) -> random.Random:
        seed: Any = self.seed  # `Random` refuses NumPy's numbers
        return random.Random(seed.item() if hasattr(seed, "item") else seed)

    @property
    def _for_all(self) -> int:
        return self.size * self.ranks

    @property
    def _window(self) -> int:
        for_all = self._for_all
        return for_all if self.seed is None else for_all * max(1, SHUFFLED_ITEMS // for_all)

    def _places(self, count: int, order: random.Random) -> Iterator[Sequence[int]]:
        """Return the item indexes of each of this rank's batches in a window of `count` items."""
        places = list(range(count))
        if self.seed is not None:
            order.shuffle(places)
        if self.drop_last:
            del places[count - count % self._for_all :]
        return lists(iter(places[self.rank :: self.ranks]), self.size)


def prefetched(batches: Iterator[Any]) -> Iterator[Any]:
    """Yield the batches while a thread computes the next ones. No batch may be None."""
    with ThreadPool(1, "batches") as thread:
        coming = deque(thread.submit(next, batches, None) for _ in range(AHEAD))
        while (batch := coming.popleft().result()) is not None:
            coming.append(thread.submit(next, batches, None))
            yield batch
            if thread.is_inherited:
                raise RuntimeError(
                    "a forked process can't continue its parent's `iter_batches`: "
                    "begin the iteration in the process that uses the batches"
                )
