"""Runs the steps of a long stream in threads, in bounded memory."""

from collections import deque
from collections.abc import Callable, Iterable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager
from typing import TypeVar

Item = TypeVar("Item")
Result = TypeVar("Result")

Progress = Callable[[int], object]
"""Called with the bytes just done, from any thread."""


class Pipeline(AbstractContextManager["Pipeline"]):
    """Leaving the block waits for running calls, and starts no others. If the calls of one pipeline
    use another, enter that one last: then they end soon after an error or Ctrl-C.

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
        """Like `map`; it takes an item only when a thread is about to be free."""
        under_way: deque[Future[Result]] = deque()
        for item in items:
            under_way.append(self._pool.submit(function, item))
            if len(under_way) > self._ahead:
                yield under_way.popleft().result()
        while under_way:
            yield under_way.popleft().result()

    def run(self, function: Callable[[Item], object], items: Iterable[Item]) -> None:
        deque(self.map(function, items), maxlen=0)
