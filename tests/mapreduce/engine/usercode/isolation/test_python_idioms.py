"""Tests that common Python idioms work in a task, or are refused with a reason."""

import asyncio
import functools
import os
import subprocess
import sys
import tempfile
import threading
import zipfile
from pathlib import Path

import pytest

from dynamo.cli.jobs.job_description import describe
from mapreduce import Job, Mapper, Reducer, hadoop
from mapreduce.errors import JobError
from mapreduce.runners.local import inline
from mapreduce.runners.local import runner as local
from tests.mapreduce.engine.usercode.isolation.task_runner import tasks

pytestmark = pytest.mark.slow

one_process = functools.partial(local.run, processes=1)


@pytest.fixture(autouse=True)
def own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run_source(run, source, *inputs):
    Path("habit.py").write_text(source)
    options = {"output_format": "pickle", "reducers": 0, "max_attempts": 1}
    return list(run(*describe("habit.v2", Path("habit.py"), inputs, "out", **options)))


# The current folder ------------------------------------------------------------------------------

CHDIR_JOB = """
import os
from mapreduce import Mapper
os.chdir("work")

class MyMapper(Mapper):
    def setup(self):
        os.chdir("deeper")
    def map(self, position, line):
        yield line, os.path.basename(os.getcwd())
"""


@pytest.mark.parametrize("run", [inline.run, one_process])
def test_chdir_moves_neither_inputs_nor_outputs(run):
    Path("work/deeper").mkdir(parents=True)
    Path("a.txt").write_text("plain\n")
    with zipfile.ZipFile("b.zip", "w") as archive:
        archive.writestr("b.txt", "packed\n")
    pairs = run_source(run, CHDIR_JOB, "a.txt", "b.zip", "zip://b.txt::b.zip")
    assert pairs == [("plain", "deeper"), ("packed", "deeper"), ("packed", "deeper")]
    assert list(Path("work").rglob("*")) == [Path("work/deeper")]


# Threads -----------------------------------------------------------------------------------------


@pytest.fixture
def frequent_switches():
    before = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    yield
    sys.setswitchinterval(before)


class Background(Mapper):
    """A mapper whose background threads emit pairs while the task maps records."""

    def setup(self):
        self.threads = [threading.Thread(target=self.work, args=(n,)) for n in range(6)]
        for thread in self.threads:
            thread.start()

    def work(self, thread):
        for number in range(2000):
            self.context.emit(thread, number, to="copy")
            self.context.emit(thread, number)
            self.context.count(f"pairs {number % 100}")

    def map(self, key, value):
        pass

    def cleanup(self):
        for thread in self.threads:
            thread.join()


def test_no_pairs_or_counts_from_background_threads_are_lost(frequent_switches):
    job = Job("threads", mapper=Background, outputs={"copy": "text"})
    result = job.run("range:50000:each=50000", output="out", runner="inline")
    expected = sorted(f"{thread}\t{number}" for thread in range(6) for number in range(2000))
    for part in ("part-00000", "copy-m-00000"):
        assert sorted(Path("out", part).read_text().splitlines()) == expected
    assert {result.counters[f"pairs {number}"] for number in range(100)} == {120}


def test_thread_can_write_to_a_hadoop_context():
    class Delegates(hadoop.Mapper):
        def map(self, key, value, context):
            thread = threading.Thread(
                target=lambda: [context.write(key, value) for _ in range(3000)]
            )
            thread.start()
            thread.join()

    Path("in").write_text("line\n")
    job = hadoop.Job("threads")
    job.set_mapper_class(Delegates)
    assert len(job.to_job().run("in", runner="inline")) == 3000


def test_daemon_thread_that_outlives_its_task_is_reported(capfd):
    class Forgets(Mapper):
        def setup(self):
            running = threading.Event()
            threading.Thread(
                target=lambda: (running.set(), threading.Event().wait()), daemon=True
            ).start()
            running.wait()

    Job("forgets", mapper=Forgets).run("range:1")
    assert "join it in cleanup()" in capfd.readouterr().err


# Process pools -----------------------------------------------------------------------------------

POOLS = """
import multiprocessing
from typing import NamedTuple
from mapreduce import Job, Mapper

class Square(NamedTuple):
    area: int

def prepare(given):
    global power
    power = given

def square(side):
    return Square(side ** power)

class MyMapper(Mapper):
    def map(self, side, _):
        with multiprocessing.get_context({start!r}).Pool(1, prepare, (2,)) as pool:
            found = pool.apply_async(square, (side + 2,)), pool.apply_async(self.emits)
            yield found[0].get(120).area, found[1].get(120)

    def emits(self):
        try:
            self.context.emit("lost", 1)
        except Exception as error:
            return self.context.task if "another process" in str(error) else error

if __name__ == "__main__":
    print(list(Job("pools", mapper=MyMapper, max_attempts=1).run("range:2", processes=1)))
"""
SQUARES = [(4, "map-00000.1"), (9, "map-00001.1")]
STARTS = ["fork", "spawn", "forkserver"]


@pytest.fixture
def temporary(monkeypatch):
    # Unlike `tmp_path`, this folder's path is short enough for a Unix socket.
    with tempfile.TemporaryDirectory() as folder:
        monkeypatch.setenv("TMPDIR", folder)
        yield Path(folder)


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("start", STARTS)
def test_process_pool_runs_functions_and_methods_of_a_job_file(start, capfd, temporary):
    assert run_source(one_process, POOLS.format(start=start), "range:2") == SQUARES
    assert "resource_tracker" not in capfd.readouterr().err
    assert not list(temporary.iterdir())


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("start", STARTS)
def test_process_pool_runs_functions_and_methods_of_the_main_program(start):
    # With -c, the program has no source file, as in a notebook.
    command = [sys.executable, "-c", POOLS.format(start=start)]
    done = subprocess.run(command, capture_output=True, text=True)
    assert done.stdout == f"{SQUARES}\n", done.stderr


def test_a_forked_process_cannot_emit():
    class Forks(Mapper):
        def map(self, key, value):
            import multiprocessing

            child = multiprocessing.get_context("fork").Process(
                target=self.context.emit, args=(1, 1)
            )
            child.start()
            child.join()
            return [("exit code", child.exitcode)]

    assert list(Job("forks", mapper=Forks).run("range:1")) == [("exit code", 1)]


@pytest.mark.skipif(not hasattr(os, "sched_setaffinity"), reason="does not apply: no affinity")
def test_a_run_on_one_cpu_has_one_process():
    class Where(Mapper):
        def map(self, key, value):
            yield os.getpid(), 1

    allowed = os.sched_getaffinity(0)
    os.sched_setaffinity(0, [min(allowed)])
    try:
        assert len(dict(Job("where", mapper=Where).run("range:8"))) == 1
    finally:
        os.sched_setaffinity(0, allowed)


# asyncio -----------------------------------------------------------------------------------------

LOOPS = """
import asyncio
from mapreduce import Mapper
{top}

class MyMapper(Mapper):
    def map(self, number, _):
        if number == 1:
            return [(number, asyncio.run(asyncio.sleep(0, "ran")))]
        loop = asyncio.get_event_loop()
        result = loop.run_until_complete(asyncio.sleep(0, "ran"))
        loop.close()
        return [(number, result)]
"""
SETS_LOOP = "asyncio.set_event_loop(asyncio.new_event_loop())"


@pytest.mark.parametrize("top", [SETS_LOOP] if sys.version_info >= (3, 14) else [SETS_LOOP, ""])
def test_each_task_has_an_open_event_loop(top):
    pairs = run_source(one_process, LOOPS.format(top=top), "range:4")
    assert pairs == [(number, "ran") for number in range(4)]


def test_inline_run_preserves_the_callers_event_loop():
    class Runs(Mapper):
        def setup(self):
            asyncio.run(asyncio.sleep(0))

    with asyncio.Runner() as runner:
        Job("runs", mapper=Runs).run("range:1", runner="inline")
        assert asyncio.get_event_loop() is runner.get_loop()


async def coroutine(*arguments):
    pass


async def generator(*arguments):
    yield 1, 1


@pytest.mark.parametrize("method", [coroutine, generator])
@pytest.mark.parametrize("role", ["mapper", "reducer"])
@pytest.mark.parametrize("name", ["setup", "work", "cleanup"])
def test_async_methods_that_nothing_would_await_are_refused(name, role, method):
    base, work = (Mapper, "map") if role == "mapper" else (Reducer, "reduce")

    def job(function):
        return Job("async", **{role: type("Own", (base,), {name.replace("work", work): function})})

    if (role, name) != ("mapper", "work"):
        with pytest.raises(JobError, match=f"{method.__name__} .* is async"):
            job(method)
    with pytest.raises(JobError, match="is async"):
        job(lambda *arguments: method()).run("range:1", runner="inline")


# Random generators -------------------------------------------------------------------------------


GENERATORS = [
    "random.Random({})",
    "numpy.random.default_rng({})",
    "numpy.random.Generator(numpy.random.Philox({}))",
    "numpy.random.RandomState({})",
    "numpy.random.RandomState(numpy.random.PCG64({}))",
]


@pytest.mark.parametrize("changes", [False, True])
@pytest.mark.parametrize("made", GENERATORS)
def test_global_random_generator_gives_each_task_distinct_repeatable_numbers(made, changes, capsys):
    def drawn(seed, order):
        source = f"""
import random, numpy
TOOLS = {{"coin": {made.format(seed)}, "dice": {made.format(seed + 10)}}}
COIN = TOOLS["coin"]
def task():
    TOOLS["used"] = {changes}
    return COIN.random(), TOOLS["coin"].random(), TOOLS["dice"].random()
TOOLS["used"] = False
"""
        with tasks(source) as run:
            return {index: run(index) for index in order}

    first, other_seed = drawn(3, [0, 1, 2]), drawn(4, [0, 1, 2])
    assert drawn(3, [2, 0, 0, 1]) == first
    assert len({number for one in (*first.values(), *other_seed.values()) for number in one}) == 18
    assert not capsys.readouterr().err


@pytest.mark.parametrize("made", GENERATORS)
def test_random_generator_in_unpicklable_object_is_reseeded_for_each_task(made):
    source = f"""
import random, threading, numpy
class Sampler:
    def __init__(self):
        self.lock = threading.Lock()
        self.tools = {{"dice": {made.format(3)}}}
SAMPLER = Sampler()
def task():
    return SAMPLER.tools["dice"].random()
"""
    with tasks(source) as run:
        drawn = [run(index) for index in (0, 1, 2, 0)]
    assert len(set(drawn)) == 3
    assert drawn[0] == drawn[3]


@pytest.mark.parametrize("made", GENERATORS)
def test_drawing_random_numbers_does_not_cause_globals_to_be_copied(made):
    source = f"""
import random, numpy
MODEL = {{"dice": {made.format(3)}}}
AS_LOADED = id(MODEL)
def task():
    MODEL["dice"].random()
    return id(MODEL) == AS_LOADED
"""
    with tasks(source) as run:
        assert [run(index) for index in range(3)] == [True] * 3
