"""`mapreduce cluster` on one machine. The tests under Slurm are in tests/integration/slurm."""

import os
import signal
import subprocess
import sys
from pathlib import Path

import psutil
import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from dynamo.errors import NodeFailed
from dynamo.system import shutdown
from mapreduce.cluster.allocation import servers, signals, slurm, watch
from mapreduce.cluster.allocation.keep_folder import Kept
from mapreduce.cluster.allocation.rendezvous import Rendezvous
from mapreduce.engine.processes import inheritance
from tests.integration import releases
from tests.integration.slurm.scripts import HELD, contents, write
from tests.support.waiting import DEADLINE_S, wait_until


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
def test_cluster_folder_that_is_not_private_is_refused_and_left_unchanged(name, fault):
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


def test_keep_option_refuses_a_folder_that_is_locked_or_has_other_files():
    with Kept(Path("kept")).locked():
        assert "another cluster uses" in refusal("--keep", "kept", "true")
    Path("kept/cluster.lock").rename("kept/thesis.tex")
    assert "contains unrelated files" in refusal("--keep", "kept", "true")


def test_keep_folder_discards_the_data_of_a_cluster_that_never_formed():
    kept = Kept(Path("kept"))
    with kept.locked():
        (kept.data / "n0").mkdir(parents=True)
        kept.move_to("")
    assert list(Path("kept").iterdir()) == [kept.lock]


def test_invalid_cluster_command_is_refused_before_any_server_starts():
    assert "write `srun" in refusal("true", JOB_NUM_NODES=2, CPUS_ON_NODE=4)
    assert "write `srun" in refusal("true", JOB_NUM_NODES=1)  # salloc's shell on the login host
    assert "'job.py' is not an executable program" in refusal("job.py")
    assert "no interface nil0" in refusal("--interface", "nil0", "true")
    assert not any(Path().iterdir())


@pytest.mark.parametrize(("visible", "own"), [("0,1,2,3", ["1,3"]), ("2,3", [])])
def test_members_of_a_host_divide_its_gpus_unless_slurm_already_did(monkeypatch, visible, own):
    monkeypatch.setattr(slurm.machine, "gpu_devices", lambda: visible.split(","))
    for name, value in {"GTIDS": "4,5", "LOCALID": "1", "GPUS_ON_NODE": "4"}.items():
        monkeypatch.setenv(f"SLURM_{name}", value)
    assert list(slurm.gpu_variables().values()) == own


def test_workers_memory_is_set_without_changing_slurms_variables(monkeypatch):
    for name, value in {"JOB_ID": "7", "CPUS_ON_NODE": "2", "MEM_PER_CPU": "100"}.items():
        monkeypatch.setenv(f"SLURM_{name}", value)
    assert slurm.memory_variables(50 << 20) == {"MAPREDUCE_WORKER_MEMORY": str(150 << 20)}


@pytest.mark.parametrize("rank", [0, 1])
def test_cluster_fails_when_a_member_stops_sending_heartbeats(tmp_path, monkeypatch, rank):
    for name in ("POLL_S", "HEARTBEAT_S", "SILENCE_S"):
        monkeypatch.setattr(watch, name, 0.001)
    (meeting := Rendezvous(tmp_path)).post("heartbeats", 1 - rank, 1.0)
    with pytest.raises(NodeFailed, match=f"task {1 - rank} .* silent"):
        watch.Watch(meeting, slurm.SlurmStep("7", rank, 2)).until(lambda: False)


@pytest.mark.parametrize(
    ("of_cluster", "of_program", "is_used"),
    [("7", "7", True), ("7", "8", False), ("", "8", False), ("7", "", True), ("", "", True)],
)
def test_another_slurm_job_does_not_inherit_the_cluster(
    monkeypatch, of_cluster, of_program, is_used
):
    monkeypatch.setenv("SLURM_JOB_ID", of_cluster)
    for name, value in inheritance.allocation_variables(Path("meeting")).items():
        monkeypatch.setenv(name, value)
    monkeypatch.setenv("SLURM_JOB_ID", of_program)
    assert inheritance.allocation() == ("meeting" if is_used else None)


@pytest.mark.parametrize("number", signals.FORWARDED)
def test_second_signal_does_not_interrupt_cleanup_but_third_signal_does(number):
    def leave(*_):
        sys.exit()

    with shutdown.handled(leave, [number]):
        with signals.sparing_cleanup():
            for _ in range(2):
                with pytest.raises(SystemExit):
                    signal.raise_signal(number)
                signal.raise_signal(number)
        assert signal.getsignal(number) is leave


@pytest.fixture
def start(tmp_path, monkeypatch):
    """Yield a function that starts a shell command under `mapreduce cluster`."""
    Path("job.py").write_text(HELD.replace(", overwrite=True", ""))
    monkeypatch.setenv("TMPDIR", str(tmp_path))
    started = []

    def start(line, *options):
        command = ["env", "--default-signal", "mapreduce", "cluster", *options, "sh", "-c", line]
        started.append(subprocess.Popen(command, start_new_session=True))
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
def test_output_is_complete_after_any_server_or_the_script_is_killed(start, victim):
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
def test_files_written_after_a_job_has_failed_are_removed(start):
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
def test_jobs_use_the_allocation_by_default_and_tasks_keep_the_users_key(start, monkeypatch, capfd):
    Path("where.py").write_text(WHERE)
    monkeypatch.setenv("DYNAMO_KEY", "own.key")
    mapper = "'sh -c \"cat; echo ${MAPREDUCE_ALLOCATION:-there}\"'"
    piped = f"echo piped | mapreduce run --mapper {mapper} --reducers 0 - -o out && cat out/part*"
    assert start(f"python where.py && {piped}").wait(DEADLINE_S) == 0
    places = capfd.readouterr().out.split()
    assert places == ["own.key", "here", "here", "own.key", "own.key", "piped", "there"]


MOVING = """
import os
from mapreduce import Dataset

first = Dataset.from_items(["first"]).write("out")
os.mkdir("other")
os.chdir("other")
Dataset.from_items(["second"]).write("out")
print(*Dataset.read(first).collect())
"""


@pytest.mark.long
def test_result_as_an_input_keeps_its_folder_after_the_script_changes_directory(start, capfd):
    Path("job.py").write_text(MOVING)
    assert start("python job.py").wait(DEADLINE_S) == 0
    assert capfd.readouterr().out.split() == ["first"]


LISTENING = """
import pathlib, signal

numbers = {signal.SIGINT, signal.SIGUSR1, signal.SIGUSR2}
signal.pthread_sigmask(signal.SIG_BLOCK, numbers)
with open("heard", "w", buffering=1) as heard:
    while (number := signal.sigwait(numbers)) != signal.SIGUSR2:
        print(number.name, file=heard)
"""


def await_signals(*names):
    heard = Path("heard")
    wait_until(lambda: heard.exists() and heard.read_text().split() == [*names], f"{names}")


@pytest.mark.long
def test_member_forwards_signals_to_the_command_and_servers_survive_sigint(start):
    Path("job.py").write_text(LISTENING)
    member = start("exec python job.py")
    await_signals()
    spared = [descendant(member, word) for word in ("serve", "master")]
    for process in (*spared, member):
        process.send_signal(signal.SIGINT)
    await_signals("SIGINT")
    subprocess.run("mapreduce jobs --config .mapreduce-*/cluster.ini", shell=True, check=True)
    assert [descendant(member, word) for word in ("serve", "master")] == spared
    member.send_signal(signal.SIGUSR1)
    await_signals("SIGINT", "SIGUSR1")
    member.send_signal(signal.SIGUSR2)
    assert member.wait(DEADLINE_S) == 0


@pytest.mark.long
def test_member_on_a_terminal_does_not_forward_sigint_a_second_time():
    Path("job.py").write_text(LISTENING)
    keyboard, terminal = os.openpty()
    command = ["setsid", "--ctty", "mapreduce", "cluster", "python", "job.py"]
    with subprocess.Popen(command, stdin=terminal) as member, os.fdopen(keyboard, "wb", 0) as keys:
        os.close(terminal)
        await_signals()
        member.send_signal(signal.SIGINT)
        member.send_signal(signal.SIGUSR1)
        await_signals("SIGUSR1")
        keys.write(b"\x03")
        await_signals("SIGUSR1", "SIGINT")
        member.send_signal(signal.SIGUSR2)
        assert member.wait(DEADLINE_S) == 0


WARNED = """
import os, sys
from mapreduce import Dataset

os.environ["OMP_NUM_THREADS"] = "64"
Dataset.range(1).map(str).collect(env={"OMP_NUM_THREADS": "1"})
print("second job", file=sys.stderr)
Dataset.range(1).count_by(str).map(lambda _: 1 / 0).write("out", reuse=True, max_attempts=1)
"""


@pytest.mark.long
@pytest.mark.parametrize(
    "options",
    [pytest.param([], marks=pytest.mark.slow), pytest.param(["--keep=k"], marks=pytest.mark.long)],
)
def test_script_is_warned_of_thread_counts_and_told_of_kept_work_only_with_keep(
    start, capfd, options
):
    Path("job.py").write_text(WARNED)
    assert start("python job.py", *options).wait(DEADLINE_S) == 1
    first, second = capfd.readouterr().err.split("second job")
    assert ("OMP_NUM_THREADS=64" in first, "OMP_NUM_THREADS=64" in second) == (False, True)
    assert "ZeroDivisionError" in second
    assert ("work is kept" in second) == bool(options)


SHUFFLE = """
import argparse, os, uuid
from dynamo.config import load
from mapreduce import Dataset

args = argparse.Namespace(output="out", groups=4)
counts = Dataset.range(8, per_task=4).count_by(lambda number: number % args.groups, reducers=3)
rows = counts.map(lambda row: f"{row} {uuid.uuid4()}")
counters = rows.write(args.output, reuse=True, overwrite=True).counters
nodes = load(os.environ["MAPREDUCE_ALLOCATION"] + "/cluster.ini").nodes
print(*(node.host for node in nodes), counters.get("reduce_tasks_on_host", 0))
"""
LARGE_HOST = """
import dynamo.system.resources

dynamo.system.resources.allowed_cpus = lambda: 64
dynamo.system.resources.allowed_memory_bytes = lambda *_: 8 << 30
"""


@pytest.fixture
def large_host(tmp_path, monkeypatch):
    """Simulate a Slurm job with 24 CPUs and a memory limit of 8 GiB."""
    write(tmp_path, {"site/sitecustomize.py": LARGE_HOST})
    monkeypatch.setenv("PYTHONPATH", str(tmp_path / "site"))
    for name, value in {"JOB_ID": 7, "CPUS_ON_NODE": 24, "MEM_PER_NODE": 8192}.items():
        monkeypatch.setenv(f"SLURM_{name}", str(value))


@pytest.mark.long
def test_large_host_runs_three_local_nodes_whose_work_a_small_host_reuses(
    large_host, start, monkeypatch, capfd
):
    Path("job.py").write_text(SHUFFLE)
    assert start("python job.py", "--keep=kept").wait(DEADLINE_S) == 0
    first = contents(Path("out"))
    monkeypatch.setenv("SLURM_CPUS_ON_NODE", "1")
    assert start("python job.py", "--keep=kept").wait(DEADLINE_S) == 0
    assert capfd.readouterr().out.splitlines() == ["n0 n1 n2 3", "n0 n1 n2 0"]
    assert contents(Path("out")) == first


@pytest.mark.long
def test_extra_nodes_on_a_large_host_leave_enough_memory_for_a_large_task(large_host, start):
    job = "from mapreduce import Dataset; Dataset.range(1).map(str, memory='7GiB').collect()"
    assert start(f'python -c "{job}"').wait(DEADLINE_S) == 0


@pytest.mark.long
def test_keep_folder_of_release_0_4_opens_with_its_single_node(large_host, start, tmp_path_factory):
    config = "--config $MAPREDUCE_ALLOCATION/cluster.ini"
    put = "cluster", "--keep=kept", "sh", "-c", f"dynamo put town Oslo {config}"
    done = releases.earlier(releases.V0_4, tmp_path_factory).run(Path(), "mapreduce", *put)
    assert done.returncode == 0, done.stderr
    assert start(f"dynamo get town {config} | grep Oslo", "--keep=kept").wait(DEADLINE_S) == 0
    assert sorted(path.name for path in Path("kept/servers").glob("n*")) == ["n0"]
