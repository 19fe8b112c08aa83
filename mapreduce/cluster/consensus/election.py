"""Elects the leading master and makes final decisions, with Raft (pysyncobj).

The masters of a cluster replicate three things: the current **term**, which each new leader
increases, the name of that leader, and **decisions**. A decision is a key and its value. The first
value decided for a key is final, and a master can't decide anything once its term has ended. So a
leader that resumes after a pause can't contradict its successor.

A single master also runs Raft, so that its terms and decisions survive a restart. The state is
stored in the master's folder: `raft.journal` is the `RaftLog`, and `raft.dump` is a snapshot
that replaces the log's oldest entries.

pysyncobj runs a thread of its own; call the methods here from any other thread. See Ongaro and
Ousterhout, "In search of an understandable consensus algorithm".
"""

import contextlib
import functools
import logging
import threading
import time
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from pysyncobj.config import FAIL_REASON
from pysyncobj.transport import TransportNotReadyError

from dynamo.errors import DynamoError, NodeFailed
from dynamo.system import private
from mapreduce.cluster.consensus.raft import MAJORITY_LOST_S, Replicated, join
from mapreduce.cluster.consensus.raft_transport import ReadKey
from mapreduce.cluster.consensus.raftfile import UnknownFormat
from mapreduce.cluster.consensus.raftlog import RaftLog
from mapreduce.errors import TermOver

log = logging.getLogger("mapreduce.master")

DECISION_TIMEOUT_S = 3.0
RESIGN_S = 10.0
"""A leader resigns if it can't reach the store for this long, as another master may be able to."""


class LeaderInfo(NamedTuple):
    """A master's view of who leads. `term` is 0 unless this master is the leader."""

    term: int = 0
    leader: str = ""
    """The name of the leading master; "" if not known."""


class Undecided(DynamoError):
    """The masters did not agree in time. The decision may have been made; repeating it is safe."""


class Election:
    """One master's participation in electing the leader and replicating decisions.

    Args:
        name: This master's name.
        members: The election address (host:port) of each master, by name.
        folder: Where the Raft log and snapshot are stored.
        on_change: Called in another thread whenever `leader_info` or `failure` has changed.
        read_key: Returns the servers' key, and is also called in another thread. With a key, only
            masters with that key can take part. Without, nobody else must reach the port.
        cluster: The cluster's name. Masters of other clusters are ignored.
        listen: The address to listen on, if it differs from this master's address in `members`.

    Raises:
        NodeFailed: The port or the folder can't be used.
    """

    def __init__(
        self,
        name: str,
        members: Mapping[str, str],
        folder: Path,
        on_change: Callable[[], None] = lambda: None,
        read_key: ReadKey = lambda: None,
        cluster: str = "",
        listen: str = "",
    ) -> None:
        self.failure = ""
        """The fatal error that forces this master to exit, or "" if there is none."""
        self._name = name
        self._folder = folder
        self._names = {address: member for member, address in members.items()}
        self._on_change = on_change
        self._term = 0
        self._lowest_term = 0
        self._is_raising = False
        self._successor: str | None = None
        """The successor's address while a `resign` is pending ("" for any master), else None."""
        self._leader_info = LeaderInfo()
        self._checked_at = time.monotonic()
        self._decisions = Replicated()
        self._log_trouble = ""
        """The reason why the Raft log can't be written, or "" if it can."""
        self._last_error = ""
        # Silence pysyncobj, because `_on_error` logs its errors without repeating them.
        logging.getLogger("pysyncobj").setLevel(logging.CRITICAL)
        try:
            private.make_folder(folder)  # decisions include the secrets of jobs
            self._log = RaftLog(folder, self._on_log_trouble)
            with contextlib.ExitStack() as unless_joined:
                unless_joined.callback(self._log._destroy)
                self._raft = join(
                    name,
                    members,
                    folder,
                    self._log,
                    self._decisions,
                    read_key,
                    cluster,
                    listen,
                    self._on_error,
                )
                unless_joined.pop_all()
        except OSError as error:
            raise NodeFailed(
                f"master {name} can't use its folder {folder}: {error}; check the folder's "
                "permissions and its disk"
            ) from error
        except UnknownFormat as error:
            raise NodeFailed(self._refusal(error)) from error
        except TransportNotReadyError as error:
            raise NodeFailed(
                f"master {name} can't listen on {listen or members[name]} for the election; stop "
                "what uses the port, or give the master another `election` in cluster.ini"
            ) from error
        self._lost = self._log.must_catch_up and len(members) > 1
        """True while this master must not vote because it has lost its log."""
        if self._log.damage:
            log.warning(
                "master %s: %s. The file was renamed. %s",
                name,
                self._log.damage,
                _ONE_OF_SEVERAL if len(members) > 1 else _SINGLE,
            )
        self._raft.addOnTickCallback(self._check)

    def close(self) -> None:
        """Leave the election. If this master was the leader, the other masters elect a new one."""
        self._log.close()
        self._raft.removeOnTickCallback(self._check)
        self._raft.destroy_synchronous()

    @property
    def leader_info(self) -> LeaderInfo:
        """The leader's name and, if this master is the leader, its term."""
        return self._leader_info

    @property
    def was_paused(self) -> bool:
        """Whether the Raft thread has not run for so long that `leader_info` may be out of date."""
        return time.monotonic() - self._checked_at > MAJORITY_LOST_S

    @property
    def trouble(self) -> str:
        """Why this master can't lead or vote; "" if it can."""
        lost = "has lost its log, votes again after it has caught up with a leader"
        return self._log_trouble or (lost if self._lost else "")

    @property
    def unheard(self) -> list[str] | None:
        """The names of the masters that are down or can't reach this master's election port.

        It is None just after a start or a pause, when that is not yet known.
        """
        addresses = None if self.was_paused else self._raft.unheard()
        return None if addresses is None else [self._names[address] for address in addresses]

    @property
    def is_behind(self) -> bool:
        """Whether this master is a standby that knows no leader yet or lacks committed entries."""
        return self._raft.is_behind()

    @property
    def decided(self) -> dict[str, str]:
        """A copy of all decisions, by key. On the leader, it includes those of earlier terms."""
        return dict(self._decisions.decided)

    @property
    def written_at(self) -> float:
        """The latest timestamp that any leader has passed to `confirm_write`.

        A single master records none, because all its writes are timed by the same clock.
        """
        return self._decisions.written_at

    def value_of(self, key: str) -> str:
        """Return the value that was decided for `key`, or "" if there is none."""
        return self._decisions.decided.get(key, "")

    def decide(self, key: str, value: str, term: int) -> str:
        """Decide `value` for `key` unless a value was decided before, and return the final value.

        Raises `TermOver` if a newer term than `term` has begun, and `Undecided` if no majority of
        the masters has answered in time.
        """
        return str(self._replicate(self._decisions.decide, key, value, term))

    def confirm(self, term: int) -> None:
        """Confirm with a majority that `term` is current, or raise `TermOver` or `Undecided`."""
        self._replicate(self._decisions.is_present, term)

    def confirm_write(self, term: int, written_at: float) -> None:
        """Confirm `term` before a write to the store, and record its time for later leaders."""
        if len(self._names) > 1:
            confirm = functools.partial(self._decisions.is_present, written_at=written_at)
            self._replicate(confirm, term)
        elif term < self._decisions.term:  # a single master can check its term locally
            raise TermOver(term)

    def forget(self, keys: Iterable[str], term: int) -> None:
        """Drop decisions that are no longer needed. Raises like `decide`."""
        self._replicate(self._decisions.forget, list(keys), term)

    def raise_above(self, term: int) -> None:
        """Make this master's next term greater than `term`, and end its current term.

        This is needed when the store or a worker has seen a later term than the masters know,
        because their folders were lost or restored from old copies.
        """
        self._lowest_term = max(self._lowest_term, term + 1)
        self._term = 0

    def resign(self, successor: str = "") -> None:
        """Hand the leadership to another master, if there is one whose log is up to date.

        `successor` is that master's election address, or "" for any master.
        """
        self._successor = successor

    def _replicate(self, call: Callable[..., Any], *args: Any) -> Any:
        """Call a method of `Replicated` through Raft, and wait for its result.

        The last argument must be the caller's term. A false result means that this term has
        ended, and raises `TermOver`.
        """
        answered = threading.Event()
        answers: list[tuple[Any, int]] = []

        def on_answer(result: Any, error: int) -> None:
            answers.append((result, error))
            answered.set()

        call(*args, callback=on_answer)
        if not answered.wait(DECISION_TIMEOUT_S):
            raise Undecided(f"no majority of the masters has answered in {DECISION_TIMEOUT_S:g} s")
        result, error = answers[0]
        if error != FAIL_REASON.SUCCESS:
            raise Undecided(f"the leader has changed, or the masters are busy (reason {error})")
        if not result:
            raise TermOver(args[-1])
        return result

    def _refusal(self, error: UnknownFormat) -> str:
        return (
            f"master {self._name} can't read its folder {self._folder}: {error}. A later release "
            "of dynamo-mapreduce wrote this: install that release, or put back the copies of all "
            "servers' folders from before the upgrade (docs/operating/upgrading.md)"
        )

    # In pysyncobj's thread -----------------------------------------------------------------------

    def _check(self) -> None:
        """Update `leader_info`, and begin a new term if this master has just been elected.

        pysyncobj calls this method on every tick.
        """
        self._checked_at = time.monotonic()
        if self._lost and not self._log.must_catch_up:
            self._lost = False
            log.warning("master %s has caught up and votes again", self._name)
        if self._successor is not None:
            successor = self._successor
            self._successor = None
            self._raft.transferLeadership(successor or None)
        leads = self._term > 0 and self._decisions.term == self._term
        if not self._raft._isLeader():
            self._term = 0
            self._is_raising = False
            leads = False
        elif not leads and not self._is_raising:
            self._is_raising = True
            self._decisions.raise_term(self._name, self._lowest_term, callback=self._raised)
        leader_info = LeaderInfo(self._term, self._name) if leads else LeaderInfo(0, self._leader())
        if leader_info != self._leader_info:
            self._leader_info = leader_info
            self._on_change()

    def _on_error(self, error: Exception) -> None:
        """Log an error of a Raft tick, which pysyncobj will retry. `UnknownFormat` is fatal."""
        if isinstance(error, UnknownFormat):
            if not self.failure:
                self.failure = self._refusal(error)
                self._term = 0
                self._leader_info = LeaderInfo()
                self._on_change()
        elif repr(error) != self._last_error:
            self._last_error = repr(error)
            log.warning("master %s repeats a step of the election after %r", self._name, error)

    def _on_log_trouble(self, trouble: str) -> None:
        """Step down when the Raft log can't be written. An empty `trouble` reports recovery.

        The Raft thread blocks until the write succeeds, so another master may be elected.
        """
        self._log_trouble = trouble
        if trouble:
            log.warning("master %s %s; it can't lead until there is space", self._name, trouble)
            self._term = 0
            self._leader_info = LeaderInfo()
            self._on_change()
        else:
            log.warning("master %s can write its log again", self._name)

    def _raised(self, term: int | None, error: int) -> None:
        self._is_raising = False
        if error == FAIL_REASON.SUCCESS and term is not None and term >= self._lowest_term:
            self._term = term

    def _leader(self) -> str:
        """Return the leader's name, or "" if it is unknown or is this master."""
        leader = self._raft._getLeader()
        name = "" if leader is None else self._names.get(leader.id, "")
        return "" if name == self._name else name


_ONE_OF_SEVERAL = (
    "It does not vote until it has caught up with a leader. If most masters have lost their logs, "
    "none can be elected: see docs/operating/masters.md"
)
_SINGLE = (
    "Decisions about runs that were ending are lost, so running jobs may repeat work. All jobs, "
    "results and finished tasks are in the store"
)
