"""Tests `srun mapreduce cluster` on a real Slurm installation."""

import os
import re
import shutil

import pytest

from tests.integration import wheels
from tests.integration.slurm.scripts import HELD, PROJECT, contents, write
from tests.support.environments import new_python, run
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

ON_ALL_HOSTS = """
import pathlib, socket, time
from mapreduce.errors import JobError

def meet(_):
    pathlib.Path(f"seen-{socket.gethostname()}").touch()
    while len(list(pathlib.Path().glob("seen-*"))) < int(os.environ["SLURM_NNODES"]):
        time.sleep(0.05)
    return socket.gethostname()

if "SLURM_NNODES" in os.environ:
    print(*sorted(set(Dataset.range(32).map(meet).collect())))
    try:
        Dataset.range(1).write("/var/tmp/out")
    except JobError as error:
        print(str(error).partition(":")[0])
    sys.exit(7)
"""


def calls(slurm):
    path = slurm.shared / "calls"
    return [line.split() for line in path.read_text().splitlines()] if path.exists() else []


@pytest.mark.systems
@pytest.mark.parametrize(
    ("options", "hosts"),
    [
        ("-N2", "h1 h2"),
        pytest.param("-N4", "h1 h2 h3 h4", marks=pytest.mark.long),
        pytest.param("-N2 -n3", "h1 h2", marks=pytest.mark.long),
    ],
)
def test_script_writes_the_same_files_under_srun_as_locally(slurm, options, hosts):
    pytest.importorskip("dotenv")
    write(slurm.shared, {**PROJECT, "job.py": PROJECT["job.py"] + ON_ALL_HOSTS})
    local = slurm.output("python job.py local")
    done = slurm.run(f"srun {options} mapreduce cluster -- python job.py spread")
    assert done.returncode == 7, done.stderr
    assert done.stdout == f"{local}\n{hosts}\nh2 does not see the output /var/tmp/out\n"
    assert contents(slurm.shared / "data/spread") == contents(slurm.shared / "data/local")
    assert slurm.leftovers() == []


@pytest.mark.long
@pytest.mark.parametrize("limit", ["--mem=3G", "--mem-per-cpu=3072"])
def test_task_that_requests_more_memory_than_its_srun_worker_runs_with_a_warning(slurm, limit):
    job = "from mapreduce import Dataset; print(Dataset.range(1).map(str, memory='3GiB').collect())"
    done = slurm.run(f'srun {limit} mapreduce cluster python -c "{job}"')
    assert done.stdout == "['0']\n", done.stderr
    assert "h1-0 has 1 CPU, 2 GiB" in done.stderr


@pytest.mark.long
def test_command_reads_all_of_a_large_standard_input(slurm):
    assert slurm.output("seq 1000000 | srun -N2 mapreduce cluster -- wc -l") == "1000000"


@pytest.mark.long
def test_job_stopped_by_the_slurm_time_limit_cleans_up_and_can_be_rerun(slurm):
    write(slurm.shared, {"job.py": HELD.replace(", overwrite=True", "")})
    job = slurm.output("sbatch --parsable -N2 --wrap 'srun mapreduce cluster -- python job.py'")
    wait_until(lambda: len(calls(slurm)) > 3, "a task that waits")
    slurm.output(f"scontrol update job={job} timelimit=1")
    slurm.await_idle()
    assert "TIME LIMIT" in (slurm.shared / f"slurm-{job}.out").read_text()
    assert slurm.leftovers() == []
    slurm.output("touch go; srun -N2 mapreduce cluster -- python job.py")
    assert slurm.output("cat out/part-*; ls out | grep _").split() == [*"012345", "_SUCCESS"]


@pytest.mark.long
def test_job_requeued_on_other_hosts_runs_only_unfinished_tasks(slurm):
    write(slurm.shared, {"job.py": HELD})
    shutil.copy(ROOT / "examples/deploy/job.sbatch", slurm.shared)
    job = slurm.output("sbatch --parsable -N2 -c1 job.sbatch job.py")
    wait_until(lambda: len(calls(slurm)) == 5, "that both hosts wait")
    entries = "dynamo ls piece:cache:entry: --config .mapreduce-*/cluster.ini | wc -l"
    wait_until(lambda: int(slurm.output(entries)) >= 4, "three tasks and the job's record")
    slurm.output(f"scontrol update node=h[1-2] state=drain reason=test; scontrol requeue {job}")
    wait_until(lambda: len(calls(slurm)) > 5, "the second start")
    (slurm.shared / "go").touch()
    slurm.await_idle()
    assert sorted(number for number, host in calls(slurm) if host in ("h3", "h4")) == [*"345"]
    assert slurm.output("cat out/part-*; ls out | grep _").split() == [*"012345", "_SUCCESS"]
    for hosts in (1, 4):  # fewer and more hosts than the saved store has nodes
        slurm.run("scontrol update node=h[1-2] state=resume")
        slurm.output(f"sbatch --wait -N{hosts} -c1 job.sbatch job.py")
    assert (len(calls(slurm)), slurm.leftovers()) == (8, [])


@pytest.mark.long
@pytest.mark.parametrize("name", ["USR1", "INT"])
def test_script_shuts_down_cleanly_when_scancel_delivers_a_signal_twice(slurm, name):
    """This Slurm configuration sends the signal to every process of the job step."""
    handler = f"import signal, sys; signal.signal(signal.SIG{name}, lambda *_: sys.exit(5))"
    write(slurm.shared, {"job.py": handler + HELD})
    job = slurm.output("sbatch --parsable -N2 --wrap 'srun mapreduce cluster -- python job.py'")
    wait_until(lambda: len(calls(slurm)) == 5, "that both hosts wait")
    slurm.output(f"scancel --signal={name} {job}")
    slurm.await_idle()
    assert "ExitCode=5:0" in slurm.output(f"scontrol show job {job}")
    assert not re.search("(node|master) .* starts again", slurm.output("cat slurm-*.out"))
    assert (slurm.leftovers(), (slurm.shared / "out").exists()) == ([], False)


IN_ARRAY = """
import glob, os, time

number = os.environ["SLURM_ARRAY_TASK_ID"]
os.mkdir(f"began-{number}")
while len(glob.glob("began-*")) < 2:
    time.sleep(0.1)
start = {"0": "", "1": "srun mapreduce cluster"}[number]
after = os.environ["SLURM_JOB_ID"]
os.system(f"sbatch -n1 -c1 -d afterok:{after} --wrap '{start} python next.py >sum-{number}'")
"""


@pytest.mark.long
def test_slurm_array_jobs_run_concurrently_and_can_submit_further_jobs(slurm):
    following = "from mapreduce import Dataset; print(Dataset.range(4).sum())"
    write(slurm.shared, {"job.py": IN_ARRAY, "next.py": following})
    shutil.copy(ROOT / "examples/deploy/job.sbatch", slurm.shared)
    slurm.output("sbatch --array=0-1 -N2 -c1 job.sbatch job.py")
    slurm.await_idle()
    assert (slurm.output("cat sum-*").split(), slurm.leftovers()) == (["6", "6"], [])


COPYING = """#!/bin/bash
seq 3 >numbers
sbcast --preserve numbers /var/tmp/broadcast
srun sh -c 'cd /var/tmp; mkdir copies only-first; cp -p ~/numbers preserved
    cp ~/numbers copies; touch -d @$SLURM_PROCID copies/numbers'
cp numbers /var/tmp/only-first
srun mapreduce cluster python -c '
from mapreduce import Dataset
for name in ("broadcast", "preserved", "copies/num*", "only-first"):
    assert Dataset.read(f"/var/tmp/{name}").map(int).sum() == 6'
"""


@pytest.mark.long
def test_warning_names_hosts_whose_copy_of_an_input_differs(slurm):
    write(slurm.shared, {"copying.sbatch": COPYING})
    log = slurm.output("sbatch --wait -N2 copying.sbatch && cat slurm-*.out")
    warned = re.findall(r"warning: the input /var/tmp/(\S+) .* time on (\w+), so", log)
    assert warned == [("copies/numbers", "h2"), ("only-first/numbers", "h2")]


@pytest.mark.long
def test_two_slurm_users_on_the_same_hosts_are_isolated(slurm, tmp_path):
    python = new_python(slurm.shared / "venv", wheels.SYSTEM_PYTHON)
    run(tmp_path, python, "-m", "pip", "install", "--compile", *wheels.build(tmp_path).iterdir())
    cluster = "srun ../venv/bin/python -m mapreduce cluster --keep kept ../venv/bin/python job.py"
    for user, number in {"one": 60001, "two": 60002}.items():
        write(slurm.shared / user, {"job.py": HELD.replace("str(number)", repr(user))})
        os.chown(slurm.shared / user, number, number)
        slurm.output(f"cd {user}; sbatch -N2 -w h1,h2 --wrap '{cluster}'", user)
    wait_until(lambda: len(list(slurm.shared.glob("*/calls"))) == 2, "tasks of both")
    assert "Permission denied" in slurm.run("ls one/.mapreduce-*", "two").stderr
    foreign = "cd two; ../venv/bin/python -m mapreduce cluster --keep ../one/kept true"
    assert "belongs to user 60001" in slurm.run(foreign, "two").stderr
    slurm.output("touch one/go two/go")
    slurm.await_idle()
    assert slurm.output("cat {one,two}/out/part-*").split() == ["one"] * 6 + ["two"] * 6
    assert slurm.leftovers() == []
