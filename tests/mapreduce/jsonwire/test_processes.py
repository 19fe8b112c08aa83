"""Real JSON master and worker processes: whole jobs, worker failures, queueing and shutdown."""

import os
import random
import signal
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.mapreduce.jsonwire.site import (
    HEARTBEAT_S,
    HELD,
    Site,
    kill,
    site_in,
    wait_for_exit,
)
from tests.support import lengths
from tests.support.waiting import stall, wait_until


@pytest.fixture
def site(tmp_path: Path) -> Iterator[Site]:
    with site_in(tmp_path) as site:
        yield site


@pytest.mark.long
def test_queued_jobs_run_once_workers_start_and_shutdown_stops_all_processes(
    site: Site,
) -> None:
    (site.folder / "var/job-7").mkdir(parents=True)
    site.start_master()
    assert list((site.folder / "var").iterdir()) == [], "of an earlier master"
    (site.folder / "empty").mkdir()
    site.job()
    site.job(mapper_executable="reduce.sh", input_directory="nowhere", output_directory="none")
    site.job(input_directory="empty", output_directory="nothing", num_mappers=1)
    site.job(output_directory="out/last", num_mappers=9, num_reducers=13)
    folders = [f"job-{job}/{name}-output" for job in range(4) for name in ("mapper", "reducer")]
    wait_until(
        lambda: all((site.folder / "var" / folder).is_dir() for folder in folders),
        "the folders of all jobs",
    )
    for _ in range(2):
        site.start_worker()
    site.wait_for("job-3 is done")
    site.shell("mv out/last last")
    site.check(0)
    site.check(3, "last")
    assert "job-1 has failed" in site.said("master")
    assert site.shell("cat nothing/*") == b""
    assert sorted(path.name for path in (site.folder / "nothing").iterdir()) == [
        "input_0",
        "input_1",
    ]

    site.tell(message_type="shutdown")
    assert [wait_for_exit(process) for process in (site.master, *site.workers) if process] == [
        0,
        0,
        0,
    ]
    said = site.said("master") + site.said("worker")
    assert "Traceback" not in said


PHASES = ("map", "sort", "reduce")


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize(
    "phases",
    [PHASES, *(pytest.param((phase,), marks=pytest.mark.systems) for phase in PHASES)],
    ids=" ".join,
)
def test_killing_a_worker_in_any_phase_does_not_change_the_output(
    site: Site, phases: tuple[str, ...]
) -> None:
    site.program("bin/sort", HELD.format(name="sort", command="/usr/bin/sort"))
    site.program("held-map", HELD.format(name="map", command="./map.py"))
    site.program("held-reduce", HELD.format(name="reduce", command="./reduce.sh"))
    for phase in phases:
        (site.folder / f"{phase}.hold").touch()
    site.start_master()
    living = {site.start_worker().pid for _ in range(len(phases) + 1)}
    for pid in living:
        site.wait_for(f"worker {pid} at")
    site.job(mapper_executable="./held-map", reducer_executable="held-reduce", num_reducers=5)
    for phase in phases:
        living.remove(kill_one(site, phase, living))
    site.wait_for("job-0 is done")
    site.check()
    assert site.said("master").count("is dead") >= len(phases)


def kill_one(site: Site, phase: str, living: set[int]) -> int:
    """Wait until every live worker runs a task of `phase`, then kill one and release the rest."""
    log = site.folder / f"{phase}.held-by"
    wait_until(lambda: log.exists() and set(map(int, log.read_text().split())) == living, phase)
    victim = int(log.read_text().split()[0])
    kill(victim)
    (site.folder / f"{phase}.hold").unlink()
    return victim


@pytest.mark.long
@pytest.mark.systems
def test_paused_worker_runs_tasks_again_after_it_resumes(site: Site) -> None:
    site.start_master()
    worker = site.start_worker()
    site.wait_for("has registered")
    os.kill(worker.pid, signal.SIGSTOP)
    site.wait_for("is dead")
    site.job()
    os.kill(worker.pid, signal.SIGCONT)
    site.wait_for("is back")
    site.wait_for("job-0 is done")
    site.check()


@pytest.mark.long
@pytest.mark.systems
@pytest.mark.parametrize("seed", lengths.first(range(3), in_ci=1))
def test_random_worker_kills_and_pauses_do_not_change_the_output(site: Site, seed: int) -> None:
    """Four workers run at a time, and each killed worker is replaced on the same port."""
    chance = random.Random(seed)
    # Discard the mapper's stderr, because it may report a broken pipe when its worker dies.
    quiet = "exec ./map.py 2> /dev/null"
    site.program("slow-map", f"#!/bin/bash\nsleep 0.$((RANDOM % 3))\n{quiet}\n")
    site.program("slow-reduce", "#!/bin/bash\nsleep 0.$((RANDOM % 3))\nexec ./reduce.sh\n")
    site.start_master()
    places = {number: site.start_worker(number) for number in (1, 2, 3, 4)}
    for job in range(3):
        programs = {"mapper_executable": "slow-map", "reducer_executable": "slow-reduce"}
        site.job(**programs, output_directory=f"out{job}", num_mappers=5, num_reducers=6)
    while "job-2 is done" not in site.said("master"):
        stall(chance.uniform(0.1, 0.6))
        number = chance.choice(sorted(places))
        if chance.random() < 0.5:
            places[number].kill()
            places[number].wait()
            places[number] = site.start_worker(number)
        else:
            os.kill(places[number].pid, signal.SIGSTOP)
            stall(chance.uniform(0.1, 2.0))
            os.kill(places[number].pid, signal.SIGCONT)
    for job in range(3):
        site.check(job, f"out{job}")
    assert "incomplete" not in site.said("master")
    assert "Traceback" not in site.said("master") + site.said("worker")


@pytest.mark.systems
def test_paused_master_does_not_declare_workers_dead_when_it_resumes(site: Site) -> None:
    site.start_master()
    assert site.master
    site.start_worker()
    site.wait_for("has registered")
    os.kill(site.master.pid, signal.SIGSTOP)
    stall(15 * HEARTBEAT_S)
    os.kill(site.master.pid, signal.SIGCONT)
    site.job()
    site.wait_for("job-0 is done")
    assert "dead" not in site.said("master")
