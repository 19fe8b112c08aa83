"""Checks the promised time limits for electing a new leader and for stopping a killed job.

The cluster has three nodes, three masters and a worker with two slots, all real processes. It runs
a job whose reducers ignore SIGTERM and loop forever. The leading master is killed, then its
successor is paused, and finally the job is killed.
"""

import os
import signal
import statistics
import tempfile
import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path
from typing import NamedTuple, TypeVar

from benchmarks.support.cluster import Running, cluster
from mapreduce import Job, Mapper, Reducer
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch import processes
from mapreduce.engine.plan import store_keys
from mapreduce.runners.cluster.client import Cluster
from mapreduce.runners.cluster.handle import JobHandle

ROUNDS = 10
SLOTS = 2
POLL_S = 0.02
DEADLINE_S = 120.0

T = TypeVar("T")


class Promise(NamedTuple):
    what: str
    limit_s: float


LEADER_KILLED = Promise("a new leader after SIGKILL", 3.0)
LEADER_PAUSED = Promise("a new leader after SIGSTOP", 3.0)
JOB_KILLED = Promise("a killed job is gone", 2.0)


class Noise(Mapper):
    def map(self, key, value):
        yield value, os.urandom(100_000)


class Endless(Reducer):
    def reduce(self, key, values):
        signal.signal(signal.SIGTERM, signal.SIG_IGN)
        Path(self.context.params["pids"], str(os.getpid())).touch()
        while True:
            time.sleep(1)


def main() -> None:
    with cluster(masters=3, workers=1, slots=SLOTS) as running:
        report([one_round(running) for _ in range(ROUNDS)])


def report(rounds: list[dict[Promise, float]]) -> None:
    print("| | median, s | slowest, s | promised, s | kept |")
    print("|---|---:|---:|---:|---:|")
    for promise in rounds[0]:
        seconds = [took[promise] for took in rounds]
        kept = sum(one <= promise.limit_s for one in seconds)
        print(
            f"| {promise.what} | {statistics.median(seconds):.2f} | {max(seconds):.2f} "
            f"| {promise.limit_s:g} | {kept} of {len(seconds)} |"
        )


def one_round(running: Running) -> dict[Promise, float]:
    """Cause each fault once, and return the measured seconds for each promise."""
    with Cluster(running.config.path) as ours, tempfile.TemporaryDirectory() as pids:
        job = Job("endless", mapper=Noise, reducer=Endless, reducers=SLOTS, params={"pids": pids})
        handle = ours.submit(job, "range:20")
        _wait(lambda: len(_alive(Path(pids))) == SLOTS, "the reducers")
        return {
            LEADER_KILLED: replace_leader(running, signal.SIGKILL),
            LEADER_PAUSED: replace_leader(running, signal.SIGSTOP),
            JOB_KILLED: kill_job(running, handle, Path(pids)),
        }


def replace_leader(running: Running, signal_number: int) -> float:
    """Signal the leader, and return the seconds until another master leads.

    The old leader is resumed or restarted afterwards.
    """
    addresses = running.config.master_addresses
    leader = _agreed_leader(running)
    [process] = [
        one for server, one in running.processes.running().items() if server.name == leader
    ]
    # Calls to the paused master would add their timeouts to the measurement.
    with closing(Connection([addresses[name] for name in addresses if name != leader])) as others:
        began = time.perf_counter()
        process.signal(signal_number)
        try:
            _wait(lambda: any(info["leads"] for info in others.leader_infos().values()), "a leader")
            seconds = time.perf_counter() - began
        finally:
            process.signal(signal.SIGCONT)
    running.processes.up(say=lambda line: None)
    return seconds


def kill_job(running: Running, handle: JobHandle, pids: Path) -> float:
    """Kill the job, and return the seconds until its processes and intermediate data are gone."""
    _agreed_leader(running)
    _wait(lambda: handle.status().reduce.running == len(_alive(pids)) == SLOTS, "the reducers")
    pieces = store_keys.pieces(handle.record()["run"])
    assert any(running.client.list(pieces))
    began = time.perf_counter()
    handle.kill()
    _wait(lambda: not _alive(pids) and not any(running.client.list(pieces)), "the end of the job")
    return time.perf_counter() - began


def _agreed_leader(running: Running) -> str:
    """Wait until all masters know the same leader, and return its name."""
    addresses = running.config.master_addresses
    with closing(Connection(addresses.values())) as masters:

        def agreed() -> str:
            names = [info["leader"] for info in masters.leader_infos().values()]
            return names[0] if len(names) == len(addresses) and len(set(names)) == 1 else ""

        return _wait(agreed, "a leader that all masters know")


def _alive(pids: Path) -> list[Path]:
    """Return the PID files of the reducers that are still running."""
    return [file for file in pids.iterdir() if processes.start_time(int(file.name))]


def _wait(find: Callable[[], T], what: str) -> T:
    """Poll `find` until it returns a true value, and return that value."""
    deadline = time.monotonic() + DEADLINE_S
    while not (found := find()):
        if time.monotonic() > deadline:
            raise SystemExit(f"waited {DEADLINE_S:g} s in vain for {what}")
        time.sleep(POLL_S)
    return found


if __name__ == "__main__":
    main()
