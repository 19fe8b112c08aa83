"""The decisions of the masters about runs of jobs. Each is made once, by Raft, and is final.

    end:SUBJOB      how a subjob ends: "commit SUMMARY", "failed ERROR" or "killed"; after the
                    SUMMARY may come two lines in base64: entries of the journal, and the manifest
                    of `rewritten_parts`
    retract:SUBJOB  its commit was abandoned: output that has become visible is removed again

So a subjob ends in the same way under every leader. After "commit" its output is that of the
winners in its journal and in the decision, and every later leader writes the same bytes. After
"failed" or "killed" no master commits, and any master may delete the output of its attempts.
SUMMARY is JSON.
"""

import base64
import json
from collections.abc import Callable, Mapping
from typing import Any

import gevent

from mapreduce.cluster.consensus.election import Election, Undecided
from mapreduce.cluster.master.threads import Threads
from mapreduce.jobs import store_keys
from mapreduce.scheduling.events import JobState

ERROR_CHARACTERS = 8_000
"""Only this much of an error is replicated; the job's record has all of it."""
RETRY_S = 0.1


class Decisions:
    """The decisions of one term. Calls return when a majority has agreed, and raise `TermOver` once
    another master leads. Used in the hub."""

    def __init__(self, election: Election, term: int, threads: Threads) -> None:
        self._election = election
        self._term = term
        self._threads = threads

    def commit(
        self, subjob: str, summary: Mapping[str, Any], entries: bytes = b"", rewritten: bytes = b""
    ) -> dict[str, Any] | None:
        """Decide that the subjob is committed, and return the decided summary: `summary`, or that
        of an earlier leader. None if it was decided that the subjob ends without output. `entries`
        are those that its journal may lack."""
        lines = (base64.b64encode(data).decode() for data in (entries, rewritten))
        value = "\n".join([f"commit {json.dumps(summary)}", *lines])
        kind, _, rest = self._decide(f"end:{subjob}", value).partition(" ")
        return json.loads(rest.partition("\n")[0]) if kind == "commit" else None

    def entries(self, subjob: str) -> bytes:
        """The entries that were decided with the subjob's commit; b"" if there are none."""
        return self._line_of_commit(subjob, 1)

    def rewritten(self, subjob: str) -> bytes:
        """The manifest of rewritten parts that was decided with the commit; b"" for none."""
        return self._line_of_commit(subjob, 2)

    def is_decided(self, subjob: str) -> bool:
        """True if a leader has decided how the subjob ends."""
        return f"end:{subjob}" in self._election.decided

    def _line_of_commit(self, subjob: str, number: int) -> bytes:
        kind, _, rest = self._election.decided.get(f"end:{subjob}", "").partition(" ")
        lines = rest.split("\n") if kind == "commit" else []
        return base64.b64decode(lines[number]) if number < len(lines) else b""

    def end(self, subjob: str, state: JobState, error: str) -> None:
        """Decide that the subjob ends without output."""
        self._decide(f"end:{subjob}", f"{state.value} {error[:ERROR_CHARACTERS]}")

    def retract(self, subjob: str) -> None:
        """Decide that the commit of a subjob is abandoned."""
        self._decide(f"retract:{subjob}", "yes")

    def ended(self, subjob: str) -> tuple[JobState, str] | None:
        """How a subjob has ended without output, and why; None if it has not."""
        decided = self._election.decided
        if f"retract:{subjob}" in decided:
            return JobState.FAILED, "the output could not be committed"
        kind, _, error = decided.get(f"end:{subjob}", "commit").partition(" ")
        return None if kind == "commit" else (JobState(kind), error)

    def confirm(self) -> None:
        """Return if this term had not ended when this was called."""
        while True:
            try:
                return self._threads.call(self._election.confirm, self._term)
            except Undecided:
                gevent.sleep(RETRY_S)

    def forget(self, is_over: Callable[[str], bool]) -> None:
        """Drop the decisions about all runs that are over: their final records are stored."""
        decided = {key: store_keys.run_of(key.partition(":")[2]) for key in self._election.decided}
        if keys := [key for key, run in decided.items() if is_over(run)]:
            self._threads.call(self._election.forget, keys, self._term)

    def _decide(self, key: str, value: str) -> str:
        while True:
            try:
                return self._threads.call(self._election.decide, key, value, self._term)
            except Undecided:
                gevent.sleep(RETRY_S)
