"""Imitates workers that report to a master and claim to finish tasks, but run nothing.

    python -m benchmarks.programs.model_workers MASTER WORKERS QUICK_TASKS TASK_S

The first QUICK_TASKS tasks finish immediately, and each later task takes TASK_S seconds.
"""

import itertools
import secrets
import sys
import time
from collections.abc import Iterator

import gevent

from dynamo.net.transport.connection import Connection
from dynamo.net.transport.sockets import shared
from mapreduce.cluster.messages import Report, ReportReply, decode_reply, encode
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.tasks.progress import AttemptProgress
from mapreduce.features.outcomes import FullResult, Outcome

SLOTS = 4
TIMEOUT_S = 60.0
"""The RPC timeout. It is long because starting 100,000 tasks keeps the master busy for seconds."""
COUNTERS = {"map_input_records": 100, "map_input_bytes": 4096, "map_output_records": 0}


class ModelWorker:
    """A worker that only pretends to run tasks. `durations_s` yields how long each task takes."""

    def __init__(self, number: int, master: str, durations_s: Iterator[float]) -> None:
        self._number = number
        self._durations_s = durations_s
        self._master = Connection(master, TIMEOUT_S, shared())
        self._session = secrets.token_hex(8)
        self._term = 0
        self._running: dict[AttemptId, tuple[float, float]] = {}
        """When each attempt began, and how long it takes."""

    def run(self) -> None:
        for number in itertools.count(1):
            reply = self._report(number, time.monotonic())
            self._term = reply.term
            for attempt in reply.kill:
                self._running.pop(attempt, None)
            for task in reply.run:
                self._running[task.attempt] = time.monotonic(), next(self._durations_s)

    def _report(self, number: int, now: float) -> ReportReply:
        done = {at: s for at, (began, s) in self._running.items() if began + s <= now}
        for attempt in done:
            del self._running[attempt]
        report = Report(
            worker=f"w{self._number}",
            node=f"n{self._number}",
            host="127.0.0.1",
            slots=SLOTS,
            session=self._session,
            number=number,
            term=self._term,
            running=tuple(self._running),
            finished=tuple(Outcome(attempt=at, result=_result(s)) for at, s in done.items()),
            progress=tuple(
                AttemptProgress(attempt=attempt, progress=(now - began) / taken_s)
                for attempt, (began, taken_s) in self._running.items()
            ),
        )
        return decode_reply(self._master("report", encode(report)))


def _result(seconds: float) -> FullResult:
    """Return the result of a small map task that has no output."""
    return FullResult(counters=COUNTERS, seconds=seconds, records=100)


def main(master: str, workers: str, quick_tasks: str, task_s: str) -> None:
    durations_s = itertools.chain(
        itertools.repeat(0.0, int(quick_tasks)), itertools.repeat(float(task_s))
    )
    reporting = [
        gevent.spawn(ModelWorker(number, master, durations_s).run)
        for number in range(1, int(workers) + 1)
    ]
    gevent.joinall(reporting, raise_error=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
