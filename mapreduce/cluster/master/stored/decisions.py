"""The decisions of the masters about runs of jobs. Each is made once, by Raft, and is final.

    end:SUBJOB      how a subjob ends: "commit SUMMARY", "failed ERROR" or "killed"; after the
                    SUMMARY may come two lines in base64: entries of the journal, and the manifest
                    of `rewritten_parts`
    retract:SUBJOB  its commit was abandoned. "yes": output that has become visible is removed
                    again. "failed ERROR" or "killed MESSAGE": the written keys of keys:PREFIX stay
    concluded:RUN   the commit of the run's output is over, successfully or not: a `Conclusion` as
                    JSON. No master publishes or retracts that output any more

So a subjob ends in the same way under every leader. After "commit" its output is that of the
winners in its journal and in the decision, and every later leader writes the same bytes. After
"failed" or "killed" no master commits, and any master may delete the output of its attempts. A run
fails or is killed by a decision about its last subjob. SUMMARY is JSON. The decisions are kept
until the run's final record is in the store.

`mapreduce.cluster.master.vault` has further keys.
"""

import base64
import contextlib
import json
from collections.abc import Callable, Iterable
from functools import partial

import msgspec

from mapreduce.cluster.consensus.election import Election, Undecided
from mapreduce.cluster.master.outages import retry
from mapreduce.cluster.master.stored import journal
from mapreduce.cluster.master.threads import Threads
from mapreduce.engine.plan import store_keys
from mapreduce.engine.runs.requests import Commit, Conclusion, Decision
from mapreduce.engine.runs.run import End, Run
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import JobError

ERROR_CHARACTERS = 8_000
"""Only this much of an error is replicated; the job's record has all of it."""
VALUE_BYTES = 8 << 20
"""The maximum size of a decision, because all jobs wait while Raft replicates it."""
RETRY_S = 0.1


class Decisions:
    """The leader's access to the decisions that Raft replicates, during one term.

    Deciding waits until a majority has agreed, and raises `TermOver` once another master leads.
    Use it only in gevent's event loop.
    """

    def __init__(self, election: Election, term: int, threads: Threads) -> None:
        self._election = election
        self._term = term
        self._threads = threads

    def decide(self, subjob: str, proposal: Decision) -> Decision:
        """Decide how a subjob ends. Return `proposal`, or the earlier decision if there is one."""
        return _decoded(self.set_once(f"end:{subjob}", _encoded(proposal)))

    def retract(self, subjob: str, end: End | None = None) -> None:
        """Decide that the commit of a subjob is abandoned."""
        self.set_once(f"retract:{subjob}", _encoded(end) if end else "yes")

    def conclude(self, run: str, conclusion: Conclusion) -> None:
        """Decide how a run ends after the commit of its output."""
        state, error = conclusion.end
        shortened = conclusion._replace(end=End(state, error[:ERROR_CHARACTERS]))
        self.set_once(f"concluded:{run}", json.dumps(msgspec.to_builtins(shortened)))

    def conclusion(self, run: str) -> Conclusion | None:
        value = self.get(f"concluded:{run}")
        return msgspec.convert(json.loads(value), Conclusion) if value else None

    def ended_at(self, run: str) -> float | None:
        """Return the Unix timestamp at which a run's commit was concluded, or None."""
        conclusion = self.conclusion(run)
        return conclusion.ended_at if conclusion else None

    def end_of(self, run: str, steps: int) -> End | None:
        """Return how a run with this many steps has ended, or None if that is not decided."""
        if conclusion := self.conclusion(run):
            return conclusion.end
        value = self.get(f"end:{store_keys.subjob(run, steps - 1)}")
        return decision if value and isinstance(decision := _decoded(value), End) else None

    def of(self, run: Run) -> tuple[dict[str, Decision], bool]:
        """Return a run's decisions by subjob name, and whether its output must be removed."""
        decided = self._election.decided
        ends = {name: decided.get(f"end:{name}") for name in run.subjobs}
        decisions = {name: _decoded(value) for name, value in ends.items() if value}
        retraction = decided.get(f"retract:{run.last.name}")
        if retraction and retraction != "yes":
            decisions[run.last.name] = _decoded(retraction)
        return decisions, retraction == "yes"

    def confirm(self) -> None:
        """Confirm with a majority that this master still leads, or raise `TermOver`."""
        confirm = partial(self._threads.call, self._election.confirm, self._term)
        retry(confirm, is_undecided, RETRY_S)

    def forget(self, is_over: Callable[[str], bool]) -> None:
        """Drop the decisions of each run for which `is_over` says that its end is stored."""
        runs = {key: key.partition(":")[2] for key in self.keys("concluded:")}
        for key in self.keys("end:", "retract:"):
            runs[key] = store_keys.run_of(key.partition(":")[2])
        self.drop(key for key, run in runs.items() if is_over(run))

    def keys(self, *prefixes: str) -> list[str]:
        return [key for key in self._election.decided if key.startswith(prefixes)]

    def get(self, key: str) -> str:
        """Return the decided value of a key, or "" if there is none."""
        return self._election.value_of(key)

    def drop(self, keys: Iterable[str]) -> None:
        """Delete keys from the replicated state. They may remain if no majority agrees in time."""
        if listed := list(keys):
            with contextlib.suppress(Undecided):
                self._threads.call(self._election.forget, listed, self._term)

    def set_once(self, key: str, value: str) -> str:
        """Set a key through Raft unless it is already set, and return its final value.

        Raises `JobError` if `value` is too large.
        """
        if len(value) > VALUE_BYTES:
            raise JobError(
                f"the masters would have to replicate {len(value):,} bytes for the job, over the "
                f"limit of {VALUE_BYTES:,}; if it has many counters, use fewer"
            )
        decide = partial(self._election.decide, key, value, self._term)
        return retry(lambda: self._threads.call(decide), is_undecided, RETRY_S)


def is_undecided(error: Exception) -> bool:
    return isinstance(error, Undecided)


def _encoded(decision: Decision) -> str:
    if isinstance(decision, End):
        return f"{decision.state.value} {decision.error[:ERROR_CHARACTERS]}"
    data = msgspec.msgpack.encode(decision.entries), decision.rewritten
    lines = (base64.b64encode(field).decode() for field in data)
    return "\n".join([f"commit {json.dumps(decision.summary)}", *lines])


def _decoded(value: str) -> Decision:
    kind, _, rest = value.partition(" ")
    if kind != "commit":
        return End(JobState(kind), rest)
    summary, *lines = rest.split("\n")
    entries, rewritten = map(base64.b64decode, [*lines, "", ""][:2])
    return Commit(json.loads(summary), journal.decode(entries) if entries else (), rewritten)
