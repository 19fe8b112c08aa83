"""Tests that async mappers run calls concurrently, and match the output of synchronous mappers."""

import asyncio
import contextlib
import functools
import itertools
import threading
from collections import Counter

import pytest

from dynamo.cli.jobs.job_description import describe
from dynamo.store import MemoryStore
from mapreduce import Dataset, Input, Job, Mapper, Reducer, Step, remembered
from mapreduce.engine.plan.options import CONCURRENCY
from mapreduce.engine.runs import effects
from mapreduce.engine.runs.lifecycle import Begin
from mapreduce.engine.runs.run import Run
from mapreduce.engine.runs.tracker import Assign, RunEvent, Tracker
from mapreduce.engine.scheduling import events
from mapreduce.engine.scheduling.scheduler import Scheduler
from mapreduce.engine.tasks import attempts
from mapreduce.engine.usercode import awaiting
from mapreduce.engine.usercode.isolation.per_process import new_scope
from mapreduce.errors import JobError, JobFailed, NotAPair
from tests.mapreduce.engine.usercode.service import (
    ANSWERS,
    TEXT,
    WORDS,
    Asks,
    AsksInOneSession,
    serving,
    session,
)
from tests.support import lengths
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


@pytest.fixture
def words(tmp_path):
    (tmp_path / "words").write_text(TEXT)
    return tmp_path / "words"


@pytest.mark.max_cases(slow=2)
@lengths.each(runner=["inline", "local"], concurrency=[0, 1, 50])
def test_async_mapper_is_called_once_per_record_at_the_given_concurrency(
    runner, concurrency, words
):
    with serving(together=concurrency or CONCURRENCY) as service:
        job = Job("ask", mapper=Asks, concurrency=concurrency, params={"url": service.url})
        assert list(job.run(words, runner=runner)) == ANSWERS
    assert service.calls == Counter(WORDS)
    assert service.most_at_once == (concurrency or CONCURRENCY)


@pytest.mark.parametrize(
    ("path", "options", "tasks"),
    [
        ("range:170", {}, 4),
        ("range:170:each=20", {}, 3),
        ("range:170:each=85", {}, 2),
        ("range:170:each=20", {"combine_files": False}, 9),
    ],
)
def test_range_input_is_split_into_tasks_large_enough_for_the_concurrency(path, options, tasks):
    result = Job("range", mapper=Picky, concurrency=50, **options).run(path, runner="inline")
    assert [number for number, _ in result] == list(range(170))
    assert result.summary["steps"][0]["map"]["tasks"] == tasks


def test_a_client_from_per_process_serves_all_tasks(words):
    with serving() as service:
        job = Job("ask", mapper=AsksInOneSession, split_bytes=200, params={"url": service.url})
        result = job.run(words, processes=1)
    assert list(result) == ANSWERS
    assert result.summary["steps"][0]["map"]["tasks"] > 3
    assert result.summary["steps"][0]["map"]["failed_attempts"] == 0


async def turns(count):
    for _ in range(count):
        await asyncio.sleep(0)


class Plain(Mapper):
    """A synchronous mapper that uses all mapper features, and mutates a list shared by calls."""

    def setup(self):
        self.shared = []
        self.context.emit("setup", self.context.input)

    def first(self, word):
        self.shared[:] = [word]
        self.context.count("words")
        self.context.emit(self.context.input, self.shared)

    def second(self, word):
        self.shared[:] = [word, word]
        self.context.emit(word, self.shared, to="other")
        return [(self.context.input, self.shared)]

    def map(self, key, word):
        self.first(word)
        return self.second(word)

    def cleanup(self):
        yield "cleanup", self.context.counters["words"]


class Returns(Plain):
    async def map(self, key, word):
        self.first(word)
        await turns(hash(word) % 50)
        return self.second(word)


class Yields(Plain):
    async def map(self, key, word):
        self.first(word)
        await turns(hash(word) % 50)
        yield self.second(word)[0]


class Batches(Plain):
    async def map_batch(self, records):
        for _, word in records:
            self.first(word)
            await turns(hash(word) % 5)
            yield self.second(word)[0]


@pytest.mark.parametrize("mapper", [Returns, Yields, Batches])
def test_async_mapper_output_matches_a_synchronous_mapper(mapper, tmp_path):
    (tmp_path / "in").mkdir()
    for number in range(20):
        (tmp_path / "in" / f"{number:02}").write_text("\n".join(WORDS[number::20]))

    def written(mapper):
        output = tmp_path / mapper.__name__
        job = Job("all", mapper=mapper, outputs={"other": "text"}, least_split_bytes=10_000)
        result = job.run(tmp_path / "in", output=output, runner="inline")
        return result.counters, {path.name: path.read_text() for path in output.glob("*-*")}

    counters, files = written(mapper)
    assert (counters, files) == written(Plain)
    assert (counters["words"], len(files)) == (170, 2)


def test_map_table_may_be_async(words):
    class Tables(Mapper):
        async def map_table(self, table):
            return table.select(["line", "position"])

    result = Job("tables", mapper=Tables, reducer="count").run(words, runner="inline")
    assert dict(result) == Counter(WORDS)


def test_read_ahead_is_bounded_while_an_async_call_is_slow():
    limit, read, finished = awaiting.AHEAD * 3, [], []
    release = threading.Event()

    async def call(number):
        if number == 0:
            await asyncio.to_thread(release.wait)
        finished.append(number)
        return number

    def watch():
        wait_until(lambda: len(finished) >= limit - 1, "the calls after the slow one")
        release.set()

    watcher = threading.Thread(target=watch)
    watcher.start()
    with new_scope(), contextlib.ExitStack() as ending:
        items = (read.append(number) or number for number in itertools.count())
        for taken, number in enumerate(
            itertools.islice(awaiting.mapped(call, items, 3, ending), 99)
        ):
            assert number == taken
            assert len(read) - taken <= limit
    watcher.join()


class Hangs(Mapper):
    """A mapper that raises an error at "word5", while its earlier calls hang until cancelled."""

    def setup(self):
        self.log = self.context.params["log"]

    def note(self, text):
        with open(self.log, "a") as file:  # noqa: PTH123
            print(text, file=file)

    async def map(self, key, word):
        if word == "word5":
            raise {"exit": SystemExit, "error": ValueError}[self.context.params["kind"]]("no")
        try:
            await asyncio.Event().wait()
        finally:
            await turns(3)
            self.note(word)


@pytest.mark.parametrize(("kind", "error"), [("error", ValueError), ("exit", SystemExit)])
def test_async_mapper_error_names_its_record_and_cancels_other_calls(kind, error, words, tmp_path):
    threads = set(threading.enumerate())
    job = Job("hangs", mapper=Hangs, concurrency=6, params={"log": tmp_path / "log", "kind": kind})
    with pytest.raises(error) as raised:
        job.run(words, runner="inline")
    [note] = raised.value.__notes__
    assert note.startswith("in Hangs.map (")
    assert note.endswith(f"at the record (30, 'word5') of {str(words)!r}")
    assert sorted((tmp_path / "log").read_text().split()) == WORDS[:5]
    assert set(threading.enumerate()) <= threads


def test_invalid_pair_from_async_mapper_names_its_record_and_cancels_other_calls(words):
    class Careless(Mapper):
        async def map(self, key, word):
            if key > 12:
                await asyncio.Event().wait()
            yield (word, 1) if key < 12 else word

    with pytest.raises(NotAPair, match=r"at the record \(12, 'word2'\)"):
        Job("careless", mapper=Careless, reducer="sum").run(words, runner="inline")


class Picky(Mapper):
    async def map(self, key, word):
        await turns(key % 7)
        if word in ("word20", "word21"):
            raise ValueError(word)
        self.context.count("good")
        yield word, str(word).upper()


def test_traceback_begins_in_the_async_mapper(words):
    with pytest.raises(JobFailed) as raised:
        Job("picky", mapper=Picky, max_attempts=1).run(words)
    assert raised.value.traceback.splitlines()[1].endswith("in map")


def test_async_mapper_skips_bad_records(words):
    result = Job("picky", mapper=Picky, skip_bad_records=2, max_attempts=1).run(words)
    assert list(result) == ANSWERS[:20] + ANSWERS[22:]
    assert (result.counters["good"], result.counters["skipped_records"]) == (168, 2)


def test_async_job_runs_inline_inside_a_running_event_loop(words):
    async def cell():
        return Job("all", mapper=Returns, outputs={"other": "text"}).run(words, runner="inline")

    assert asyncio.run(cell()).counters["words"] == 170


@pytest.mark.parametrize(
    ("backups", "expected"),
    [(None, [False, True, False]), (True, [True] * 3), (False, [False] * 3)],
)
def test_steps_with_async_mappers_have_no_backups_by_default(backups, expected):
    first, second = Step(mapper=functools.partial(Picky)), Step(mapper=Mapper)
    third = Step(inputs=[first, Input(second, mapper=Picky)])
    job = Job("steps", steps=[first, second, third], backups=backups)
    spec, _ = job._pickled("range:1", output="out", as_objects=True, same_machine=True)
    run = Run("steps-1", spec, Scheduler(), "store", "/work")
    assert [run.started(subjob).backups for subjob in run.subjobs.values()] == expected


ASYNC = "class Base(Mapper):\n    async def map(self, key, value): ...\n"


@pytest.mark.parametrize(
    ("source", "given", "expected"),
    [
        (ASYNC + "class MyMapper(Base): ...", {}, (CONCURRENCY, False)),
        (ASYNC + "class MyMapper(Base): ...", {"concurrency": 3, "backups": True}, (3, True)),
        (ASYNC + "class MyMapper(Base):\n    def map(self, key, value): ...", {}, (0, True)),
        ("async def MyMapper(key, value): ...", {}, (CONCURRENCY, False)),
        ("from elsewhere import MyMapper", {"concurrency": 3}, (3, False)),
    ],
)
def test_async_mappers_are_found_in_a_file_without_running_it(source, given, expected, tmp_path):
    (tmp_path / "job.py").write_text(source)
    spec, _ = describe("job", tmp_path / "job.py", ("in",), "out", reducers=0, **given)
    assert (spec.steps[0].concurrency, spec.has_backups(spec.steps[0])) == expected


def test_async_mapper_from_a_factory_has_the_default_concurrency(words):
    with serving(together=CONCURRENCY) as service:
        job = Job("made", mapper=lambda: Asks(), params={"url": service.url})
        assert list(job.run(words, runner="inline")) == ANSWERS
    assert (service.calls, service.most_at_once) == (Counter(WORDS), CONCURRENCY)


class Remembering(Mapper):
    def map(self, key, value):
        @remembered("answers")
        def ask(number):
            return number

        yield key, ask(value)


@pytest.mark.parametrize(
    ("kind", "backups", "expected"),
    [
        *((kind, None, 0) for kind in (Picky, Remembering)),
        *((kind, True, 1) for kind in (Picky, Remembering)),
        (Mapper, None, 1),
    ],
)
def test_the_first_result_of_an_async_or_remembering_mapper_turns_backups_off(
    kind, backups, expected, monkeypatch, tmp_path
):
    monkeypatch.chdir(tmp_path)
    results, attempt = [], attempts.run_attempt

    def noted(*arguments, **options):
        results.append(attempt(*arguments, **options))
        return results[-1]

    monkeypatch.setattr(attempts, "run_attempt", noted)
    job = Job("made", mapper=lambda: kind(), backups=backups)
    job.run("range:1", runner="inline")

    spec, _ = job._pickled("range:2:each=1", output="/out", as_objects=True, same_machine=True)
    scheduler = Scheduler()
    run, tracker = Run("made-1", spec, scheduler, "store", "/work"), Tracker(scheduler)
    effects.plan_first(MemoryStore(), run)
    for worker in "w1", "w2":
        tracker.handle(events.WorkerReported(worker, "", slots=1), 0.0)
    fast, slow = (one for one in tracker.handle(RunEvent(run, Begin()), 0.0) if type(one) is Assign)
    tracker.handle(events.AttemptSucceeded(fast.task.attempt, fast.worker, results[0]), 0.5)
    for now in range(1, 60):
        tracker.handle(events.WorkerReported(fast.worker, "", 1), now)
        tracker.handle(events.WorkerReported(slow.worker, "", 1, (slow.task.attempt,)), now)
        tracker.handle(events.Tick(), now)
    assert run.status().backups == expected


def test_concurrency_without_an_async_mapper_is_refused(tmp_path):
    with pytest.raises(JobError, match="concurrency of 5, but no async mapper"):
        Job("plain", mapper=Plain, concurrency=5).run("range:1", runner="inline")
    (tmp_path / "job.py").write_text("class MyMapper:\n    def map(self, key, value): ...")
    with pytest.raises(JobError, match="concurrency of 5, but no async mapper"):
        describe("job", tmp_path / "job.py", ("in",), "out", reducers=0, concurrency=5)


def test_invalid_async_signatures_and_negative_concurrency_are_refused():
    class All(Mapper):
        async def map_all(self, records): ...

    class Short(Mapper):
        async def map(self, value): ...

    with pytest.raises(JobError, match=r"map_all .* is async, but only"):
        Job("all", mapper=All)
    with pytest.raises(JobError, match="is called with a key and a value"):
        Job("short", mapper=Short)
    with pytest.raises(JobError, match=r"the reducer .* is async"):
        Job("reducer", mapper=Mapper, reducer=turns)
    with pytest.raises(JobError, match="concurrency must be from 0"):
        Job("negative", mapper=Picky, reducer=Reducer, concurrency=-1)


async def with_key(key, word):
    await turns(hash(word) % 50)
    yield word, word.upper()


async def of_value(word):
    await turns(hash(word) % 50)
    return [(word, word.upper())]


@pytest.mark.parametrize("function", [with_key, of_value, functools.partial(of_value)])
def test_a_plain_async_function_is_a_mapper(function, words):
    assert list(Job("function", mapper=function).run(words, runner="inline")) == ANSWERS


async def asked(url, word):
    async with session(url).get(f"/{word}") as response:
        return word, await response.text()


def test_async_dataset_map_is_called_once_per_item_without_backups():
    with serving(together=50) as service:
        answers = Dataset.from_items(WORDS).map(
            functools.partial(asked, service.url), concurrency=50
        )
        assert answers.collect(processes=1) == ANSWERS
    assert (service.calls, service.most_at_once) == (Counter(WORDS), 50)
    spec, _ = answers.to_job()._pickled(output="out", as_objects=True, same_machine=True)
    assert not spec.has_backups(spec.steps[0])


async def is_even(number, *others):
    return number % 2 == 0


@pytest.mark.parametrize("method", ["map", "filter", "map_values"])
def test_lambda_that_returns_a_coroutine_is_refused(method):
    operation = getattr(Dataset.from_items([(1, 1)]), method)
    with pytest.raises(JobError, match=rf"{method}\(lambda\) has returned a coroutine"):
        operation(lambda number: is_even(number)).count(runner="inline")
    with pytest.raises(JobError, match="concurrency works only with an async function"):
        operation(lambda number: is_even(number), concurrency=2)


def test_an_async_factory_is_refused_before_the_job_runs():
    with pytest.raises(JobError, match="is async, but only a mapper's map"):
        Job("async", mapper=functools.partial(is_even, 1))


def test_async_callable_object_may_take_only_the_value():
    class Double:
        async def __call__(self, value):
            return [(value, 2 * value)]

    assert list(Job("double", mapper=Double()).run([3], runner="inline")) == [(3, 6)]
