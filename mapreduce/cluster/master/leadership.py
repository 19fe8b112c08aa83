"""Starts the leader's services when this master is elected, and stops them when its term ends."""

import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import NamedTuple

import gevent
from gevent.event import Event

from dynamo.config import MasterConfig
from dynamo.errors import DynamoError, RequestError
from dynamo.store import Store
from mapreduce.cluster.consensus.election import RESIGN_S, Election, LeaderInfo
from mapreduce.cluster.consensus.raft_transport import ReadKey
from mapreduce.cluster.master.calls.client_service import ClientService
from mapreduce.cluster.master.calls.worker_service import WorkerService
from mapreduce.cluster.master.dispatcher import Dispatcher
from mapreduce.engine.scheduling.scheduler import Policy
from mapreduce.errors import NotLeader
from mapreduce.features.reuse.cluster.entries import Limits

RETRY_S = 0.5
HANDOVER_S = 3.0
"""How long a leader may refuse calls during a handover. Clients look for a leader for 10 s."""
POLL_S = 0.05


class Term(NamedTuple):
    """The dispatcher and the call handlers of one term in which this master leads."""

    dispatcher: Dispatcher
    requests: ClientService
    reports: WorkerService


class Leadership:
    """Follows the election for the master `name`, and holds the current `Term` while it leads.

    `masters` are all masters of `cluster`. Call `start` before use. Not thread-safe.
    """

    def __init__(
        self,
        name: str,
        masters: Sequence[MasterConfig],
        store: Store,
        policy: Policy | None = None,
        read_key: ReadKey = lambda: None,
        cluster: str = "",
        sandboxed: bool = False,
        cache_limits: Limits | None = None,
    ) -> None:
        self._name = name
        self._masters = {master.name: master for master in masters}
        self._store = store
        self._policy = policy
        self._read_key = read_key
        self._cluster = cluster
        self._sandboxed = sandboxed
        self._cache_limits = cache_limits
        self._term: Term | None = None
        self._starting: Dispatcher | None = None
        """The dispatcher of a term that has not finished starting."""
        self._failing_since = 0.0
        """When this master first failed to start as leader, as in a store outage; otherwise 0.0."""
        self._start_trouble = ""
        """Why this master can't start as leader although it is elected, or ""."""
        self._calls = 0
        """The number of user calls in progress."""
        self._is_handing_over = False
        self._changed = Event()
        self._wake = gevent.get_hub().loop.async_()
        self._election: Election | None = None
        self._follower: gevent.Greenlet | None = None

    def start(self, on_failure: Callable[[], None] = lambda: None) -> None:
        """Join the election, or raise `NodeFailed`.

        `on_failure` is called if the election later reports a fatal error (see `failure`).
        """
        self._wake.start(self._changed.set)
        members = {master.name: master.election for master in self._masters.values()}
        me = self._masters[self._name]
        self._election = Election(
            me.name,
            members,
            me.data,
            self._wake.send,
            self._read_key,
            self._cluster,
            me.election_listen,
        )
        self._follower = gevent.spawn(self._follow, self._election, on_failure)

    def stop(self) -> None:
        """End the term, and leave the election."""
        if self._follower:
            self._follower.kill()
        self._end()
        if self._election:
            self._election.close()
        self._wake.stop()
        self._wake.close()

    @property
    def term(self) -> Term:
        """The current term. Raises `NotLeader` if another master leads, or none."""
        info = self.leader_info
        if self._term is None or info.term != self._term.dispatcher.term:
            leader = info.leader
            known = leader in self._masters and leader != self._name
            raise NotLeader(self._name, *((leader, self._masters[leader].address) if known else ()))
        return self._term

    @contextmanager
    def serving(self) -> Iterator[Term]:
        """Yield the current term, and count the block as a user call in progress.

        Raises `NotLeader` if this master does not lead, or is handing over.
        """
        term = self.term
        if self._is_handing_over:
            raise NotLeader(self._name)
        self._calls += 1
        try:
            yield term
        finally:
            self._calls -= 1

    def hand_over(self, successor: str) -> None:
        """Try for `HANDOVER_S` to make `successor` the leader, without cutting a call short.

        A client can't repeat every call that has lost its answer. So the calls in progress end
        first, and new ones are turned away, which makes their clients look for the leader again.
        """
        if successor == self._name or successor not in self._masters:
            raise RequestError(f"{successor!r} is not another master of this cluster")
        if self._election is None or self._is_handing_over:
            return
        deadline = time.monotonic() + HANDOVER_S
        self._is_handing_over = True
        try:
            while self._term and time.monotonic() < deadline:
                # Repeat, because resigning has no effect while the successor's Raft log is behind.
                if self._is_quiet(self._term):
                    self._election.resign(self._masters[successor].election)
                gevent.sleep(POLL_S)
        finally:
            self._is_handing_over = False

    def _is_quiet(self, term: Term) -> bool:
        """Return whether no call is in progress, and no cleanup that a successor would repeat."""
        runs = term.dispatcher.tracker.runs()
        return not self._calls and not any(run.is_cleaning_up for run in runs)

    @property
    def is_behind(self) -> bool:
        """True if this master lacks entries of the leader's Raft log."""
        return self._election is None or self._election.is_behind

    @property
    def leader_info(self) -> LeaderInfo:
        """The leader as known here. `term` is 0 unless this master leads and is ready for calls."""
        if self._election is None or self._election.was_paused:
            return LeaderInfo()
        info = self._election.leader_info
        return info if self._term else info._replace(term=0)

    @property
    def trouble(self) -> str:
        """Why this master can't lead or vote; "" if it can."""
        return (self._election.trouble if self._election else "") or self._start_trouble

    @property
    def is_loading(self) -> bool:
        """Whether this master is elected, and is loading the jobs or taking them over.

        After a failed start only the load is included, because the takeover may fail for ever.
        """
        if not (self._starting and self._starting.records):
            return False
        return not (self._start_trouble and self._starting.has_loaded)

    @property
    def failure(self) -> str:
        """The fatal election error for which this master must stop, or ""."""
        return self._election.failure if self._election else ""

    @property
    def can_vote(self) -> bool:
        return not (self._election and self._election.trouble)

    @property
    def unheard(self) -> list[str] | None:
        """The masters whose election messages don't arrive here, or None if not known yet."""
        return self._election.unheard if self._election else None

    @property
    def election_address(self) -> str:
        return self._masters[self._name].election

    def _follow(self, election: Election, on_failure: Callable[[], None]) -> None:
        """Begin and end terms as the election decides."""
        while True:
            self._changed.clear()
            if election.failure:
                return on_failure()
            term = election.leader_info.term
            if self._term and self._term.dispatcher.term != term:
                self._end()
            if term and not self._term:
                self._begin(election, term)
            else:
                self._start_trouble = ""
                self._changed.wait()

    def _begin(self, election: Election, term: int) -> None:
        dispatcher = Dispatcher(
            self._store,
            election,
            term,
            self._policy,
            self._name,
            sandboxed=self._sandboxed,
            cache_limits=self._cache_limits,
        )
        self._starting = dispatcher
        try:
            dispatcher.start()
        except DynamoError as error:
            self._start_trouble = f"can't start as leader of term {term}: {error}"
            self._log(self._start_trouble)
            dispatcher.stop()
            self._failing_since = self._failing_since or time.monotonic()
            if time.monotonic() - self._failing_since > RESIGN_S:
                election.resign()
            self._changed.wait(RETRY_S)
        else:
            self._failing_since = 0.0
            requests = ClientService(dispatcher, self._sandboxed)
            self._term = Term(dispatcher, requests, WorkerService(dispatcher))
            self._log(f"became leader in term {term}")
        finally:
            self._starting = None

    def _end(self) -> None:
        if self._term:
            ended = self._term
            self._term = None
            ended.dispatcher.stop()
            self._log(f"lost leadership of term {ended.dispatcher.term}")

    def _log(self, text: str) -> None:
        with suppress(OSError):  # the log's disk may be full
            print(f"master {self._name} {text}", file=sys.stderr, flush=True)
