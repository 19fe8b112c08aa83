"""The client of the masters, which finds the leader and turns failures into one-line errors.

>>> master = Connection("127.0.0.1:1")
>>> master.jobs()
Traceback (most recent call last):
    ...
dynamo.errors.Unreachable: no master answers at 127.0.0.1:1 (start it with `mapreduce up`)
"""

import contextlib
import getpass
import math
import os
import time
import weakref
from collections.abc import Iterable, Iterator, Sequence
from typing import TYPE_CHECKING, Any, NamedTuple

import msgspec
import zerorpc

import dynamo.errors as store_errors
import mapreduce.errors as job_errors
from dynamo import host_names, keyfiles
from dynamo.addresses import check_all
from dynamo.errors import DynamoError, NotPermitted, Unreachable
from dynamo.net.identity import Identity, Incompatible
from dynamo.net.transport import connection as rpc
from dynamo.store import check_value
from dynamo.system.interrupts import OneLineInterrupt
from mapreduce.cluster.master_sockets import MasterSockets, NotListening, Replaced, SocketThread

if TYPE_CHECKING:  # slow to import, for commands that only ask
    from mapreduce.engine.plan.specs import JobSpec

PATIENCE_S = 600.0
"""How long a client that is waiting for a job keeps trying to reach an unreachable cluster."""
PLANNING_TIMEOUT_S = 120.0
"""The timeout for `SLOW_CALLS`, which may have to look up every input file or key of a job."""
SLOW_CALLS = (
    "submit_job",
    "resubmit_job",
    "new_job",
    "replace_job",
    "run_job",
    "run_job_with",
    "remove_job",
    "interrupt_job",
    "interrupt_run",
    "preview_job",
    "preview_run",
    "cache_usage",
    "clear_cache",
)
READ_TIMEOUT_S = 3.0
"""The timeout for `REPEATABLE_CALLS` if there are several masters. It is short so that a client
soon moves on from a paused master."""
LEADER_TIMEOUT_S = 1.0
"""The timeout for asking a master whether it is the leader."""
REPEATABLE_CALLS = (
    "job_status", "await_job", "jobs", "await_workers", "scoreboard", "output", "history",
    "latest_tasks", "list_jobs", "reserve_turns",
)  # fmt: skip
RETRY_S = 0.1

Record = dict[str, Any]


class Unanswered(Unreachable):
    """A call that changes state got no answer, so the master may or may not have carried it out."""


class Connection:
    """A thread-safe connection to a cluster's masters.

    Each call goes to the current leader, through a standby if the leader can't be reached.
    The methods mirror `mapreduce.cluster.master.calls.client_service.ClientService`, and return
    its results as plain dicts. They raise `JobError` if the request is wrong, and `DynamoError`
    for the master's other errors.

    Args:
        addresses: The "host:port" of one or several masters.
        timeout_s: How long a call looks for a leader before it raises `Unreachable`. The
            time in which an elected master loads the jobs is added, up to `PATIENCE_S`.
        key: The path of a key file, as for `dynamo.net.client.Client`.
        cluster: The cluster's name, as for `dynamo.net.client.Client`.

    Raises:
        RequestError: An address is not valid.
    """

    def __init__(
        self,
        addresses: str | Iterable[str],
        *,
        timeout_s: float = 10.0,
        key: str | os.PathLike[str] | None = None,
        cluster: str = "",
    ) -> None:
        self.addresses = check_all(addresses)
        self._timeout_s = timeout_s
        self._route: _Route | None = None
        """The route of the last successful call, which the next call tries first."""
        self._hub = SocketThread(self.addresses, keyfiles.chosen(key), Identity(cluster))
        weakref.finalize(self, self._hub.close)

    def close(self) -> None:
        """Close the sockets. This also happens when the connection is garbage-collected."""
        self._hub.close()

    def submit_job(self, spec: "JobSpec", code: bytes) -> Record:
        return self._record("submit_job", _with_login(spec), _checked_size(code))

    def resubmit_job(self, spec: "JobSpec", code: bytes, reuse_options: Sequence[str]) -> Record:
        job = _with_login(spec), _checked_size(code)
        return self._record("resubmit_job", *job, list(reuse_options))

    def new_job(self, spec: "JobSpec", code: bytes, *, replace: bool = False) -> Record:
        """Store a job without starting it.

        With `replace`, it may replace a job of the same name that is not running, and later
        that job's output.
        """
        method = "replace_job" if replace else "new_job"
        return self._record(method, _with_login(spec), _checked_size(code))

    def run_job(self, name: str, reuse_options: Sequence[str] = ()) -> Record:
        if reuse_options:
            return self._record("run_job_with", name, list(reuse_options))
        return self._record("run_job", name)

    def preview_job(self, spec: "JobSpec", code: bytes) -> list[str]:
        return list(
            self._record("preview_job", msgspec.to_builtins(spec), _checked_size(code))["lines"]
        )

    def preview_run(self, name: str, reuse_options: Sequence[str] = ()) -> list[str]:
        return list(self._record("preview_run", name, list(reuse_options))["lines"])

    def cache_usage(self) -> Record:
        return self._record("cache_usage")

    def clear_cache(self, patterns: Sequence[str] = ("*",), all_users: bool = False) -> Record:
        return self._record("clear_cache", list(patterns), all_users)

    def interrupt_job(self, name: str) -> Record:
        return self._record("interrupt_job", name)

    def interrupt_run(self, name: str, run: str) -> Record:
        return self._record("interrupt_run", name, run)

    def kill_job(self, name: str) -> Record:
        return self._record("kill_job", name)

    def kill_task(self, name: str, task: str) -> Record:
        return self._record("kill_task", name, task)

    def pause_job(self, name: str) -> Record:
        return self._record("pause_job", name)

    def resume_job(self, name: str) -> Record:
        return self._record("resume_job", name)

    def remove_job(self, name: str, with_output: bool = False) -> str | None:
        warning: str | None = self._call("remove_job", name, with_output)
        return warning

    def drain_worker(self, name: str, draining: bool = True) -> None:
        self._call("drain_worker", name, draining)

    def reserve_turns(self, name: str, interval_s: float, count: int) -> float:
        return float(self._call("reserve_turns", name, interval_s, count))

    def job_status(self, name: str) -> Record:
        return self._record("job_status", name)

    def await_job(self, name: str, at_most_s: float = math.inf) -> Record:
        return self._record("await_job", name, float(at_most_s))

    def latest_tasks(self, name: str) -> list[Record]:
        tasks: list[Record] = self._call("latest_tasks", name)
        return tasks

    def jobs(self, **conditions: Any) -> list[Record]:
        """Return the records of all jobs that meet the conditions of a `JobQuery`, oldest first.

        This order doesn't miss a job that is replaced during the listing, which makes it newer.
        """
        records: list[Record] = self.list_jobs(oldest_first=True, **conditions)["jobs"]
        return records

    def list_jobs(self, limit: int | None = None, **query: Any) -> Record:
        """Fetch the pages of a `JobQuery` up to `limit` jobs, and return "jobs" and "counts"."""
        first = page = self._record("list_jobs", {**query, "limit": limit})
        jobs = {job["name"]: job for job in page["jobs"]}
        while page["after"] and len(jobs) != limit:
            left = None if limit is None else limit - len(jobs)
            page = self._record("list_jobs", {**query, "limit": left, "after": page["after"]})
            jobs.update((job["name"], job) for job in page["jobs"])
        return {"jobs": list(jobs.values()), "counts": first["counts"]}

    def workers(self, expected: Sequence[str] = ()) -> list[dict[str, Any]]:
        """Return the live workers. A new leader first waits briefly for the `expected` names."""
        workers: list[dict[str, Any]] = self._call("await_workers", list(expected))
        return workers

    def scoreboard(self) -> dict[str, Any]:
        return self._record("scoreboard")

    def output(self, name: str) -> dict[str, Any]:
        return self._record("output", name)

    def _record(self, method: str, *args: object) -> Record:
        record: Record = self._call(method, *args)
        return record

    def leader_infos(self) -> dict[str, dict[str, Any]]:
        """Ask every reachable master who leads, and return the answers by address.

        `MasterService.leader` describes the fields of an answer.
        """
        return self._hub.call(lambda sockets: sockets.ask_all("leader", LEADER_TIMEOUT_S))

    def is_leader_loading(self) -> bool:
        """Return whether a master is elected, and will lead once it has loaded all jobs."""
        infos = self.leader_infos()
        answered = {info["master"] for info in infos.values()}
        for address, info in infos.items():
            if info["leader"] not in ("", *answered):  # This standby may reach the leader.
                route = _Route(address, is_forwarded=True)
                with contextlib.suppress(DynamoError):
                    info = self._call_one(route, "leader", (), LEADER_TIMEOUT_S)
            if info.get("is_loading"):
                return True
        return False

    def hand_over(self, address: str, successor: str) -> None:
        """Ask the leader at `address` to make the master `successor` the leader.

        This can fail without an error, so check the outcome with `leader_infos`.
        """
        self._call_one(_Route(address), "hand_over", (successor,), self._timeout_s)

    def describe(self) -> tuple[str, Record]:
        """Return the address of the first master that answers, and its cluster `Description`."""
        for address in self.addresses:
            with contextlib.suppress(NotListening, _TimedOut, _Disconnected):
                return address, self._call_one(_Route(address), "describe", (), self._timeout_s)
        raise Unreachable(
            f"no master answers at {', '.join(self.addresses)}; `mapreduce status` shows their "
            "addresses"
        )

    # Finding the leader --------------------------------------------------------------------------

    @OneLineInterrupt()
    def _call(self, method: str, *args: object) -> Any:
        """Call the leader, trying all routes in rounds until one works or the timeout passes."""
        began_at = time.monotonic()
        deadline = began_at + self._timeout_s
        failure = Unreachable
        while True:
            any_listens = False
            refusal = ""
            standbys: set[str] = set()
            for route in self._routes(standbys):
                try:
                    answer = self._call_leader(route, method, args)
                except NotListening:
                    continue
                except _LeaderRefuses as error:
                    raise failure(str(error)) from None
                except Incompatible as error:
                    refusal = str(error)
                    continue
                except _TermOver:
                    any_listens = True
                    failure = Unreachable if method in REPEATABLE_CALLS else Unanswered
                    continue
                except (_NotLeading, _TimedOut, _Disconnected) as error:
                    any_listens = True
                    if isinstance(error, _NotLeading):
                        standbys.add(route.address)
                    continue
                self._route = route
                return answer
            if not any_listens:
                remedy = host_names.problems(self.addresses) or "start it with `mapreduce up`"
                raise failure(
                    refusal or f"no master answers at {', '.join(self.addresses)} ({remedy})"
                )
            self._hub.call(MasterSockets.close)  # reconnect, in case a host name has a new address
            is_late = deadline - self._timeout_s / 2 < time.monotonic() < began_at + PATIENCE_S
            if standbys and is_late and self.is_leader_loading():
                deadline = time.monotonic() + self._timeout_s
            if time.monotonic() > deadline:
                raise failure(
                    f"none of the masters at {', '.join(self.addresses)} became leader within "
                    f"{self._timeout_s:g} s; a majority of them must be up: see "
                    "`mapreduce status`"
                )
            time.sleep(RETRY_S)

    def _routes(self, standbys: set[str]) -> Iterator["_Route"]:
        """Yield the routes to try in one round of looking for the leader.

        While iterating, the caller adds to `standbys` each master that says it does not lead.
        If all reachable masters are standbys, the last route is forwarded through one of them.
        """
        if last := self._route:
            yield last
        reachable = self._hub.call(MasterSockets.reachable)
        yield from (route for route in map(_Route, reachable) if route != last)
        if standbys and standbys.issuperset(reachable):
            yield _Route(min(standbys), is_forwarded=True)

    def _call_leader(self, route: "_Route", method: str, args: tuple[object, ...]) -> Any:
        """Make a call over one route, raising `_NotLeading` if it does not reach the leader.

        A call that changes state is sent only once, so with several masters this first checks
        that the master is up and leads.
        """
        leader = ""
        if len(self.addresses) > 1 or route.is_forwarded:
            if method in REPEATABLE_CALLS:
                return self._call_one(route, method, args, READ_TIMEOUT_S)
            info = self._call_one(route, "leader", (), LEADER_TIMEOUT_S)
            if not info["leads"]:
                raise _NotLeading(route.address)
            leader = info["master"]
        timeout_s = PLANNING_TIMEOUT_S if method in SLOW_CALLS else self._timeout_s
        try:
            return self._call_one(route, method, args, timeout_s, leader)
        except Incompatible as error:
            raise _LeaderRefuses(str(error)) from None
        except _TimedOut:
            problem = f"did not answer {method} in {timeout_s:g} s"
        except Replaced:
            problem = f"did not answer {method} before another master took over from {leader}"
        except _Disconnected:
            if method in REPEATABLE_CALLS:
                raise
            problem = f"ended before it answered {method}"
        raise Unanswered(
            f"the master at {route.address} {problem}; "
            "the call may still have taken effect: see `mapreduce jobs`"
        )

    def _call_one(
        self,
        route: "_Route",
        method: str,
        args: tuple[object, ...],
        timeout_s: float,
        leader: str = "",
    ) -> Any:
        """Make a single call and translate its errors.

        If `leader` names the called master, raise `Replaced` as soon as that master hangs and
        another takes over, instead of waiting for the timeout.
        """
        address = route.address
        call = MasterSockets.forward if route.is_forwarded else MasterSockets.call

        def ask(sockets: MasterSockets) -> Any:
            with sockets.watching(leader) if leader else contextlib.nullcontext():
                return call(sockets, address, timeout_s, method, args)

        try:
            return self._hub.call(ask)
        except zerorpc.RemoteError as error:
            raise _translated(error) from None
        except rpc.KeyRefused as error:
            raise NotPermitted(str(error)) from None
        except rpc.ConnectionLost:
            raise _Disconnected(address) from None
        except zerorpc.TimeoutExpired:
            raise _TimedOut(address) from None


class _Route(NamedTuple):
    """A way to reach the leader: directly at `address`, or forwarded by the standby there."""

    address: str
    is_forwarded: bool = False


class _NotLeading(DynamoError):
    """The called master is not the leader."""


class _TermOver(_NotLeading):
    """A master stopped leading during a call, which it may have carried out."""


class _LeaderRefuses(DynamoError):
    """The leader is of another release or cluster, so waiting for an election would not help."""


class _TimedOut(DynamoError):
    """A process listens at an address but does not answer in time."""


class _Disconnected(DynamoError):
    """A master ended during a call, which it may have carried out."""


def _with_login(spec: "JobSpec") -> Record:
    """Return a job's spec as a dict, with the current user's login name added."""
    try:
        login = getpass.getuser().encode(errors="replace").decode()
    except (KeyError, OSError):  # in a container the account may have no name
        login = f"uid {os.getuid()}"
    return {**msgspec.to_builtins(spec), "login": login}


def _checked_size(code: bytes) -> bytes:
    """Return `code`, or raise `JobError` if it is too large to store.

    The client checks this because a master drops a much larger call without an error message.
    """
    try:
        check_value(code)
    except store_errors.RequestError as error:
        raise job_errors.JobError(str(error)) from None
    return code


def _translated(error: zerorpc.RemoteError) -> DynamoError:
    """Convert a master's zerorpc error to our own type. Unexpected errors are quoted by name."""
    if error.name == "NotLeader":
        return _NotLeading(error.msg)
    if error.name == "TermOver":
        return _TermOver(error.msg)
    if (error.name, error.msg) == ("NameError", "leader"):
        return job_errors.JobError(
            "that is a store node; `mapreduce status` shows the addresses of the masters"
        )
    kind = getattr(job_errors, error.name, None) or getattr(store_errors, error.name, None)
    if isinstance(kind, type) and issubclass(kind, store_errors.RequestError):
        return job_errors.JobError(error.msg)
    if error.name == "NoWorker" or (isinstance(kind, type) and issubclass(kind, DynamoError)):
        return DynamoError(error.msg)
    return DynamoError(f"the master failed: {error.name}: {error.msg}")
