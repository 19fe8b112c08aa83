"""The job commands of `mapreduce` on a real cluster, and their error messages."""

import json
import os
import signal
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from dynamo.cli.dynamo import main as dynamo_main
from dynamo.cli.jobs.job_description import default_name
from dynamo.cli.mapreduce import main
from dynamo.cli.options import open_master
from dynamo.config import ClusterConfig
from dynamo.errors import DynamoError
from mapreduce import Cluster, Job, Mapper
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.conftest import TEXT, Call, done, failed, with_hamlet
from tests.cli.jobs.job_sources import SLOW
from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

WORDCOUNT = ROOT / "examples" / "wordcount.py"


FAILING = """\
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def map(self, key, value):
        print("looking at", key)
        raise LookupError("no such luck")

class MyReducer(Reducer): ...
"""


@pytest.fixture(scope="module")
def config(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterConfig]:
    yield from with_hamlet(tmp_path_factory.mktemp("cluster"), nodes=3)


def new_job(mapreduce: Call, name: str, source: Path = WORDCOUNT, *more: str) -> Result:
    """Run `new_job` with an output folder that is named after the job."""
    paths = ("--input", "/texts", "--output", f"/out/{name}")
    return mapreduce("new_job", name, source, *paths, *more)


# Creating, running and ending jobs ---------------------------------------------------------------


def test_job_is_created_run_listed_and_its_output_is_printed(
    mapreduce: Call, tmp_path: Path
) -> None:
    assert "job wc is ready" in done(new_job(mapreduce, "wc", WORDCOUNT, "--reducers", "2")).stdout
    result = done(mapreduce("run_job", "wc", "--wait"))
    assert result.stdout.startswith("job wc: succeeded in ")
    words = [line.split()[0] for line in result.stdout.splitlines()]
    assert [word for word in words if word != "shuffle"] == ["job", "output"]
    for more in ((), ("--wait", "--details")):
        assert "map_input_records" in done(mapreduce("status", "wc", *more)).stdout
    lines = done(mapreduce("output", "wc")).stdout.splitlines()
    counts = Counter(TEXT.split())
    in_order = [f"{word}\t{count}" for word, count in sorted(counts.items())]
    assert sorted(lines) == in_order != lines
    assert done(mapreduce("output", "wc", "--merged")).stdout.splitlines() == in_order
    assert done(mapreduce("output", "wc", "--merged", "-o", tmp_path / "wc")).stdout == ""
    assert (tmp_path / "wc").read_text().splitlines() == in_order
    assert [file.name for file in tmp_path.iterdir()] == ["wc"]
    failed(mapreduce("output", "wc", "-o", tmp_path), 2, "is a folder")
    failed(mapreduce("output", "wc", "-o", tmp_path / "no" / "wc"), 2, "can't be written")
    assert done(mapreduce("status", "wc")).stdout.startswith("job wc: succeeded")
    record = json.loads(done(mapreduce("status", "wc", "--json")).stdout)
    assert (record["state"], record["reduce"]["done"]) == ("succeeded", 2)
    listed = json.loads(done(mapreduce("jobs", "--json")).stdout)
    assert "wc" in [record["name"] for record in listed]
    assert "succeeded" in done(mapreduce("jobs")).stdout
    failed(mapreduce("run_job", "wc"), 2, "'wc' has succeeded")
    failed(new_job(mapreduce, "wc"), 2, "there is a job 'wc' already")
    failed(
        mapreduce("new_job", "again", WORDCOUNT, "--input", "/texts", "--output", "/out/wc"),
        2,
        "'/out/wc' exists already",
    )


LOG = """\
10.0.0.1 - - [10/Oct/2000:13:55:36 -0700] "GET /a HTTP/1.0" 200 10
no request
10.0.0.1 - - [10/Oct/2000:13:55:36 -0700] "GET /a HTTP/1.0" 500 -
"""


@pytest.mark.long
def test_examples_run_on_a_cluster_without_a_change(
    mapreduce: Call, config: ClusterConfig, tmp_path: Path
) -> None:
    """The examples cover several steps, a side file, and named outputs."""
    for name, text in (("log", LOG), ("points", "0\n1\n9\n"), ("start", "0\n9\n")):
        (tmp_path / name).write_text(text)
        done(CliRunner().invoke(dynamo_main, ["put", str(tmp_path / name), f"/examples/{name}"]))
    for example, read, *more in (
        ("log_analysis", "log", "--set", "reducers=2"),
        ("kmeans", "points", "--set", f"start={tmp_path / 'start'}", "--set", "rounds=2"),
    ):
        source = WORDCOUNT.with_name(f"{example}.py")
        paths = ("--input", f"/examples/{read}", "--output", f"/out/{example}")
        done(mapreduce("new_job", example, source, *paths, *more))
        if example == "kmeans":
            (tmp_path / "start").unlink()  # new_job has copied the file to the store
        done(mapreduce("run_job", example, "--wait"))
    [row] = map(json.loads, done(mapreduce("output", "log_analysis")).stdout.splitlines())
    assert (row["requests"], row["errors"], row["bytes"]) == (2, 1, 10)
    bad = done(mapreduce("output", "log_analysis", "--named", "bad")).stdout
    assert bad.endswith("\tno request\n")
    failed(mapreduce("output", "log_analysis", "--named", "good"), 2, "named outputs: bad")
    assert done(mapreduce("output", "kmeans")).stdout == (
        '[0,{"points":2,"centre":[0.5]}]\n[1,{"points":1,"centre":[9.0]}]\n'
    )


@pytest.mark.guarantee("a task fails")
def test_a_job_that_fails_shows_the_users_traceback(mapreduce: Call, tmp_path: Path) -> None:
    source = tmp_path / "failing.py"
    source.write_text(FAILING)
    done(new_job(mapreduce, "bad", source, "--max-attempts", "2"))
    result = mapreduce("run_job", "bad", "--wait")
    failed(result, 1, "job bad failed")
    assert "failing.py" in result.stdout
    assert "LookupError: no such luck" in result.stdout
    assert "looking at 0" in done(mapreduce("logs", "bad")).stdout
    assert "== map-00000.1" in done(mapreduce("logs", "bad", "map-00000")).stdout
    assert "no task of job bad like reduce" in done(mapreduce("logs", "bad", "reduce")).stderr
    failed(mapreduce("output", "bad"), 2, "has no output")
    again = mapreduce("replay", "bad", "map-00000")
    assert again.exit_code == 1
    assert again.stderr.startswith('Traceback (most recent call last):\n  File "' + str(source))
    assert "LookupError: no such luck" in again.stderr
    assert "task map-00000 of job bad raised this error after 0 pairs" in again.stderr
    failed(mapreduce("replay", "bad", "map"), 2, "is not a task name")


PRINTS_SECRETS = """\
import os
def MyMapper(key, value):
    print("printed", os.environ["TOKEN"], os.environ["PIN"])
    os.system("echo echoed $TOKEN >&2")
    yield "pair", 123
    raise LookupError(os.environ["TOKEN"], 123)
"""


@pytest.mark.long
def test_replay_masks_secrets_except_in_output_pairs_and_the_debugger(
    mapreduce: Call, config: ClusterConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    def replay(name: str, *more: str) -> subprocess.CompletedProcess[str]:
        command = [sys.executable, "-m", "mapreduce", "replay", name, "map-00000", *more]
        command += ["--config", str(config.path)]
        return subprocess.run(command, input="p 120 + 3\n", capture_output=True, text=True)

    (tmp_path / "talks.py").write_text(PRINTS_SECRETS)
    options = "--reducers", "0", "--max-attempts", "1", "--env", "TOKEN=sesame", "--env", "PIN=123"
    done(new_job(mapreduce, "talks", tmp_path / "talks.py", *options))
    program = "--mapper", "sh -c 'echo is $TOKEN >&2; false'"
    done(mapreduce("new_job", "echoes", *program, "--input", "/texts", "--output", "/e", *options))
    for name in "talks", "echoes":
        failed(mapreduce("run_job", name, "--wait"), 1, "failed")
    failed(mapreduce("replay", "talks", "map-00000"), 2, "export it here for the replay")
    monkeypatch.setenv("TOKEN", "sesame")
    monkeypatch.setenv("PIN", "123")
    talks, echoes = replay("talks", "--pdb"), replay("echoes")
    assert all(text in talks.stdout for text in ("printed *** ***", "pair\t123", "(Pdb) 123"))
    assert all(text in talks.stderr for text in ("echoed ***", "LookupError: ('***', ***)"))
    assert "its stderr ends with\nis ***" in echoes.stderr
    assert "sesame" not in talks.stdout + talks.stderr + echoes.stderr


@pytest.mark.long
def test_replace_keeps_the_old_job_unless_the_new_job_is_valid(
    mapreduce: Call, tmp_path: Path
) -> None:
    source = tmp_path / "failing.py"
    source.write_text(FAILING)
    done(new_job(mapreduce, "redone", source, "--max-attempts", "1"))
    failed(
        mapreduce("run_job", "redone", "--wait"), 1, "`mapreduce run_job redone --wait --update`"
    )
    before = done(mapreduce("status", "redone", "--json")).stdout
    for more, text in (
        (
            (),
            "replace it with --replace, choose another name, or remove it with `mapreduce rm redo",
        ),
        (("--replace", "--input", "/nowhere"), "no input '/nowhere'"),
        (("--replace", "--mapper", "Other"), "has no class Other"),
    ):
        failed(new_job(mapreduce, "redone", WORDCOUNT, *more), 2, text)
    assert done(mapreduce("status", "redone", "--json")).stdout == before
    assert "looking at 0" in done(mapreduce("logs", "redone")).stdout

    done(new_job(mapreduce, "redone", WORDCOUNT, "--replace"))
    assert json.loads(done(mapreduce("status", "redone", "--json")).stdout)["state"] == "new"
    assert "succeeded" in done(mapreduce("run_job", "redone", "--wait")).stdout
    words = done(mapreduce("output", "redone")).stdout
    failed(mapreduce("run_job", "redone"), 2, "replace it with `mapreduce run_job redone --update`")
    done(new_job(mapreduce, "redone", WORDCOUNT, "--replace"))
    done(mapreduce("run_job", "redone", "--wait"))
    assert done(mapreduce("output", "redone")).stdout == words
    done(mapreduce("rm", "redone", "--output"))


@pytest.mark.long
def test_update_is_refused_for_a_job_submitted_from_python(
    mapreduce: Call, config: ClusterConfig
) -> None:
    with Cluster(config.path) as cluster:
        cluster.run(Job("inside", mapper=Mapper, reducers=0), "/texts", output="/out/inside")
        names = [record["name"] for record in open_master(config).jobs()]
    [name] = [name for name in names if name.startswith("inside")]
    failed(mapreduce("run_job", name, "--update"), 2, "was not created by a command")
    done(mapreduce("rm", name, "--output"))


def test_a_job_can_be_killed(mapreduce: Call, tmp_path: Path) -> None:
    source = tmp_path / "slow.py"
    source.write_text(SLOW)
    done(new_job(mapreduce, "slow", source))
    assert "mapreduce status slow" in done(mapreduce("run_job", "slow")).stdout
    failed(mapreduce("run_job", "slow"), 2, "is running already")
    assert "job slow was killed" in done(mapreduce("kill_job", "slow")).stdout
    wait_until(lambda: "job slow: killed" in mapreduce("status", "slow").stdout, "the job's end")
    failed(mapreduce("kill_job", "slow"), 2, "is not running")


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    ("number", "exit_code"), [(signal.SIGINT, 1), (signal.SIGTERM, -signal.SIGTERM)]
)
def test_signal_to_a_waiting_command_leaves_the_job_running(
    mapreduce: Call, config: ClusterConfig, tmp_path: Path, number: int, exit_code: int
) -> None:
    source = tmp_path / "slow.py"
    source.write_text(SLOW)
    done(new_job(mapreduce, "long", source))
    command = [sys.executable, "-m", "dynamo.cli.mapreduce", "run_job", "long", "--wait"]
    environment = {**os.environ, "DYNAMO_CONFIG": str(config.path)}
    with subprocess.Popen(
        command, env=environment, stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True
    ) as waiting:
        wait_until(lambda: _running_maps(mapreduce, "long") == 1, "a running task")
        waiting.send_signal(number)
        _, errors = waiting.communicate(timeout=DEADLINE_S)
    try:
        assert waiting.returncode == exit_code, errors
        assert "job long continues; `mapreduce status long --wait` waits for it again" in errors
        assert _running_maps(mapreduce, "long") == 1
    finally:
        done(mapreduce("kill_job", "long"))
        wait_until(lambda: "killed" in mapreduce("status", "long").stdout, "the job's end")
        done(mapreduce("rm", "long", "--output"))


def test_waiting_for_an_unstarted_job_suggests_run_job_and_keeps_waiting(mapreduce: Call) -> None:
    done(new_job(mapreduce, "forgotten", WORDCOUNT))
    command = [sys.executable, "-m", "dynamo.cli.mapreduce", "status", "forgotten", "--wait"]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as waiting:
        warning = waiting.stderr.readline()
        done(mapreduce("run_job", "forgotten"))
        waiting.communicate(timeout=DEADLINE_S)
    done(mapreduce("rm", "forgotten", "--output"))
    assert "`mapreduce run_job forgotten`" in warning
    assert waiting.returncode == 0


def test_new_job_suggests_a_put_for_a_local_input(mapreduce: Call, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("books").mkdir()
    Path("books/a.txt").write_text("a")
    create = "new_job", "local", WORDCOUNT, "-o", "/out/local", "--input"
    for given in ("books", "books/", "./books/a.txt", "books/*.txt", f"{tmp_path}/books/"):
        failed(mapreduce(*create, given), 2, "store it with `dynamo put -r ")
    assert "dynamo put" not in mapreduce(*create, "/absent").stderr


def _running_maps(mapreduce: Call, job: str) -> int:
    return json.loads(done(mapreduce("status", job, "--json")).stdout)["map"]["running"]


# The cluster's status ----------------------------------------------------------------------------


def test_status_names_every_server(mapreduce: Call, config: ClusterConfig) -> None:
    listed = json.loads(done(mapreduce("status", "--json")).stdout)
    names = [f"{server['kind']} {server['name']}" for server in listed]
    assert names == ["node n1", "node n2", "node n3", "master m1", "worker w1", "worker w2"]
    assert {server["state"] for server in listed} == {"up"}
    assert config.node("n2").address in done(mapreduce("status")).stdout


def test_the_scoreboard_shows_every_worker_and_node(mapreduce: Call, config: ClusterConfig) -> None:
    told = json.loads(done(mapreduce("scoreboard", "--json")).stdout)
    workers = [(worker["name"], worker["strikes"]) for worker in told["workers"]["workers"]]
    assert workers == [("w1", 0), ("w2", 0)]
    contacts = {name: seen["state"] for name, seen in told["node_contacts"].items()}
    assert contacts == dict.fromkeys(["n1", "n2", "n3"], "up")
    shown = done(mapreduce("scoreboard")).stdout
    assert [line.split()[0] for line in shown.split("\n") if " idle " in line] == ["w1", "w2"]
    assert (
        config.node("n2").address in shown and "one strike for each 2.5 s without a report" in shown
    )
    assert [line.split()[2:4] for line in shown.split("\n") if " now " in line] == [
        ["up", "now"]
    ] * 3


def test_dynamo_status_names_every_node(config: ClusterConfig) -> None:
    result = done(CliRunner().invoke(dynamo_main, ["status", "--config", str(config.path)]))
    assert [line.split()[0] for line in result.stdout.split("\n") if " up " in line] == [
        "n1",
        "n2",
        "n3",
    ]


def test_commands_report_that_the_cluster_is_down(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    down = write_config(tmp_path, nodes=1, workers=1)
    monkeypatch.setenv("DYNAMO_CONFIG", str(down.path))
    call = CliRunner().invoke
    failed(call(main, ["jobs"]), 1, "no master answers at")
    failed(call(main, ["status"]), 1, "no answer from node n1, master m1, worker w1")
    failed(call(dynamo_main, ["status"]), 1, "no answer from n1")


def test_without_a_worker_a_job_does_not_start(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    small = write_config(tmp_path, nodes=1, workers=0)
    monkeypatch.setenv("DYNAMO_CONFIG", str(small.path))
    cluster = ClusterProcesses(small)
    call = CliRunner().invoke
    try:
        cluster.up(lambda line: None)
        done(call(dynamo_main, ["put", str(WORDCOUNT), "/texts/"]))
        done(call(main, ["new_job", "x", str(WORDCOUNT), "--input", "/texts", "--output", "/x"]))
        failed(call(main, ["run_job", "x"]), 1, "no worker is alive")
        with Cluster(small.path) as on, pytest.raises(DynamoError, match="no worker is alive"):
            on.submit(Job("y", mapper=Mapper), "/texts", name="y")
        assert [record["name"] for record in open_master(small).jobs()] == ["x"]
        assert json.loads(done(call(main, ["status", "x", "--json"])).stdout)["state"] == "new"
    finally:
        cluster.down(lambda line: None)


# Invalid commands --------------------------------------------------------------------------------


def test_a_job_that_cannot_run_is_refused_before_anything_changes(
    mapreduce: Call, tmp_path: Path
) -> None:
    before = done(mapreduce("jobs", "--json")).stdout
    (tmp_path / "broken.py").write_text("class MyMapper:\n  def map(self)\n")
    (tmp_path / "empty.py").write_text("")
    for arguments, text in (
        (("x", tmp_path / "broken.py"), "line 2"),
        (("x", tmp_path / "empty.py"), "has no class MyMapper"),
        (("x", tmp_path / "nowhere.py"), "nowhere.py: No such file"),
        (("x", WORDCOUNT, "--mapper", "Other"), "has no class Other"),
        (("x", WORDCOUNT, "--input-format", "xml"), "no input format 'xml'"),
        (("x", WORDCOUNT, "--output-format", "xml"), "no output format 'xml'"),
        (("x", WORDCOUNT, "--input", "/nowhere"), "no input '/nowhere'"),
        (("a/b", WORDCOUNT), "is not a valid job name"),
    ):
        failed(new_job(mapreduce, *arguments), 2, text)
    failed(mapreduce("run_job", "unknown"), 2, "no job 'unknown'")
    failed(mapreduce("status", "unknown"), 2, "no job 'unknown'")
    failed(mapreduce("logs", "unknown"), 2, "no job 'unknown'")
    assert done(mapreduce("jobs", "--json")).stdout == before


def test_jobs_command_fails_if_no_master_is_configured(tmp_path: Path) -> None:
    config = write_config(tmp_path, nodes=1, masters=0, workers=0)
    result = CliRunner().invoke(main, ["jobs", "--config", str(config.path)])
    failed(result, 2, "jobs need a master")


@pytest.mark.parametrize("name", list(main.commands))
def test_help_of_every_mapreduce_command_has_an_example(name: str) -> None:
    text = done(CliRunner().invoke(main, [name, "--help"])).stdout
    assert f"mapreduce {name}" in text.split("Example")[1]


# Jobs that run without a cluster -----------------------------------------------------------------


def test_a_job_runs_without_a_cluster(tmp_path: Path) -> None:
    (tmp_path / "book.txt").write_text(TEXT)
    arguments = ["run", str(WORDCOUNT), str(tmp_path / "book.txt"), "--processes", "1"]
    result = done(CliRunner().invoke(main, [*arguments, "-o", str(tmp_path / "out")]))
    assert "job wordcount: succeeded" in result.stderr
    lines = (tmp_path / "out" / "part-00000").read_text().splitlines()
    assert lines == [f"{word}\t{count}" for word, count in sorted(Counter(TEXT.split()).items())]
    failed(CliRunner().invoke(main, [*arguments, "-o", str(tmp_path / "out")]), 2, "exists already")


def test_a_local_job_that_cannot_run_is_refused(tmp_path: Path) -> None:
    (tmp_path / "failing.py").write_text(FAILING)
    (tmp_path / "book.txt").write_text(TEXT)
    book, output = str(tmp_path / "book.txt"), str(tmp_path / "out")
    call = CliRunner().invoke
    failed(call(main, ["run", "nowhere.py", book, "-o", output]), 2, "nowhere.py: No such file")
    failed(call(main, ["run", str(WORDCOUNT), "nowhere", "-o", output]), 2, "nowhere")
    failed(call(main, ["run", book, "-o", output]), 2, "SOURCE must be the Python file")
    result = call(main, ["run", str(tmp_path / "failing.py"), book, "-o", output])
    assert result.exit_code == 1
    assert "LookupError: no such luck" in result.stderr
    assert not Path(output).exists()


@pytest.mark.parametrize(
    ("source", "text"),
    [
        ("job = 1 / 0\n", "line 1, in <module>"),
        ("def job():\n    raise LookupError('none')\n", "line 2, in job"),
        ("def job():\n    return 7\n", "job is int; it has to be a mapreduce.Job"),
    ],
)
def test_error_in_a_job_file_is_reported_without_internal_frames(
    tmp_path: Path, source: str, text: str
) -> None:
    (tmp_path / "mine.py").write_text(source)
    result = CliRunner().invoke(
        main, ["run", str(tmp_path / "mine.py"), str(WORDCOUNT), "-o", str(tmp_path / "out")]
    )
    assert result.exit_code == 2
    assert text in result.stderr
    assert result.stderr.count("mine.py") <= 2
    assert "job_description" not in result.stderr


JOB_FOLDER_FILES = {
    "job.py": """\
from mapreduce import Mapper, Reducer
from numbers import double  # a file of this name comes before Python's own module, as for a program

class MyMapper(Mapper):
    def map(self, key, value):
        from tools.words import split
        for word in split(value):
            yield word, double(1)

class MyReducer(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)
""",
    "whole.py": """\
from mapreduce import Job
from job import MyMapper, MyReducer
job = Job("whole", mapper=MyMapper, reducer=MyReducer)
""",
    "numbers.py": "def double(number): return 2 * number\n",
    "json.py": "raise SystemExit('nobody has asked for this one')\n",
    "tools/__init__.py": "",
    "tools/words.py": """\
from pathlib import Path
STOP = Path(__file__).with_name("stop.txt").read_text().split()
def split(line): return [word for word in line.split() if word not in STOP]
""",
    "tools/stop.txt": "or not",
    "book.txt": "to be or not to be",
}


@pytest.fixture
def beside(tmp_path: Path) -> Path:
    """Return a folder with job files and the modules that they import."""
    for name, text in JOB_FOLDER_FILES.items():
        path = tmp_path / "beside" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return tmp_path / "beside"


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("source", ["job.py", "whole.py"])
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_modules_beside_a_job_file_are_available_to_tasks(
    beside: Path, source: str, runner: str
) -> None:
    before = dict(sys.modules)
    command = ["run", str(beside / source), str(beside / "book.txt"), "-o", str(beside / "out")]
    done(CliRunner().invoke(main, [*command, "--runner", runner, "--processes", "1"]))
    assert (beside / "out" / "part-00000").read_text() == "be\t4\nto\t4\n"
    assert sys.modules["numbers"] is before["numbers"]
    assert not {"tools", "tools.words", "job"} & sys.modules.keys()


def test_modules_beside_a_job_file_are_sent_to_the_cluster(mapreduce: Call, beside: Path) -> None:
    done(CliRunner().invoke(dynamo_main, ["put", str(beside / "book.txt"), "/beside/book.txt"]))
    paths = ("--input", "/beside", "--output", "/out/beside")
    done(mapreduce("new_job", "beside", beside / "whole.py", *paths))
    for file in beside.rglob("*.*"):
        file.unlink()
    done(mapreduce("run_job", "beside", "--wait"))
    assert done(mapreduce("output", "beside")).stdout == "be\t4\nto\t4\n"


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    "source",
    [
        "import helper\nfrom mapreduce import Job, Mapper\njob = Job('j', mapper=Mapper)\n",
        "import helper\nfrom mapreduce import Mapper as MyMapper, Reducer as MyReducer\n",
        "from mapreduce import Mapper, Reducer as MyReducer\nclass MyMapper(Mapper):\n"
        "    def map(self, key, value):\n        import helper\n        yield key, value\n",
    ],
)
def test_module_option_ships_a_module_from_another_folder(tmp_path: Path, source: str) -> None:
    (tmp_path / "mine.py").write_text(source)
    (tmp_path / "book.txt").write_text("to be\n")
    (tmp_path / "library").mkdir()
    (tmp_path / "library" / "helper.py").write_text("")
    paths = [str(tmp_path / name) for name in ("mine.py", "book.txt")]
    command = ["run", *paths, "-o", str(tmp_path / "out"), "--processes", "1"]
    result = CliRunner().invoke(main, [*command, "--max-attempts", "1"])
    assert result.exit_code in (1, 2)
    assert "No module named 'helper'" in result.stderr
    assert "--module PATH" in result.stderr
    done(CliRunner().invoke(main, [*command, "--module", str(tmp_path / "library" / "helper.py")]))
    assert (tmp_path / "out" / "part-00000").read_text() == "0\tto be\n"
    assert "helper" not in sys.modules


def test_a_job_is_named_after_its_file() -> None:
    assert default_name(Path("/x/word count.py"), {}) == "word-count"
    assert default_name(Path("/x/---.py"), {}) == "job"


@pytest.mark.long
def test_a_task_of_a_later_step_has_one_name_in_all_commands(
    mapreduce: Call, tmp_path: Path
) -> None:
    source = tmp_path / "later.py"
    source.write_text(
        "from mapreduce import Job, Mapper, Step\n"
        "def divide(key, value): yield key, 1 / 0\n"
        "job = Job('later', steps=[Step(mapper=m, reducers=0) for m in (Mapper, divide)])\n"
    )
    done(new_job(mapreduce, "second-step", source, "--max-attempts", "1"))
    done(mapreduce("run_job", "second-step"))
    ended = mapreduce("status", "second-step", "--wait", "--json")
    assert ended.exit_code == 1
    record = json.loads(ended.stdout)
    assert record.keys() == json.loads(mapreduce("status", "second-step", "--json").stdout).keys()
    task = record["first_error"].split()[0]
    assert task.startswith("2/map-")
    wait_until(lambda: "ZeroDivision" in mapreduce("logs", "second-step", task).stdout, "its log")
    assert "ZeroDivision" in mapreduce("replay", "second-step", task).stderr
    assert "2/map-00000" in done(mapreduce("replay", "second-step", "map-00000")).stderr
    done(mapreduce("rm", "second-step", "--yes"))


def test_the_status_of_the_cluster_names_every_process(
    mapreduce: Call, config: ClusterConfig
) -> None:
    rows = json.loads(done(mapreduce("status", "--json")).stdout)
    running = ClusterProcesses(config).running()
    expected = {(s.kind, s.name): str(process.pid) for s, process in running.items()}
    assert {(row["kind"], row["name"]): row["pid"] for row in rows} == expected
    assert {row["state"] for row in rows} == {"up"}
