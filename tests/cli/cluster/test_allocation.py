"""`mapreduce cluster` on one machine. tests/integration/slurm has it under Slurm."""

import os
import subprocess
import sys
from pathlib import Path

import psutil
import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from dynamo.errors import NodeFailed
from mapreduce.cluster.allocation import servers, slurm, watch
from mapreduce.cluster.allocation.kept import Kept
from mapreduce.cluster.allocation.meeting import Meeting
from tests.integration.slurm.scripts import HELD
from tests.waiting import DEADLINE_S, wait_until


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", f"{Path(sys.executable).parent}:{os.environ['PATH']}")


def refusal(*words, **variables):
    env = {f"SLURM_{name}": str(value) for name, value in variables.items()}
    done = CliRunner().invoke(main, ["cluster", *words], env=env)
    assert done.exit_code == 2, done.output
    return done.stderr


@pytest.mark.parametrize("name", ["kept", ".mapreduce-7-0-0"])
@pytest.mark.parametrize("fault", ["has mode 750", "is a link", "is a file"])
def test_a_folder_that_is_not_private_is_refused_and_stays(name, fault):
    (made := Path("made")).mkdir(0o700)
    if fault == "is a link":
        Path(name).symlink_to(made)
    elif fault == "is a file":
        Path(name).touch()
    else:
        made.rename(name).chmod(0o750)
    before = set(Path().rglob("*"))
    step = {} if name == "kept" else {"JOB_ID": 7, "STEP_NUM_TASKS": 2}
    assert f"{name} {fault}" in refusal("--keep", "kept", "true", **step)
    assert set(Path().rglob("*")) == before


def test_keep_takes_no_folder_that_is_in_use():
    with Kept(Path("kept")).locked():
        assert "another cluster uses" in refusal("--keep", "kept", "true")
    Path("kept/cluster.lock").rename("kept/thesis.tex")
    assert "has other files" in refusal("--keep", "kept", "true")


def test_mistakes_are_refused_before_any_server_starts():
    assert "write `srun" in refusal("true", JOB_NUM_NODES=2, CPUS_ON_NODE=4)
    assert "write `srun" in refusal("true", JOB_NUM_NODES=1)  # salloc's shell on the login host
    assert "'job.py' is no program" in refusal("job.py")
    assert "no interface nil0" in refusal("--interface", "nil0", "true")
    assert not any(Path().iterdir())


@pytest.mark.parametrize(("visible", "own"), [("0,1,2,3", ["1,3"]), ("2,3", [])])
def test_members_of_a_host_divide_gpus_unless_slurm_has(monkeypatch, visible, own):
    monkeypatch.setattr(slurm.machine, "gpu_devices", lambda: visible.split(","))
    for name, value in {"GTIDS": "4,5", "LOCALID": "1", "GPUS_ON_NODE": "4"}.items():
        monkeypatch.setenv(f"SLURM_{name}", value)
    assert list(slurm.gpu_variables().values()) == own


@pytest.mark.parametrize("rank", [0, 1])
def test_a_silent_member_ends_the_cluster(tmp_path, monkeypatch, rank):
    for name in ("POLL_S", "HEARTBEAT_S", "SILENCE_S"):
        monkeypatch.setattr(watch, name, 0.001)
    (meeting := Meeting(tmp_path)).post("heartbeats", 1 - rank, 1.0)
    with pytest.raises(NodeFailed, match=f"task {1 - rank} .* silent"):
        watch.Watch(meeting, slurm.Step("7", rank, 2)).until(lambda: False)


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Runs a line of the shell under `mapreduce cluster`."""
    Path("job.py").write_text(HELD.replace(", overwrite=True", ""))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    started = []

    def start(line):
        started.append(subprocess.Popen(["mapreduce", "cluster", "sh", "-c", line]))
        return started[-1]

    yield start
    for member in started:
        member.terminate()
        member.wait()


def descendant(member, word, unlike=()):
    def find():
        found = psutil.Process(member.pid).children(recursive=True)
        try:
            return next((one for one in found if one not in unlike and word in one.cmdline()), None)
        except psutil.NoSuchProcess:
            return None

    return wait_until(find, word, poll_s=0.1)


@pytest.mark.long
@pytest.mark.parametrize("victim", ["serve", "master", "worker", "job.py"])
def test_the_output_is_whole_whoever_is_killed(start, victim):
    member = start("python job.py" + " || python job.py" * (victim == "job.py"))
    wait_until(lambda: Path("calls").exists() and "3 " in Path("calls").read_text(), "a held task")
    (killed := descendant(member, victim)).kill()
    descendant(member, victim, [killed])
    if victim == "job.py":
        wait_until(lambda: Path("calls").read_text().count("3 ") == 2, "the second run")
    Path("go").touch()
    assert member.wait(DEADLINE_S) == 0
    assert [path.read_text()[0] for path in sorted(Path("out").iterdir())] == [*"{012345"]


@pytest.mark.long
def test_a_server_that_keeps_dying_ends_the_cluster_and_leaves_only_logs(start, capfd):
    member, killed = start("exec sleep 1000"), []
    command = descendant(member, "1000")
    for _ in range(servers.RESTARTS + 1):
        killed.append(descendant(member, "worker", killed))
        killed[-1].kill()
    assert (member.wait(DEADLINE_S), command.is_running()) == (1, False)
    assert "code 137 after 3 restarts" in capfd.readouterr().err
    assert {path.suffix for path in Path().glob("*mapreduce*/*")} == {".log"}


@pytest.mark.long
def test_no_process_outlives_a_killed_member(start):
    descendant(member := start("exec sleep 1000"), "1000")
    children = psutil.Process(member.pid).children()
    member.kill()
    assert psutil.wait_procs(children, DEADLINE_S)[1] == []


FAILING = """
import os
from mapreduce import Dataset
from mapreduce.data.outputs.parts import tag_for
from mapreduce.errors import JobFailed

for _ in range(2):
    try:
        Dataset.range(1).map(lambda number: 1 / number).write("out", max_attempts=1)
    except JobFailed as error:  # what an attempt does that is killed late
        os.makedirs("out/_temporary/" + tag_for(str(error).split("'")[1]))
"""


@pytest.mark.long
def test_late_files_of_a_failed_job_are_removed(start):
    Path("job.py").write_text(FAILING)
    assert (start("python job.py").wait(DEADLINE_S), Path("out").exists()) == (0, False)


WHERE = """
import os
from mapreduce import Dataset, hadoop

def where(_):
    return "here" if "MAPREDUCE_ALLOCATION" in os.environ else os.environ["DYNAMO_KEY"]

class Where(hadoop.Mapper):
    def map(self, key, value, context):
        context.write(key, hadoop.Text(where(key)))

one = Dataset.range(1)
for how in ({}, {"runner": "local"}, {"processes": 1}):
    print(*one.map(where).collect(**how))
print(*one.persist().map(where).collect())
job = hadoop.Job()
job.set_mapper_class(Where)
job.add_input_path("where.py")
job.set_output_path("of-hadoop")
job.wait_for_completion()
print(job.result()[0][1])
"""


@pytest.mark.long
def test_all_ways_to_run_use_the_cluster_and_hide_no_other(start, monkeypatch, capfd):
    Path("where.py").write_text(WHERE)
    monkeypatch.setenv("DYNAMO_KEY", "own.key")
    mapper = "'sh -c \"cat; echo ${MAPREDUCE_ALLOCATION:-there}\"'"
    piped = f"echo piped | mapreduce run --mapper {mapper} --reducers 0 - -o out && cat out/part*"
    assert start(f"python where.py && {piped}").wait(DEADLINE_S) == 0
    places = capfd.readouterr().out.split()
    assert places == ["own.key", "here", "here", "own.key", "own.key", "piped", "there"]
