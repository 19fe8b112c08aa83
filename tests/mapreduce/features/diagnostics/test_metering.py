"""Resource usage, hot keys and profiles of real jobs."""

import asyncio
import gzip
import importlib.util
import inspect
import json
import signal
import sys
import time

import pytest
from click.testing import CliRunner

from dynamo.cli.mapreduce import main
from mapreduce import Dataset, Executable, Job, Mapper, Reducer, Step
from mapreduce.errors import JobError, JobFailed
from mapreduce.features.diagnostics import stragglers
from mapreduce.features.outcomes import FullResult

pytestmark = pytest.mark.slow

MIB = 1 << 20
RUNNERS = ["inline", "local"]


def burn(seconds):
    until = time.process_time() + seconds
    while time.process_time() < until:
        pass


class Allocates(Mapper):
    def map(self, key, value):
        burn(0.2)
        yield len(b"x" * (200 * MIB)), value


class Words(Mapper):
    def map(self, key, value):
        return [(word, 1) for word in value.split()]


class Count(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)


@pytest.fixture
def line(tmp_path):
    (tmp_path / "line.txt").write_text("one line\n")
    return tmp_path / "line.txt"


def used(result):
    return [step["map"]["usage"] for step in result.summary["steps"]]


def test_warm_process_reports_cpu_time_and_peak_memory_per_attempt(line):
    steps = [Step(mapper=Allocates, reducers=0), Step(mapper=Mapper, reducers=0)]
    large, small = used(Job("peaks", steps=steps).run(line, processes=1))
    assert large["peak_memory_bytes"] > 200 * MIB > small["peak_memory_bytes"] > MIB
    assert large["cpu_seconds"] >= 0.2 > small["cpu_seconds"]
    assert large["records"] == small["records"] == 1


def test_peak_memory_includes_loading_the_jobs_code(line):
    source = line.with_name("job.py")
    source.write_text("from mapreduce import Mapper as MyMapper\nlen(b'x' * (200 << 20))")
    words = "run", source, line, "-o", line.with_name("out"), "--reducers", 0
    assert not CliRunner().invoke(main, list(map(str, words))).exit_code
    summary = json.loads(line.with_name("out").joinpath("_SUCCESS").read_text())
    assert summary["steps"][0]["map"]["usage"]["peak_memory_bytes"] > 200 * MIB


def test_local_runner_reports_the_resource_usage_of_a_killed_attempt(line):
    def hangs(key, value):
        signal.pause()

    with pytest.raises(JobFailed, match=r"It had used [\d.]+ s of CPU time, and \d+ MiB"):
        Job("hangs", mapper=hangs, max_attempts=1, time_limit_s=1).run(line)


def test_executables_usage_is_measured_even_after_a_larger_executable(line):
    def program(mib):
        code = f"import sys, time; x = b'x' * ({mib} << 20); print(sys.stdin.read(), end='')\n"
        code += "while time.process_time() < 0.2: pass"
        return Step(mapper=Executable([sys.executable, "-c", code]), reducers=0)

    job = Job("programs", steps=[program(300), program(150)])
    first, second = used(job.run(line, processes=1))
    assert first["peak_memory_bytes"] > 300 * MIB > second["peak_memory_bytes"] > 150 * MIB
    assert second["cpu_seconds"] >= 0.2


def test_reused_tasks_report_no_processed_records(line):
    job = Job("reused", mapper=Words, reducer=Count, reuse=True)
    assert [used(job.run(line, runner="inline"))[0]["records"] for _ in range(2)] == [1, 0]


# Hot keys ----------------------------------------------------------------------------------------


@pytest.fixture
def time_by_records(monkeypatch):
    """Make straggler detection see one millisecond per record instead of the real time."""
    monkeypatch.setattr(FullResult, "busy_seconds", property(lambda r: r.usage.records / 1000))
    notes = stragglers.notes
    monkeypatch.setattr(
        stragglers, "notes", lambda splits, results, _, *rest: notes(splits, results, 99, *rest)
    )


@pytest.mark.parametrize(
    ("step", "key"),
    [
        ({"mapper": Words, "reducer": Count}, "'hot'"),
        ({"mapper": Words, "reducer": Count, "sort_values": True}, "'hot'"),
        ({"mapper": Words, "reducer": Reducer}, "'hot'"),
        ({"mapper": Executable("tr ' ' '\\n'"), "reducer": Executable("uniq -c")}, "b'hot'"),
    ],
)
def test_straggler_note_of_a_real_job_names_the_hot_key(step, key, tmp_path, time_by_records):
    (tmp_path / "in.txt").write_text("".join(f"{'hot ' * 50}w{n}\n" for n in range(2000)))
    result = Job("hot", reducers=4, **step).run(tmp_path / "in.txt", runner="inline")
    [note] = result.notes
    assert note.text.startswith(f"the key {key} held the job up with ")
    assert 80_000 < int(note.text.split(" with ")[1].split()[0].replace(",", "")) <= 100_000
    assert str(note) in repr(result)


def test_straggler_note_of_a_real_job_names_the_unsplittable_file(tmp_path, time_by_records):
    (tmp_path / "large.gz").write_bytes(gzip.compress(b"to be\n" * 50_000))
    (tmp_path / "small.txt").write_text("or not\n")
    job = Job("file", mapper=Mapper, reducers=0, task_per_file=True)
    [note] = job.run(tmp_path, runner="inline").notes
    assert f"{tmp_path}/large.gz can't be split" in note.text


# Profiles ----------------------------------------------------------------------------------------


class Loops(Mapper):
    def map(self, key, value):
        total = 0
        for _ in range(1500):
            for number in range(1000):
                total += number * number % 7 + number * number % 5 + number * number % 3
            len(value.split())  # a profiler that samples at calls would blame this line
        yield "total", total


class Sleeps(Reducer):
    def reduce(self, key, values):
        time.sleep(1)
        yield key, sum(values)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("runner", RUNNERS)
def test_profile_includes_both_computing_and_sleeping_lines(runner, line):
    job = Job("profiled", mapper=Loops, reducer=Sleeps, profile=True)
    result = job.run(line, runner=runner)
    hottest = {one.function: one for one in reversed(result.profile)}
    source, first = inspect.getsourcelines(Loops)
    assert (hottest["map"].file, hottest["map"].line) == (__file__, first + 5)
    assert hottest["map"].source == source[5].strip()
    assert hottest["reduce"].source == "time.sleep(1)"


class Fetches(Mapper):
    @staticmethod
    async def item(item):
        await asyncio.sleep(1)
        burn(0.05)
        return item

    async def map(self, key, value):
        await asyncio.sleep(1)
        burn(0.05)
        yield key, value


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("runner", RUNNERS)
@pytest.mark.parametrize(
    "job",
    [
        Job("async", mapper=Fetches, reducers=0, inputs="range:8:each=8", profile=True),
        Dataset.range(8, per_task=8).map(Fetches.item).to_job(profile=True),
    ],
    ids=["mapper", "dataset"],
)
def test_the_profile_has_the_lines_of_async_functions(job, runner):
    result = job.run(runner=runner)
    profile = result.profile
    assert "await asyncio.sleep(1)" in {one.source for one in profile}
    assert "burn" in {one.function for one in profile}
    # Concurrent waits are counted once, so the total can't exceed the job's duration.
    assert sum(one.seconds for one in profile) < 1.5 * result.summary["seconds"]


@pytest.mark.long
def test_the_profile_is_the_sum_of_all_tasks_and_steps(tmp_path):
    class Burns(Mapper):
        def map(self, key, value):
            burn(0.1)
            yield key, value

    for name in "abc":
        (tmp_path / name).write_text("line\n")
    steps = [Step(mapper=Burns, reducers=0)] * 2
    result = Job("sum", steps=steps, task_per_file=True, profile=True).run(tmp_path)
    assert sum(one.seconds for one in result.profile if one.function == "burn") > 0.45


def test_a_profiled_task_survives_many_short_generators(line):
    class Generates(Mapper):
        def map(self, key, value):
            until = time.process_time() + 1
            while time.process_time() < until:
                sum(map(sum, ((n for n in (1,)) for _ in range(3000))))
            yield key, value

    assert Job("generators", mapper=Generates, profile=True, max_attempts=1).run(line).profile


def test_profiled_code_can_use_alarms(line):
    class Alarms(Mapper):
        def map(self, key, value):
            rung = []
            signal.signal(signal.SIGALRM, lambda *_: rung.append(1))
            signal.alarm(600)
            burn(0.05)
            yield "rung", len(rung)

    assert list(Job("alarms", mapper=Alarms, reducers=0, profile=True).run(line)) == [("rung", 0)]


def test_job_is_not_profiled_by_default(line):
    assert Job("plain", mapper=Words, reducer=Count).run(line, runner="inline").profile == []


def test_profiling_is_refused_if_pyinstrument_is_missing(monkeypatch):
    monkeypatch.setitem(sys.modules, "pyinstrument", None)
    assert importlib.util.find_spec("pyinstrument") is None
    with pytest.raises(JobError, match=r'pip install "pyinstrument>=5\.1,<6"'):
        Job("profiled", mapper=Loops, profile=True)
