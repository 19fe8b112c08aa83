"""Two stores for simulated processes.

Both write the keys of a call one by one, and return listings in small pages, so that other
processes can act in between.
"""

from collections import Counter
from itertools import count

import msgspec

from dynamo.errors import OutcomeUnknown, Unreachable
from dynamo.files.catalog.calls import attempt, raise_failed
from dynamo.net.client import paging
from dynamo.net.client.presence import CALL_S, WITNESSES
from dynamo.net.server.client_liveness import QUIET_S
from dynamo.net.transport.failures import failure
from dynamo.protocol.messages import Envelope, ErrorReply, Get, Item, Put
from dynamo.protocol.overtaken import OvertakenPut
from dynamo.simulation.network import Clock
from dynamo.simulation.plan import Plan
from dynamo.simulation.world import EPOCH_S, World
from dynamo.store import MemoryStore, Reading, Sightings, Store, Written
from dynamo.values.versions import reconcile
from tests.simulation.files.processes import current

PAGE_KEYS = 3


class SimulatedStore(Store):
    """The base class of the simulated stores.

    The `before_call` hook injects process faults. `after_delete` receives each deleted key.
    """

    before_call = after_delete = None

    def __init__(self, random):
        self._random = random
        self._connected = {}
        """The processes that have connected to witness nodes, by name."""
        self._restarts = Counter()

    def _stay_connected(self, is_needed, *, wait):
        process = current()

        def keep():
            process.sleep(CALL_S)
            while is_needed() and not process.has_ended:
                self._connect(process)
                process.sleep(CALL_S)
            process.witnesses.clear()

        if wait:
            self.before_call()
            process.sleep(self._random.expovariate(30))
            self._connect(process)
        process.spawn(keep)
        return process.name

    def _connect(self, process):
        up = sorted(self._live_witnesses())
        process.witnesses = set(self._random.sample(up, min(WITNESSES, len(up))))
        process.is_given_up = False
        self._connected[process.name] = process

    def _live_witnesses(self):
        return {f"{name}.{self._restarts[name]}" for name in self._nodes(up=True)}

    def restart_witnesses(self):
        self._restarts.update(self._nodes(up=True))

    def _witnesses(self):
        return tuple(sorted(current().witnesses))

    def _sightings(self):
        self.before_call()
        if self._nodes(up=False):
            raise Unreachable("a node is down")
        live = self._live_witnesses()
        watched = [one for one in self._connected.values() if one.witnesses & live]
        return Sightings(live, {one.name for one in watched if self._seems_stopped(one)})

    def _seems_stopped(self, process):
        is_quiet = process.is_stopped and self.clock.now - process.stopped_at > QUIET_S
        return is_quiet and not process.is_given_up

    def _read_many(self, keys, options):
        return {key: self._read(key, options) for key in keys}

    def _write_many(self, items, options):
        done, failed = {}, {}
        for key in sorted(items):
            one = attempt(lambda key=key: {key: self._write(key, items[key], options)}, [key])
            done, failed = done | one[0], failed | one[1]
        raise_failed("put", items, failed)
        return done

    def _write(self, key, value, options):
        try:
            return self._put(key, value, options)
        finally:
            if value is None:
                self.after_delete(key)


class UnreplicatedStore(SimulatedStore):
    """An unreplicated store whose calls have random latency and may fail.

    A call may fail before or after it takes effect. This store is fast enough to try many
    interleavings.
    """

    def __init__(self, random):
        super().__init__(random)
        self.clock = Clock()
        self._memory = MemoryStore(lambda: EPOCH_S + self.clock.now)
        self._failing = random.choice([0.0, 0.0, 0.01])

    def calm(self):
        self._failing = 0.0

    def truth(self, key):
        return self._memory.get(key).values

    def true_keys(self, prefix):
        return list(self._memory.list(prefix))

    def locate(self, key, **options):
        return ("memory",)

    def _nodes(self, up):
        return ["memory"] if up else []

    def _call(self, effect):
        self.before_call()
        self._travel()
        result = effect()
        self._travel()
        return result

    def _travel(self):
        current().sleep(self._random.expovariate(100))
        if self._random.random() < self._failing:
            current().was_disturbed = True
            raise Unreachable("the message was lost")

    def _read(self, key, options):
        return self._call(lambda: self._memory._read(key, options))

    def _put(self, key, value, options):
        return self._call(lambda: self._memory._write(key, value, options))

    def _list(self, prefix, after, options):
        def page():
            return list(self._memory.list(prefix, after=after))[:PAGE_KEYS]

        while keys := self._call(page):
            yield from keys
            after = keys[-1]


class Nodes(SimulatedStore):
    """A store of five simulated nodes that run the real protocol.

    Some nodes are down for a long time, and their hints may never be delivered. An acknowledged
    write may therefore exist on only one owner.
    """

    def __init__(self, random, faults_s):
        super().__init__(random)
        slow_repair = {"anti_entropy_s": 0.0, "gossip_s": 0.0, "hint_retry_s": 20.0}
        settings = type(Plan.settings)(**vars(Plan.settings) | slow_repair)
        self._world = World(Plan(random.getrandbits(30), nodes=5, settings=settings), partitions=8)
        self.clock = self._world.clock
        self._ids = count(1)
        self._waiting = {}
        self._world.network.receivers["client"] = self._receive
        for _ in range(4):
            down = random.sample(list(self._world.machines), random.choice([1, 2, 2]))
            at, for_s = random.uniform(1, faults_s), random.uniform(2, 15)
            for name in down:
                self.clock.after(at, self._crash, name)
                start = self._world.machines[name].start
                self.clock.after(at + for_s + random.uniform(0, 10), start)

    def _crash(self, name):
        self._world.machines[name].crash()
        self._restarts[name] += 1

    def _nodes(self, up):
        return [name for name, machine in self._world.machines.items() if machine.answers() == up]

    def calm(self):
        for machine in self._world.machines.values():
            machine.start()

    def truth(self, key):
        return reconcile(self._world.stored_copies(key).values()).values

    def locate(self, key, **options):
        return self._world.owners(key)

    def _receive(self, envelope):
        self._answer(envelope.message.id, envelope.message)
        return True

    def _answer(self, id, reply):
        if wake := self._waiting.pop(id, None):
            wake(reply)

    def _ask(self, key, request):
        self.before_call()
        request = msgspec.structs.replace(request, id=next(self._ids))
        up = self._nodes(up=True)
        node = self._random.choice([one for one in self.locate(key) if one in up] or up or ["n1"])

        def send(wake):
            self._waiting[request.id] = wake
            self._world.network.send(Envelope("client", node, request))
            self.clock.after(2.5, self._answer, request.id, None)

        reply = current().wait(send)
        if reply is None or isinstance(reply, ErrorReply):
            current().was_disturbed = True
            raise failure(reply, "request", key) if reply else Unreachable("no answer")
        return reply

    def _read(self, key, options):
        reply = self._ask(key, Get(0, (key,), r=options.r or 0))
        return Reading(reply.siblings[0].values, reply.siblings[0].context, reply.nodes)

    def _put(self, key, value, options):
        now, items = self._world.wall, (Item(key, value, options.context),)
        put = Put(0, items, now, w=options.w or 0, durable=options.fsync, first_try=True)
        rounds = OvertakenPut(self.clock.now, self._random.random)
        reply = self._ask(key, put)
        while put := rounds.next_round(put, reply, self.clock.now, self._world.wall):
            reply = self._ask(key, put)
        if rounds.unknown:
            current().was_disturbed = True
            raise OutcomeUnknown("put", key, rounds.unknown[key])
        return Written(reply.nodes)

    def _entries(self, listing, options):
        def ask(request):
            return self._ask(request.prefix or "/", msgspec.structs.replace(request, limit=50))

        return paging.entries(ask, listing, options)
