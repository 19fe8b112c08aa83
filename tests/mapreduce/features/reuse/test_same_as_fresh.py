"""A run with reuse writes the same files as a fresh run, for every job feature and change.

Every change here alters the output, so a test fails if the fingerprint misses the change.
"""

import os
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import fsspec
import msgspec
import pytest

from mapreduce import JOB_INPUTS, Dataset, Input, Job, Mapper, Reducer, Step
from mapreduce.api import Result
from mapreduce.data.inputs import InputSpec
from mapreduce.engine.plan.specs import JobSpec, StepSpec
from mapreduce.features.reuse import fingerprints
from tests.mapreduce.features.reuse.compared_runs import NAMED, InOrder, Runs, Telling
from tests.mapreduce.features.reuse.here import LocalPlace, read
from tests.mapreduce.features.reuse.rows import CLASSES, NONE, Failed, Project, RunResult


class Numbered(Mapper):
    def map(self, key: Any, line: str) -> Iterator[tuple[str, str]]:
        yield line, self.context.task.partition(".")[0]


class Sized(Mapper):
    def map(self, key: Any, line: str) -> Iterator[tuple[None, dict[str, Any]]]:
        yield None, {"size": len(line), "line": line}


@pytest.fixture
def runs(tmp_path: Path) -> Runs:
    return Runs(tmp_path)


ONLY_MAPS = {"reducer": None, "reducers": 0}
NAMED_CSV = {**NAMED, "outputs": {"extra": "csv:header=a,b"}}
ROWS = {**ONLY_MAPS, "mapper": Sized, "output_format": "jsonlines:keys=no"}
TWO_STEPS = [Step(mapper=Telling, reducer=InOrder, reducers=2), Step(reducer=InOrder)]


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"params": {"a": 1}}, {"params": {"a": 2}}),
        ({}, {"input_format": "pairs"}),
        ({}, {"output_format": "jsonlines"}),
        (ONLY_MAPS, {**ONLY_MAPS, "output_format": "jsonlines"}),
        (NAMED, {**NAMED, "outputs": {"extra": "jsonlines"}}),
        (NAMED_CSV, {**NAMED_CSV, "merged": True}),
        ({}, {"reducers": 3}),
        ({}, {"descending": True}),
        ({}, {"total_order": True}),
        ({}, {"split_bytes": 9}),
        ({"split_bytes": 9}, {"split_bytes": 15}),
        ({}, {"combine_files": True}),
        ({"output_format": "csv:header=a,b"}, {"output_format": "csv:header=a,b", "merged": True}),
        (ROWS, {**ROWS, "partition_by": ["size"]}),
        ({"steps": TWO_STEPS[:1]}, {"steps": TWO_STEPS}),
        ({"steps": TWO_STEPS}, {"steps": TWO_STEPS[:1]}),
    ],
    ids=lambda options: ",".join(options),
)
def test_a_changed_option_runs_tasks_again(
    runs: Runs, before: dict[str, Any], after: dict[str, Any]
) -> None:
    assert runs.run(**before).files != runs.run(**after).files
    assert not any(runs.run(**after).tasks)


@pytest.mark.slow
def test_a_changed_variable_runs_tasks_again(runs: Runs) -> None:
    red = runs.run(env={"COLOUR": "red"})
    blue = runs.run(env={"COLOUR": "blue"})
    assert red.files != blue.files
    assert "the environment changed" in blue.notes


@pytest.mark.slow
def test_changing_the_output_format_reruns_no_maps(runs: Runs) -> None:
    runs.run()
    ran = runs.run(output_format="jsonlines")
    assert ran.tasks == [0, 2]
    assert "the output format changed" in ran.notes


def test_fingerprint_exclusion_lists_name_only_existing_fields() -> None:
    fields = {one.name for kind in (JobSpec, StepSpec) for one in msgspec.structs.fields(kind)}
    assert fields >= fingerprints.HARMLESS | fingerprints.IN_CODE | fingerprints.OF_SPLITS


@pytest.mark.parametrize("field", InputSpec.__struct_fields__)
def test_each_field_of_an_input_is_in_the_fingerprint(field: str) -> None:
    given = InputSpec("sales")
    other = msgspec.structs.replace(given, **{field: "other"})
    assert fingerprints._of_input(given, None) != fingerprints._of_input(other, None)


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("options", "tasks"),
    [
        ({}, [1, 2]),
        (ONLY_MAPS, [1, 0]),
        (NAMED, [1, 2]),
        ({**ROWS, "partition_by": ["size"]}, [1, 0]),
        ({**ONLY_MAPS, "merged": True, "output_format": "csv:header=a,b"}, [2, 0]),
        ({"mapper": Numbered}, [4, 2]),
        ({"total_order": True}, None),
        ({"steps": TWO_STEPS, **NAMED}, [1, 2, 1, 1]),
        ({"steps": [Step(mapper=Telling, reducers=0), Step(reducer=InOrder)]}, [1, 0, 1, 1]),
    ],
)
def test_reuse_matches_a_fresh_run_when_a_new_file_renumbers_tasks(
    runs: Runs, options: dict[str, Any], tasks: list[int] | None
) -> None:
    runs.run(**options)
    runs.add("a")
    ran = runs.run(**options)
    assert tasks in (None, ran.tasks)
    assert not any(runs.run(**options).tasks)


@pytest.mark.slow
def test_renamed_input_folder_is_treated_as_a_new_input(runs: Runs) -> None:
    before = runs.run()
    assert runs.run(runs.books.rename(runs.books.with_name("moved"))).files != before.files


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("folder", ["earlier", None])
def test_job_that_reads_a_result_is_reused_until_the_result_changes(
    runs: Runs, tmp_path: Path, folder: str | None
) -> None:
    def run_earlier_job() -> Result:
        output = tmp_path / folder if folder else None
        return runs.job(overwrite=bool(folder)).run(runs.books, output=output, runner="inline")

    earlier = run_earlier_job()
    before = runs.run(earlier, mapper=Numbered)
    assert not any(runs.run(earlier, mapper=Numbered).tasks)
    runs.add("a")
    assert runs.run(run_earlier_job(), mapper=Numbered).files != before.files


@pytest.mark.slow
def test_result_and_its_folder_differ_after_an_append(runs: Runs, tmp_path: Path) -> None:
    def append() -> Result:
        return runs.job(append=True).run(runs.books, output=tmp_path / "table", runner="inline")

    first = append()
    before = runs.run(first)
    append()
    assert not any(runs.run(first).tasks)
    assert runs.run(tmp_path / "table").files != before.files


@pytest.mark.slow
def test_total_order_sample_is_reused_when_the_output_format_changes(runs: Runs) -> None:
    runs.run(total_order=True)
    assert runs.run(total_order=True, output_format="jsonlines").tasks == [0, 0, 2]


@pytest.mark.slow
def test_changing_a_later_steps_input_reruns_only_that_step(runs: Runs, tmp_path: Path) -> None:
    other = tmp_path / "other.txt"
    other.write_text("to\n")
    first = Step(mapper=Telling, reducer=InOrder)
    steps = [first, Step(inputs=[first, Input(other, mapper=Telling)], reducer=InOrder)]
    before = runs.run(steps=steps)
    other.write_text("be\n")
    ran = runs.run(steps=steps)
    assert ran.tasks == [0, 0, 1, 1]
    assert ran.files != before.files


@pytest.mark.slow
def test_changed_broadcast_data_reruns_the_receiving_step(runs: Runs, tmp_path: Path) -> None:
    class Looking(Mapper):
        def map(self, key: Any, line: str) -> Iterator[tuple[str, str]]:
            yield line, repr(self.context.broadcast())

    other = tmp_path / "other.txt"
    small = Step(inputs=other, reducers=0)
    steps = [small, Step(inputs=JOB_INPUTS, mapper=Looking, reducers=0, broadcast=[small])]
    other.write_text("to\n")
    before = runs.run(steps=steps)
    other.write_text("be\n")
    assert runs.run(steps=steps).files != before.files


@pytest.mark.slow
def test_reused_parquet_parts_get_the_same_schema_as_in_a_fresh_run(runs: Runs) -> None:
    pytest.importorskip("pyarrow")

    class Mixed(Mapper):
        def map(self, key: Any, line: str) -> Iterator[tuple[str, float]]:
            yield line, 0.5 if self.context.input.endswith("a.txt") else 1

    options = {**ONLY_MAPS, "mapper": Mixed, "output_format": "parquet"}
    runs.run(**options)
    runs.add("a")
    assert runs.run(**options).tasks == [1, 0]
    assert runs.run(**options).tasks == [0, 0]
    (runs.books / "a.txt").unlink()
    assert runs.run(**options).tasks == [0, 0]


@pytest.mark.slow
def test_a_task_that_skipped_records_is_reused_only_where_that_is_allowed(tmp_path: Path) -> None:
    project = Project(tmp_path, LocalPlace("--processes", "1"), CLASSES)
    project.outage.touch()
    first = project.run_plainly("--reuse", "--skip-bad-records", "1")
    again = project.run_plainly("--reuse", "--skip-bad-records", "5")
    assert again.tasks == NONE
    assert (again.files, again.summary["skipped"]) == (first.files, first.summary["skipped"])
    with pytest.raises(Failed, match="outage"):
        project.run()


@pytest.mark.slow
def test_editing_a_method_of_intermediate_objects_reruns_the_later_step(tmp_path: Path) -> None:
    project = Project(tmp_path, LocalPlace("--runner", "inline"), CLASSES)
    project.edit("total(counts)\n\nclass", "Count(total(counts))\n\nclass")
    project.edit("yield count, word", "yield count.number(), word")
    project.edit("class Sum", "class Count(int):\n    number = lambda self: +self\n\nclass Sum")
    project.run()
    project.edit("+self", "2 * self")
    project.times = 2
    assert project.run().tasks == [0, 2, 1, 1]


@pytest.mark.slow
def test_reuse_despite_changes_keeps_later_steps_that_share_edited_code(
    tmp_path: Path,
) -> None:
    project = Project(tmp_path, LocalPlace("--runner", "inline"), CLASSES)
    project.edit("yield count, word", "yield count, *tokenize(word)")
    project.edit("sorted(words)", "sortde(words)")
    with pytest.raises(Failed):
        project.run()
    project.edit("sortde", "sorted")
    project.edit("line.split()", "line.strip().split()")
    assert project.run("--reuse-despite-changes").tasks == [0, 0, 0, 1]


class InStep(Mapper):
    def map(self, key: Any, line: str) -> Iterator[tuple[str, int]]:
        yield line, self.context.step


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("mapper", [Telling, InStep])
def test_reordering_steps_changes_step_numbers_and_seeds_despite_reuse(
    runs: Runs, mapper: type[Mapper]
) -> None:
    own = Step(inputs=JOB_INPUTS, mapper=mapper, reducers=0)
    # Both steps use the same mapper, so swapping them does not change the code of step 1.
    other = Step(inputs="range:1", mapper=mapper, reducers=0)
    last = Step(inputs=[own, other], reducers=0)
    assert runs.run(steps=[own, other, last]).files != runs.run(steps=[other, own, last]).files


@pytest.mark.slow
def test_random_numbers_depend_on_the_split_name_despite_reuse(runs: Runs) -> None:
    assert runs.run(runs.books).files != runs.run(runs.books.parent / "bo*" / "*").files


@pytest.mark.slow
def test_step_that_missed_a_file_is_not_reused_once_the_file_is_back(
    runs: Runs, tmp_path: Path
) -> None:
    (folder := tmp_path / "others" / "folder").mkdir(parents=True)
    for file in (folder / "a.txt", folder.with_name("b.txt")):
        file.write_text(file.name)
    there, away, marker = str(folder), str(tmp_path / "away"), str(tmp_path / "marker")

    def moving(key: Any, line: str) -> list[Any]:
        if not Path(marker).exists():
            Path(marker).touch()
            Path(there).rename(away)
        return []

    first = Step(mapper=moving, reducers=0)
    steps = [first, Step(inputs=[first, folder.parent], reducers=0)]
    before = runs.run(steps=steps)
    Path(away).rename(there)
    assert runs.run(steps=steps).files != before.files


@pytest.mark.slow
def test_job_that_reads_its_name_is_not_reused_under_another_name(runs: Runs) -> None:
    class Signing(Reducer):
        def reduce(self, key: Any, values: Any) -> Iterator[tuple[Any, str]]:
            yield key, self.context.job

    for name in ("one", "other"):
        result = Job(name, reducer=Signing, reuse=True).run(runs.books, runner="inline")
        assert {value for _, value in result} == {name}


@pytest.mark.slow
@pytest.mark.parametrize("read", ["parquet", "auto"])
def test_reuse_matches_a_fresh_run_when_a_new_file_changes_parquet_types(
    runs: Runs, read: str
) -> None:
    arrow, parquet = pytest.importorskip("pyarrow"), pytest.importorskip("pyarrow.parquet")

    def write(name: str, kind: str) -> None:
        parquet.write_table(arrow.table({"n": arrow.array([1], kind)}), runs.books / name)

    options = {"input_format": read, "output_format": "parquet:keys=no", "mapper": None}
    write("b.parquet", "int32")
    runs.run(f"{runs.books}/*.parquet", **options, **ONLY_MAPS)
    write("a.parquet", "int16")
    runs.run(f"{runs.books}/*.parquet", **options, **ONLY_MAPS)


@pytest.mark.slow
def test_reuse_matches_a_fresh_run_for_a_pipeline_with_join_and_sort(
    runs: Runs, tmp_path: Path
) -> None:
    def written(name: str, reuse: bool, **prices: int) -> RunResult:
        counts = Dataset.read(runs.books).flat_map(str.split).count_by()
        joined = counts.join(Dataset.from_items(prices.items())).sort(reducers=2)
        joined.write(tmp_path / name, runner="inline", reuse=reuse)
        return read(tmp_path / name)

    first = written("first", True, to=1, be=2)
    assert not any(written("same", True, to=1, be=2).tasks)
    changed = written("changed", True, to=1, be=3)
    assert first.files != changed.files == written("fresh", False, to=1, be=3).files


@pytest.mark.slow
def test_range_and_list_inputs_are_reused_only_if_unchanged(runs: Runs) -> None:
    options: dict[str, Any] = {"mapper": None, "reducer": "sum"}
    for first, second in (("range:4", "range:5"), ([1, 2], [1, 3])):
        assert runs.run(first, **options).files != runs.run(second, **options).files
        assert not any(runs.run(second, **options).tasks)


@pytest.mark.slow
def test_pipe_input_is_reused_only_if_its_content_is_unchanged(runs: Runs, tmp_path: Path) -> None:
    os.mkfifo(pipe := tmp_path / "pipe")

    def piped(text: str) -> tuple[list[Any], int]:
        writer = threading.Thread(target=pipe.write_text, args=(text,))
        writer.start()
        result = Job("job", reducers=0, reuse=True).run(pipe, runner="inline")
        writer.join()
        return [line for _, line in result], result.summary["steps"][0]["map"]["reused"]

    assert [piped(text) for text in "aab"] == [(["a"], 0), (["a"], 1), (["b"], 0)]


@pytest.mark.slow
def test_reuse_detects_a_changed_file_url_with_the_same_size_and_mtime(runs: Runs) -> None:
    book = runs.books / "b0.txt"
    before, status = runs.run(f"file://{book}"), book.stat()
    book.write_text(book.read_text().upper())
    os.utime(book, ns=(status.st_atime_ns, status.st_mtime_ns))
    assert runs.run(f"file://{book}").files != before.files
    assert runs.run(f"file://{book}").tasks == [0, 0]


@pytest.fixture
def in_memory() -> Iterator[Callable[[bytes], str]]:
    def write(data: bytes) -> str:
        fsspec.filesystem("memory").pipe("/reused.txt", data)
        return "memory:///reused.txt"

    yield write
    fsspec.filesystem("memory").rm("/reused.txt")


@pytest.mark.slow
def test_url_input_is_reused_only_if_its_reported_version_is_unchanged(
    runs: Runs, in_memory: Callable[[bytes], str]
) -> None:
    before = runs.run(in_memory(b"to\n"))
    url = in_memory(b"be\n")
    assert runs.run(url).files != before.files
    assert runs.run(url).tasks == [0, 0]


@pytest.mark.slow
def test_a_file_at_a_url_without_a_version_is_never_reused(
    runs: Runs, in_memory: Callable[[bytes], str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("mapreduce.data.remote.versions._FIELDS", ())
    runs.run(in_memory(b"to\n"))
    assert "a change of memory:///reused.txt would not" in runs.run(in_memory(b"be\n")).notes
