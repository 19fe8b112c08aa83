"""Tests complete jobs that use the Hadoop-style API."""

import itertools
import json
import re
import subprocess
import sys
import time
from collections.abc import Callable, Iterator, Mapping
from enum import Enum
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from examples import hadoop_secondary_sort, hadoop_wordcount
from mapreduce.api import Context
from mapreduce.engine.scheduling.events import JobState
from mapreduce.errors import BadPair, JobError, JobFailed
from mapreduce.hadoop import (
    ControlledJob,
    DoubleWritable,
    IntWritable,
    Job,
    JobControl,
    LongWritable,
    Mapper,
    MultipleOutputs,
    NullWritable,
    Partitioner,
    Reducer,
    Text,
    TotalOrderPartitioner,
    WritableComparable,
    WritableComparator,
)
from mapreduce.hadoop.contexts import BATCH_PAIRS, MapContext
from mapreduce.hadoop.settings import Settings
from tests.mapreduce.hadoop.jobs import COUNTS, LINES, Sum, Words, counting, output
from tests.support.waiting import wait_until

pytestmark = pytest.mark.slow


def test_hadoop_word_count_example_counts_words(book: Path) -> None:
    job = hadoop_wordcount.word_count(runner="inline")
    job.set_num_reduce_tasks(3)
    job.add_input_path(book)
    job.set_output_path(book.parent / "out")
    assert sorted(output(job)) == COUNTS
    assert len(list(book.parent.glob("out/part-*"))) == 3
    assert (book.parent / "out" / "_SUCCESS").exists()
    assert job.get_counters()["combine_input_records"] == 8
    assert (job.map_progress(), job.reduce_progress()) == (1.0, 1.0)


# Composite keys ----------------------------------------------------------------------------------


@pytest.mark.parametrize("reducers", [1, 3])
def test_secondary_sort_orders_values_and_updates_the_current_key(
    tmp_path: Path, reducers: int
) -> None:
    (tmp_path / "r.csv").write_text("city,celsius\nOslo,3\nRome,17\nOslo,4.5\nOslo,-1\nRome,-20\n")

    class WithKeys(Reducer):
        def reduce(self, key, values, context):
            assert key is context.current_key
            pairs = [(context.current_key.celsius.get(), value.get()) for value in values]
            assert all(of_key == of_value for of_key, of_value in pairs)
            context.write(key.city, Text(" ".join(str(value) for _, value in pairs)))

    job = hadoop_secondary_sort.secondary_sort(runner="inline")
    job.set_reducer_class(WithKeys)
    job.set_num_reduce_tasks(reducers)
    job.add_input_path(tmp_path / "r.csv")
    job.set_output_path(tmp_path / "out")
    assert sorted(output(job)) == [("Oslo", "4.5 3.0 -1.0"), ("Rome", "17.0 -20.0")]
    assert job.find_counter("readings", "headers") == 1


class Caseless(WritableComparable):
    """A case-insensitive key class that is not a dataclass."""

    def __init__(self, text: str) -> None:
        self.text = text

    def write(self):
        return self.text

    @classmethod
    def read_fields(cls, written):
        return cls(written)

    def compare_to(self, other):
        mine, theirs = self.text.lower(), other.text.lower()
        return (mine > theirs) - (mine < theirs)

    def hash_code(self):
        return len(self.text)

    def __str__(self):
        return self.text.lower()


class Lengths(Partitioner):
    def get_partition(self, key, value, num_partitions):
        return len(key.get()) % num_partitions


class Backwards(WritableComparator):
    def compare(self, one, other):
        return -one.compare_to(other)


def test_keys_that_compare_equal_share_a_group_and_a_partition(book: Path) -> None:
    book.write_text("Whale sea whale\nSEA whale\n")

    class Any_(Mapper):  # noqa: N801
        def map(self, key, value, context):
            for word in str(value).split():
                context.write(Caseless(word), IntWritable(1))

    job = counting(book, mapper=Any_)
    job.set_output_key_class(Caseless)
    job.set_num_reduce_tasks(2)
    assert output(job) == [("sea", "2"), ("whale", "3")]
    assert [path.read_text() for path in sorted(book.parent.glob("out/part*"))] == [
        "",
        "sea\t2\nwhale\t3\n",
    ]


def test_custom_partitioner_and_sort_comparator_determine_output_order(book: Path) -> None:
    job = counting(book)
    job.set_partitioner_class(Lengths)
    job.set_sort_comparator_class(Backwards)
    job.set_num_reduce_tasks(2)
    assert [word for word, _ in output(job)] == ["to", "that", "or", "is", "be", "not"]


class ByValue(Partitioner):
    """Partitions by value, so pairs with the same key can go to different reducers."""

    def get_partition(self, key, value, num_partitions):
        assert num_partitions == 3
        return value.get() if type(value) is IntWritable else -1


class Numbered(Mapper):
    def map(self, key, value, context):
        for number, word in enumerate(str(value).split()):
            context.write(Text(word), IntWritable(number % 3))


class AsTheyCome(Reducer):
    """Writes each value back unchanged, so it keeps a pair's partition when used as a combiner."""

    def reduce(self, key, values, context):
        for value in sorted(values, key=IntWritable.get):
            context.write(key, value)


@pytest.mark.parametrize("backwards", [False, True])
@pytest.mark.parametrize("combiner", [None, AsTheyCome])
def test_a_partitioner_sees_the_value_of_each_pair(
    book: Path, combiner: type | None, backwards: bool
) -> None:
    book.write_text("to be to be to\nbe be\n")
    job = counting(book, mapper=Numbered, reducer=AsTheyCome)
    job.set_partitioner_class(ByValue)
    job.set_num_reduce_tasks(3)
    if combiner is not None:
        job.set_combiner_class(combiner)
    if backwards:
        job.set_sort_comparator_class(Backwards)
    assert job.wait_for_completion()
    parts = [path.read_text().splitlines() for path in sorted(book.parent.glob("out/part*"))]
    in_order = [sorted(part, reverse=backwards) for part in parts]
    assert parts == in_order
    assert [sorted(part) for part in parts] == [
        ["be\t0", "be\t0", "to\t0"],
        ["be\t1", "be\t1", "to\t1"],
        ["to\t2"],
    ]


def test_partitioner_is_not_called_with_a_single_reducer(book: Path) -> None:
    job = counting(book)
    job.set_partitioner_class(ByValue)
    assert output(job) == COUNTS


def test_out_of_range_partition_error_names_the_input_record(book: Path) -> None:
    class Outside(Partitioner):
        def get_partition(self, key, value, num_partitions):
            return num_partitions

    job = counting(book)
    job.set_partitioner_class(Outside)
    job.set_num_reduce_tasks(2)
    with pytest.raises(
        JobError, match=r"Outside.get_partition .* returned 2 .* from 0 to 1"
    ) as caught:
        job.submit()
    assert "Words.map (" in caught.value.__notes__[0]
    assert "at the record (0, 'to be or')" in caught.value.__notes__[0]


def test_total_order_partitioner_sorts_across_all_partitions(book: Path) -> None:
    job = counting(book)
    job.set_partitioner_class(TotalOrderPartitioner)
    job.set_num_reduce_tasks(3)
    assert output(job) == COUNTS


# Task methods and context.write ------------------------------------------------------------------


def test_mapper_and_reducer_can_override_run(book: Path) -> None:
    class FirstLine(Words):
        def run(self, context):
            assert context.next_key_value()
            self.map(context.get_current_key(), context.get_current_value(), context)

    class TwoKeys(Sum):
        def run(self, context):
            for _ in range(2):
                assert context.next_key()
                self.reduce(context.get_current_key(), context.get_values(), context)

    assert output(counting(book, mapper=FirstLine, reducer=TwoKeys)) == [("be", "1"), ("or", "1")]


class Seen(Enum):
    LINES = 1


def test_mapper_setup_and_cleanup_can_write_pairs_and_use_the_task_context(book: Path) -> None:
    class Around(Mapper):
        def setup(self, context):
            self.least = context.configuration.get_int("least", 0)
            context.write(Text("a setup"), IntWritable(self.least))

        def map(self, key, value, context):
            assert type(key) is LongWritable
            context.get_counter("lines", "read").increment(2)
            context.get_counter(Seen.LINES).increment()
            context.set_status(f"at {key}")

        def cleanup(self, context):
            name = Path(context.get_input_split().get_path()).name
            context.write(Text(f"{name} {context.context.status}"), IntWritable(7))

    job = counting(book, mapper=Around, configuration={"least": 3})
    assert output(job) == [("a setup", "3"), ("book.txt at 19", "7")]
    assert job.find_counter("lines", "read") == 6
    assert job.find_counter(Seen.LINES) == job.find_counter("Seen", "LINES") == 3


class LinesOfFile(Mapper):
    def setup(self, context):
        self.name = Path(context.get_input_split().get_path()).name
        self.lines = 0

    def map(self, key, value, context):
        self.lines += 1

    def cleanup(self, context):
        context.write(Text(self.name), IntWritable(self.lines))


def test_each_file_is_a_task_of_its_own_unless_the_format_combines_them(tmp_path: Path) -> None:
    for name, text in {"a": "1\n", "b": "", "c": "1\n2\n"}.items():
        (tmp_path / name).write_text(text)
    job = counting(tmp_path / "[abc]", mapper=LinesOfFile)
    assert output(job) == [("a", "1"), ("b", "0"), ("c", "2")]
    job = counting(tmp_path / "[abc]", mapper=LinesOfFile)
    job.set_input_format_class("CombineTextInputFormat")
    job.set_output_path(tmp_path / "together")
    assert output(job) == [("a", "3")]


class LogsCleanup:
    """A mixin whose `cleanup` logs to a file, then raises if the property `then` is set."""

    def cleanup(self, context):
        for _ in range(2 * BATCH_PAIRS):  # more than one batch, which no consumer reads
            context.write(Text("late"), IntWritable(1))
        configuration = context.configuration
        with Path(configuration["notes"]).open("a") as notes:
            notes.write(type(self).__name__)
        if configuration["then"]:
            raise OSError(configuration["then"])


class FailingWords(LogsCleanup, Words):
    def map(self, key, value, context):
        super().map(key, value, context)
        if "or" in str(value):
            raise ValueError("no or")


class FailingSum(LogsCleanup, Sum):
    def reduce(self, key, values, context):
        if str(key) == "or":
            raise ValueError("no or")


@pytest.mark.parametrize("then", ["", "no connection"], ids=["it goes well", "it fails too"])
@pytest.mark.parametrize(("mapper", "reducer"), [(FailingWords, Sum), (Words, FailingSum)])
def test_cleanup_runs_after_map_or_reduce_fails_and_the_first_error_is_raised(
    book: Path, mapper: type, reducer: type, then: str
) -> None:
    notes = book.parent / "notes"
    given = {"notes": notes, "then": then}
    with pytest.raises(ValueError, match="no or") as raised:
        counting(book, mapper=mapper, reducer=reducer, configuration=given).submit()
    assert notes.read_text() == (mapper if reducer is Sum else reducer).__name__
    told = "\n".join(raised.value.__notes__)
    assert re.search("at the (record|key)", told)
    assert ("cleanup" in told and "OSError('no connection')" in told) == bool(then)


def test_mapper_cleanup_runs_when_its_output_iterator_is_closed_early(tmp_path: Path) -> None:
    given = {"notes": str(tmp_path / "notes"), "then": "too late"}
    context = context_over(((n, "be") for n in itertools.count()), given)
    pairs = context._streamed(type("Ends", (LogsCleanup, Words), {})().run)
    next(pairs)
    pairs.close()
    assert (tmp_path / "notes").read_text() == "Ends"


def context_over(records: Iterator[Any], params: Mapping[str, str] = {}) -> MapContext:
    settings = Settings(Mapper, Reducer, None, Text, IntWritable, Text, IntWritable)
    return MapContext(Context(reducers=1, params=params), settings, "Test", records)


def test_mapper_run_streams_its_output_and_stops_when_the_iterator_is_closed() -> None:
    read = []
    ended = []

    def run(context):
        try:
            while context.next_key_value():
                context.write(Text("a"), IntWritable(1))
        finally:
            ended.append(True)

    endless = ((read.append(n), n) for n in itertools.count())
    pairs = context_over(endless)._streamed(run)
    assert list(itertools.islice(pairs, 3 * BATCH_PAIRS)) == [("a", 1)] * (3 * BATCH_PAIRS)
    assert BATCH_PAIRS <= len(read) <= 4 * BATCH_PAIRS
    assert not ended
    pairs.close()
    assert ended


def test_mutating_a_writable_after_context_write_does_not_change_the_output() -> None:
    word = Text("to")
    context = context_over(iter(()))
    context.write(word, IntWritable(1))
    word.set("be")
    context.write(word, IntWritable(1))
    assert context._taken() == [("to", 1), ("be", 1)]


WRONG_WRITES: dict[str, tuple[Callable[[Any], None], str]] = {
    "the key": (
        lambda context: context.write(IntWritable(1), IntWritable(1)),
        r"wrote the key IntWritable\(1\), IntWritable, and .* map_output key class is Text",
    ),
    "the value": (lambda context: context.write(Text("a"), Text("b")), r"the value Text\('b'\)"),
    "no Writable": (
        lambda context: context.write("a", IntWritable(1)),
        r"the key 'a', str",
    ),
    "what it holds": (
        lambda context: context.write(Text("a"), IntWritable("b")),
        r"an IntWritable holds an int of 32 bits, not 'b'",
    ),
}


@pytest.mark.parametrize(("write", "message"), WRONG_WRITES.values(), ids=WRONG_WRITES.keys())
def test_writing_a_wrong_type_raises_an_error_that_names_the_input_record(
    book: Path, write: Callable[[Any], None], message: str
) -> None:
    class Wrong(Mapper):
        def map(self, key, value, context):
            if "not" in str(value):
                write(context)

    with pytest.raises(JobError, match=message) as caught:
        counting(book, mapper=Wrong).submit()
    assert "at the record (9, 'not to be')" in caught.value.__notes__[0]
    assert not (book.parent / "out").exists()


class Returns(Mapper):
    def map(self, key, value, context):
        return [(value, 1)]


class OtherKey(Reducer):
    def reduce(self, key, values, context):
        context.write(Text("other"), IntWritable(1))


@pytest.mark.parametrize(
    ("part", "said"),
    [
        ({"mapper": Returns}, r"Returns.map \(.*\) returned a value: write pairs with context"),
        (
            {"combiner": OtherKey},
            r"OtherKey.reduce \(.*test_jobs.py, .* made a pair with the key 'other' from",
        ),
    ],
)
def test_errors_name_a_mapper_that_returns_or_a_combiner_that_changes_the_key(
    book: Path, part: dict[str, type], said: str
) -> None:
    job = counting(book, mapper=part.get("mapper", Words))
    if "combiner" in part:
        job.set_combiner_class(part["combiner"])
    with pytest.raises((JobError, BadPair), match=said):
        job.submit()


def test_reducer_exception_propagates_with_a_note_naming_the_key(book: Path) -> None:
    class Fails(Reducer):
        def reduce(self, key, values, context):
            if key.get() == "not":
                raise ValueError("my own")

    with pytest.raises(ValueError, match="my own") as caught:
        counting(book, reducer=Fails).submit()
    assert "at the key 'not'" in caught.value.__notes__[0]


def test_map_only_job_with_null_writable_values_writes_only_keys(book: Path) -> None:
    class Plain(Mapper):
        def map(self, key, value, context):
            context.write(value, NullWritable.get())

    job = counting(book, mapper=Plain)
    job.set_output_value_class(NullWritable)
    job.set_num_reduce_tasks(0)
    assert job.wait_for_completion()
    assert (book.parent / "out" / "part-00000").read_text() == LINES


# Several inputs, outputs and jobs ----------------------------------------------------------------


def test_job_supports_multiple_inputs_and_named_outputs(book: Path) -> None:
    class Pairs(Mapper):
        def map(self, key, value, context):
            context.write(key, IntWritable(int(value.get())))

    class Both(Sum):
        def setup(self, context):
            self.outputs = MultipleOutputs(context)

        def reduce(self, key, values, context):
            self.outputs.write("keys", key, NullWritable())
            super().reduce(key, values, context)

    (book.parent / "counts").write_text("to\t10\n")
    job = counting(book, reducer=Both)
    job.add_input_path(book.parent / "counts", "KeyValueTextInputFormat", Pairs)
    MultipleOutputs.add_named_output(job, "keys")
    assert dict(output(job))["to"] == "12"
    assert (book.parent / "out" / "keys-r-00000").read_text().startswith("be\n")


@pytest.mark.parametrize(
    ("format", "content"),
    [
        ("text", "täg\n7\ntäg\t7\n"),
        ("text:separator=comma", "täg\n7\ntäg,7\n"),
        ("text:keys=no", "täg\n7\n7\n"),
        ("jsonlines", '["täg",null]\n[null,7]\n[null,null]\n["täg",7]\n'),
    ],
)
def test_named_text_output_omits_a_null_writable(tmp_path: Path, format, content) -> None:
    class Aside(Mapper):
        def map(self, key, value, context):
            null, seven = NullWritable.get(), IntWritable(7)
            for pair in (value, null), (null, seven), (null, null), (value, seven):
                MultipleOutputs(context).write("aside", *pair)

    (tmp_path / "tags").write_text("täg\n")
    job = Job(runner="inline")
    job.set_mapper_class(Aside)
    job.set_num_reduce_tasks(0)
    MultipleOutputs.add_named_output(job, "aside", format)
    job.add_input_path(tmp_path / "tags")
    job.set_output_path(tmp_path / "out")
    assert job.wait_for_completion()
    assert next(tmp_path.glob("out/aside-*")).read_text() == content


class ByCount(Mapper):
    def map(self, key, value, context):
        assert type(key) is Text
        context.write(value, key)


def chain(book: Path, **first: Any) -> tuple[ControlledJob, ControlledJob]:
    counted = counting(book, **first)
    counted.set_output_format_class("SequenceFileOutputFormat")
    ranked = Job("ranked", runner="inline")
    ranked.set_mapper_class(ByCount)
    ranked.set_sort_comparator_class(Backwards)
    ranked.set_output_key_class(IntWritable)
    ranked.set_output_value_class(Text)
    ranked.set_input_format_class("SequenceFileInputFormat")
    ranked.add_input_path(book.parent / "out")
    ranked.set_output_path(book.parent / "ranked")
    one = ControlledJob(counted)
    return one, ControlledJob(ranked, [one])


def test_chained_jobs_pass_typed_pairs_through_sequence_files(book: Path) -> None:
    one, two = chain(book)
    control = JobControl("chain")
    control.add_job(two)  # a job may be added before its dependency
    control.add_job(one)
    assert control.run()
    assert list(two.job.result())[:2] == [("2", "be"), ("2", "to")]
    assert control.get_successful_jobs() == [two, one]


def test_job_is_not_started_if_its_dependency_failed(book: Path) -> None:
    one, two = chain(book.parent / "absent" / "book.txt")
    control = JobControl()
    control.jobs += [one, two]
    assert not control.run()
    assert "absent" in one.message
    assert two.message == "not started, as it depends on failed jobs: word count"
    assert two.job.status is None


def test_jobs_that_wait_for_each_other_are_refused(book: Path) -> None:
    one, two = chain(book)
    one.add_depending_job(two)
    control = JobControl()
    control.jobs += [one, two]
    with pytest.raises(JobError, match="wait for each other: word count, ranked"):
        control.run()
    assert one.job.status is None


# Job lifecycle -----------------------------------------------------------------------------------


def test_mapper_class_can_be_set_by_its_import_name(book: Path) -> None:
    job = counting(book)
    job.set_mapper_class("examples.hadoop_wordcount:TokenizerMapper")
    assert output(job) == COUNTS


class Endless(Mapper):
    def map(self, key, value, context):
        while True:
            time.sleep(0.01)


class Waits(Mapper):
    """A mapper that waits at the third input line until the file `go` exists."""

    def map(self, key, value, context):
        while str(value) == "that is" and not Path(context.configuration["go"]).exists():
            time.sleep(0.01)
        super().map(key, value, context)


def test_map_progress_includes_the_partial_progress_of_a_running_task(book: Path) -> None:
    go = book.parent / "go"
    job = counting(book, mapper=Waits, runner="local", processes=1, configuration={"go": go})
    job.set_output_key_class(LongWritable)
    job.set_output_value_class(Text)
    job.set_reducer_class(Reducer)
    job.submit()
    wait_until(lambda: 0.5 < job.map_progress() < 1.0, "two lines of three")
    assert job.reduce_progress() == 0.0
    go.touch()
    assert job.wait_for_completion()
    assert (job.map_progress(), job.reduce_progress()) == (1.0, 1.0)


class Divides(Mapper):
    def map(self, key, value, context):
        context.write(Text("a"), IntWritable(1 // 0))


def test_killed_local_job_leaves_no_output(book: Path) -> None:
    job = counting(book, mapper=Endless, runner="local", processes=1)
    assert job.status is None
    job.submit()
    assert job.status is JobState.RUNNING
    assert not job.is_complete()
    assert job.map_progress() == 0.0
    job.kill_job()
    assert not job.wait_for_completion()
    assert job.status is JobState.KILLED
    assert "kill_job was called" in job.failure
    assert not (book.parent / "out").exists()


def test_interrupted_job_control_kills_its_local_jobs(book: Path, monkeypatch) -> None:
    def interrupt(seconds: float) -> None:
        raise KeyboardInterrupt

    job = counting(book, mapper=Endless, runner="local", processes=1)
    control = JobControl()
    control.add_job(ControlledJob(job))
    monkeypatch.setattr("mapreduce.hadoop.job.time", SimpleNamespace(sleep=interrupt))
    with pytest.raises(KeyboardInterrupt):
        control.run()
    assert not job.wait_for_completion()
    assert job.status is JobState.KILLED


NOT_WAITING = """
from mapreduce.hadoop import Job, Mapper

class Divides(Mapper):
    def setup(self, context):
        1 // 0

for name, mapper in {"copies": Mapper, "divides": Divides}.items():
    job = Job(name, configuration={"mapreduce.map.maxattempts": "1"}, processes=1)
    job.set_mapper_class(mapper)
    job.add_input_path("book")
    job.set_output_path(name)
    job.submit()
"""


def test_jobs_that_nobody_waits_for_write_their_output_or_log_their_error(tmp_path: Path) -> None:
    (tmp_path / "book").write_text("to be\n")
    program = [sys.executable, "-c", NOT_WAITING]
    log = subprocess.run(program, cwd=tmp_path, capture_output=True, text=True, check=True).stderr
    assert (tmp_path / "copies/part-00000").read_text() == "0\tto be\n"
    assert re.findall(r"has not waited for the job (\w+)", log) == ["divides"]
    assert "ZeroDivisionError" in log


def test_failed_local_job_reports_the_mapper_exception(book: Path) -> None:
    configuration = {"mapreduce.map.maxattempts": "1"}
    job = counting(book, mapper=Divides, configuration=configuration, runner="local", processes=1)
    job.submit()
    assert not job.wait_for_completion()
    assert job.status is JobState.FAILED
    assert "ZeroDivisionError" in job.failure
    with pytest.raises(JobFailed):
        job.result()


def test_an_output_that_exists_is_refused_by_submit(book: Path) -> None:
    (book.parent / "out").mkdir()
    (book.parent / "out" / "mine").touch()
    job = counting(book, runner="local", processes=1)
    with pytest.raises(JobError, match="out"):
        job.submit()
    with pytest.raises(JobError, match="was not submitted"):
        job.kill_job()


def test_map_output_value_class_can_differ_from_the_job_output_class(book: Path) -> None:
    class Mean(Reducer):
        def reduce(self, key, values, context):
            numbers = [value.get() for value in values]
            context.write(key, DoubleWritable(sum(numbers) / len(numbers)))

    job = counting(book, reducer=Mean)
    job.set_map_output_value_class(IntWritable)
    job.set_output_value_class(DoubleWritable)
    assert output(job)[0] == ("be", "1.0")


def test_combiner_can_write_to_the_context_that_setup_received(book: Path) -> None:
    class KeepsContext(Reducer):
        def setup(self, context):
            self.write = context.write

        def reduce(self, key, values, context):
            self.write(key, IntWritable(sum(value.get() for value in values)))

    job = counting(book, reducer=KeepsContext)
    job.set_combiner_class(KeepsContext)
    assert output(job) == COUNTS


def test_second_pass_over_values_is_counted_and_warns_once(book: Path, capsys) -> None:
    class ReadsTwice(Reducer):
        def reduce(self, key, values, context):
            list(zip(values, range(100)))
            list(values)

    job = counting(book, reducer=ReadsTwice)
    output(job)
    assert job.get_counters()["empty_second_passes"] == len(COUNTS)
    assert capsys.readouterr().err.count("reads them again") == 1


@pytest.mark.parametrize(("main", "named"), [("text", "jsonlines"), ("jsonlines", "text")])
def test_only_text_outputs_use_the_str_method_of_a_subclass(tmp_path: Path, main, named) -> None:
    class Cents(IntWritable):
        def __str__(self):
            return f"${self.get() / 100}"

    class Prices(Mapper):
        def map(self, key, value, context):
            context.write(value, Cents(5))
            MultipleOutputs(context).write("copy", value, Cents(5))

    (tmp_path / "items").write_text("tea\n")
    job = Job(runner="inline")
    job.set_mapper_class(Prices)
    job.set_num_reduce_tasks(0)
    job.set_output_key_class(Text)
    job.set_output_value_class(Cents)
    job.set_output_format_class(main)
    MultipleOutputs.add_named_output(job, "copy", named)
    job.add_input_path(tmp_path / "items")
    job.set_output_path(tmp_path / "out")
    assert job.wait_for_completion()
    written = {
        name: next(tmp_path.glob(f"out/{prefix}-*")).read_text()
        for name, prefix in ((main, "part"), (named, "copy"))
    }
    assert written["text"] == "tea\t$0.05\n"
    assert json.loads(written["jsonlines"]) == ["tea", 5]
