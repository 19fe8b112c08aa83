"""Runs a job for several minutes while servers are killed at random.

    make faults SEED=7

At most one store node and one master are down at a time, which three replicas and three masters
tolerate. All workers may be down at once. A seed reproduces the faults but not the exact run,
because real processes are not deterministic.
"""

import os
import time
from pathlib import Path
from random import Random

import pytest

from tests.integration.job_cluster import HeldJob, JobCluster
from tests.support import lengths

TASKS, REDUCES = (300, 1200), 12
MAX_DURATION_S = 900.0
"""The job's time limit. Without faults, the larger job takes 90 seconds."""

SOURCE = b"""
import random
import time

from mapreduce import Mapper, Reducer


class MyMapper(Mapper):
    def map(self, key, value):
        number = int(value)
        if self.context.params["held"]:
            time.sleep(random.Random(number).random() * 0.6)
        self.context.count("numbers")
        for place in range(20):
            yield number * place % 97, "%d of %d" % (place, number)


class MyReducer(Reducer):
    def reduce(self, key, values):
        if self.context.params["held"]:
            time.sleep(0.2)
        yield key, " ".join(values)
"""


class FaultInjector:
    """Kills servers and starts them again, until a job is over."""

    def __init__(self, cluster: JobCluster, job: HeldJob, seed: int) -> None:
        self._cluster = cluster
        self._job = job
        self._random = Random(seed)
        self._deadline = time.monotonic() + MAX_DURATION_S
        self.killed: list[str] = []

    def go_on(self) -> None:
        while not self._is_over(self._random.uniform(1.0, 5.0)):
            away = self._victims()
            for kind, name in away:
                self._cluster.kill(kind, name)
                self.killed.append(f"{kind} {name}")
            self._is_over(self._random.uniform(0.0, 4.0))
            self._cluster.start()

    def _victims(self) -> list[tuple[str, str]]:
        """Choose servers to kill together: any workers, and at most one node and one master.

        The master is usually the leader.
        """
        chosen = self._random
        workers = [("worker", f"w{number}") for number in (1, 2, 3)]
        victims = chosen.sample(workers, chosen.choice((0, 1, 1, 2, 3)))
        if chosen.random() < 0.4:
            victims.append(("node", chosen.choice(("n1", "n2", "n3"))))
        if chosen.random() < 0.4:
            leads, other = chosen.random() < 0.7, chosen.choice(("m1", "m2", "m3"))
            victims.append(("master", self._cluster.leader if leads else other))
        return victims

    def _is_over(self, wait_s: float) -> bool:
        """Wait up to `wait_s` for the job to end, and return whether it has ended."""
        until = time.monotonic() + wait_s
        while self._job.record()["state"] == "running":
            assert time.monotonic() < self._deadline, f"still running: {self._job.record()}"
            if time.monotonic() > until:
                return False
            time.sleep(0.1)
        return True


@pytest.mark.long
@pytest.mark.faults
@pytest.mark.timeout(MAX_DURATION_S + 120.0)
@pytest.mark.parametrize("tasks", lengths.first(TASKS, in_ci=1))
def test_job_output_is_unchanged_when_servers_are_killed_at_random(
    tmp_path: Path, tasks: int
) -> None:
    seed = int(os.environ.get("FAULTS_SEED", "1"))
    with JobCluster(tmp_path, slots=2) as cluster:
        inputs = (f"range:{tasks}",)
        given = {"code_text": SOURCE, "inputs": inputs, "reducers": REDUCES, "backups": True}
        job = HeldJob(cluster, tmp_path, "random", "slow", **given)
        injector = FaultInjector(cluster, job, seed)
        injector.go_on()
        record = job.check_end()
        print(
            f"seed {seed}: {len(injector.killed)} servers killed, "
            f"{record['takeovers']} times another master, {record['backups']} copies"
        )
        assert injector.killed
        assert record["counters"]["numbers"] == tasks
