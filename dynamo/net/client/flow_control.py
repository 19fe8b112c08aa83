"""Flow control for multi-key calls.

A call sends its batches in *windows*, two at a time. The timeout of a request includes the time
that it waits behind the other requests in flight, so slow nodes need small windows, while fast
nodes need large windows to stay busy. Each call therefore starts with small windows, and sizes the
next ones by how long the nodes took to answer. The network's delay is not included, because
smaller windows can't shorten it.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence

from dynamo.errors import DynamoError, Overloaded, QuorumFailed, Unreachable
from dynamo.net.client.batches import Batch, SizeBytes
from dynamo.net.client.calls import Call, Outcome

WINDOWS_IN_FLIGHT = 2
MIN_KEYS = 50
FIRST_KEYS = 500
MAX_KEYS = 5_000
MAX_BYTES = 16 << 20
MAX_GROWTH = 4
"""The maximum factor by which a window grows at once.

A small window can overstate the nodes' speed, because it may fit into a short CPU burst.
"""
TIMEOUT_SHARE = 0.2
"""The share of the timeout that the nodes should spend on a window."""

Window = Sequence[Batch]
WindowCall = Call[Sequence[Outcome]]


class WindowSender:
    """Sends the batches of one multi-key call.

    `max_keys` is the window size with which the client's previous call ended, and `nodes` are the
    names of the ring's nodes. `round_trip_s` returns the latest estimate of the network's delay.
    """

    def __init__(
        self,
        max_keys: int,
        size_bytes: SizeBytes,
        timeout_s: float,
        nodes: Sequence[str],
        round_trip_s: Callable[[], float],
    ) -> None:
        self.max_keys = min(max_keys, FIRST_KEYS)
        """The number of keys at which the next window is complete."""
        self._size_bytes = size_bytes
        self._target_s = timeout_s * TIMEOUT_SHARE
        self._nodes = nodes
        self._round_trip_s = round_trip_s

    def outcomes(
        self, batches: Iterable[Batch], send: Callable[[Window], WindowCall]
    ) -> Iterator[tuple[Batch, Outcome]]:
        """Send the batches, and yield each with its outcome. Large batches may be split.

        After a fatal error nothing more is sent, and the remaining batches fail with that error.
        """
        unsent = self._split(batches)
        in_flight: deque[tuple[Window, WindowCall]] = deque()
        fatal: DynamoError | None = None
        while True:
            while not fatal and (not in_flight or self._may_add_to(len(in_flight))):
                if not (window := self._next_window(unsent)):
                    break
                in_flight.append((window, send(window)))
            if not in_flight:
                break
            window, call = in_flight.popleft()
            outcomes = call.future.result()
            yield from zip(window, outcomes)
            errors = [outcome for outcome in outcomes if isinstance(outcome, DynamoError)]
            if len(errors) < len(outcomes):
                self._resize(sum(map(len, window)), call.answered_after_s)
            elif self._is_store_down(errors[0]) or self._is_largest(window):
                fatal = fatal or errors[0]
                self.max_keys = MIN_KEYS
            else:
                # A small window covers few partitions, and the others may be available.
                self.max_keys = MAX_KEYS
        if fatal:
            yield from ((batch, fatal) for batch in unsent)

    def _may_add_to(self, in_flight: int) -> bool:
        """Return whether another window may be sent while this many are unanswered.

        A link makes one exchange at a time, so the new window may first wait for a whole round
        trip. That wait must be short compared with the timeout.
        """
        return in_flight < WINDOWS_IN_FLIGHT and self._round_trip_s() < self._target_s / 2

    def _split(self, batches: Iterable[Batch]) -> Iterator[Batch]:
        for batch in batches:
            size = self.max_keys
            yield from (batch[start : start + size] for start in range(0, len(batch), size))

    def _next_window(self, unsent: Iterator[Batch]) -> Window:
        window = []
        keys = 0
        window_bytes = 0
        for batch in unsent:
            window.append(batch)
            keys += len(batch)
            window_bytes += sum(map(self._size_bytes, batch))
            if keys >= self.max_keys or window_bytes >= MAX_BYTES:
                break
        return window

    def _resize(self, keys: int, took_s: float) -> None:
        # A reply that misses the request's exchange needs a second round trip, so the time that
        # the nodes took is known only within these bounds.
        round_trip_s = self._round_trip_s()
        min_work_s = took_s - 2 * round_trip_s
        max_work_s = took_s - round_trip_s
        if min_work_s > self._target_s:
            fitting = keys * self._target_s / max_work_s
        else:
            fitting = keys * self._target_s / max(max_work_s, self._target_s / MAX_GROWTH)
            fitting = max(fitting, self.max_keys)  # a short last window is no reason to shrink
        self.max_keys = min(max(int(fitting), MIN_KEYS), MAX_KEYS)

    def _is_store_down(self, error: DynamoError) -> bool:
        """Return whether requests for all other partitions would fail too."""
        if isinstance(error, QuorumFailed):
            return len(set(self._nodes) - set(error.silent)) < error.needed
        return isinstance(error, Unreachable | Overloaded)

    def _is_largest(self, window: Window) -> bool:
        sizes = [self._size_bytes(key) for batch in window for key in batch]
        return len(sizes) >= MAX_KEYS or sum(sizes) >= MAX_BYTES
