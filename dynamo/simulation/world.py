"""The simulated world: a clock, a network, and machines that each run one real node.

All randomness comes from generators seeded with the plan's seed. Nothing depends on the order of a
set or on memory addresses, so a seed always gives the same run.
"""

import math
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import cast

from dynamo.disk import record
from dynamo.disk.contract import TREES_MARKER, MemoryDisk, Write, copy_key
from dynamo.disk.write_batch import WriteBatch
from dynamo.protocol.cluster.disk_watch import DiskWatch
from dynamo.protocol.cluster.gossip import load
from dynamo.protocol.cluster.view import View
from dynamo.protocol.messages import (
    Envelope,
    ErrorReason,
    FetchCopies,
    FetchCopiesReply,
    Progress,
    Put,
    Request,
    RequestLost,
)
from dynamo.protocol.node import Node, StepResult
from dynamo.simulation import read_checks, tree_checks
from dynamo.simulation.bad_blocks import BadBlocks
from dynamo.simulation.history import Clocks, History
from dynamo.simulation.network import EVENT_LIMIT, Clock, Network, Note, Trace
from dynamo.simulation.plan import Plan
from dynamo.simulation.writes import Violation
from dynamo.values.cluster import ClusterState, initial_state
from dynamo.values.versions import EMPTY, Siblings

NEIGHBOURS = 16
"""The number of candidates that `neighbour_of` tries to find a second key with the same owners."""

BATCHED_SHARE = 0.25
"""The share of requests that are treated as part of a larger frame, which always needs a step."""

EPOCH_S = 1_000_000.0
"""Wall clock time when a world begins; large enough for a clock to be set back by hours."""

NodeMaker = Callable[..., Node]
"""A factory with the parameters of `Node`. Tests use it to inject deliberately broken nodes."""

NetworkMaker = Callable[[Clock, Plan, Trace], Network]


class Machine:
    """A simulated server, which runs one node on an in-memory disk.

    It has the real server's loop: step the node, send copies to other replicas, commit the
    writes, and then send the remaining messages.
    """

    def __init__(self, name: str, world: "World") -> None:
        self.name = name
        self.disk = MemoryDisk()
        self.disk.large_bytes = world.plan.large_bytes
        self.bad_blocks = BadBlocks(self.disk)
        self.commits = 0
        self.wall_error_s = 0.0
        """How far this machine's wall clock is ahead of the correct time."""
        self._world = world
        self._clock = world.clock
        self._random = world.plan.stream(f"machine {name}")
        self._batching = world.plan.stream(f"batching {name}")
        self.node: Node | None = None
        """The running node, or None while the machine is down."""
        self._up: frozenset[str] = frozenset()
        """The members that its node considered up after the last step."""
        self._incarnation = 0
        """A counter of discarded nodes, used to ignore timers that were set for an earlier node."""
        self._origin = 0.0
        self._inbox: list[Envelope] = []
        self._unanswered: dict[tuple[str, int], Envelope] = {}
        """Received requests without a reply, by sender and id."""
        self._arrived_at: dict[tuple[str, int], float] = {}
        """The arrival times of unanswered application and bulk requests, for admission control."""
        self._committing: StepResult | None = None
        self._wake_at: float | None = None
        self._slow_s = 0.0
        self._busy_s = 0.0
        self._work_s = 0.0
        """The simulated CPU time of the current step, which passes before its commit begins."""
        self._late = False
        """True while a slow machine delays its next step."""
        self._paused = False
        self._committed_in_pause: StepResult | None = None
        self._fsync_s = 0.0
        self._hung_in: StepResult | None = None
        """The step whose commit is stuck in a hanging fsync, if any."""
        self._lenient_fetches: set[tuple[str, int]] = set()
        """The sender and id of each `FetchCopies` that accepts an incomplete partition."""
        self._watch: DiskWatch | None = None
        self._full = False
        self._read_only = False
        self.destroyed = False
        """Whether the machine has failed permanently."""
        self.has_old_disk = False
        """True from the restore of a snapshot until the node has heard from another member."""
        self.may_refuse = False
        """True while the disk is a restored snapshot, so that the node has reason to refuse."""
        self.on_refused: Callable[[], None] = lambda: None
        """Called when the node has stopped because its disk is outdated."""

    @property
    def view(self) -> View | None:
        """The cluster as its node sees it; None if no node runs."""
        return self.node.view if self.node is not None else None

    def disk_keys(self, span: tuple[bytes, bytes]) -> list[bytes]:
        """Return the disk keys in a range, except those in corrupt blocks."""
        return [key for key, _ in self.disk.scan(*span) if not self.bad_blocks.hides(key)]

    def destroy(self) -> None:
        """Crash permanently."""
        self.crash()
        self.destroyed = True
        self.note("is destroyed")

    def start(self) -> None:
        """Start a node on the current disk, unless one is running or the machine is destroyed."""
        if self.node is None and not self.destroyed:
            # Each start gives the machine's monotonic clock an arbitrary origin.
            self._origin = self._random.uniform(0.0, 1000.0)
            self._make_node()
            self.note("starts")
            self._step()

    def draw_incarnation(self) -> int:
        return self._random.getrandbits(38)

    def forget_saved_trees(self) -> None:
        """Invalidate a stopped node's saved hash trees, as a disk with two logs does."""
        if not self.disk.refuses:
            self.disk.commit([Write(TREES_MARKER, None)], sync=True, use_reserve=True)
            self.note("loses its saved hash trees")

    def check_trees(self) -> None:
        """Check the node's hash trees against its disk, unless a commit is still in progress."""
        if self.node is not None and self._committing is None:
            self._world.wrong_trees.update(tree_checks.check_all(self.node, self.disk))

    def crash(self) -> None:
        """Stop immediately. A commit in progress happens completely or not at all.

        Half of the crashes are power failures, which also lose writes without fsync.
        """
        if self.node is None:
            return
        self.check_trees()
        self._world.history.down_at[self.name].append(self._clock.now)
        committing = self._committing
        if committing is not None and self._can_commit and self._random.random() < 0.5:
            self.disk.commit(committing.writes, sync=committing.sync, use_reserve=True)
            self.note("crashes after a commit")
        else:
            self.note("crashes in a commit" if committing else "crashes")
        if self._random.random() < 0.5:
            self.disk.crash()
        self._end_process()

    def _end_process(self) -> None:
        self.node = None
        self._inbox = []
        self._unanswered = {}
        self._arrived_at = {}
        self._paused = False
        self._forget()

    def pause(self) -> None:
        """Pause the process, as with SIGSTOP. Envelopes wait, and the disk finishes its commit."""
        if self.node is not None:
            self._paused = True
            self.note("is paused")

    def resume(self) -> None:
        if not self._paused:
            return
        self._paused = False
        self.note("resumes")
        committed = self._committed_in_pause
        self._committed_in_pause = None
        if committed is not None:
            self._committed(self._incarnation, committed)
        else:
            self._step()

    def slow_down(self, slow_s: float) -> None:
        """Delay each later step and commit by up to `slow_s`. Pass 0.0 to end the fault."""
        self._slow_s = slow_s
        self.note(f"is up to {slow_s:.2f} s late with each step" if slow_s else "is on time again")

    def share_processor(self, busy_s: float) -> None:
        """Simulate a busy CPU, on which each message takes `busy_s`. Pass 0.0 to end the fault."""
        self._busy_s = busy_s
        self.note(f"takes {busy_s:.2f} s for each message" if busy_s else "is no longer busy")

    def set_clock(self, error_s: float) -> None:
        """Put the wall clock ahead by `error_s`, which may be negative. Pass 0.0 to correct it."""
        self.wall_error_s = error_s
        self._world.history.clocks.set(self.name, self._clock.now, error_s)
        self.note(f"has a clock error of {error_s:+.0f} s" if error_s else "has a correct clock")

    def delay_fsync(self, fsync_s: float) -> None:
        """Make each later fsync take `fsync_s` longer. Pass 0.0 to end the fault.

        With an infinite delay, an fsync hangs until this method is called again.
        """
        self._fsync_s = fsync_s
        self.note(f"takes {fsync_s} s for an fsync" if fsync_s else "has a sound disk again")
        step = self._hung_in
        self._hung_in = None
        if step is not None:
            self._committed(self._incarnation, step)

    def make_watch(self) -> DiskWatch | None:
        return DiskWatch() if self._world.plan.slow_disks else None

    def fill_disk(self, *, has_reserve: bool = False) -> None:
        """Make commits fail as on a full disk. With `has_reserve`, deletes remain possible."""
        self._full = True
        if has_reserve:
            self.disk.full = f"the disk of {self.name} is full"
        self.note("has a full disk")

    @property
    def _can_commit(self) -> bool:
        return not self._full or (self.node is not None and self.node.deletes_only)

    def free_disk(self) -> None:
        """Let commits succeed again."""
        self._full = False
        self.disk.full = ""
        self.note("has free disk space again")
        if self._read_only and self.node is not None:
            self._replace_node()

    def answers(self) -> bool:
        return self.node is not None and not self._paused

    def works_on(self, request: Envelope) -> bool:
        return self.answers() and (request.sender, request.message.id) in self._unanswered

    def receive(self, envelope: Envelope) -> bool:
        if self.node is None:
            return False
        self._note_old_disk(self.node)
        if not self._read_now(envelope):
            self._accept(envelope)
            self._step_in_time()
        return True

    def _read_now(self, request: Envelope) -> bool:
        """Try to answer `request` without a step, even during a commit. Return True on success."""
        if self.node is None or self._paused or not self._world.plan.immediate_reads:
            return False
        is_overdue = self._watch and self._watch.is_overdue(self._now)
        if is_overdue or self._batching.random() < BATCHED_SHARE:
            return False
        reply = self.node.read_now(request, self._now, self._world.wall + self.wall_error_s)
        if reply is not None:
            committing = self._committing.writes if self._committing else ()
            self._world.violations += read_checks.check(
                self.node, self.disk, committing, request.message, reply.message
            )
            self.node.on_answered(request, reply.message, self._work_s, self._now)
            self.send([reply])
        return reply is not None

    def _accept(self, envelope: Envelope) -> None:
        message = envelope.message
        if isinstance(message, Request):
            self._unanswered[envelope.sender, message.id] = envelope
            if envelope.is_application or envelope.may_wait_s:
                self._arrived_at.setdefault((envelope.sender, message.id), self._now)
            if self._turn_away(envelope):
                return
            if len(self._inbox) >= self._world.plan.inbox_limit and not self._world.network.calm:
                self.send([envelope.decline(ErrorReason.OVERLOADED, "the queue is full")])
                return
            if isinstance(message, Put):
                self._world.put_arrived(self.name, message)
            if isinstance(message, FetchCopies) and message.even_if_incomplete:
                self._lenient_fetches.add((envelope.sender, message.id))
        self._inbox.append(envelope)

    def _turn_away(self, request: Envelope) -> bool:
        """Reject a request at once if the disk is too slow, and return whether it was rejected."""
        if self._watch is None or self.node is None or self._paused:
            return False
        reply = self._watch.reply_to(request, self.node, self._now)
        if reply is not None:
            self.send([reply])
        return reply is not None

    def _give_back(self, step: StepResult) -> None:
        """Send waiting requests back to their senders if the commit of `step` is overdue."""
        if self._committing is not step or self.node is None or self._paused:
            return
        self.note("has an overdue commit")
        for reply in self.node.give_back(self._now):
            if (reply.receiver, reply.message.id) in self._unanswered:
                self.send([reply])
        self._inbox = [envelope for envelope in self._inbox if not self._turn_away(envelope)]

    @property
    def _now(self) -> float:
        """The current time by this machine's monotonic clock."""
        return self._clock.now + self._origin

    def _make_node(self) -> None:
        self._watch = self.make_watch()
        self._read_only = self._full
        read_only = f"the disk of {self.name} is full" if self._full else ""
        incarnation = self.draw_incarnation()
        disk = cast(MemoryDisk, self.bad_blocks) if self._world.plan.bad_blocks else self.disk
        self.node = self._world.make_node(self.name, disk, incarnation, read_only)
        self._up = self.node.members.up
        self.check_trees()
        for partition in self.node.view.local_partitions if self._world.plan.restarts else ():
            self.node.trees.tree(partition)

    def _forget(self) -> None:
        """Cancel the pending commit and timers of the node that is being discarded."""
        self._committing = self._wake_at = self._committed_in_pause = self._hung_in = None
        self._late = False
        self._incarnation += 1

    def _replace_node(self) -> None:
        """Replace the node, as the real server does when its disk becomes read-only or writable.

        The new node receives all unanswered requests again.
        """
        self.check_trees()
        self._forget()
        self._make_node()
        self._inbox = []
        for envelope in list(self._unanswered.values()):
            self._accept(envelope.repeated())
        self.note("replaces its node, read-only" if self._read_only else "replaces its node")
        self._step()

    def _step_in_time(self) -> None:
        if not self._slow_s:
            self._step()
        elif not self._late:
            self._late = True
            self._clock.after(
                self._slow_s * self._random.random(), self._step_late, self._incarnation
            )

    def _step_late(self, incarnation: int) -> None:
        if incarnation == self._incarnation:
            self._late = False
            self._step()

    def _step(self) -> None:
        if self.node is None or self._committing is not None or self._paused:
            return
        self._note_old_disk(self.node)
        envelopes = self._inbox
        self._inbox = []
        step = self.node.step(envelopes, self._now, self._world.wall + self.wall_error_s)
        if self.node.gossip.has_refused:
            self._refuse()
            return
        if self._watch:
            step = self._watch.with_probe(step, self._now)
        self._note_members_down(self.node, envelopes)
        self._check_fetches(self.node, step)
        self._work_s = self.work_s(envelopes, step)
        self.node.admission.on_step(self._work_s, self._now)
        if step.writes or self._work_s:
            self.perform(step)
        else:
            self.send(step.envelopes)
            self._plan_wake()

    def _check_fetches(self, node: Node, step: StepResult) -> None:
        replies = (e for e in step.envelopes if isinstance(e.message, FetchCopiesReply))
        for reply in replies:
            call = reply.receiver, reply.message.id
            request = self._unanswered.get(call)
            fetch = request.message if request else None
            if isinstance(fetch, FetchCopies) and call not in self._lenient_fetches:
                self._world.violations += read_checks.check_fetch(node, self.disk, fetch)

    def _refuse(self) -> None:
        """Stop and mark the disk, as the real server does if the node finds the disk outdated."""
        if not self.may_refuse:
            text = f"{self.name} refuses its disk, which has lost nothing"
            self._world.violations.append(Violation("needless refusal", "", text))
        self.note("refuses its outdated disk")
        self._end_process()
        self.disk.is_outdated = self.disk.needs_rebuild = True
        self.disk.is_torn = False
        self.on_refused()

    def _note_old_disk(self, node: Node) -> None:
        """Record the time if `node` serves from an old disk, having given up on the members."""
        if self.has_old_disk and node.gossip.settled:
            self.has_old_disk = not node.gossip.knows_its_disk
            if self.has_old_disk:
                self._world.history.old_disk_served_at.append(self._clock.now)

    def work_s(self, envelopes: Sequence[Envelope], step: StepResult) -> float:
        """Return the simulated CPU time that the node needs for a step."""
        return self._busy_s * len(envelopes)

    def perform(self, step: StepResult) -> None:
        """Send a step's copies to other replicas, commit its writes, then send its other messages.

        Messages that arrive in the meantime wait for the next step.
        """
        self._committing = step
        if self._work_s:
            self._clock.after(self._work_s, self._commit, self._incarnation, step)
        else:
            self._commit(self._incarnation, step)

    def _commit(self, incarnation: int, step: StepResult) -> None:
        if incarnation != self._incarnation:
            return
        self.send(step.before_commit)
        slowest_s = self._world.plan.commit_s if step.sync else 0.001
        if step.sync and self._random.random() < 0.05:
            slowest_s = 0.3
        delay_s = (slowest_s + self._slow_s) * self._random.random()
        delay_s += self._fsync_s if step.sync else 0.0
        if self._watch:
            self._watch.begin(step, self._now)
            self._clock.after(self._watch.due_at - self._now + 1e-6, self._give_back, step)
        if delay_s == math.inf:
            self._hung_in = step
        else:
            self._clock.after(delay_s, self._committed, incarnation, step)

    def _committed(self, incarnation: int, step: StepResult) -> None:
        if incarnation != self._incarnation:
            return
        if self._paused:
            self._committed_in_pause = step
            return
        if not self._can_commit:
            self._replace_node()
            return
        self.disk.commit(step.writes, sync=step.sync, use_reserve=True)
        self.commits += 1
        if self.node is not None:
            self.node.on_committed()
            if step.writes:
                self.disk.confirm_rebuild()
            self._world.wrong_trees.update(
                tree_checks.check_commit(self.node, self.disk, step.writes)
            )
        if self._watch:
            self._watch.end(self._now)
        self._committing = None
        self.send(step.after_commit)
        if self._inbox:
            self._step()
        else:
            self._plan_wake()

    def send(self, envelopes: Iterable[Envelope]) -> None:
        send = self._world.network.send
        unanswered = self._unanswered
        for envelope in envelopes:
            request = envelope.receiver, envelope.message.id
            if type(envelope.message) is not Progress:
                answered = unanswered.pop(request, None)
                if request in self._arrived_at and answered and self.node:
                    took_s = self._now - self._arrived_at.pop(request)
                    self.node.on_answered(answered, envelope.message, took_s, self._now)
                send(envelope)
            elif request in unanswered:
                send(envelope)

    def _plan_wake(self) -> None:
        wake_at = self.node.next_wake() if self.node else None
        if self._watch and self._watch.probe_at < (math.inf if wake_at is None else wake_at):
            wake_at = self._watch.probe_at
        if wake_at is None or (self._wake_at is not None and self._wake_at <= wake_at):
            return
        self._wake_at = wake_at
        # Add a microsecond, or rounding between the machine's clock and the simulation's could
        # wake the node just too early, again and again.
        delay_s = max(0.0, wake_at - self._origin - self._clock.now) + 1e-6
        self._clock.after(delay_s, self._wake, self._incarnation, wake_at)

    def _wake(self, incarnation: int, wake_at: float) -> None:
        if incarnation == self._incarnation and self._wake_at == wake_at:
            self._wake_at = None
            self._step_in_time()

    def _note_members_down(self, node: Node, envelopes: Iterable[Envelope]) -> None:
        before = self._up
        silent = [lost.sender for lost in envelopes if type(lost.message) is RequestLost]
        for name in (*silent, *set(node.view.members).difference(before)):
            self._world.history.down_at[name].append(self._clock.now)
        self._up = node.members.up
        if before is not self._up:
            for name, is_up in node.members.status().items():
                if name in before and not is_up:
                    self.note(f"considers {name} down")

    def note(self, text: str) -> None:
        self._world.trace.append(Note(self._clock.now, self.name, text))


class World:
    """The clock, network and machines of one plan; the workload adds the clients."""

    def __init__(
        self,
        plan: Plan,
        node_type: NodeMaker = Node,
        machine_type: type[Machine] = Machine,
        network_type: NetworkMaker = Network,
        partitions: int = 0,
        event_limit: int = EVENT_LIMIT,
    ) -> None:
        self.plan = plan
        self.clock = Clock(event_limit)
        self.trace: Trace = []
        self.history = History(clocks=Clocks(EPOCH_S))
        self.wrong_trees: set[Violation] = set()
        self.violations: list[Violation] = []
        """The violations that were found during the run."""
        self.network = network_type(self.clock, plan, self.trace)
        self._node_type = node_type
        self._partitions = partitions or plan.partitions
        self._latest = self._initial = self._initial_state(plan.node_names)
        self.machines = {name: machine_type(name, self) for name in plan.machine_names}
        for name, machine in self.machines.items():
            self.network.receivers[name] = machine.receive
            self.network.machines[name] = machine
        for machine in self.machines.values():
            machine.start()

    @property
    def wall(self) -> float:
        """The correct wall clock time."""
        return EPOCH_S + self.clock.now

    def make_node(self, name: str, disk: MemoryDisk, incarnation: int, read_only: str) -> Node:
        """Create a node on `disk`. `read_only` is the reason why the disk is read-only, or ""."""
        plan = self.plan
        initial = self._initial
        if name in plan.spare_names:
            initial = self._initial_state([*plan.node_names, name])
        return self._node_type(name, initial, plan.settings, disk, incarnation, read_only)

    def _initial_state(self, names: Sequence[str]) -> ClusterState:
        plan = self.plan
        sites = map(plan.site, names) if plan.hosts else ()
        return initial_state(
            {name: name for name in names}, self._partitions, plan.settings.n, sites
        )

    @property
    def cluster(self) -> ClusterState:
        """The newest cluster state of any running node, or the last known state if none runs."""
        views = [machine.view for machine in self.machines.values() if machine.view is not None]
        states = [view.cluster for view in views] or [self._latest]
        self._latest = max(states, key=lambda cluster: cluster.ring_state.ring_version)
        return self._latest

    def write_lists(self, key: str) -> tuple[tuple[str, ...], ...]:
        """Return all preference lists that members currently use for writes of `key`."""
        lists: dict[tuple[str, ...], None] = {}
        for name, machine in self.machines.items():
            if machine.view is not None and name in machine.view.members:
                lists.update(dict.fromkeys(machine.view.write_preference_lists(key)))
        return tuple(lists)

    @property
    def running(self) -> list[str]:
        """The nodes that clients may contact, which can be down but are not destroyed.

        These are the surviving initial members or, if there are none, the surviving spares.
        """
        alive = [name for name, machine in self.machines.items() if not machine.destroyed]
        return [name for name in self.plan.node_names if name in alive] or alive

    def would_detect_old_disk(self, machine: Machine, snapshot: Mapping[bytes, bytes]) -> bool:
        """Return whether the cluster would notice if `machine` restarted from `snapshot`.

        All other members must be running and know a newer version of the machine's membership
        entry than the snapshot contains.
        """
        name = machine.name
        disk = MemoryDisk()
        disk.restore(snapshot)
        stored = load(WriteBatch(disk))
        version = stored.members[name].version if stored and name in stored.members else 0
        views = [self.machines[peer].view for peer in self.cluster.ring_state.live if peer != name]
        return all(
            view and name in view.members and view.cluster.members[name].version > version
            for view in views
        )

    def can_lose(self, names: Collection[str]) -> bool:
        """Return whether the store guarantees to survive the loss of these machines.

        `names` is one machine, or all machines of a host or zone. Together they must hold fewer
        than W replicas of a key, in every ring that a node still uses.
        """
        views = [machine.view for machine in self.machines.values() if machine.view]
        tables = [self.cluster.ring_state, *(v.table for v in views if v.me in v.members)]
        for ring in (ring for table in tables for ring in table.writing):
            lost = ring.domains.extended((), (name for name in names if name in ring.members))
            if len(lost) >= ring.quorum(self.plan.settings.w):
                return False
        return True

    def put_arrived(self, node: str, put: Put) -> None:
        """Record in the history which writes of `put` the receiving `node` may coordinate.

        A node may coordinate a key if it is an owner in its own ring, or in the newest rings,
        which it may learn of before it handles the put.
        """
        view = self.machines[node].view
        rings = [*self.cluster.ring_state.writing, *([view.ring] if view else [])]
        for item in put.items:
            if any(node in ring.preference_list(item.key, ring.n) for ring in rings):
                self.history.count_delivery(node, put, item)

    def owners(self, key: str) -> tuple[str, ...]:
        """Return the nodes that should store `key` now."""
        ring = self.cluster.ring_state.reading
        return ring.preference_list(key, ring.n)

    def neighbour_of(self, key: str, *, same_partition: bool) -> str:
        """Return another key with the same owners, which makes a request for `key` a batch.

        The values of that key are never checked. Unless `same_partition` is set, a key in a
        different partition is preferred.
        """
        ring = self.cluster.ring_state.reading
        owners = set(self.owners(key))
        if not same_partition:
            for number in range(NEIGHBOURS):
                other = f"neighbour{number}/{key}"
                is_elsewhere = ring.partition_of(other) != ring.partition_of(key)
                if is_elsewhere and set(self.owners(other)) == owners:
                    return other
        return f"{{{key}}}neighbour"

    def stored_copies(self, key: str) -> Mapping[str, Siblings]:
        """Return the copy of `key` on each owner's disk. A missing or corrupt copy is empty."""
        disk_key = copy_key(self.cluster.ring_state.reading.partition_of(key), key)
        return {
            name: siblings_in(self.machines[name].disk.get(disk_key)) for name in self.owners(key)
        }


def siblings_in(stored: bytes | None) -> Siblings:
    """Decode the siblings in a disk record, or return `EMPTY` if it is missing or corrupt."""
    siblings = None if stored is None else record.siblings_in(stored)
    return EMPTY if siblings is None else siblings
