"""Calls that are made again until they succeed, and what comes of them."""

import time
from collections import Counter
from collections.abc import Callable, Collection, Mapping
from threading import Event, Lock
from typing import Any, TypeVar

from dynamo.errors import DynamoError, RequestError

ANSWER_S = 120.0
"""No operation takes longer, with all its repetitions."""
SETTLE_S = 60.0
"""A get may miss a write that substitutes took; after so long its owners have it."""
AGAIN_S = 0.5

Result = TypeVar("Result")


class Wrong(Exception):
    """The cluster gave what it must not give."""


class GivenUp(Exception):
    """The soak was interrupted."""


class Calls:
    """The calls of all threads, and how many there were."""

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
        """The result of a call that may be repeated; `Wrong` if it fails for too long."""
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
            self.given_up.wait(AGAIN_S)

    def expect(
        self,
        wanted: Mapping[str, Any],
        look: Callable[[], Mapping[str, Any]],
        sure: Collection[str] = (),
        longer_s: float = 0.0,
    ) -> None:
        """Raise `Wrong` unless `look()` gives what is wanted, at once where a name is among `sure`
        and else before long."""
        give_up_at = time.monotonic() + SETTLE_S + longer_s
        while differing := _differing(wanted, self.insist(look)):
            for name, (should, found) in differing.items():
                if name in sure or time.monotonic() > give_up_at:
                    raise Wrong(f"{name} is {_short(found)} and was to be {_short(should)}")
            self.count("late reads")
            self.given_up.wait(AGAIN_S)


def _differing(wanted: Mapping[str, Any], found: Mapping[str, Any]) -> dict[str, tuple[Any, Any]]:
    """What was wanted and what was found, by the names for which these differ."""
    names = [*wanted, *(found.keys() - wanted.keys())]
    pairs = {name: (wanted.get(name), found.get(name)) for name in names}
    return {name: (one, other) for name, (one, other) in pairs.items() if one != other}


def _short(value: object) -> str:
    text = repr(value)
    return text if len(text) <= 60 else f"{text[:60]}..."
