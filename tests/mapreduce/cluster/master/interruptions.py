"""A cluster in memory whose leader can be interrupted at any call to the store or to Raft.

The masters and their election are real. The worker runs no user code: each of its tasks writes
pieces, or a part with a fixed text.
"""

import hashlib
import threading
from collections import Counter
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from msgspec.structs import replace

from dynamo.errors import NotPermitted, ReadOnly
from dynamo.files.manifest import SMALL_BYTES
from dynamo.store import MemoryStore, Store
from mapreduce.cluster.master.leadership import Term
from mapreduce.data import outputs
from mapreduce.data.locations import KEYS
from mapreduce.data.outputs import keys
from mapreduce.engine.plan.specs import SubjobSpec, Task
from mapreduce.engine.shuffle.pieces import Piece
from mapreduce.engine.tasks.piece_store import PieceSink
from mapreduce.engine.usercode.fingerprints.prints import CodePrint, StepPrints
from mapreduce.errors import TermOver
from mapreduce.features.outcomes import FullResult, Outcome
from mapreduce.features.reuse.messages import FingerprintTask
from tests.mapreduce.cluster.master.succession import TaskServer

READS = ("_read", "_read_many", "_list")
"""The store's read calls. They change nothing, so they are interrupted only before they begin."""
STORE_CALLS = (*READS, "_write", "_drop_ephemeral")
RAFT_CALLS = ("decide", "confirm", "forget")
"""The Raft calls to interrupt.

`confirm_write` is omitted, because an interruption before a write already follows that call.
"""


class FillableStore(MemoryStore):
    """A store that accepts only reads and deletes while `is_full` is set."""

    is_full = False
    failing_run = ""
    """A run whose commit fails, because the manifest of its second part is always refused."""

    def _write(self, key, value, options):
        if value is not None and self.is_full:
            raise ReadOnly("the disk of node memory is full")
        is_of_failing_run = value and self.failing_run and self.failing_run.encode() in value
        if is_of_failing_run and key.endswith("/part-00001"):
            raise NotPermitted("this key may not write there")
        return super()._write(key, value, options)


class Moment(NamedTuple):
    """A point before or after a leader's call, counted from 0."""

    number: int
    raft_point: str = ""
    """If set, as to "after decide", only such points count. Other calls vary between runs."""


class Tripwire:
    """A counter that interrupts a leader at a chosen moment, before or after one of its calls."""

    def __init__(self) -> None:
        self.moments: list[Moment] = []
        """The moments that the leader has passed. One at a Raft call is listed in both forms."""
        self.tripped_at = ""
        """A description of the interrupted call, or "" before the interruption."""
        self.death = threading.Event()
        """An event that marks the leader's death, after which none of its calls take effect."""
        self.raft_calls_in_progress = 0
        self._counts = Counter()
        self._chosen = None
        self._interrupt = lambda: None
        self._lock = threading.Lock()

    def arm(self, moment: Moment | None, interrupt: Callable[[], object]) -> None:
        """Count from zero, and call `interrupt` in the thread that reaches `moment`."""
        with self._lock:
            self.moments = []
            self._counts.clear()
            self._chosen = moment
            self._interrupt = interrupt

    def call(self, function, *args):
        name = function.__name__
        with self._lock:
            self.raft_calls_in_progress += name in RAFT_CALLS
        try:
            self._pass("before", name, args[0])
            result = function(*args)
            if name not in READS:
                self._pass("after", name, args[0])
        finally:
            with self._lock:
                self.raft_calls_in_progress -= name in RAFT_CALLS
        return result

    def _pass(self, side: str, name: str, argument: object) -> None:
        description = f"{side} {name}({argument})"
        points = ["", f"{side} {name}"] if name in RAFT_CALLS else [""]
        with self._lock:
            now = [Moment(self._counts[point], point) for point in points]
            self._counts.update(points)
            self.moments += now
            is_chosen = self._chosen in now
        if is_chosen:
            self.tripped_at = description
            self._interrupt()
        if self.death.is_set():
            raise TermOver(0)


class TripwireStore(Store):
    """A leader's view of the store, in which each call passes a tripwire."""

    def __init__(self, store: Store, tripwire: Tripwire) -> None:
        self.locate = store.locate
        for name in STORE_CALLS:
            setattr(self, name, partial(tripwire.call, getattr(store, name)))


class TripwireElection:
    """A leader's view of the election, in which each call to Raft passes a tripwire."""

    def __init__(self, election, tripwire: Tripwire) -> None:
        self._election = election
        self._tripwire = tripwire

    def __getattr__(self, name):
        member = getattr(self._election, name)
        return partial(self._tripwire.call, member) if name in RAFT_CALLS else member


class Worker:
    """Runs tasks when they are assigned, and resends all its results to each new leader.

    The job's parameter `text` is the content of its parts. The parameter `last_task` can make the
    last reduce task "fail" or "hang", after that task has written a part.
    """

    def __init__(self, store: Store) -> None:
        self.is_stuck = False
        """True if a task hangs, or waits for space in the store."""
        self.assigned = []
        self._store = store
        self._server = TaskServer(slots=4)
        self._tasks = {}
        self._outcomes = []
        self._reported = {}
        """The number of outcomes that each term's leader has received."""

    def step(self, term: Term) -> None:
        """Report to the leader once, and run the assigned tasks."""
        number = term.dispatcher.term
        reply = self._server.report(term, *self._outcomes[self._reported.get(number, 0) :])
        self._reported[number] = len(self._outcomes)
        subjobs = {subjob.name: subjob for subjob in reply.phases}
        for task in reply.run:
            assert task.attempt not in self.assigned, "an attempt number was used twice"
            self.assigned.append(task.attempt)
            self._tasks[task.attempt] = subjobs[task.attempt.task.job], task
        for attempt in set(reply.kill).intersection(self._server.running):
            self._server.running.remove(attempt)
            self._tasks.pop(attempt, None)
        for attempt, (subjob, task) in list(self._tasks.items()):
            try:
                self._run(subjob, task)
                del self._tasks[attempt]
            except ReadOnly:
                self.is_stuck = True

    def _run(self, subjob: SubjobSpec, task: Task) -> None:
        result = self._result(subjob, task)
        is_last_step = subjob.step == len(subjob.spec.steps) - 1
        is_last = is_last_step and str(task.attempt.task) == "reduce-00001"
        match is_last and subjob.spec.params.get("last_task"):
            case "fail":
                self._outcomes.append(Outcome(attempt=task.attempt, error="a bad record"))
            case "hang":
                self.is_stuck = True
            case _:
                self._outcomes.append(Outcome(attempt=task.attempt, result=result))

    def _result(self, subjob: SubjobSpec, task: Task) -> FullResult:
        attempt = task.attempt
        if isinstance(task, FingerprintTask):
            code = CodePrint({"code": "unchanged"})
            return FullResult(code_prints=(StepPrints({0: code}, code),) * len(subjob.spec.steps))
        if attempt.task.kind == "reduce":
            return FullResult(parts=(self._part(subjob, attempt.task.index),))
        sink = PieceSink(self._store, attempt)
        pieces = []
        for partition in range(subjob.partitions):
            sink.put(partition, 0, 0, b"pairs")
            pieces.append(Piece(attempt.task.index, attempt.number, partition, 0, 1, 1, 5))
        return FullResult(pieces=sink.finish(tuple(pieces), 0))

    def _part(self, subjob: SubjobSpec, index: int) -> outputs.Part:
        data = subjob.spec.params["text"].encode()
        if not subjob.spec.accepts_inline_output:
            data = data.ljust(SMALL_BYTES + 1)  # pad the part so that it is stored in a chunk
        if subjob.output.startswith(KEYS):
            data = keys.encoder(subjob.output).add([(index, data)])
        folder = outputs.open_output("store", subjob.output, self._store, subjob.run)
        part = folder.write(outputs.part_name(index), "", [(data, 1)])
        return replace(part, digests=hashlib.sha256(data).digest())
