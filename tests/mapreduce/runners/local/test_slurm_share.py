"""Tasks stay within a Slurm job's CPUs and memory, even if Slurm does not enforce the limits."""

import os

import pytest

from dynamo.config import WorkerConfig
from dynamo.system import resources
from mapreduce import Dataset
from mapreduce.cluster.launch.worker_resources import declared
from mapreduce.engine.processes import machine
from mapreduce.engine.processes.worker_limits import MIB, WorkerLimits
from mapreduce.engine.scheduling.resources import Resources
from mapreduce.errors import JobError


@pytest.fixture
def enter(monkeypatch):
    def enter(**variables):
        for name, value in {"JOB_ID": 7, **variables}.items():
            monkeypatch.setenv(f"SLURM_{name}", str(value))

    return enter


@pytest.mark.parametrize(
    ("variables", "share"),
    [
        ({"CPUS_ON_NODE": 4, "MEM_PER_NODE": 900}, (4, 900)),
        ({"CPUS_ON_NODE": 4, "MEM_PER_CPU": 100, "GTIDS": "2,3"}, (2, 200)),
        ({"CPUS_ON_NODE": 1, "MEM_PER_NODE": 0, "GTIDS": "0,1"}, (1, 0)),
        ({"MEM_PER_NODE": 900}, (0, 0)),  # salloc's shell on the login host
        ({"CPUS_ON_NODE": "4(x2)"}, (0, 0)),
    ],
)
def test_cpu_and_memory_share_is_derived_from_slurm_variables(enter, variables, share):
    enter(**variables)
    assert (resources.slurm_cpus(), resources.slurm_memory_bytes() // MIB) == share


def test_worker_offers_its_slurm_share_and_runs_a_larger_task_alone(enter):
    enter(CPUS_ON_NODE=1, MEM_PER_NODE=100)
    me = WorkerConfig("w1", "n1", 3, "here")
    has = WorkerLimits(**declared(me, [me], machine.whole(), gpu_restriction="")).capacity
    assert (has.cpus, has.memory_bytes) == (3, 100 * MIB)
    assert has.claim(Resources(memory_bytes=200 * MIB), 3) == has.whole(3)


@pytest.mark.slow
def test_local_run_stays_within_its_slurm_share_and_warns_of_larger_tasks(enter, capsys):
    enter(CPUS_ON_NODE=1, MEM_PER_NODE=100)
    assert len(set(Dataset.range(8).map(lambda _: os.getpid()).collect())) == 1
    assert Dataset.range(2).map(abs, memory="200MiB").collect() == [0, 1]
    assert "runs alone" in capsys.readouterr().err
    with pytest.raises(JobError, match="ask for less"):
        Dataset.range(2).map(abs, cpus=resources.allowed_cpus() + 1).collect()
