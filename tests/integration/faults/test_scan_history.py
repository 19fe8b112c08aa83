"""Checks scans against a history of concurrent writes while servers die, join and leave.

Each key has one writer, so its writes are ordered. A write is readable from its start until the
next write is acknowledged. A scan must return a value that was readable during its job, and may
omit a key only if a get could have found the key absent.
"""

import math
import random
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from dynamo.errors import DynamoError
from mapreduce import Cluster, Job
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.store.growing import Growing
from tests.support import lengths
from tests.support.waiting import wait_until

KEYS = [f"k:{number:03}" for number in range(300)]
WRITERS = 2
PAUSE_S = 0.05
SIZES = (0, 0, 0, 0, 0, 100_000, 100_000, 140_000)
"""Value sizes that give a partition several scan pages, and some separately fetched values."""


@dataclass
class Write:
    label: bytes | None
    """The value without its padding; None for a delete."""
    ttl_s: float
    began_at: float
    ended_at: float = math.inf


class History:
    def __init__(self, store, seed):
        self._store, self._seed = store, seed
        self._writes = {key: [] for key in KEYS}
        self._ended = threading.Event()

    @contextmanager
    def growing(self):
        chance = random.Random(self._seed)
        for key in KEYS:
            self._write(key, chance)
        with ThreadPoolExecutor(WRITERS) as pool:
            writers = pool.map(self._keep_writing, range(WRITERS))
            try:
                yield self
            finally:
                self._ended.set()
            list(writers)

    def _keep_writing(self, writer):
        chance = random.Random(f"{self._seed} {writer}")
        while not self._ended.wait(PAUSE_S):
            self._write(chance.choice(KEYS[writer::WRITERS]), chance)

    def _write(self, key, chance):
        label = None if chance.random() < 0.2 else f"{key} {len(self._writes[key])}".encode()
        ttl_s = chance.choice([None, None, None, 0.5, 5.0])
        self._writes[key].append(write := Write(label, ttl_s or math.inf, time.time()))
        with suppress(DynamoError):  # a failed write may still take effect at any later time
            if label is None:
                self._store.delete(key)
            else:
                self._store.put(key, label.ljust(chance.choice(SIZES)), ttl_s=ttl_s)
            write.ended_at = time.time()

    def readable(self, key, began_at, ended_at):
        """Yield each value that a get of `key` could have returned between the two times."""
        for write in reversed([one for one in self._writes[key] if one.began_at < ended_at]):
            if write.ended_at + write.ttl_s > began_at:
                yield write.label
            if write.began_at + write.ttl_s < ended_at:
                yield None
            if write.ended_at < began_at:
                return
        yield None


def scan_during(fault, cluster, history, gate: Path):
    """Run a scan job, call `fault` between two pages of a partition, and check the result."""

    def mapper(key, value):
        if key > "k:050" and not gate.exists():
            gate.with_suffix(".reached").touch()
            wait_until(gate.exists, "the fault")
        yield key, value.rstrip()

    def reducer(key, values):
        yield key, list(values)

    job = Job("scan", mapper=mapper, reducer=reducer, reducers=3, output_format="pickle")
    began_at = time.time()
    handle = cluster.submit(job, "scan:k:")
    wait_until(gate.with_suffix(".reached").exists, "the first page")
    fault()
    gate.touch()
    found, ended_at = dict(handle.results()), time.time()
    assert found.keys() <= set(KEYS)
    for key in KEYS:
        [label] = found.get(key, [None])
        assert label in list(history.readable(key, began_at, ended_at)), key


@pytest.mark.long
@pytest.mark.faults
@pytest.mark.parametrize("seed", lengths.first(range(5), in_ci=1))
def test_scan_returns_each_key_once_with_a_value_that_a_get_could_have_returned(tmp_path, seed):
    config = write_config(tmp_path, workers=1, slots=1, settings="partitions = 4\nfsync = no")
    servers = Growing.of(config.path)
    first, second = random.Random(seed).sample(["n1", "n2", "n3"], 2)

    def kill_a_node():
        servers.signal(first, signal.SIGKILL)

    def leave_a_stale_node_in_the_quorum():
        servers.up()
        servers.signal(second, signal.SIGKILL)

    def kill_the_master_and_the_worker():
        for name in ("m1", "w1"):
            servers.signal(name, signal.SIGKILL)
        servers.up()

    def begin_a_join():
        servers.add("n4")
        servers.up()
        servers.run("join", "n4")
        servers.run("commit")

    def complete_a_leave():
        servers.settle()
        servers.run("leave", "n1")
        servers.run("commit")
        servers.settle()

    faults = [kill_a_node, leave_a_stale_node_in_the_quorum, begin_a_join]
    faults += [kill_the_master_and_the_worker, complete_a_leave] if seed else []
    try:
        servers.up()
        with Cluster(config.path) as cluster, History(cluster.store, seed).growing() as history:
            for fault in faults:
                scan_during(fault, cluster, history, tmp_path / fault.__name__)
    finally:
        servers.down()
