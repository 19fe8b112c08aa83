"""The progress of a running attempt: its position in the input, and the status set by user code.

A thread in the task's process checks both twice a second and reports changes. The task itself does
nothing for it, so a report arrives even while user code is busy.
"""

import contextlib
import threading
from collections.abc import Callable, Iterator, Sequence
from typing import Annotated, SupportsFloat

import msgspec

from mapreduce.api import Context
from mapreduce.data.formats import Batch
from mapreduce.data.inputs import Slice
from mapreduce.data.inputs.reader import AnyReader
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.scheduling.usage import Usage

POLL_S = 0.5
STATUS_CHARACTERS = 200
"""The maximum length of an attempt's status. Longer statuses are truncated."""


class AttemptProgress(msgspec.Struct, frozen=True, kw_only=True, tag=True):
    """Status and progress of a running attempt. `progress` is from 0 to 1, or None if unknown."""

    attempt: AttemptId
    status: Annotated[str, msgspec.Meta(max_length=STATUS_CHARACTERS)] = ""
    progress: float | None = None
    is_installing: bool = False
    """Whether the attempt is waiting for the job's requirements, which pauses its time limit."""
    usage: Usage | None = None
    """The usage so far. The task process reports the record count, and its parent the rest."""
    has_one_key: bool = False
    """Whether all input records of a reduce task are known to belong to a single key."""
    waited_s: float = 0.0
    """See `EngineState.waited_s`. This counts neither for the time limit nor for a backup."""


class ProgressReporter:
    """Passes changes in the progress of the current attempt to `report`."""

    def __init__(self, report: Callable[[AttemptProgress], None]) -> None:
        self._report = report
        self._lock = threading.Lock()
        self._current: tuple[AttemptId, Context, Callable[[], int], Callable[[], bool]] | None = (
            None
        )
        self._last_report: AttemptProgress | None = None
        threading.Thread(target=self._poll, daemon=True).start()

    @contextlib.contextmanager
    def over(
        self,
        attempt: AttemptId,
        context: Context,
        records: Callable[[], int],
        has_one_key: Callable[[], bool] = lambda: False,
    ) -> Iterator[None]:
        """Report the progress of one attempt inside the `with` block, and never after it."""
        self._current = attempt, context, records, has_one_key
        try:
            yield
        finally:
            with self._lock:
                self._current = None

    def _poll(self) -> None:
        pause = threading.Event()
        while not pause.wait(POLL_S):
            with self._lock:
                if self._current is not None:
                    self._report_changes(*self._current)

    def _report_changes(
        self,
        attempt: AttemptId,
        context: Context,
        records: Callable[[], int],
        has_one_key: Callable[[], bool],
    ) -> None:
        status = str(context.status)[:STATUS_CHARACTERS]
        progress = context.progress
        if progress is None and context._engine.measured:
            progress = context._engine.measured()
        usage = Usage(records=records())
        report = AttemptProgress(
            attempt=attempt,
            status=status,
            progress=float(progress) if isinstance(progress, SupportsFloat) else None,
            usage=usage,
            has_one_key=has_one_key(),
            waited_s=context._engine.waited_s(),
        )
        if report != self._last_report:
            self._last_report = report
            self._report(report)


class ProgressReader:
    """A reader that measures how much of its data has been processed."""

    def __init__(self, reader: AnyReader, total_bytes: int) -> None:
        self._reader = reader
        self._total_bytes = max(total_bytes, 1)
        self._at: tuple[int, int, Batch | None] = 0, 0, None
        """The bytes read before the current batch, the bytes read including it, and the batch.

        They form one tuple so that another thread always reads a consistent state.
        """

    def progress(self) -> float:
        """Return the fraction of the input before the current record, by bytes."""
        before, up_to, batch = self._at
        part = batch.done / max(1, batch.size) if batch else 0.0
        return min(1.0, (before + part * (up_to - before)) / self._total_bytes)

    def begin(self, batch: Batch) -> None:
        """Record that processing of `batch` begins, and that all earlier batches are done."""
        self._at = self._at[1], self._reader.read_bytes, batch

    def prepare(self, slices: Sequence[Slice]) -> None:
        self._reader.prepare(slices)

    def read(self, part: Slice, start: int, stop: int) -> Iterator[bytes]:
        self._at = self._reader.read_bytes, self._reader.read_bytes, None
        return self._reader.read(part, start, stop)
