"""Lets a reader list one committed state of a table while other jobs append to it.

An append changes no existing file, and the names of its new files contain its run's tag. So a
reader that knows which appends have overlapped its listing can leave their files out, instead of
starting again. For that purpose each append records a `Log` in `_SUCCESS`. While `_SUCCESS` is
absent during the commit, `_PUBLISHING` contains the same record.

Any other commit writes both files without the record, and older tables lack it too.
That ends the log, and a reader then waits and lists again (`dynamo.markers`).
"""

import contextlib
import json
import posixpath
from collections.abc import Callable, Iterable, Mapping
from typing import Annotated, Any, NamedTuple

import msgspec

from dynamo.errors import BeingPublished
from dynamo.markers import PUBLISHING, SUCCESS, enclosing_outputs
from mapreduce.data.formats import partition_types, string_columns
from mapreduce.data.locations import UPDATE
from mapreduce.data.outputs.parts import tag_in

FIELD = "appends"
"""The field of `_SUCCESS` and `_PUBLISHING` that contains the `Log`."""
MAX_TAGS = 1000
"""How many appends are recorded. A listing that more appends overlap is repeated."""
_MARKERS = (SUCCESS, PUBLISHING)

Summary = Mapping[str, Any]
ReadFile = Callable[[str], bytes | None]
"""A function that returns the content of the file at a path, or None if the file is missing."""


class Log(msgspec.Struct, frozen=True):
    """A table's commits since the last commit that was not an append."""

    origin: dict[str, Any]
    """The fields of `_SUCCESS` that identify the commit before the first append."""
    tags: Annotated[list[str], msgspec.Meta(min_length=1)]
    """The run tags of the latest appends, oldest first."""


def log_in(summary: Summary | None) -> Log | None:
    with contextlib.suppress(msgspec.ValidationError):
        return msgspec.convert((summary or {}).get(FIELD), Log)
    return None


def extended(previous: Summary, tag: str) -> Log:
    """Return the log for an append to a table whose `_SUCCESS` contains `previous`."""
    if log := log_in(previous):
        return Log(log.origin, [*log.tags, tag][-MAX_TAGS:])
    origin = {field: previous[field] for field in ("job", "run", "seconds") if field in previous}
    return Log(origin, [tag])


def marker(summary: Summary) -> bytes:
    """Return the content of `_PUBLISHING` for the commit that will write `summary`."""
    names = FIELD, partition_types.FIELD, string_columns.FIELD
    fields = {name: summary[name] for name in names if name in summary}
    return json.dumps(fields).encode() if FIELD in summary else b""


def origin_of(summary: dict[str, Any]) -> dict[str, Any]:
    """Return what identifies the last commit to a folder that was not an append."""
    log = log_in(summary)
    return log.origin if log else summary


def are_only_appends(before: Summary | None, after: Summary | None) -> bool:
    """Return whether a folder had no commits but appends between two of its summaries."""
    first = log_in(before)
    last = log_in(after)
    return before == after or bool(first and last and first.tags[-1] in last.tags)


def in_progress(folder: str, publishing: bytes | None, read: ReadFile) -> dict[str, Any] | None:
    """Return the decoded `_PUBLISHING` of a folder without `_SUCCESS`, if an append wrote it."""
    summary = _decoded(publishing)
    # A backup that has mixed several states of a table keeps `_PUBLISHING`, but not `_UPDATE`.
    return summary if summary and read(f"{folder}/{UPDATE}") is not None else None


def _decoded(content: bytes | None) -> dict[str, Any] | None:
    """Return the content of `_SUCCESS` or `_PUBLISHING` if it contains a log, and else None."""
    with contextlib.suppress(ValueError):
        summary = json.loads(content or b"")
        if isinstance(summary, dict) and log_in(summary):
            return summary
    return None


class State(NamedTuple):
    """The state of a table whose latest commit is an append."""

    tags: list[str]
    success: bytes | None
    """The content of `_SUCCESS`, or None if the last append in `tags` is still committing."""


class Appends:
    """Hides from a reader the appends that were not complete when its listing began.

    Use one object for all tries of a listing. Call `begin` before each try, and pass every listing
    through `committed`. The first try only collects the folders that may be tables, so a listing
    that overlaps no commit needs no extra requests.

    A commit that is rolled back leaves no record. So if `tables` is not empty, the reader must list
    twice, and compare the two results.
    """

    def __init__(self, read: ReadFile) -> None:
        self.tables: dict[str, State] = {}
        """The watched folders, each with the state that this try reads."""
        self._read = read
        self._candidates: set[str] = set()
        self._later_tags: set[str] = set()

    def begin(self) -> None:
        """Start a try, and watch the tables that the earlier tries have seen."""
        self.tables = {}
        self._later_tags = set()
        for folder in self._candidates:
            self.watch(folder)

    def watch(self, folder: str) -> bool:
        """Add a folder to `tables` if its latest commit is an append, and return whether it is.

        Call this before the folder is listed.
        """
        if state := self._state(folder):
            self.tables[folder] = state
            if state.success is None:
                self._later_tags.add(state.tags[-1])
        return state is not None

    def check(self) -> None:
        """Note the new appends to the tables. Raise `BeingPublished` after any other commit."""
        for folder, before in self.tables.items():
            now = self._state(folder)
            if now is None or before.tags[-1] not in now.tags:
                raise BeingPublished(
                    f"the output in {folder!r} changed while it was listed: try again"
                )
            self._later_tags.update(now.tags[now.tags.index(before.tags[-1]) + 1 :])

    def committed(self, folder: str, names: Iterable[str], pattern: str = "") -> list[str]:
        """Return a finished listing without the files and markers of unfinished or later appends.

        `names` are relative to `folder`. `pattern` is the glob that will select among them.
        """
        names = list(names)
        markers = (name for name in names if name.rpartition("/")[2] in _MARKERS)
        # Outside the store, a commit moves the old `_SUCCESS` to a folder `_backup-*`.
        paths = (f"{folder}/{name}" for name in markers if "/_backup-" not in f"/{name}")
        self._candidates.update(map(posixpath.dirname, paths), enclosing_outputs(folder))
        self._candidates -= {"", "/"}  # no job writes to the root
        if not self.tables:
            return names
        self.check()
        names = [
            name
            for name in names
            if tag_in(name) not in self._later_tags and not self.is_marker(f"{folder}/{name}")
        ]
        # Only `_SUCCESS` tells a table without rows from a missing input.
        if folder in self.tables and not pattern and SUCCESS not in names:
            names.append(SUCCESS)
        return names

    def is_marker(self, path: str) -> bool:
        """Return whether `path` is the `_PUBLISHING` of a watched table, which is no obstacle."""
        folder, name = posixpath.split(path)
        return name == PUBLISHING and folder in self.tables

    def _state(self, folder: str) -> State | None:
        # A commit writes `_SUCCESS` before it removes `_PUBLISHING`, so this order finds one.
        publishing = self._read(f"{folder}/{PUBLISHING}")
        success = self._read(f"{folder}/{SUCCESS}")
        if success is None:
            log = log_in(in_progress(folder, publishing, self._read))
        else:
            log = log_in(_decoded(success))
        return State(log.tags, success) if log else None
