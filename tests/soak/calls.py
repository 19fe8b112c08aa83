"""Helpers that retry calls until they succeed, and check their results."""

import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from threading import Event, Lock
from typing import Any, TypeVar

from dynamo.errors import DynamoError, RequestError

ANSWER_S = 120.0
"""The time limit for an operation, including all retries."""
SETTLE_S = 60.0
"""The time within which a hinted write must reach its owners. Until then, a get may miss it."""
RETRY_DELAY_S = 0.5

Result = TypeVar("Result")


class Wrong(Exception):
    """Raised when the cluster returns a wrong result, or fails for too long."""


class GivenUp(Exception):
    """Raised when the soak test has been interrupted."""


class Calls:
    """Retries and counts the calls of all load threads."""

    def __init__(self) -> None:
        self.given_up = Event()
        self._counts: Counter[str] = Counter()
        self._lock = Lock()

    @property
    def counts(self) -> Counter[str]:
        with self._lock:
            return self._counts.copy()

    def count(self, what: str, times: int = 1) -> None:
        with self._lock:
            self._counts[what] += times

    def insist(self, call: Callable[[], Result]) -> Result:
        """Retry `call` until it returns a result. Raise `Wrong` if it fails for too long."""
        give_up_at = time.monotonic() + ANSWER_S
        while True:
            if self.given_up.is_set():
                raise GivenUp
            try:
                return call()
            except RequestError:
                raise
            except DynamoError as error:
                self.count("repetitions")
                if time.monotonic() > give_up_at:
                    raise Wrong(f"still fails after {ANSWER_S:.0f} s: {error}") from error
            self.given_up.wait(RETRY_DELAY_S)

    def expect(
        self,
        wanted: Mapping[str, Any],
        look: Callable[[], Mapping[str, Any]],
        sure: Collection[str] = (),
        longer_s: float = 0.0,
    ) -> None:
        """Poll `look()` until it returns `wanted`, and raise `Wrong` if that takes too long.

        The names in `sure` must have the expected value immediately.
        """
        give_up_at = time.monotonic() + SETTLE_S + longer_s
        while differing := _differing(wanted, self.insist(look)):
            for name, (should, found) in differing.items():
                if name in sure or time.monotonic() > give_up_at:
                    raise Wrong(f"{name} is {_short(found)} and was to be {_short(should)}")
            self.count("late reads")
            self.given_up.wait(RETRY_DELAY_S)


def _differing(wanted: Mapping[str, Any], found: Mapping[str, Any]) -> dict[str, tuple[Any, Any]]:
    """Return the (expected, actual) pair for each name whose values differ."""
    names = [*wanted, *(found.keys() - wanted.keys())]
    pairs = {name: (wanted.get(name), found.get(name)) for name in names}
    return {name: (one, other) for name, (one, other) in pairs.items() if one != other}


def _short(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 60 else f"{text[:60]}..."
