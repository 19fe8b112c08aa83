"""A user's mistake raises one error that names the code location, input, record and remedy."""

import copy
import functools
import importlib.util
import math
import pickle
import threading
from collections.abc import Callable
from pathlib import Path
from typing import Any

import msgspec
import pytest

from dynamo.cli.jobs.job_description import describe
from mapreduce import Input, Job, Mapper, PartitionReducer, Reducer, Step
from mapreduce.api import Context
from mapreduce.cluster import records
from mapreduce.engine.usercode.shipping import loading, pickling, source_check
from mapreduce.errors import JobError, JobFailed
from mapreduce.job import Runner
from mapreduce.runners.local import inline
from mapreduce.runners.local import runner as local


class Words(Mapper):
    def map(self, key, value):
        for word in value.split():
            yield word, 1


class Sum(Reducer):
    def reduce(self, key, values):
        yield key, sum(values)


class NoPair(Mapper):
    def map(self, key, value):
        yield value


class LatePair(Mapper):
    def map(self, key, value):
        yield (key, value) if key < 6 else value


class NoList(Mapper):
    def map(self, key, value):
        return len(value)


class NotRun(Mapper):
    def map(self, key, value):
        yield self.words(value)

    def words(self, value):
        yield value, 1


class ListKeys(Mapper):
    def map(self, key, value):
        yield [value], 1


class Locks(Mapper):
    def map(self, key, value):
        yield value, threading.Lock() if value == "or not" else 1


class LocksOnce(Mapper):
    """A mapper that yields an unpicklable value only the first time that its split is mapped."""

    lines = 0

    def map(self, key, value):
        LocksOnce.lines += 1
        yield value, threading.Lock() if self.lines == 2 else 1


class NoKeys(Mapper):
    def map(self, key, value):
        yield math.nan if value == "or not" else value, 1


class Surrogates(Mapper):
    def map(self, key, value):
        self.context.emit(key, "\udcff" if value == "or not" else value, to="seen")
        yield key, value


class Types(Mapper):
    """A mapper that changes its value type after the column types have been inferred."""

    def map(self, key, value):
        for number in range(5000):
            yield key, value if number == 4999 and value == "or not" else number


class TakesPieces(PartitionReducer):
    def reduce(self, piece):
        pass

    def output(self):
        pass


class YieldsOfPieces(TakesPieces):
    def reduce(self, piece):
        yield from piece


class NoOutput(PartitionReducer):
    def reduce(self, piece):
        pass


class OtherKeys(Reducer):
    def reduce(self, key, values):
        yield len(key) if key == "not" else key, sum(values)


class CombinesToNumbers(Reducer):
    def reduce(self, key, values):
        yield sum(values)


class Undeclared(Mapper):
    def map(self, key, value):
        self.context.emit(key, value, to="nowhere")


class NoSuchFile(Mapper):
    def map(self, key, value):
        self.context.file("stop.txt")


class YieldsInSetup(Words):
    def setup(self):
        yield "first", 1


class YieldsAndEmits(Mapper):
    def map(self, key, value):
        self.context.emit(value, 1)
        yield value, 2


class TakesTooLittle(Mapper):
    def map(self, value):
        yield value, 1


class NeedsMore(Words):
    def __init__(self, least):
        self.least = least


class Numbers(Mapper):
    """A mapper whose returned iterator raises an error while no user frame is on the stack."""

    def map(self, key, value):
        return zip(map(int, value.split()), [1, 1])


class ReducesToNumbers(Reducer):
    def reduce(self, key, values):
        yield sum(values)


def too_high(key, partitions):
    return partitions if key == "not" else 0


def by_length(key):
    return len(key) if key == "not" else key


def no_fold(one, other):
    return one.count + other


def location_of(made: Any) -> str:
    """Return a function's name, file and line, formatted as in error messages."""
    return f"{made.__qualname__} ({made.__code__.co_filename}, line {made.__code__.co_firstlineno})"


FIRST = "at the record (0, 'to be') of"
"""The position that errors report for a mistake that occurs in every record."""
SECOND = "at the record (6, 'or not') of"
"""The position that errors report for a mistake in the second record.

Errors name this record even if the mistake is only noticed when a block is written.
"""
WRONG: dict[str, tuple[dict[str, Any], list[str]]] = {
    "no pair": (
        {"mapper": NoPair, "reducer": Sum},
        ["'to be' is not a pair", "yield key, value", location_of(NoPair.map), FIRST],
    ),
    "no pair in a map-only job": (
        {"mapper": NoPair},
        ["'to be' is not a pair", "yield key, value", location_of(NoPair.map), FIRST],
    ),
    "no pair late in a map-only job": (
        {"mapper": LatePair},
        ["'or not' is not a pair", "yield key, value", location_of(LatePair.map), SECOND],
    ),
    "no pair in a total order": (
        {"mapper": NoPair, "reducer": Sum, "total_order": True, "reducers": 2},
        ["'to be' is not a pair", location_of(NoPair.map), FIRST],
    ),
    "no pair of a reducer": (
        {"mapper": Words, "reducer": ReducesToNumbers},
        ["2 is not a pair", location_of(ReducesToNumbers.reduce), "at the key 'be'"],
    ),
    "no list": (
        {"mapper": NoList, "reducer": Sum},
        ["5 is not a list of pairs", "return pairs, or None", location_of(NoList.map), FIRST],
    ),
    "a generator nobody ran": (
        {"mapper": NotRun, "reducer": Sum},
        ["generator object NotRun.words", "yield from", location_of(NotRun.map), FIRST],
    ),
    "a sort_key that can't be compared": (
        {"mapper": Words, "reducer": Sum, "sort_key": by_length, "reducers": 1},
        ["the keys 'or' and 'not' can't be compared", "sort_key", location_of(Words.map), SECOND],
    ),
    "keys that equal nothing": (
        {"mapper": NoKeys, "reducer": Sum},
        ["nan can't be a key", location_of(NoKeys.map), SECOND],
    ),
    "keys that can't be hashed": (
        {"mapper": ListKeys, "reducer": Sum},
        ["['to be'] can't be a key", "hashable", "tuple", location_of(ListKeys.map), FIRST],
    ),
    "unpicklable values": (
        {"mapper": Locks, "reducer": Sum},
        ["cannot pickle '_thread.lock'", "yield plain data", location_of(Locks.map), SECOND],
    ),
    "unpicklable values that don't come again": (
        {"mapper": LocksOnce, "reducer": Sum},
        ["cannot pickle '_thread.lock'", "yield plain data", location_of(LocksOnce.map), "over"],
    ),
    "unpicklable output": (
        {"mapper": Locks, "output_format": "pickle"},
        ["cannot pickle '_thread.lock'", location_of(Locks.map), SECOND],
    ),
    "output that is no text": (
        {"mapper": Surrogates, "outputs": {"seen": "text"}, "output_format": "csv"},
        ["can't be written as UTF-8", "errors=", location_of(Surrogates.map), SECOND],
    ),
    "output of another type": (
        {"mapper": Types, "output_format": "parquet"},
        ["(6, 'or not')", "does not fit its column", location_of(Types.map), SECOND],
    ),
    "a partitioner out of range": (
        {"mapper": Words, "reducer": Sum, "partitioner": too_high, "reducers": 3},
        [
            location_of(too_high),
            "gave 3 for the key 'not'",
            "from 0 to 2",
            location_of(Words.map),
            SECOND,
        ],
    ),
    "a combiner that changes the key": (
        {"mapper": Words, "reducer": Sum, "combiner": OtherKeys},
        [
            location_of(OtherKeys.reduce),
            "the key 3 from values of 'not'",
            "must keep the key",
            SECOND,
        ],
    ),
    "a combiner that gives no pair": (
        {"mapper": Words, "reducer": Sum, "combiner": CombinesToNumbers},
        [
            location_of(CombinesToNumbers.reduce),
            "2, which is not a pair",
            location_of(Words.map),
            FIRST,
        ],
    ),
    "an undeclared output": (
        {"mapper": Undeclared, "outputs": {"errors": "text"}},
        [
            "no named output 'nowhere'",
            "only errors",
            "outputs={",
            location_of(Undeclared.map),
            FIRST,
        ],
    ),
    "a side file that the job lacks": (
        {"mapper": NoSuchFile, "files": [__file__]},
        ["no side file 'stop.txt'", "test_wrong_use.py", location_of(NoSuchFile.map), FIRST],
    ),
    "a piece that gives pairs": (
        {"mapper": Words, "reducer": YieldsOfPieces},
        [location_of(YieldsOfPieces.reduce), "only output() may return pairs", "'map-00000'"],
    ),
    "a function that makes a PartitionReducer, with a combiner": (
        {"mapper": Words, "reducer": lambda: TakesPieces(), "combiner": max},
        ["`combiner` can't be used with a PartitionReducer", "all pairs of a map task"],
    ),
    "setup as a generator": (
        {"mapper": YieldsInSetup, "reducer": Sum},
        [location_of(YieldsInSetup.setup), "has a yield"],
    ),
    "yield and emit": (
        {"mapper": YieldsAndEmits, "reducer": Sum},
        ["('to be', 1) was emitted", "yield key, value", location_of(YieldsAndEmits.map)],
    ),
    "a map of one argument": (
        {"mapper": TakesTooLittle, "reducer": Sum},
        [location_of(TakesTooLittle.map), "called with a key and a value", "it takes (value)"],
    ),
    "a mapper that needs arguments": (
        {"mapper": NeedsMore, "reducer": Sum},
        ["NeedsMore is called with no arguments", "it takes (least)"],
    ),
}


@pytest.mark.parametrize("option", ["partitioner", "do_hash"])
def test_partitioner_error_names_the_function_and_the_key(text: Path, option: str) -> None:
    def place(key: str, *_: int) -> int:
        return {"to": 1, "be": 2}[key]

    job = Job("wrong", mapper=Words, reducer=Sum, reducers=2, **{option: place})
    with pytest.raises(KeyError) as caught:
        job.run(text, runner="inline")
    [note] = caught.value.__notes__
    assert location_of(place) in note
    assert "for the key 'or'" in note or "for the key 'not'" in note


@pytest.fixture
def text(tmp_path: Path) -> Path:
    path = tmp_path / "in.txt"
    path.write_text("to be\nor not\nto be\n")
    return path


@pytest.mark.max_cases(slow=7)
@pytest.mark.slow
@pytest.mark.parametrize(("job", "said"), WRONG.values(), ids=WRONG.keys())
def test_inline_runner_explains_a_users_mistake_and_leaves_no_output(
    job: dict[str, Any], said: list[str], text: Path, tmp_path: Path
) -> None:
    with pytest.raises(JobError) as caught:
        Job("wrong", **job).run(text, output=tmp_path / "out", runner="inline")
    message = "\n".join([str(caught.value), *getattr(caught.value, "__notes__", ())])
    check_message(message, said, text)
    assert not (tmp_path / "out").exists()


@pytest.mark.max_cases(slow=2)
@pytest.mark.core_only
@pytest.mark.slow
@pytest.mark.parametrize("name", ["no pair", "a partitioner out of range", "an undeclared output"])
def test_local_runner_explains_a_users_mistake_and_leaves_no_output(
    name: str, text: Path, tmp_path: Path
) -> None:
    job, said = WRONG[name]
    with pytest.raises(JobFailed) as caught:
        Job("wrong", max_attempts=1, **job).run(text, output=tmp_path / "out", processes=1)
    check_message(caught.value.error, said, text)
    assert not (tmp_path / "out").exists()


def check_message(message: str, said: list[str], text: Path) -> None:
    for words in said:
        assert words in message
    if {FIRST, SECOND, "over"} & set(said):
        assert repr(str(text)) in message


def test_error_in_a_users_iterator_or_combiner_keeps_its_type(text: Path) -> None:
    with pytest.raises(ValueError, match="invalid literal for int") as caught:
        Job("wrong", mapper=Numbers, reducer=Sum).run(text, runner="inline")
    assert FIRST in caught.value.__notes__[0]
    with pytest.raises(AttributeError, match="'int' object has no attribute 'count'"):
        Job("wrong", mapper=Words, reducer=Sum, combiner=no_fold).run(text, runner="inline")


def test_missing_parameter_raises_a_key_error_that_says_how_to_set_it(text: Path) -> None:
    class AsksForMore(Mapper):
        def map(self, key, value):
            yield self.context.params["most"], self.context.params["least"]

    job = Job("asks", mapper=AsksForMore, params={"most": 9, "x": 1})
    with pytest.raises(
        KeyError, match=r"no parameter 'least'; its parameters: 'most', 'x'.* --set least="
    ):
        job.run(text, runner="inline")


def test_job_parameters_compare_copy_and_pickle_like_a_dict() -> None:
    params = Context(params={"most": "9"}).params
    assert params == {"most": "9"} and params.get("least") is None and "least" not in params
    for made in (copy.copy(params), copy.deepcopy(params), pickle.loads(pickle.dumps(params))):
        assert type(made) is dict and made == {"most": "9"}


def test_combiner_error_names_the_values_that_it_cannot_combine(text: Path) -> None:
    class Lengths(Mapper):
        def map(self, key, value):
            yield "all", value if key else len(value)

    job = Job("wrong", mapper=Lengths, reducer=Sum, combiner=max)
    with pytest.raises(
        JobError, match=r"max can't fold the values 5 and 'or not' of the key 'all'"
    ):
        job.run(text, runner="inline")


class HoldsTotals(Reducer):
    def setup(self):
        self.totals = {}

    def reduce(self, key, values):
        self.totals[key] = self.totals.get(key, 0) + sum(values)

    def cleanup(self):
        yield from self.totals.items()


class EmitsTotals(HoldsTotals):
    def cleanup(self):
        for pair in self.totals.items():
            self.context.emit(*pair)


class HoldsOneKey(HoldsTotals):
    def reduce(self, key, values):
        return super().reduce(key, values) if key == "or" else [(key, sum(values))]


class HoldsLargest(HoldsTotals):
    def cleanup(self):
        yield "largest", max(self.totals.values())


class EmitsTotalsAndFails(EmitsTotals):
    def cleanup(self):
        super().cleanup()
        raise ZeroDivisionError


@pytest.mark.parametrize(
    "combiner", [HoldsTotals, EmitsTotals, HoldsOneKey, HoldsLargest, EmitsTotalsAndFails]
)
def test_combiner_that_holds_values_back_for_cleanup_fails(text: Path, combiner) -> None:
    job = Job("held", mapper=Words, reducer=Sum, combiner=combiner)
    with pytest.raises(JobError, match=r"reduce .* no pair for the key '\w+'.*only as the reducer"):
        job.run(text, runner="inline")


def test_combiner_may_have_a_cleanup_that_loses_no_values(text: Path) -> None:
    class WithSummary(Sum):
        def cleanup(self):
            yield "tasks", 1

    class WithoutOr(Reducer):
        def reduce(self, key, values):
            if key != "or":
                yield key, sum(values)

        def cleanup(self):
            pass

    for kind in WithSummary, WithoutOr:
        plain = Job("plain", mapper=Words, reducer=kind).run(text, runner="inline")
        combined = Job("combined", mapper=Words, reducer=kind, combiner=kind)
        assert list(combined.run(text, runner="inline")) == list(plain)


class FilterWithSummary(Reducer):
    kept = 0

    def reduce(self, key, values):
        if key != "or":
            self.kept += 1
            yield key, sum(values)

    def cleanup(self):
        self.context.count("kept", self.kept)
        self.context.emit("kept", self.kept, to="summary")
        return [("share", 1 / self.kept)]


class EmittingFilter(FilterWithSummary):
    def reduce(self, key, values):
        for pair in super().reduce(key, values):
            self.context.emit(*pair)


@pytest.mark.parametrize("second_file", ["or", "or be"])
@pytest.mark.parametrize("kind", [FilterWithSummary, EmittingFilter])
def test_reducer_with_a_filter_and_a_summary_works_as_a_combiner(tmp_path, kind, second_file):
    (tmp_path / "a.txt").write_text("to be or to be")
    (tmp_path / "b.txt").write_text(second_file)
    outputs = {"summary": "text"}
    job = Job("kept", mapper=Words, reducer=kind, combiner=kind, reducers=1, outputs=outputs)
    result = job.run(tmp_path / "*.txt", output=tmp_path / "out", runner="inline")
    be = 2 + second_file.count("be")
    assert (tmp_path / "out/part-00000").read_text() == f"be\t{be}\nto\t2\nshare\t0.5\n"
    assert result.counters["kept"] == 2
    assert [file.read_text() for file in tmp_path.glob("out/summary-*")] == ["kept\t2\n"]


class NoMapper:
    def run(self):
        pass


@pytest.mark.parametrize(
    ("wrong", "said"),
    [
        (lambda: Job("wrong", mapper=NoMapper), "NoMapper is not a mapper, it lacks setup, map"),
        (lambda: Job("wrong", mapper=Sum), "Sum is not a mapper, it lacks map: derive it from"),
        (
            lambda: Job("wrong", mapper=Words, reducer=Words),
            "Words is not a reducer, it lacks reduce",
        ),
        (lambda: Job("wrong", mapper=Words()), "give the class itself"),
        (lambda: Job("wrong", mapper=Words, reducer=Sum, sort_key="key"), "the sort_key has to be"),
        (lambda: Input("in", mapper=Words()), "the mapper has to be"),
        (lambda: Job("wrong", mapper="sum"), "the mapper has to be"),
        (lambda: Job("wrong", mapper=Words, reducer="median"), "no reducer is called 'median'"),
        (
            lambda: Job("wrong", mapper=Words, reducer="mean", combiner="sum"),
            "the combiner 'sum' would change the result .* leave the combiner out",
        ),
        (
            lambda: Job("wrong", mapper=Words, reducer=Sum, combiner="count"),
            "the combiner 'count' would change the result",
        ),
        (lambda: partition_job(reducer=NoOutput), "NoOutput lacks output: a PartitionReducer has"),
        (
            lambda: partition_job(reducer=TakesKeys),
            r"TakesKeys.reduce .* called with a piece, and it",
        ),
        (
            lambda: Job("wrong", mapper=TakesOne),
            r"TakesOne.map .* called with a key and a value, and",
        ),
        (lambda: partition_job(combiner=max), "`combiner` can't be used with a PartitionReducer"),
        (lambda: partition_job(group_key=len), "`group_key` can't be used"),
        (lambda: partition_job(sort_key=len), "`sort_key` can't be used"),
        (lambda: partition_job(sort_values=True), "`sort_values` can't be used"),
        (lambda: partition_job(descending=True), "`descending` can't be used"),
        (lambda: partition_job(total_order=True), "`total_order` can't be used"),
        (lambda: partition_job(skip_bad_records=1), "skip_bad_records would skip the whole output"),
        (
            lambda: partition_job(reducer=functools.partial(TakesPieces), combiner=max),
            "`combiner` can't be used",
        ),
    ],
)
def test_invalid_mapper_or_reducer_is_refused_when_the_job_is_defined(
    wrong: Callable[[], Any], said: str
) -> None:
    with pytest.raises(JobError, match=said):
        wrong()


PIECES = """
from mapreduce import Job, Mapper, PartitionReducer
class MyMapper(Mapper): ...
class Base(PartitionReducer):
    def reduce(self, piece): ...
class MyReducer(Base):
    def output(self): ...
"""


@pytest.mark.parametrize(
    ("more", "options", "said"),
    [
        ("", {"skip_bad_records": 1}, "skip_bad_records would skip the whole output"),
        ("MyCombiner = max\n", {}, "`combiner` can't be used"),
        ("", {"descending": True}, "`descending` can't be used"),
        (
            "job = Job('whole', mapper=MyMapper, reducer=MyReducer)\n",
            {"skip_bad_records": 1},
            "skip_bad_records would skip the whole output",
        ),
    ],
)
def test_job_file_with_unsupported_partition_reducer_options_is_refused(
    more: str, options: dict[str, Any], said: str, tmp_path: Path
) -> None:
    (tmp_path / "job.py").write_text(PIECES + more)
    with pytest.raises(JobError, match=said):
        describe("job", tmp_path / "job.py", ("in",), "out", **options)


def test_master_refuses_skip_bad_records_with_a_partition_reducer(tmp_path: Path) -> None:
    (tmp_path / "job.py").write_text(PIECES)
    spec, code = describe("job", tmp_path / "job.py", ("in",), "out")
    with pytest.raises(JobError, match="skip_bad_records would skip the whole output"):
        records.complete(msgspec.structs.replace(spec, skip_bad_records=1), code)


def test_skip_bad_records_is_refused_with_a_partition_reducer_factory(
    text: Path, tmp_path: Path
) -> None:
    (tmp_path / "job.py").write_text(PIECES + "def made(): return MyReducer()\n")
    out = str(tmp_path / "out")
    given = {"reducer": "made", "skip_bad_records": 1}
    spec, code = describe("job", tmp_path / "job.py", (str(text),), out, **given)
    with pytest.raises(JobError, match="skip_bad_records would skip the whole output"):
        inline.run(spec, code)


TABLES = """
from mapreduce import Mapper, Reducer
class Base(Mapper):
    def map_table(self, table): ...
class MyMapper(Base): ...
class Records(Base):
    def map_batch(self, records): ...
class MyReducer(Reducer): ...
"""


class TakesTables(Mapper):
    def map_table(self, table):
        return table


@pytest.mark.parametrize("mapper", ["MyMapper", "Records"])
def test_map_table_refuses_non_tabular_input_before_anything_runs(
    mapper: str, tmp_path: Path
) -> None:
    (tmp_path / "job.py").write_text(TABLES)

    def described(input_format: str) -> Any:
        given = {"mapper": mapper, "input_format": input_format}
        return describe("job", tmp_path / "job.py", ("in",), "out", **given)

    described("parquet")
    if mapper == "Records":
        described("pairs")
        return
    with pytest.raises(JobError, match="map_table can't read this input"):
        described("pairs")
    with pytest.raises(JobError, match="without names: add header=yes"):
        Job("wrong", mapper=TakesTables, inputs=[Input("in", format="csv")])
    with pytest.raises(JobError, match="map_table can't read this input"):
        Job("wrong", steps=[Step(mapper=TakesTables, inputs=Input("in", "pairs"))])


def test_without_pyarrow_map_table_is_refused_before_anything_runs(
    text: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "job.py").write_text(TABLES)
    monkeypatch.setattr(importlib.util, "find_spec", lambda name: None)
    with pytest.raises(JobError, match=r"map_table needs pyarrow.*: pip install pyarrow"):
        describe("job", tmp_path / "job.py", ("in",), "out")
    with pytest.raises(JobError, match=r"map_table needs pyarrow.*: pip install pyarrow"):
        Job("wrong", mapper=TakesTables).run(text, output=tmp_path / "out")
    assert not (tmp_path / "out").exists()


class TakesKeys(TakesPieces):
    def reduce(self, key, values):
        pass


class TakesOne(Mapper):
    def map(self, value):
        yield value, 1


def partition_job(**options: Any) -> Job:
    return Job("wrong", **{"mapper": Words, "reducer": TakesPieces, **options})


@pytest.mark.slow
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_invalid_utf8_error_names_the_file_and_position(
    runner: Runner, text: Path, tmp_path: Path
) -> None:
    text.write_bytes(b"to be\nor \xff not\n")
    said = rf"{text}', byte 9: not UTF-8 \(ff 20 6e 6f\).*errors=replace"
    with pytest.raises((JobError, JobFailed), match=said):
        Job("wrong", mapper=Words, max_attempts=1).run(text, runner=runner, processes=1)


@pytest.mark.slow
@pytest.mark.parametrize("runner", [inline.run, local.run])
def test_error_names_the_other_python_version_that_pickled_the_job(
    runner: Any, text: Path, tmp_path: Path
) -> None:
    job = Job("wrong", mapper=Words, reducer=Sum, max_attempts=1)
    code, data = pickling.pickle_program(loading.Program((Words,), job.steps), same_machine=True)
    spec = job._spec(code, [text], str(tmp_path / "out"))
    older = msgspec.structs.replace(spec, python="3.4")
    with pytest.raises((JobError, JobFailed), match=r"pickled by Python 3\.4.*source file"):
        runner(older, data)
    assert not (tmp_path / "out").exists()


def test_missing_class_error_lists_the_classes_in_the_source_file() -> None:
    source = b"from mapreduce import Mapper, Reducer\nclass MyMaper(Mapper): ...\n"
    with pytest.raises(JobError, match=r"wc.py has no class MyMapper; .* Mapper, Reducer, MyMaper"):
        source_check.check_source(source, loading.Code(filename="wc.py"), [loading.StepSpec()])


@pytest.mark.parametrize(
    "use", [len, reversed, lambda v: sum(v) / len(v), lambda v: v[0], lambda v: v.sort()]
)
def test_using_reducer_values_as_a_list_raises_an_error_with_the_remedy(text: Path, use) -> None:
    def function(key, values):
        yield key, use(values)

    with pytest.raises((TypeError, AttributeError), match="'iterator of values'") as caught:
        Job("wrong", mapper=Words, reducer=function).run(text, runner="inline")
    assert "values = list(values)" in caught.value.__notes__[-1]
