"""How the commands report resource usage and profiles, locally and on a cluster."""

import json
from pathlib import Path

import pytest

from tests.cli.conftest import TEXT, Call
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow

JOB = """
from mapreduce import Mapper, Reducer

class MyMapper(Mapper):
    def setup(self):
        sum(range(10**7))
        if self.context.task.endswith(".1") and self.context.params:
            raise ValueError(len(b"x" * (150 << 20)))

class MyReducer(Reducer): ...
"""
HOT_LINE = "job.py:6 in setup  sum(range(10**7))"


@pytest.fixture
def source(tmp_path: Path) -> Path:
    (tmp_path / "job.py").write_text(JOB)
    return tmp_path / "job.py"


def test_run_prints_the_usage_and_the_hottest_line(mapreduce: Call, source: Path) -> None:
    source.with_name("in").write_text(TEXT)
    paths = source, source.with_name("in"), "-o", source.with_name("o")
    ran = mapreduce("run", *paths, "--profile", "--details")
    assert HOT_LINE in ran.output
    assert "of CPU time, peak memory" in ran.output


def test_profile_option_is_refused_for_executables(mapreduce: Call, source: Path) -> None:
    text = source.rename(source.with_name("in"))
    ran = mapreduce("run", "--mapper", "cat", text, "-o", source.with_name("o"), "--profile")
    assert ran.exit_code
    assert "leave out --profile" in ran.output
    assert not source.with_name("o").exists()


@pytest.mark.long
def test_cluster_records_the_profile_and_the_usage_of_failed_attempts_too(
    mapreduce: Call, source: Path
) -> None:
    paths = "--input", "/texts/hamlet", "--output", "/out/used"
    assert not mapreduce("new_job", "used", source, *paths, "--profile", "--set", "a=b").exit_code
    assert HOT_LINE in mapreduce("run_job", "used", "--wait").output

    record = json.loads(mapreduce("status", "used", "--json").stdout)
    assert "sum(range(10**7))" in [line["source"] for line in record["profile"]]
    assert record["told"][0]["map"]["usage"]["records"] == TEXT.count("\n")
    assert all(task["usage"]["peak_memory_bytes"] for task in record["slowest"])

    def past() -> list[dict]:
        return json.loads(mapreduce("history", "used", "--json").stdout)["tasks"]

    wait_until(past, "the history of the run")
    failed, won = (one["usage"]["peak_memory_bytes"] for one in past()[0]["attempts"])
    assert failed > 150 << 20 > won
    assert "MiB" in mapreduce("history", "used").output
    assert not mapreduce("rm", "used", "--output").exit_code


STUCK = """
import time
from mapreduce import Mapper

class MyMapper(Mapper):
    def map(self, key, value):
        held = b"x" * (100 << 20)
        time.sleep(600)
"""


def test_history_of_a_killed_job_includes_the_resource_usage_of_its_attempt(
    mapreduce: Call, source: Path
) -> None:
    def is_measured() -> bool:
        tasks = json.loads(mapreduce("status", "stuck", "--json").stdout)["tasks"]
        usages = [task["usage"] for task in tasks if task["usage"]]
        return any(one["records"] and one["peak_memory_bytes"] > 100 << 20 for one in usages)

    def past() -> list[dict]:
        shown = mapreduce("history", "stuck", "--json")
        return [] if shown.exit_code else json.loads(shown.stdout)["tasks"]

    source.write_text(STUCK)
    paths = "--input", "/texts/hamlet", "--output", "/out/stuck", "--reducers", "0"
    assert not mapreduce("new_job", "stuck", source, *paths).exit_code
    assert not mapreduce("run_job", "stuck").exit_code
    wait_until(is_measured, "the usage of the running attempt")
    assert not mapreduce("kill_job", "stuck").exit_code
    killed = wait_until(past, "the history of the run")[0]["attempts"][0]
    assert (killed["state"], killed["usage"]["records"]) == ("killed", TEXT.count("\n"))
    assert killed["usage"]["peak_memory_bytes"] > 100 << 20
    assert "MiB" in mapreduce("history", "stuck").output
    wait_until(lambda: not mapreduce("rm", "stuck").exit_code, "the removal")
