"""The leader's records of all jobs, indexed so that calls stay fast with 100,000 kept jobs."""

import bisect
import fnmatch
import heapq
import itertools
from collections import Counter, defaultdict
from collections.abc import Iterator, MutableMapping
from typing import Annotated, NamedTuple

import msgspec

from mapreduce.cluster import unnamed
from mapreduce.engine.scheduling.events import JobState
from mapreduce.features.report.record import JobRecord

MAX_PAGE_JOBS = 200
"""The most records in one reply. While a master encodes a reply, it can send no heartbeats."""

Position = tuple[float, str]
"""A job's place in listings: its creation time and its name."""


class JobQuery(msgspec.Struct, frozen=True, kw_only=True, forbid_unknown_fields=True):
    """A request for one page of the jobs that meet all the given conditions."""

    name: str = "*"
    """A glob pattern."""
    states: frozenset[JobState] = frozenset()
    """The wanted states. If empty, any state matches."""
    paused: bool | None = None
    labels: tuple[tuple[str, str | None], ...] = ()
    """The required labels, as (key, value). The value None matches any value."""
    hide_actions: bool = False
    """Whether to leave out the jobs for which `unnamed.is_hidden` is true."""
    oldest_first: bool = False
    limit: Annotated[int, msgspec.Meta(ge=1)] | None = None
    after: Position | None = None
    """The position at which the previous page ended."""


class JobCounts(msgspec.Struct, frozen=True):
    """The numbers of jobs that a query lists on all its pages, that it hides, and that exist."""

    listed: int
    hidden: int
    kept: int


class JobPage(msgspec.Struct, frozen=True):
    """The answer to a `JobQuery`."""

    jobs: list[JobRecord]
    after: Position | None
    """The `JobQuery.after` for the next page, or None if no more jobs match."""
    counts: JobCounts | None
    """Set only on the first page."""


class _Group(NamedTuple):
    """The properties by which jobs are selected and counted without examining each job."""

    state: JobState
    paused: bool
    is_hidden: bool


class _Entry(msgspec.Struct, frozen=True, gc=False):
    position: Position
    labels: dict[str, str]
    record: JobRecord | bytes
    """The record, which is kept as JSON once the job has ended.

    A decoded record consists of dozens of objects. With many jobs, a garbage collection would
    pause the master for long enough to lose its leadership.
    """


class JobTable(MutableMapping[str, JobRecord]):
    """A mapping from job names to records. Iterating over all values is slow."""

    def __init__(self) -> None:
        self._entries: dict[str, _Entry] = {}
        self._groups: defaultdict[_Group, list[Position]] = defaultdict(list)
        """The sorted positions of each group's jobs."""
        self._names_by_run: dict[str, str] = {}

    def __len__(self) -> int:
        return len(self._entries)

    def __iter__(self) -> Iterator[str]:
        return iter(self._entries)

    def __contains__(self, name: object) -> bool:
        return name in self._entries

    def __getitem__(self, name: str) -> JobRecord:
        record = self._entries[name].record
        return msgspec.json.decode(record, type=JobRecord) if isinstance(record, bytes) else record

    def __setitem__(self, name: str, record: JobRecord) -> None:
        kept = msgspec.json.encode(record) if record.state.ended else record
        if name in self:
            del self[name]
        position = record.created_at, name
        self._entries[name] = _Entry(position, record.labels, kept)
        bisect.insort(self._groups[_group_of(record)], position)
        if record.run:
            self._names_by_run[record.run] = name

    def __delitem__(self, name: str) -> None:
        record = self[name]
        positions = self._groups[_group_of(record)]
        del positions[bisect.bisect_left(positions, self._entries.pop(name).position)]
        self._names_by_run.pop(record.run, None)

    def in_state(self, *states: JobState) -> list[JobRecord]:
        """Return the records of the jobs that are in one of `states`, oldest first."""
        query = JobQuery(states=frozenset(states), oldest_first=True)
        return [self[name] for _, name in self._select(query)]

    def count_by_state(self) -> Counter[str]:
        counts: Counter[str] = Counter()
        for group, positions in self._groups.items():
            counts[group.state.value] += len(positions)
        return +counts

    def colliding_with(self, name: str) -> JobRecord | None:
        """Return the job whose latest run would share store keys with a job called `name`.

        The keys of the run "wc-1a2b" look like those of jobs called "wc-1a2b" or "wc-1a2b.1".
        """
        while name and name not in self._names_by_run:
            name = name.rpartition(".")[0]
        return self[self._names_by_run[name]] if name else None

    def newest_in_series(self, series: str) -> str | None:
        """Return the name of the newest job whose name was generated from `series`."""
        prefix = unnamed.prefix_of(series)
        names = (name for name in self._entries if name.startswith(prefix))
        generated = (name for name in names if unnamed.is_suffix(name.removeprefix(prefix)))
        return max(generated, key=lambda name: self._entries[name].position, default=None)

    def page(self, query: JobQuery) -> JobPage:
        """Answer a query. Only a search by name or label has to examine jobs beyond the page."""
        selected = self._select(query)
        limit = min(query.limit or MAX_PAGE_JOBS, MAX_PAGE_JOBS)
        positions = list(itertools.islice(selected, limit))
        return JobPage(
            jobs=[self[name] for _, name in positions],
            after=positions[-1] if next(selected, None) else None,
            counts=None if query.after else self._count(query),
        )

    def _select(self, query: JobQuery) -> Iterator[Position]:
        groups = (g for g in self._groups_for(query) if not (query.hide_actions and g.is_hidden))
        matches = (self._matches_in(group, query) for group in groups)
        return iter(heapq.merge(*matches, reverse=not query.oldest_first))

    def _count(self, query: JobQuery) -> JobCounts:
        listed = hidden = 0
        for group in self._groups_for(query):
            count = len(self._groups[group])
            if query.name != "*" or query.labels:
                count = sum(1 for _ in self._matches_in(group, query))
            if query.hide_actions and group.is_hidden:
                hidden += count
            else:
                listed += count
        return JobCounts(listed, hidden, len(self))

    def _groups_for(self, query: JobQuery) -> list[_Group]:
        states = query.states or set(JobState)
        return [g for g in self._groups if g.state in states and query.paused in (None, g.paused)]

    def _matches_in(self, group: _Group, query: JobQuery) -> Iterator[Position]:
        """Yield the group's jobs after `query.after` that have the wanted name and labels."""
        positions = self._groups[group]
        if query.oldest_first:
            start = bisect.bisect_right(positions, query.after) if query.after else 0
            indexes = range(start, len(positions))
        else:
            stop = bisect.bisect_left(positions, query.after) if query.after else len(positions)
            indexes = range(stop)[::-1]
        for index in indexes:
            _, name = positions[index]
            if fnmatch.fnmatchcase(name, query.name) and self._has_labels(name, query):
                yield positions[index]

    def _has_labels(self, name: str, query: JobQuery) -> bool:
        labels = self._entries[name].labels
        return all(key in labels and value in (None, labels[key]) for key, value in query.labels)


def _group_of(record: JobRecord) -> _Group:
    return _Group(record.state, record.paused, unnamed.is_hidden(record))
