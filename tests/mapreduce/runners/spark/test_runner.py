"""Jobs on Spark: unsupported options, and end-to-end runs of the commands."""

import os
import signal
import socket
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from mapreduce.data.inputs import Slice, Split
from mapreduce.engine.plan.specs import JobSpec, MapTask, StepSpec
from mapreduce.engine.scheduling.events import AttemptId, TaskId
from mapreduce.errors import JobError
from mapreduce.runners.spark import context as spark_context
from mapreduce.runners.spark import jobs, local_folders, masters
from tests.mapreduce import s3
from tests.support import spark
from tests.support.waiting import DEADLINE_S, wait_until

COMMAND = Path(sys.executable).with_name("mapreduce")


@pytest.mark.parametrize(
    ("field", "value"),
    [
        ("skip_bad_records", 1),
        ("time_limit_s", 60.0),
        ("memory_limit_bytes", 1 << 30),
        ("max_running", 2),
        ("priority", 2.0),
        ("slow_start", 0.5),
    ],
)
def test_spark_runner_refuses_unsupported_scheduler_options(field: str, value: float) -> None:
    spec = JobSpec(name="wc", inputs=(), output="out", **{field: value})
    with pytest.raises(JobError, match=f"the runner spark does not support {field}: leave it out"):
        spark_context.check(spec)


def test_spark_runner_accepts_a_slow_start_that_waits_for_all_maps() -> None:
    spark_context.check(JobSpec(name="wc", inputs=(), output="out", slow_start=1.0))


class Conf(dict[str, str]):
    """A stand-in for `SparkConf` in the checks that read settings."""


@pytest.mark.parametrize(
    ("asked", "conf", "error"),
    [
        ({"max_attempts": 2}, {"spark.master": "local[4]"}, "Spark is set to 1: set local"),
        ({"max_attempts": 2}, {"spark.master": "local[4,2]"}, ""),
        ({"max_attempts": 2}, {"spark.master": "yarn"}, "Spark is set to 4: set spark.task"),
        ({"max_attempts": 2}, {"spark.master": "yarn", "spark.task.maxFailures": "2"}, ""),
        ({}, {"spark.master": "local[*]"}, ""),
        ({"backups": False}, {"spark.master": "yarn", "spark.speculation": "true"}, "backups"),
        ({"backups": False}, {"spark.master": "yarn"}, ""),
        ({"steps": (StepSpec(concurrency=4),)}, {"spark.speculation": "true"}, "async mapper"),
        ({"steps": (StepSpec(concurrency=4),), "backups": True}, {"spark.speculation": "true"}, ""),
    ],
)
def test_spark_settings_that_contradict_the_job_are_refused(asked, conf, error) -> None:
    spec = JobSpec(name="wc", inputs=(), output="out", **asked)
    if not error:
        spark_context.check_agrees(spec, Conf(conf))
        return
    with pytest.raises(JobError, match=error):
        spark_context.check_agrees(spec, Conf(conf))


def test_error_says_how_to_install_missing_pyspark(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("importlib.util.find_spec", lambda name: None)
    spec = JobSpec(name="wc", inputs=(), output="out")
    with (
        pytest.raises(JobError, match="pip install 'pyspark"),
        spark_context.opened(spec, None, {}),
    ):
        pass


@pytest.mark.slow  # `make test` does not install PySpark
@spark.needs_spark
@pytest.mark.parametrize(
    ("master", "settings", "variable"),
    [
        ("sc://127.0.0.1/;token=secret", {}, ""),
        (None, {"spark.remote": "local"}, ""),
        (None, {}, "SPARK_REMOTE"),
        (None, {}, "SPARK_CONNECT_MODE_ENABLED"),  # a Spark Connect session sets this variable
    ],
)
def test_spark_connect_is_refused(master, settings, variable, monkeypatch) -> None:
    monkeypatch.delattr(spark_context, "_started")  # fail if the runner tries to start Spark
    if variable:
        monkeypatch.setenv(variable, "local")
    with (
        pytest.raises(JobError, match="does not support Spark Connect") as refused,
        spark_context.opened(spark_context.DEFAULTS, master, settings),
    ):
        pass
    assert "secret" not in str(refused.value)


def test_executor_reports_a_missing_local_input_file(tmp_path: Path) -> None:
    (tmp_path / "here").touch()
    local = [Slice(str(tmp_path / name), 0, 1, source="local") for name in ("here", "there")]
    task = MapTask(
        attempt=AttemptId(TaskId("wc.1", "map", 0), 1),
        split=Split((Slice("s3://b/x", 0, 1, source="url"), *local)),
    )
    with pytest.raises(local_folders.Refused, match=r"/there is missing on .*use URLs"):
        local_folders.check_inputs(task)


def test_error_of_a_python_worker_outside_a_task_keeps_its_cause() -> None:
    traceback = (
        "Traceback (most recent call last):\n"
        '  File "pyspark/worker_util.py", line 93, in check_python_version\n'
        "PySparkRuntimeError: [PYTHON_VERSION_MISMATCH] Python in worker has different version"
    )
    from_java = (
        "An error occurred while calling z:org.apache.spark.api.python.PythonRDD.collectAndServe.\n"
        f": org.apache.spark.api.python.PythonException: {traceback}\n\n"
        "\tat org.apache.spark.InterruptibleIterator.hasNext(InterruptibleIterator.scala:37)\n"
    )
    assert jobs.explained(Exception(from_java)) == traceback


def test_error_names_an_unreachable_master(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(masters, "CONNECT_S", 0.1)
    with socket.socket() as closed, socket.create_server(("127.0.0.1", 0)) as listening:
        closed.bind(("127.0.0.1", 0))
        url = f"spark://127.0.0.1:{closed.getsockname()[1]}"
        with pytest.raises(JobError, match=f"master {url} can't be reached .*refused"):
            masters.await_standalone(url)
        masters.await_standalone(f"{url},127.0.0.1:{listening.getsockname()[1]}")
    with pytest.raises(JobError, match="expected spark://HOST:PORT"):
        masters.await_standalone("spark://127.0.0.1")


# End-to-end runs ---------------------------------------------------------------------------------

FAULTY = '''
import os, signal, time
from pathlib import Path
from mapreduce import Mapper, Reducer

def parent(pid):
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[1])

class MyMapper(Mapper):
    """Fails in the way that a line names, once."""

    def map(self, key, line):
        if line.startswith("!") and self.is_first(line):
            if line == "!executor":
                os.kill(parent(os.getppid()), signal.SIGKILL)
            if line == "!process":
                os.kill(os.getpid(), signal.SIGKILL)
            time.sleep(600)
        for word in line.split():
            yield word, 1
        self.context.emit(line, 1, to="lines")

    def is_first(self, line):
        try:
            Path(self.context.params["marks"], line).touch(exist_ok=False)
        except FileExistsError:
            return False
        return True

class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
'''


@pytest.fixture(scope="module")
def cluster_folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("spark")


@pytest.fixture(scope="module")
def url(cluster_folder: Path) -> Iterator[str]:
    """Yield the URL of a shared Spark cluster, on which each program gets its own executors."""
    with spark.standalone_cluster(cluster_folder) as cluster:
        yield cluster.url


def run_command(folder: Path, *words: str | Path) -> str:
    """Run a command in `folder`, check that it leaves no temporary files, and return its stderr."""
    (folder / "tmp").mkdir()
    environment = os.environ | {
        **spark.QUICK_JAVA,
        # Set PATH as an activated virtual environment does.
        "PATH": f"{COMMAND.parent}:{os.environ['PATH']}",
        "SPARK_LOCAL_IP": "127.0.0.1",
        "TMPDIR": str(folder / "tmp"),
    }
    done = subprocess.run(
        [str(word) for word in words], cwd=folder, env=environment, capture_output=True, text=True
    )
    assert done.returncode == 0, done.stderr
    left = [path.name for path in (folder / "tmp").iterdir() if "hsperfdata" not in path.name]
    assert not left
    return done.stderr


@pytest.mark.long
@pytest.mark.timeout(600)
@spark.needs_spark
def test_spark_job_survives_a_killed_executor_a_killed_process_and_a_hung_task(
    url: str, cluster_folder: Path, tmp_path: Path
) -> None:
    """The output equals that of an undisturbed run. A backup attempt overtakes the hung task."""
    (tmp_path / "faulty.py").write_text(FAULTY)
    lines = [f"line {number}" for number in range(12)]
    lines[2], lines[5], lines[8] = "!process", "!executor", "!hangs"
    (tmp_path / "given").mkdir()
    for number, line in enumerate(lines):
        (tmp_path / "given" / f"{number:02d}.txt").write_text(f"{line}\n")
    (tmp_path / "marks").mkdir()
    speculation = {"interval": "100ms", "quantile": "0.5", "minTaskRuntime": "1s"}
    settings = [f"--conf=spark.speculation.{name}={value}" for name, value in speculation.items()]
    run_command(
        tmp_path, COMMAND, "run", "faulty.py", "given", "-o", "out", "--reducers", "2",
        "--task-per-file", "--named-output", "lines=text", "--set", "marks=marks",
        "--runner", "spark", "--master", url, "--conf=spark.speculation=true", *settings,
    )  # fmt: skip
    words = Counter(word for line in lines for word in line.split())
    written = {path.name: path.read_text() for path in (tmp_path / "out").iterdir()}
    del written["_SUCCESS"]
    parts = written.pop("part-00000") + written.pop("part-00001")
    assert sorted(parts.splitlines()) == sorted(f"{word}\t{n}" for word, n in words.items())
    assert written == {f"lines-m-{n:05d}": f"{line}\t1\n" for n, line in enumerate(lines)}
    assert {path.name for path in (tmp_path / "marks").iterdir()} == {lines[n] for n in (2, 5, 8)}
    for folder in tmp_path, cluster_folder:
        # No task leaves its scratch folder behind, even if the task was killed.
        assert not list(folder.rglob("mapreduce-*"))


OWN_CONTEXT = """
import importlib.util, multiprocessing, os, signal, sys
from pathlib import Path
from pyspark import SparkConf, SparkContext, TaskContext
from mapreduce import Job, Mapper

def shout(line):
    return line.upper()

class Reads(Mapper):
    def map(self, key, line):
        import unit
        os.chdir("/")
        with multiprocessing.get_context("spawn").Pool(1) as pool:
            yield pool.apply(shout, [line]), f"{self.context.file('note').read_text()} {unit.NAME}"

def has_module(_):
    return importlib.util.find_spec("unit") is not None

def on_a_new_executor(number):
    if TaskContext.get().attemptNumber() == 0:
        daemon = Path(f"/proc/{os.getppid()}/stat").read_text()
        os.kill(int(daemon.rpartition(")")[2].split()[1]), signal.SIGKILL)
    return number

os.environ["PYSPARK_PYTHON"] = sys.executable
conf = SparkConf().setMaster(sys.argv[1]).set("spark.cores.max", 1).set("spark.ui.enabled", "false")
with SparkContext(appName="own", conf=conf) as context:
    for name in ("first", "second"):
        os.mkdir(name)
        os.chdir(name)
        for file, text in {"in": name, "note": name, "unit.py": f"NAME = {name!r}"}.items():
            Path(file).write_text(text)
        job = Job("reads", mapper=Reads, files=["note"], modules=["unit.py"])
        pairs = list(job.run("in", output="out", runner="spark"))
        assert pairs == [(name.upper(), f"{name} {name}")], pairs
        os.remove("note")
    assert context.parallelize([1], 1).map(has_module).collect() == [False]
    assert context.parallelize([7], 1).map(on_a_new_executor).collect() == [7]
"""


@pytest.mark.long
@pytest.mark.timeout(600)
@spark.needs_spark
def test_job_ships_files_and_modules_and_leaves_the_users_spark_context_usable(
    url: str, tmp_path: Path
) -> None:
    (tmp_path / "program.py").write_text(OWN_CONTEXT)
    run_command(tmp_path, sys.executable, "program.py", url)


FROM_A_FUNCTION = """\
from mapreduce import Mapper

class Waits(Mapper):
    async def map(self, key, value):
        return [(key, value)]

def MyMapper():
    return Waits()
"""


@pytest.mark.long
@pytest.mark.timeout(600)
@spark.needs_spark
def test_spark_cluster_runs_an_async_mapper_factory_without_speculation(
    url: str, tmp_path: Path
) -> None:
    (tmp_path / "job.py").write_text(FROM_A_FUNCTION)
    (tmp_path / "events").mkdir()
    history = {"enabled": "true", "dir": tmp_path / "events", "compress": "false"}
    history["rolling.enabled"] = "false"
    settings = [f"--conf=spark.eventLog.{name}={value}" for name, value in history.items()]
    words = f"run job.py range:1 -o out --reducers 0 --runner spark --master {url}"
    run_command(tmp_path, COMMAND, *words.split(), "--conf=spark.cores.max=1", *settings)
    [events] = tmp_path.glob("events/app-*")
    assert '"spark.speculation":"false"' in events.read_text()
    assert (tmp_path / "out/part-00000").read_text() == "0\t0\n"


SUBMITTED = """
import sys
from pathlib import Path
from mapreduce import Job, Mapper, Reducer, Step

class Words(Mapper):
    def map(self, key, line):
        return [(word, 1) for word in line.split()]

class Sum(Reducer):
    def reduce(self, word, ones):
        yield word, sum(ones)

class ByCount(Mapper):
    def map(self, word, count):
        yield (count, word), Path(self.context.file("names")).read_text()

if __name__ == "__main__":
    steps = [Step(mapper=Words, reducer=Sum, combiner=Sum, reducers=2),
             Step(mapper=ByCount, reducer="list", reducers=2, total_order=True)]
    result = Job("by-count", steps=steps, files=["names"]).run(
        sys.argv[1], output=sys.argv[2], runner="spark")
    print("records:", len(result))
"""


@pytest.mark.long
@pytest.mark.timeout(600)
@spark.needs_spark
def test_spark_submit_runs_a_job_of_two_steps_from_s3_to_s3(tmp_path: Path) -> None:
    import pyspark

    (tmp_path / "job.py").write_text(SUBMITTED)
    (tmp_path / "names").write_text("a side file")
    given, out = s3.new_folder(), s3.new_folder()
    s3.client().pipe_file(f"{given}/book.txt", b"to be or not to be\n" * 3 + b"or\n")
    submit = Path(pyspark.__file__).with_name("bin") / "spark-submit"
    run_command(tmp_path, submit, "--master", "local[2]", "job.py", given, f"{out}/counts")
    parts = sorted(path for path in s3.client().find(out) if "_SUCCESS" not in path)
    assert [path.rpartition("/")[2] for path in parts] == ["part-00000", "part-00001"]
    counts = [(3, "not"), (4, "or"), (6, "be"), (6, "to")]
    expected = "".join(f"{key}\t['a side file']\n" for key in counts)
    assert b"".join(map(s3.client().cat_file, parts)).decode() == expected


@pytest.mark.long
@pytest.mark.timeout(600)
@spark.needs_spark
def test_interrupted_spark_job_leaves_no_output_processes_or_temporary_files(
    tmp_path: Path,
) -> None:
    (tmp_path / "faulty.py").write_text(FAULTY)
    (tmp_path / "given").write_text("!hangs\n")
    for folder in ("marks", "tmp"):
        (tmp_path / folder).mkdir()
    command = [COMMAND, "run", "faulty.py", "given", "-o", "out", "--named-output", "lines=text",
               "--set", "marks=marks", "--runner", "spark"]  # fmt: skip
    environment = os.environ | spark.QUICK_JAVA | {"TMPDIR": str(tmp_path / "tmp")}
    with subprocess.Popen(
        list(map(str, command)), cwd=tmp_path, env=environment, start_new_session=True
    ) as running:
        wait_until((tmp_path / "marks" / "!hangs").exists, "the mapper to begin")
        os.kill(running.pid, signal.SIGINT)
        assert running.wait(DEADLINE_S) == 1
        wait_until(lambda: not in_session(running.pid), "the job's processes to end")
    assert not (tmp_path / "out").exists()
    left = [path.name for path in (tmp_path / "tmp").iterdir() if "hsperfdata" not in path.name]
    assert not left


def in_session(leader: int) -> bool:
    """Return whether any process in the process group of `leader` is still running."""
    try:
        os.killpg(leader, 0)
    except ProcessLookupError:
        return False
    return True


IN_THREADS = """
import os
from concurrent.futures import ThreadPoolExecutor
from pyspark import SparkContext
from mapreduce import Items, Job

def check_context(status):
    assert "OWNER" not in SparkContext._active_spark_context.environment

def run(owner):
    job = Job("owner", mapper=lambda item: [(os.environ["OWNER"], item)], env={"OWNER": owner},
              reducer=lambda key, items: [(key, os.environ["OWNER"])], reducers=1)
    return list(job.run(Items([1]), runner="spark", progress=check_context))

with ThreadPoolExecutor() as threads:
    results = list(threads.map(run, ["alice", "carol"]))
assert results == [[("alice", "alice")], [("carol", "carol")]]
"""


@pytest.mark.slow
@pytest.mark.timeout(600)
@spark.needs_spark
def test_jobs_in_threads_succeed_and_keep_their_variables_apart(tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(IN_THREADS)
    run_command(tmp_path, sys.executable, "program.py")
