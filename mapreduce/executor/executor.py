"""Runs tasks in child processes that can be killed.

Each slot has a thread here and a child process in its own session. These are real threads, not
greenlets: a program that also runs a gevent hub must pass callbacks to the hub as from any other
thread.
"""

import contextlib
import functools
import itertools
import os
import pickle
import time
import traceback
from collections.abc import Callable, Collection
from dataclasses import dataclass, field
from pathlib import Path
from queue import Empty, SimpleQueue
from threading import RLock, Thread

import msgspec

from dynamo.store import Store
from mapreduce.data.inputs import Files
from mapreduce.engine.plan.specs import MapOutputUpdate, SubjobSpec, Task, TaskSpec, is_early
from mapreduce.engine.processes import scratch, task_limits
from mapreduce.engine.processes.worker_limits import UNLIMITED, WorkerLimits
from mapreduce.engine.scheduling.events import AttemptId
from mapreduce.engine.tasks.progress import STATUS_CHARACTERS, AttemptProgress
from mapreduce.engine.usercode import secrets
from mapreduce.executor import sandboxed_installing
from mapreduce.executor.bundles import MAX_FOLLOWERS, Bundler
from mapreduce.executor.messages import ChildConfig
from mapreduce.executor.prefetch import STUCK_S, PrefetchWindow
from mapreduce.executor.process import OpenEndpoint, TaskProcess
from mapreduce.executor.resource_monitor import ResourceMonitor
from mapreduce.executor.slots import Setup, Slot, Slots
from mapreduce.executor.templates.pool import TemplateBusy
from mapreduce.executor.warm.spares import Spares
from mapreduce.features.environments import installations, masking
from mapreduce.features.environments.requirements import InstallTask
from mapreduce.features.outcomes import Outcome
from mapreduce.features.rate_limits.schedule import Reserve
from mapreduce.features.skipping import search

IDLE_S = 60.0
"""The idle time after which a process with job-specific variables, libraries or resources ends."""


@dataclass(slots=True)
class _Attempt:
    """The state of an attempt that is running, or waiting for a slot."""

    subjob: SubjobSpec
    task_spec: Task
    """The task, including all map output updates received so far."""
    slot: Slot | None = None
    """The slot that runs the attempt, or None while the attempt is waiting."""
    process: TaskProcess | None = None
    """The process that runs the attempt, or None until the slot has provided one."""
    began: float = 0.0
    is_installing: bool = False
    """Whether the task process reports that it is installing or awaiting the requirements."""
    has_installer: bool = False
    """Whether the slot is running a separate sandbox that installs the job's requirements."""
    installer_output: str = ""
    followers: "list[_Attempt]" = field(default_factory=list)
    """The attempts that were sent to the process after this one, in the same bundle."""

    def limit_time(self) -> None:
        """Restart the attempt's time limit, or suspend it while installing or awaiting maps."""
        if self.process:
            is_exempt = self.is_installing or self.has_installer or is_early(self.task_spec)
            self.process.limit_time(0.0 if is_exempt else self.subjob.spec.time_limit_s)

    def kill(self) -> None:
        if self.process:
            self.process.kill()


class _Killed(Exception):
    """The attempt was killed before its task could be sent to a process."""


def _clean(limits: WorkerLimits, cache: Path) -> None:
    scratch.remove_abandoned(limits.scratch_root)
    installations.trim(cache)


class Executor:
    """Runs `slots` attempts at a time, in child processes that each belong to one run.

    Args:
        slots: The number of attempts that can run at once.
        open_store: Pickled, and called once in each child. It returns the store that contains
            the job's code, the pieces and, with `files="store"`, the inputs and outputs.
        on_done: Called from an executor thread with the outcome of each started attempt,
            except those passed to `kill` or dropped by `return_prefetched`.
        files: Whether inputs and outputs are local or in the store.
        place: The name of this machine in error messages.
        allowance: The worker limits that the machine's owner has set.
        open_gate: Opens a store proxy endpoint for each sandboxed process.
        spares: Supplies processes with kept `per_process` results, and takes them back at the end.
        reserve: Pickled for each child, whose rate limits then get their turns from it.
    """

    def __init__(
        self,
        slots: int,
        open_store: Callable[[], Store],
        on_done: Callable[[Outcome], None],
        *,
        files: Files = "store",
        place: str = "this machine",
        allowance: WorkerLimits = UNLIMITED,
        open_gate: OpenEndpoint | None = None,
        spares: Spares | None = None,
        reserve: Reserve | None = None,
    ) -> None:
        self._spares = spares
        self._open_gate = open_gate
        allowance = msgspec.structs.replace(allowance, slots=slots)
        may_rest = spares is not None
        self._config = ChildConfig(
            pickle.dumps(open_store), files, place, allowance, may_rest, pickle.dumps(reserve)
        )
        self._monitor = ResourceMonitor(allowance) if allowance.limited else None
        self._on_done = on_done
        self._lock = RLock()
        """Protects the slot and attempt state below."""
        self._slots = Slots(allowance)
        self._inboxes: dict[Slot, SimpleQueue[_Attempt | None]] = {}
        """The queue that passes attempts to each slot's thread. None only wakes the thread."""
        self._waiting: dict[AttemptId, _Attempt] = {}
        self._running: dict[AttemptId, _Attempt] = {}
        self._progress: dict[AttemptId, AttemptProgress] = {}
        self._window = PrefetchWindow()
        self._bundler = Bundler()
        self._closed = False
        self._threads = [
            Thread(target=self._serve, name=f"slot-{number}", daemon=True)
            for number in range(slots)
        ]
        cleaner = Thread(target=_clean, args=(allowance, installations.cache_folder()), daemon=True)
        try:
            cleaner.start()
            for thread in self._threads:
                thread.start()
        # Stop the threads even on Ctrl-C, because the caller has no object to close.
        except BaseException:
            self.close()
            raise

    # Status --------------------------------------------------------------------------------------

    @property
    def running(self) -> tuple[AttemptId, ...]:
        """The attempts that were started and have neither ended nor been killed."""
        with self._lock:
            return (*self._running, *self._waiting)

    @property
    def progress(self) -> tuple[AttemptProgress, ...]:
        """The last progress report of each running attempt that has sent one."""
        with self._lock:
            return tuple(self._progress.values())

    def printed(self) -> dict[AttemptId, str]:
        """Return the end of the output that each running attempt has printed so far."""
        with self._lock:
            return {
                id: secrets.masked(
                    attempt.installer_output + process.printed, attempt.subjob.spec.env
                )
                for id, attempt in self._running.items()
                if (process := attempt.process) and not process.spent
            }

    @property
    def prefetch(self) -> int:
        """How many attempts should be prefetched, to wait here for a free slot."""
        with self._lock:
            return self._window.size(max(0, len(self._threads) - self._stuck()))

    @property
    def waiting_s(self) -> float:
        """About how long the prefetched attempts will keep the slots busy."""
        with self._lock:
            return self._window.work_s(len(self._waiting), len(self._threads))

    def _stuck(self) -> int:
        """Return the number of slots whose attempts have run for longer than `STUCK_S`."""
        now = time.monotonic()
        running = self._running.values()
        return sum(a.slot.claim.slots for a in running if a.slot and now - a.began > STUCK_S)

    # Starting and ending -------------------------------------------------------------------------

    def start(self, subjob: SubjobSpec, task_spec: Task) -> None:
        """Run an attempt in the next free slot. Returns immediately."""
        with self._lock:
            if not self._closed:
                self._waiting[task_spec.attempt] = _Attempt(subjob, task_spec)
                self._dispatch()

    @property
    def early(self) -> tuple[AttemptId, ...]:
        """The reduce attempts that still wait for map output updates."""
        with self._lock:
            attempts = self._running | self._waiting
            return tuple(id for id, attempt in attempts.items() if is_early(attempt.task_spec))

    def update_reduce(self, update: MapOutputUpdate) -> bool:
        """Pass new pieces to a reduce attempt that started before all maps had finished.

        Returns False if an earlier update was lost, so the master must send all pieces again.
        """
        with self._lock:
            attempt = (self._running | self._waiting).get(update.attempt)
            if attempt is None or not is_early(attempt.task_spec):
                return True
            if update.after_maps not in (0, attempt.task_spec.known_maps):
                return False
            attempt.task_spec = attempt.task_spec.with_update(update)
            attempt.limit_time()
            process = attempt.process
        if process is not None:
            process.update_reduce(update)
        return True

    def return_prefetched(self) -> tuple[AttemptId, ...]:
        """Drop the prefetched attempts if only long tasks are ahead of them. Return their IDs."""
        with self._lock:
            oldest = next(iter(self._waiting.values()), None)
            if oldest is None or not self._running or self._stuck() < self._slots.taken:
                return ()
            if self._slots.has_room(Setup.of(oldest.subjob)):
                return ()
            returned = tuple(self._waiting)
            self._waiting.clear()
            return returned

    def kill(self, attempt: AttemptId) -> None:
        """Kill an attempt with its whole process tree. `on_done` is not called for it.

        Returns immediately. Does nothing if the attempt is neither running nor waiting.
        """
        with self._lock:
            self._waiting.pop(attempt, None)
            running = self._running.pop(attempt, None)
            self._progress.pop(attempt, None)
            if running:
                running.kill()
            self._dispatch()

    @property
    def runs(self) -> tuple[str, ...]:
        """The runs that have task processes here. `forget` ends those processes."""
        with self._lock:
            return tuple({run for slot in self._inboxes for run in slot.runs})

    def forget(self, runs: Collection[str]) -> None:
        """Kill the processes of finished runs, except runs that still have an attempt here."""
        with self._lock:
            busy = {attempt.subjob.run for attempt in (self._running | self._waiting).values()}
            for slot in self._slots.forget(set(runs) - busy):
                self._inboxes[slot].put(None)

    def close(self) -> None:
        """Stop all child processes. Blocks until they have exited."""
        with self._lock:
            self._closed = True
            self._waiting.clear()
            attempts = list(self._running.values())
            self._running.clear()
            for attempt in attempts:
                attempt.kill()
            for inbox in self._inboxes.values():
                inbox.put(None)
        for thread in self._threads:
            if thread.is_alive():  # a thread that has not started yet exits as soon as it does
                thread.join()
        if self._monitor is not None:
            self._monitor.close()

    def __enter__(self) -> "Executor":
        return self

    def __exit__(self, *exception: object) -> None:
        self.close()

    # A slot --------------------------------------------------------------------------------------

    def _serve(self) -> None:
        """Run one slot's attempts, one at a time. This is the body of the slot's thread."""
        slot = Slot(self._config, self._monitor, self._open_gate, self._spares)
        with self._lock:
            self._inboxes[slot] = SimpleQueue()
        try:
            while not self._closed:
                with contextlib.suppress(Exception):  # the next attempt will report the error
                    slot.prepare()
                task = self._next(slot)
                while task:
                    outcome = self._outcome(slot, task)
                    if task.installer_output:
                        output = task.installer_output + outcome.output
                        outcome = msgspec.structs.replace(outcome, output=output)
                    self._report(masking.outcome(outcome, task.subjob.spec.env))
                    task = self._follower(task)
        finally:
            slot.end()

    def _next(self, slot: Slot) -> _Attempt | None:
        """Wait for a task. Returns None if the thread was woken without one, or after `IDLE_S`."""
        inbox = self._inboxes[slot]
        with self._lock:
            if self._closed:  # `close` may have run before this slot had an inbox to wake it
                return None
            self._slots.release(slot)
            self._dispatch()
        with contextlib.suppress(Empty):
            return inbox.get(timeout=IDLE_S)
        with self._lock:
            if not inbox.empty():
                return inbox.get()
            self._slots.withdraw(slot)
            return None

    def _dispatch(self) -> None:
        """Assign waiting attempts to idle slots, strictly in order so large ones don't starve."""
        while self._waiting and self._slots.has_idle:
            id, attempt = next(iter(self._waiting.items()))
            if (slot := self._slots.take(Setup.of(attempt.subjob), attempt.subjob.run)) is None:
                return
            self._running[id] = self._waiting.pop(id)
            attempt.slot = slot
            attempt.began = time.monotonic()
            self._inboxes[slot].put(attempt)

    def _outcome(self, slot: Slot, task: _Attempt) -> Outcome:
        subjob = task.subjob
        task_spec = task.task_spec
        attempt = functools.partial(self._attempt, slot, subjob)
        try:
            if failure := self._provide_requirements(slot, task):
                return failure
            if isinstance(task_spec, TaskSpec) and search.is_due(subjob.spec, task_spec):
                return search.skip_bad_records(task_spec, subjob.spec.skip_bad_records, attempt)
            return attempt(task_spec)
        except _Killed:
            return Outcome(attempt=task_spec.attempt)
        except OSError as error:
            disk_note = task_limits.room(
                self._config.place, Path(os.environ.get("TMPDIR") or "/tmp")
            )
            message = f"no process could be started for it: {error}\n{disk_note}"
            return Outcome(attempt=task_spec.attempt, error=message)
        except Exception:  # if this thread ended, the job would wait for ever
            task.kill()
            message = f"{self._config.place} could not run it:\n{traceback.format_exc()}"
            return Outcome(attempt=task_spec.attempt, error=message)

    def _provide_requirements(self, slot: Slot, task: _Attempt) -> Outcome | None:
        """Install and mount a sandboxed job's requirements. Return an outcome if that fails.

        Processes without a sandbox install the requirements themselves.
        """
        spec = task.subjob.spec
        id = task.task_spec.attempt
        if not (self._config.allowance.is_sandboxed and spec.requirements) or slot.libraries:
            return None

        def install() -> str:
            task.has_installer = True
            outcome = self._attempt(slot, task.subjob, InstallTask(attempt=id))
            task.has_installer = False
            installs.append(outcome)
            return outcome.error

        def waiting() -> None:
            if id not in self._running:
                raise _Killed
            status = f"requirements: {installations.WAITING}"
            self._save_progress(AttemptProgress(attempt=id, status=status))

        installs: list[Outcome] = []
        error = sandboxed_installing.provide(slot, spec, install, waiting)
        # Save the output, because the installer's process has ended.
        task.installer_output = "".join(outcome.output for outcome in installs)
        outage = installs[-1].outage if installs else None
        return Outcome(attempt=id, error=error, outage=outage) if error else None

    def _attempt(self, slot: Slot, subjob: SubjobSpec, task_spec: Task) -> Outcome:
        """Run a task in the slot's process, or in a new one if that has exited."""
        running = self._running.get(task_spec.attempt)
        process = running.process if running else None
        if not (process and process.followers):
            process = self._await_process(slot, subjob, task_spec.attempt)
        with self._lock:
            running = self._running.get(task_spec.attempt)
            if running is None:
                raise _Killed
            running.process = process
            if is_early(task_spec):
                task_spec = running.task_spec
            # Hold the lock, because `update_reduce` also restarts the time limit.
            running.is_installing = False
            running.limit_time()
            followers = self._bundle(running, process)
        outcome = process.run(subjob, task_spec, self._save_progress, followers)
        if self._spares:
            self._spares.notes += outcome.advice
        has_begun = bool(outcome.result or outcome.error or outcome.is_returned)
        return outcome if has_begun or not outcome.spent else self._attempt(slot, subjob, task_spec)

    def _await_process(self, slot: Slot, subjob: SubjobSpec, id: AttemptId) -> TaskProcess:
        """Wait until the slot has a process for the subjob. Raises `_Killed` if killed meanwhile.

        Don't hold the lock, because this may wait for the template or for other processes to end.
        """
        while id in self._running:
            with contextlib.suppress(TemplateBusy):
                return slot.process_for(subjob)
        raise _Killed

    def _save_progress(self, progress: AttemptProgress) -> None:
        with self._lock:
            if running := self._running.get(progress.attempt):
                self._requeue_dropped(running)
                status = secrets.masked(progress.status, running.subjob.spec.env)
                status = status[:STATUS_CHARACTERS]
                self._progress[progress.attempt] = msgspec.structs.replace(progress, status=status)
                if progress.is_installing != running.is_installing:
                    running.is_installing = progress.is_installing
                    running.limit_time()

    def _report(self, outcome: Outcome) -> None:
        with self._lock:
            running = self._running.pop(outcome.attempt, None)
            self._progress.pop(outcome.attempt, None)
            if running is not None:
                self._window.add(time.monotonic() - running.began)
                if self._config.files == "local":  # A cluster's master sends tasks in batches.
                    self._bundler.add(running.subjob, running.task_spec, outcome.result)
        if running is not None:
            self._on_done(outcome)

    # Bundles -------------------------------------------------------------------------------------

    def wanted_after(self, ended: AttemptId) -> int:
        """Return how many more tasks of an ended attempt's stage are wanted now, for bundles."""
        with self._lock:
            if self._waiting or len(self._running) >= len(self._threads):
                return 0
            return self._bundler.usual_count(ended) * len(self._threads)

    def _bundle(self, first: _Attempt, process: TaskProcess) -> list[Task]:
        """Let waiting attempts follow `first`, up to this slot's share, and return their tasks."""
        if first.followers or process.followers or not process.is_loaded:
            return []
        share = min(MAX_FOLLOWERS, len(self._waiting) // len(self._threads))
        tasks = [attempt.task_spec for attempt in itertools.islice(self._waiting.values(), share)]
        del tasks[self._bundler.count(first.task_spec, tasks) :]
        for task in tasks:
            self._running[task.attempt] = self._waiting.pop(task.attempt)
            first.followers.append(self._running[task.attempt])
        return tasks

    def _requeue_dropped(self, attempt: _Attempt) -> None:
        """Let the followers wait for a slot again, if their process has dropped them."""
        if attempt.followers and attempt.process and not attempt.process.followers:
            ids = (follower.task_spec.attempt for follower in attempt.followers)
            dropped = {id: self._running.pop(id) for id in ids if id in self._running}
            self._waiting = dropped | self._waiting
            attempt.followers = []
            self._dispatch()

    def _follower(self, ended: _Attempt) -> _Attempt | None:
        """Return the attempt with which the process of an ended attempt continues."""
        with self._lock:
            self._requeue_dropped(ended)
            if not (ended.followers and ended.process):
                return None
            follower, *rest = ended.followers
            if not ended.process.spent and follower.task_spec.attempt in self._running:
                follower.slot, follower.process = ended.slot, ended.process
                follower.followers, follower.began = rest, time.monotonic()
                return follower
            ended.kill()
        for follower in ended.followers:  # They may have begun, so they need new attempts.
            self._report(Outcome(attempt=follower.task_spec.attempt, is_returned=True))
        return None
