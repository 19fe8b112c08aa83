"""The slots of a worker: which one runs the next attempt, and how its process is started.

A process belongs to one run, and is killed when that run ends. If a slot alternates between
runs, it *parks* their processes (keeps them idle), so they need not import and load
everything again.

Libraries read their thread and GPU settings only once, so all processes of a slot have the
same `Setup`. An idle process may still hold a model in memory or on its GPUs, so it is killed
when another task needs those resources.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field

import msgspec

from mapreduce.engine.plan.specs import JobSpec, SubjobSpec
from mapreduce.engine.processes import inheritance, sandbox
from mapreduce.engine.processes.machine import VISIBLE_DEVICES
from mapreduce.engine.processes.worker_limits import BindMount, WorkerLimits
from mapreduce.engine.scheduling.resources import ONE_SLOT, Claim, Resources
from mapreduce.executor import launching
from mapreduce.executor.launching import Origin
from mapreduce.executor.messages import ChildConfig
from mapreduce.executor.process import OpenEndpoint, TaskProcess
from mapreduce.executor.resource_monitor import ResourceMonitor
from mapreduce.executor.templates import imports
from mapreduce.executor.thread_counts import thread_counts
from mapreduce.executor.warm.spares import Spares
from mapreduce.features.environments.installations import Installation

PARKED = 2
"""The maximum number of idle processes that a slot keeps for runs other than its current one."""


@dataclass(frozen=True, slots=True)
class Setup:
    """The resources, variables and libraries that a task's process must be started with."""

    request: Resources = field(default_factory=Resources)
    env: Mapping[str, str] = field(default_factory=dict, repr=False)
    requirements: str = ""
    owner: str = ""
    """The job's owner if it has requirements, because users don't share sandbox installations."""

    @classmethod
    def of(cls, subjob: SubjobSpec) -> "Setup":
        spec = subjob.spec
        owner = spec.owner if spec.requirements else ""
        return cls(subjob.step_spec.request, spec.env, spec.requirements, owner)


PLAIN = Setup()


class Slot:
    """A slot's processes, and the worker resources that are assigned to them."""

    def __init__(
        self,
        config: ChildConfig,
        monitor: ResourceMonitor | None,
        open_gate: OpenEndpoint | None,
        spares: Spares | None = None,
    ) -> None:
        self._spares = spares
        self._config = config
        self._monitor = monitor
        self._open_gate = open_gate
        self._processes: list[TaskProcess] = []
        """The current process, followed by idle processes for other runs.

        Other threads read this list, so it is replaced instead of being mutated.
        """
        self._must_spawn = False
        """True after a template has failed to fork."""
        self.setup = PLAIN
        self.claim = ONE_SLOT
        self.devices: tuple[str, ...] = ()
        self.libraries: Installation | None = None
        """The installed requirements that are mounted in this slot's sandboxes."""
        self._scratch_root = ""

    def change(self, setup: Setup, claim: Claim = ONE_SLOT, devices: tuple[str, ...] = ()) -> None:
        """Kill the slot's processes, and use `setup` for the processes that start later."""
        for process in self._processes:
            process.kill()
        self._release_libraries()
        self.setup = setup
        self.claim = claim
        self.devices = devices

    def renew(self, *, scratch_root: str = "", libraries: Installation | None = None) -> None:
        """End the slot's processes, and set the scratch root and libraries for later ones."""
        self.end()
        self._scratch_root = scratch_root
        self.libraries = libraries

    def _release_libraries(self) -> None:
        if self.libraries is not None:
            self.libraries.close()
            self.libraries = None

    @property
    def process(self) -> TaskProcess | None:
        """The most recently used process, if any."""
        return next(iter(self._processes), None)

    @property
    def runs(self) -> set[str]:
        """The runs that have a process here."""
        return {p.run_id for p in self._processes if p.run_id and not p.spent}

    def forget(self, runs: Collection[str]) -> None:
        """Kill the processes of these runs."""
        for process in self._processes:
            if process.run_id in runs:
                process.kill()

    def prepare(self) -> None:
        """Start a process ahead of the next run if the slot has none. Raises OSError.

        Local runs skip this if they fork, because they would gain nothing.
        """
        # Processes that died on their own are detected later, by `process_for`.
        if any(process.spent for process in self._processes):
            self._end_spent()
        if not self._processes and (self._config.files == "store" or not self._forks()):
            self._processes = [self._started(self._origin(None))]

    def process_for(self, subjob: SubjobSpec) -> TaskProcess:
        """Return a live process for the subjob's run, starting one if needed. Raises OSError."""
        self._end_spent()
        if len(self._processes) == 1 and self._processes[0].run_id == subjob.run:
            return self._processes[0]
        process = next((p for p in self._processes if p.run_id == subjob.run), None)
        if process is None:
            origin = self._origin(imports.with_input_libraries(self._config.files, subjob))
            self._end(p for p in self._processes if not p.run_id and p.origin != origin)
            unused = next((p for p in self._processes if not p.run_id), None)
            process = unused or self._started(origin)
            process.run_id = subjob.run
        parked = [p for p in self._processes if p is not process]
        self._processes = [process, *parked]
        # Keep no idle processes if resources are limited or reserved, because they would use
        # memory or GPUs that the scheduler has given to this task.
        is_counted = self._monitor is not None or self.claim.memory_bytes or self.claim.gpus
        parked.sort(key=lambda p: not p.has_results)
        self._end(parked[0 if is_counted else PARKED :])
        return process

    def _forks(self) -> bool:
        return launching.forks(self._config.allowance, self.setup.env)

    def _origin(self, spec: JobSpec | None) -> Origin:
        libraries = imports.of_libraries(spec if self._forks() else None)
        engine = imports.of_engine(self._config.files, spec)
        file = spec.caller.inheritance if spec and spec.caller else ""
        variables = self._variables(inheritance.read(file).variables)
        return Origin(launching.here(), variables, libraries, engine, file)

    def _started(self, origin: Origin) -> TaskProcess:
        config = msgspec.structs.replace(self._config, allowance=self._limits())
        if self._spares and (process := self._spares.take(config, origin)):
            return process
        is_fork = self._forks() and not self._must_spawn
        self._must_spawn = False
        process = TaskProcess(config, origin, self._open_gate, is_fork=is_fork)
        if self._monitor is not None:
            self._monitor.add(process)
        return process

    def _limits(self) -> WorkerLimits:
        limits = self._config.allowance
        binds = limits.binds
        if self.libraries is not None:
            binds += (BindMount(str(self.libraries.folder), sandbox.REQUIREMENTS),)
        root = self._scratch_root or limits.scratch_root
        return msgspec.structs.replace(
            limits, task_slots=self.claim.slots, binds=binds, scratch_root=root
        )

    def _variables(self, inherited: Mapping[str, str]) -> dict[str, str]:
        limits = self._config.allowance
        env = self.setup.env
        threads = self.setup.request.cpus or max(1, limits.cpus // limits.slots)
        counts = thread_counts(threads, {**inherited, **env})
        # Don't hide GPUs from a task that requested none, because older jobs use them that way.
        devices = {VISIBLE_DEVICES: ",".join(self.devices)} if self.devices else {}
        return {**env, **counts, **devices}

    def end(self) -> None:
        last = self.process
        if self._spares and last and last.has_results and not (last.spent or last.has_failed):
            self._processes = self._processes[1:]
            self._spares.put_back(last)
        self._end(self._processes)
        self._release_libraries()

    def _end_spent(self) -> None:
        spent = [p for p in self._processes if p.spent or not (p.alive and p.has_folders)]
        self._must_spawn |= any(process.has_failed_to_start for process in spent)
        self._end(spent)

    def _end(self, processes: Iterable[TaskProcess]) -> None:
        for process in list(processes):
            self._processes = [p for p in self._processes if p is not process]
            if self._monitor is not None:
                self._monitor.remove(process)
            process.end()


class Slots:
    """Assigns a worker's slots to tasks, within its capacity. The caller must hold a lock."""

    def __init__(self, limits: WorkerLimits) -> None:
        self._limits = limits
        self._capacity = limits.capacity
        self._free = self._capacity.whole(limits.slots)
        """The capacity that no busy slot has claimed."""
        self._idle: list[Slot] = []
        """The idle slots, with the longest idle first."""
        self._busy: set[Slot] = set()

    @property
    def taken(self) -> int:
        """How many slots the running tasks take."""
        return self._limits.slots - self._free.slots

    @property
    def has_idle(self) -> bool:
        return bool(self._idle)

    def has_room(self, setup: Setup) -> bool:
        """Return True if there is enough free capacity for a task with this setup.

        A task that exceeds the whole worker may run alone. This happens if the worker
        restarted with fewer resources after the task was assigned.
        """
        return not self._busy or self._claim(setup).fits(self._free)

    def take(self, setup: Setup, run: str) -> Slot | None:
        """Claim and set up a slot for a task of `run`. Return None if the task has to wait."""
        if not self._idle or not self.has_room(setup):
            return None
        with_process = [slot for slot in self._idle if run in slot.runs]
        slot = _last(with_process, setup) or _last(self._idle, setup) or _last(self._idle, PLAIN)
        slot = slot or self._idle[0]
        self._idle.remove(slot)
        if slot.setup != setup:
            claim = self._claim(setup)
            self._evict_for(claim)
            slot.change(setup, claim, self._unused_devices()[: claim.gpus])
        self._busy.add(slot)
        self._free = self._free.minus(slot.claim)
        return slot

    def release(self, slot: Slot) -> None:
        """Mark a slot as idle, and free the capacity that it had claimed."""
        if slot in self._busy:
            self._busy.remove(slot)
            self._free = self._free.plus(slot.claim)
        self._idle.append(slot)

    def forget(self, runs: Collection[str]) -> list[Slot]:
        """Kill the processes of these runs, and return the idle slots that were affected.

        Those slots receive no task until they have prepared a new process and call `release`.
        """
        idle = [slot for slot in self._idle if not slot.runs.isdisjoint(runs)]
        for slot in (*self._idle, *self._busy):
            slot.forget(runs)
        self._idle = [slot for slot in self._idle if slot not in idle]
        for slot in idle:
            if slot.devices:  # `take` may assign these GPUs to other slots before the `release`.
                slot.change(PLAIN)
        return idle

    def withdraw(self, slot: Slot) -> None:
        """Free an idle slot's job-specific resources. It receives no task until `release`."""
        self._idle.remove(slot)
        if slot.setup != PLAIN:
            slot.change(PLAIN)

    def _claim(self, setup: Setup) -> Claim:
        return self._capacity.claim(setup.request, self._limits.slots)

    def _evict_for(self, claim: Claim) -> None:
        """Kill idle processes until enough memory and GPUs are free for `claim`."""
        for slot in self._idle:
            lack = claim.lacks(_subtract_claims(self._free, (idle.claim for idle in self._idle)))
            if (lack.gpus and slot.claim.gpus) or (lack.memory_bytes and slot.claim.memory_bytes):
                slot.change(PLAIN)

    def _unused_devices(self) -> tuple[str, ...]:
        used = {device for slot in (*self._idle, *self._busy) for device in slot.devices}
        return tuple(device for device in self._limits.gpu_devices if device not in used)


def _last(slots: Sequence[Slot], setup: Setup) -> Slot | None:
    return next((slot for slot in reversed(slots) if slot.setup == setup), None)


def _subtract_claims(free: Claim, claims: Iterable[Claim]) -> Claim:
    for claim in claims:
        free = free.minus(claim)
    return free
