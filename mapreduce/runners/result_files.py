"""The files behind a `RunResult`, whose folder other jobs may change while the result exists.

One pass over a result reads the files of one commit. If the output was replaced before the pass
began, a result and `mapreduce output` warn and read the new files, but a result fails if one of its
file names no longer exists. After an append, the result of the job that created the table still
reads only its own files. At a URL, a replaced file is recognized by its size and its ETag or time.
"""

import contextlib
import sys
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from operator import call
from typing import TYPE_CHECKING

from dynamo.errors import DynamoError
from dynamo.store import Store
from mapreduce.data.outputs import Output, appends, holds_output, snapshots
from mapreduce.data.outputs.snapshots import ReadPart, Success
from mapreduce.engine.runs import named_files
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
    has_warned: bool = False

    def snapshot(self) -> Snapshot:
        """Pin the files for one pass over the output. Warn if they are those of a later run."""
        pinned: Snapshot = self.retry(lambda: snapshots.committed(self.folder, self._pin))
        return pinned

    def warn_if_replaced(self) -> bool:
        """Return True, with a warning, if the folder is known to have the output of a later run."""
        # After an error, the job that reads the result still checks its files as it lists them.
        with contextlib.suppress(DynamoError, OSError):
            return snapshots.committed(self.folder, self._is_replaced)
        return False

    def _is_replaced(self, success: Success) -> bool:
        if is_replaced := success is not None and not self.is_own(appends.origin_of(success)):
            self._warn()
        return is_replaced

    def _pin(self, success: Success) -> Snapshot:
        names = self.parts
        # Reading only the original names would return a fraction of a larger output.
        if self._is_replaced(success) and set(names) < set(current := self._current_parts()):
            names = current
        return names, snapshots.pin(self.folder, self.store, names, self.retry)

    def _current_parts(self) -> list[str]:
        """Return the names of the main output's files, including those of table updates."""
        listed = named_files.main_files(self.folder)
        return listed or list(filter(holds_output, snapshots.sizes_in(self.folder)))

    def _warn(self) -> None:
        if not self.has_warned:
            self.has_warned = True
            print(
                f"warning: another run has written to {safe_name(str(self.folder))}, so this "
                "result may have the records of the later run",
                file=sys.stderr,
            )
