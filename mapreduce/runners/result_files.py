"""The files behind a `RunResult`, whose folder other jobs may change while the result exists.

One pass over a result reads the files of its own commit, and fails if another run has replaced the
output. After an append, the result of the job that created the table still reads only its own
files. At a URL, a replaced file is recognized by its size and its ETag or time.
"""

import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from operator import call
from typing import TYPE_CHECKING

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.data.outputs import Output, appends, snapshots
from mapreduce.data.outputs.snapshots import ReadPart, Success
from mapreduce.errors import JobError
from mapreduce.terminal import safe_name

if TYPE_CHECKING:
    from dynamo.files.downloads import Retry

Snapshot = tuple[Sequence[str], ReadPart]
"""The names of an output's files, and the function that reads them."""


@dataclass
class ResultFiles:
    """The main output of a run that has written a whole folder.

    An update of a table does not need this class, because no other run reuses its file names.
    """

    folder: Output
    store: Store | None
    """The cluster's store, or None for a run without a cluster."""
    parts: Sequence[str]
    is_own: Callable[[Success], bool]
    """A predicate that recognizes the run's own `_SUCCESS`."""
    retry: "Retry" = call

    def snapshot(self) -> Snapshot:
        """Pin the files for one pass over the output. Raise `JobError` if it was replaced."""
        pinned: Snapshot = self.retry(lambda: snapshots.committed(self.folder, self._pin))
        return pinned

    def check_not_replaced(self) -> None:
        """Raise `JobError` if the folder is known to have the output of a later run."""
        is_replaced = False
        # After an error, the job that reads the result still checks its files as it lists them.
        with contextlib.suppress(DynamoError, OSError):
            is_replaced = snapshots.committed(self.folder, self._is_replaced)
        if is_replaced:
            raise self._replaced_error()

    def _is_replaced(self, success: Success) -> bool:
        return success is not None and not self.is_own(appends.origin_of(success))

    def _pin(self, success: Success) -> Snapshot:
        if self._is_replaced(success):
            raise self._replaced_error()
        return self.parts, snapshots.pin(self.folder, self.store, self.parts, self.retry)

    def _replaced_error(self) -> JobError:
        return JobError(
            f"another run has written to {safe_name(str(self.folder))}, so this result's records "
            "may be gone: give each run its own output, or read the folder's current records by "
            "its path, as with Dataset.read(result.output)"
        )
