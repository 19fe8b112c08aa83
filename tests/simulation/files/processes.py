"""Runs the blocking code of `dynamo.files` in virtual time.

Each process is a greenlet that waits in every store call, where it can be stopped or killed.
"""

from contextlib import ExitStack, contextmanager, nullcontext
from types import SimpleNamespace
from unittest.mock import patch

from greenlet import getcurrent, greenlet

from dynamo.files import manifest, smallfiles, writing
from dynamo.files.catalog import calls, collector, keys, leases, moves, sharing, trash
from dynamo.simulation.world import EPOCH_S
from mapreduce.data.outputs import store_backup

CHUNK_BYTES = 600


class Killed(BaseException):
    """Raised in every wait of a killed process, so that it can't clean up."""


class Process:
    def __init__(self, clock, name, work):
        self.clock, self.name = clock, name
        self.held = {}
        """The leases that this process holds."""
        self.stopped_until = 0.0
        self.is_killed = self.has_ended = False
        self.was_disturbed = False
        """True once the nodes have given up on this process, or one of its calls has failed."""
        self.stopped_at = 0.0
        self.witnesses = set()
        """The node processes to which this process connected most recently."""
        self.is_given_up = False
        """True if the nodes disconnected this process because its machine was silent too long."""
        self._is_beating = False
        self.spawn(work, is_main=True)

    @property
    def is_stopped(self):
        return self.clock.now < self.stopped_until and not self.is_killed

    def sleep(self, seconds):
        self.wait(lambda wake: self.clock.after(seconds, wake))

    def wait(self, arrange):
        """Pass a callback to `arrange`, block until it is called, and return its argument."""
        if self.is_killed:
            raise Killed
        me = getcurrent()
        arrange(lambda result=None: me.switch(result))
        result = me.parent.switch()
        while self.is_stopped:
            self.clock.after(self.stopped_until - self.clock.now + 1e-6, me.switch)
            me.parent.switch()
        if self.is_killed:
            raise Killed
        return result

    def stop(self, for_s):
        if not self.is_stopped:
            self.stopped_at = self.clock.now
        self.stopped_until = self.clock.now + for_s

    def start_beating(self):
        def beat():
            while self.held and not self.has_ended:
                self.sleep(leases.BEAT_S)
                leases.beat(self.held.copy())
            self._is_beating = False

        if not self._is_beating:
            self._is_beating = True
            self.spawn(beat)

    def spawn(self, work, is_main=False):
        def run():
            getcurrent().process = self
            try:
                work()
            except Killed:
                pass
            finally:
                self.has_ended |= is_main

        self.clock.after(0.0, lambda: greenlet(run).switch())


def current():
    return getcurrent().process


class _CurrentLeases:
    def __getattr__(self, name):
        nobody = SimpleNamespace(held={})  # finalizers may run outside any simulated process
        return getattr(getattr(getcurrent(), "process", nobody), name)


@contextmanager
def virtual(clock, random):
    """Patch the file modules to use a virtual clock, seeded randomness and no threads."""
    time = SimpleNamespace(time=lambda: EPOCH_S + clock.now, monotonic=lambda: clock.now)
    secrets = SimpleNamespace(
        token_bytes=random.randbytes, token_hex=lambda size: random.randbytes(size).hex()
    )
    replaced = [
        *((module, "time", time) for module in (manifest, collector, leases, moves, trash)),
        *((module, "secrets", secrets) for module in (keys, leases, sharing)),
        (writing, "uuid4", lambda: SimpleNamespace(hex=secrets.token_hex(16))),
        (writing, "CHUNK_BYTES", CHUNK_BYTES),
        (writing, "time", time),
        *((module, "SMALL_BYTES", 512) for module in (writing, smallfiles)),
        (leases, "_process", _CurrentLeases()),
        (leases, "socket", SimpleNamespace(gethostname=lambda: current().name)),
        (calls, "ThreadPool", lambda *_, **__: nullcontext(SimpleNamespace(map=map))),
        (store_backup, "in_parallel", lambda *work: [one() for one in work]),
    ]
    with ExitStack() as stack:
        for module, name, value in replaced:
            stack.enter_context(patch.object(module, name, value))
        yield
