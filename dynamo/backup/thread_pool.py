"""A thread pool that maps a function over a long stream of items in bounded memory."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager
from typing import TypeVar

Item = TypeVar("Item")
Result = TypeVar("Result")

Progress = Callable[[int], object]
"""A callback that takes the number of bytes just processed. It may be called from any thread."""


class Pipeline(AbstractContextManager["Pipeline"]):
    """A thread pool with a lazy, ordered `map`.

    Leaving the `with` block waits for running calls and cancels the rest. If the calls of one
    pipeline use a second pipeline, enter the second last. It then shuts down first, so that those
    calls end quickly after an error or Ctrl-C.

    >>> with Pipeline(2) as pipeline:
    ...     list(pipeline.map(len, ["a", "bc", "def"]))
    [1, 2, 3]
    """

    def __init__(self, threads: int) -> None:
        self._ahead = threads
        self._pool = ThreadPoolExecutor(threads, thread_name_prefix="backup")

    def __exit__(self, *error: object) -> None:
        self._pool.shutdown(cancel_futures=True)

    def map(self, function: Callable[[Item], Result], items: Iterable[Item]) -> Iterator[Result]:
        """Yield `function(item)` in order, reading only enough items to keep the threads busy."""
        under_way: deque[Future[Result]] = deque()
        for item in items:
            under_way.append(self._pool.submit(function, item))
            if len(under_way) > self._ahead:
                yield under_way.popleft().result()
        while under_way:
            yield under_way.popleft().result()

    def run(self, function: Callable[[Item], object], items: Iterable[Item]) -> None:
        deque(self.map(function, items), maxlen=0)
