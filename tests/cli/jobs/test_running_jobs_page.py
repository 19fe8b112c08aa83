"""The manual's examples of running jobs work, and job commands handle mistakes and Ctrl-C."""

import contextlib
import inspect
import io
import json
import os
import pty
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.dynamo import main as dynamo_main
from dynamo.cli.mapreduce import main as mapreduce_main
from dynamo.config import ClusterConfig
from mapreduce import LocalCluster
from mapreduce.cluster.launch.cluster_keys import SETTING
from tests.cli.conftest import Call, done, failed, with_hamlet
from tests.cli.pages import assert_prints, blocks, commands
from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

PAGES = ("guides/running-jobs.md", "guides/failed-jobs.md", "reference/python-api.md")
PAGE = "\n".join((ROOT / "docs" / name).read_text("utf-8") for name in PAGES)
PAGE += "\n" + inspect.getdoc(LocalCluster)
COMMANDS = {"mapreduce": mapreduce_main, "dynamo": dynamo_main}

PATIENT = re.search(r"# patient\.py\n.*?(?=```)", PAGE, re.DOTALL)[0]


@pytest.fixture(scope="module")
def config(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterConfig]:
    yield from with_hamlet(tmp_path_factory.mktemp("cluster"), nodes=3, settings=SETTING)


@pytest.fixture
def folder(config: ClusterConfig, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Change to the folder of cluster.ini, and link the examples' inputs into it."""
    here = config.path.parent
    for name in ("docs", "examples"):
        if not (here / name).exists():
            (here / name).symlink_to(ROOT / name)
    monkeypatch.chdir(here)
    return here


# The examples in the manual ----------------------------------------------------------------------


@pytest.mark.long
def test_examples_of_the_running_jobs_and_python_api_pages_work(
    folder: Path, config: ClusterConfig, mapreduce: Call
) -> None:
    done(mapreduce("rm", "*", "--yes", "--output"))
    for language, text in blocks(PAGE):
        if source := re.match(r"# (\w+\.py)\n", text):
            (folder / source[1]).write_text(text)
        elif language == "python":
            with contextlib.redirect_stdout(io.StringIO()):
                exec(text, {"master_address": config.masters[0].address})
        else:
            for (program, *arguments), expected in commands(text):
                result = CliRunner().invoke(COMMANDS[program], arguments)
                if arguments[0] in ("submit", "replay", "run") and "careless" in arguments[1]:
                    assert result.exit_code == 1, result.output
                    assert "IndexError" in result.output + repr(result.exception)
                else:
                    assert result.exit_code == 0, result.output
                if expected:
                    assert_prints(result, expected)
    assert [record["name"] for record in listed(mapreduce)] == ["plain"]


def listed(mapreduce: Call, *arguments: str) -> list[dict]:
    return json.loads(done(mapreduce("jobs", "--json", *arguments)).stdout)


# Behaviour that the manual's examples don't cover ------------------------------------------------


@pytest.fixture
def patient(folder: Path, mapreduce: Call) -> Iterator[str]:
    """Create a job that would run until it is killed, and yield its name."""
    (folder / "patient.py").write_text(PATIENT)
    done(CliRunner().invoke(dynamo_main, ["put", "docs/guides/jobs.md", "/patient/"]))
    done(mapreduce("new_job", "hangs", "patient.py", "--input", "/patient", "--output", "/out/h"))
    yield "hangs"
    if listed(mapreduce, "--name", "hangs", "--state", "running"):
        done(mapreduce("kill_job", "hangs"))
    done(mapreduce("rm", "hangs"))


def test_job_list_is_filtered_by_state_name_and_limit(patient: str, mapreduce: Call) -> None:
    arguments = ("examples/wordcount.py", "--input", "/patient", "--output")
    for name in ("one", "two"):
        done(mapreduce("new_job", name, *arguments, f"/out/{name}"))
    names = [record["name"] for record in listed(mapreduce, "--state", "new")]
    assert names == ["two", "one", "hangs"]
    assert [r["name"] for r in listed(mapreduce, "--state", "new", "--limit", "1")] == ["two"]
    assert [record["name"] for record in listed(mapreduce, "--name", "o*")] == ["one"]
    assert listed(mapreduce, "--name", "one", "--state", "failed", "--state", "killed") == []
    done(mapreduce("rm", "one", "two", "--yes"))


def test_rm_with_a_pattern_asks_for_confirmation(patient: str, mapreduce: Call) -> None:
    done(mapreduce("run_job", patient))
    for answer, exit_code in (("n\n", 1), ("y\n", 2)):
        result = CliRunner().invoke(mapreduce_main, ["rm", "hang*"], input=answer)
        assert result.exit_code == exit_code
        assert "remove 1 job?" in result.stderr
    assert "job 'hangs' is running; `mapreduce kill_job hangs` ends it" in result.stderr
    failed(mapreduce("rm", "nobody"), 2, "no job 'nobody'")
    assert "no job matches that name" in done(mapreduce("rm", "x*")).stderr


def test_rm_asks_for_confirmation_for_two_job_names_but_not_for_one(
    patient: str, mapreduce: Call
) -> None:
    arguments = ("examples/wordcount.py", "--input", "/patient", "--output")
    for name in ("one", "two"):
        done(mapreduce("new_job", name, *arguments, f"/out/{name}"))
    result = CliRunner().invoke(mapreduce_main, ["rm", "one", "two"], input="n\n")
    assert result.exit_code == 1
    assert "remove 2 jobs?" in result.stderr
    for name in ("one", "two"):
        assert done(mapreduce("rm", name)).stdout == f"job {name} was removed\n"


@pytest.mark.long
def test_history_and_logs_report_nothing_for_a_job_that_never_ran(
    patient: str, mapreduce: Call
) -> None:
    assert "no run of job hangs has ended yet" in done(mapreduce("history", patient)).stderr
    failed(mapreduce("history", patient, "--run", "x"), 2, "job hangs has no past run 'x'")
    failed(mapreduce("history", "nobody"), 2, "no job 'nobody'")
    assert "no task of job hangs printed" in done(mapreduce("logs", patient)).stderr
    told = done(mapreduce("logs", patient, "map-00000", "--servers")).stderr
    assert "no server logged anything about map-00000 in the latest run of job hangs" in told
    failed(
        mapreduce("logs", patient, "--servers", "--follow"), 2, "can't be combined with --follow"
    )
    failed(mapreduce("drain", "w1", "--undo", "--wait"), 2, "can't be combined with --undo")


@pytest.mark.long
def test_a_second_ctrl_c_kills_the_job_after_asking(
    patient: str, mapreduce: Call, config: ClusterConfig
) -> None:
    command = [sys.executable, "-m", "dynamo.cli.mapreduce", "run_job", patient, "--wait"]
    terminal, its_end = pty.openpty()
    environment = {**os.environ, "DYNAMO_CONFIG": str(config.path), "PYTHONPATH": str(ROOT)}
    try:
        with subprocess.Popen(
            command, stdin=its_end, stdout=its_end, stderr=its_end, env=environment
        ) as waiting:
            os.close(its_end)
            wait_until(lambda: listed(mapreduce, "--state", "running"), "the job's start")
            waiting.send_signal(signal.SIGINT)
            seen = read_until(terminal, "Ctrl-C again")
            assert "job hangs continues; `mapreduce status hangs --wait` waits for it again" in seen
            waiting.send_signal(signal.SIGINT)
            read_until(terminal, "kill job hangs? [y/N]")
            os.write(terminal, b"y\n")
            read_until(terminal, "job hangs was killed")
            assert waiting.wait(DEADLINE_S) == 1
    finally:
        os.close(terminal)
    assert [r["state"] for r in listed(mapreduce, "--name", "hangs")] == ["killed"]


def read_until(terminal: int, text: str) -> str:
    """Read from a terminal until `text` appears, and return everything that was read."""
    seen = ""

    def found() -> bool:
        nonlocal seen
        with contextlib.suppress(OSError):  # the program has ended
            seen += os.read(terminal, 10_000).decode(errors="replace")
        return text in seen

    wait_until(found, repr(text))
    return seen
