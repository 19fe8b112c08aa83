"""An input is what the user named: globs, home folders, mixed folders and `columns`."""

import io
import re
import shutil
import tarfile
import zipfile
from pathlib import Path

import msgspec
import pyarrow
import pyarrow.parquet
import pytest

from mapreduce import Dataset, Job
from mapreduce.data import inputs
from mapreduce.data.inputs import InputSpec
from mapreduce.engine.plan import plan_version
from mapreduce.engine.plan.specs import Code
from mapreduce.engine.usercode.shipping import loading
from mapreduce.errors import JobError, JobFailed
from mapreduce.runners.local import inline
from tests.mapreduce.data.inputs.places import place_of

pytestmark = pytest.mark.slow

HERE = {"runner": "inline"}
REFUSED = JobError, JobFailed


@pytest.fixture(autouse=True)
def in_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def save(files: dict[str, str]) -> None:
    for name, content in files.items():
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        Path(name).write_text(content)


def lines_of(*paths: str) -> list[str]:
    return sorted(Dataset.read(*paths).collect(**HERE))


# Globs -------------------------------------------------------------------------------------------

TREE = ["a.log", "b.log/1", "b.log/deep/2", "b.log/_SUCCESS", "b.log/.cache/3", "c/4.log", "c/5"]
SELECTED = {
    "*.log": ["a.log", "b.log/1", "b.log/deep/2"],
    "*": ["a.log", "b.log/1", "b.log/deep/2", "c/4.log", "c/5"],
    "**/*.log": ["a.log", "b.log/1", "b.log/deep/2", "c/4.log"],
    "*/de*": ["b.log/deep/2"],
    "[ac]*/": ["c/4.log", "c/5"],
}


@pytest.mark.max_cases(slow=3)
@pytest.mark.parametrize("kind", ["store", "local", "file", "zip", "memory", "s3", "http"])
def test_glob_selects_the_visible_files_of_matched_folders_once(kind, tmp_path):
    with place_of(kind, tmp_path) as place:
        for name in TREE:
            place.put(name, b"line\n")

        def names(pattern: str, *, is_old: bool = False) -> list[str]:
            path = place.path("X").replace("/X", f"/{pattern}")
            spec = InputSpec(path, has_old_rules=is_old)
            return [file.name for file in inputs.find(place.plain, spec, place.store, None, False)]

        assert {pattern: names(pattern) for pattern in SELECTED} == SELECTED
        assert names("*", is_old=True) == ["a.log"]


def test_glob_that_matches_an_output_without_rows_is_an_empty_input():
    Dataset.from_items([]).write("days/mon", partition_by="town", **HERE)
    assert Dataset.read("days/m*").count(**HERE) == 0


def test_glob_refuses_a_matched_folder_whose_commit_is_unfinished(monkeypatch):
    monkeypatch.setattr("mapreduce.data.inputs.publishing.WAIT_S", 0)
    save({"days/mon/part-00000": "a\n", "days/mon/_PUBLISHING": "", "days/tue": "b\n"})
    with pytest.raises(JobError, match="days/mon"):
        lines_of("days/*")


@pytest.mark.parametrize("output", ["logs/clean", "logs/clean/new", "link", "file://{}/logs/clean"])
def test_glob_that_matches_the_folder_of_the_output_is_refused(output, tmp_path):
    save({"logs/raw.txt": "a\n"})
    Dataset.read("logs/*").write("logs/clean", **HERE)
    Path("link").symlink_to("logs/clean")
    output = output.format(tmp_path)
    with pytest.raises(JobError, match=r"matches the folder 'logs/clean'.*narrow the glob"):
        Dataset.read("./logs/*").write(output, overwrite=True, **HERE)
    for pattern in f"{tmp_path}/logs/c*", "logs/*/":
        with pytest.raises(JobError, match="matches the folder"):
            Job("copy", overwrite=True).run(pattern, output=output, **HERE)
    assert lines_of("logs/clean") == ["a"]


@pytest.mark.parametrize("mode", ["overwrite", "append"])
@pytest.mark.parametrize("path", ["logs", "logs/*/*"])
def test_input_that_includes_the_results_of_an_earlier_run_is_refused(path, mode):
    save({"logs/raw/monday.txt": "a\n"})
    Dataset.read(path).write("logs/clean", **{mode: True}, **HERE)
    with pytest.raises(JobError, match=r"includes the job's output.*narrow the input"):
        Dataset.read(path).write("logs/clean", **{mode: True}, **HERE)
    assert lines_of("logs/clean") == ["a"]


def test_output_may_be_rewritten_by_its_path_or_its_partitions_or_be_hidden():
    Dataset.from_items([{"day": 1, "n": 1}]).write("t/sales", partition_by="day", **HERE)
    Dataset.read("t/sales").write("t/sales", partition_by="day", overwrite=True, **HERE)
    by_glob = Dataset.read("t/sales/day=*")
    by_glob.write("t/sales", partition_by="day", overwrite="partitions", **HERE)
    assert len(Dataset.read("t/*").write("t/sales/_copy", **HERE)) == 1


def test_partition_folder_may_be_rewritten_from_its_table():
    for day in 1, 2:
        Dataset.from_items([{"n": day}]).write(f"sales/day={day}", format="parquet", **HERE)
    second_day = Dataset.read("sales").filter("day = 2").select("n")
    assert len(second_day.write("sales/day=2", format="parquet", overwrite=True, **HERE)) == 1


# Empty paths and home folders --------------------------------------------------------------------


def test_empty_path_is_refused():
    save({"secret.txt": "a\n"})
    with pytest.raises(JobError, match=r"empty path.*'\.'"):
        Dataset.read("").count(**HERE)
    with pytest.raises(JobError, match="empty path"):
        Job("copy").run("secret.txt", "", **HERE)
    with pytest.raises(JobError, match="empty path"):
        Job("copy").run("secret.txt", output="", **HERE)


@pytest.mark.parametrize("home", ["~", "file://~"])
def test_tilde_is_the_home_folder(home, tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path / "home"))
    save({"home/in/a.csv": "n\n7\n", "home/side.txt": "x", "~lock.txt": "b\n"})
    rows = Dataset.read(f"{home}/in/*.csv", infer_types=True)
    result = rows.write(f"{home}/out.jsonl", files=["~/side.txt"], **HERE)
    assert Dataset.read(result).collect(**HERE) == [{"n": 7}]
    assert Path("home/out.jsonl/_SUCCESS").exists()
    assert not Path("~").exists()
    assert lines_of("~lock.txt") == ["b"]
    Dataset.range(1).write("./~/meant", **HERE)
    assert lines_of("./~/meant") == ["0"]


# Tables beside text ------------------------------------------------------------------------------

DOWNLOAD = {"NOTES.txt": "Two rivers.\n", "eu/rivers.jsonl": '{"km": 1}\n{"km": 2}\n'}


def packed(name: str, members: dict[str, str] = DOWNLOAD) -> None:
    if name.endswith(".zip"):
        with zipfile.ZipFile(name, "w") as archive:
            for member, content in members.items():
                archive.writestr(member, content)
        return
    with tarfile.open(name, "w") as tar:
        for member, content in members.items():
            info = tarfile.TarInfo(member)
            info.size = len(content)
            tar.addfile(info, io.BytesIO(content.encode()))


@pytest.mark.parametrize("path", ["geo", "geo/*", "file://{}/geo", "geo.zip", "geo.tar"])
def test_tables_beside_text_are_refused_with_an_input_that_works(path, tmp_path):
    save({f"geo/{name}": content for name, content in DOWNLOAD.items()})
    packed("geo.zip")
    packed("geo.tar")
    path = path.format(tmp_path)
    with pytest.raises(REFUSED, match=r"NOTES\.txt") as refusal:
        Dataset.read(path).count(**HERE)
    advised = re.search(r"read '(.*?)'", str(refusal.value))[1]
    assert Dataset.read(advised).collect(**HERE) == [{"km": 1}, {"km": 2}]
    assert Dataset.read(path, format="text").count(**HERE) == 3


@pytest.mark.parametrize("path", ["geo", "geo/*", "geo.zip", "geo.tar"])
def test_descriptions_are_skipped_only_beside_tables(path, monkeypatch):
    def items(members):
        shutil.rmtree("geo", ignore_errors=True)
        save({f"geo/{name}": content for name, content in members.items()})
        packed("geo.zip", members)
        packed("geo.tar", members)
        return Dataset.read(path).collect(**HERE)

    table = {"a.csv": "km\n1\n", "datapackage.json": '{"name": "geo"}'}
    assert items({"LICENSE": "x", "Readme.md": "y", **table, "z/Thumbs.db": "z"}) == [{"km": 1}]
    assert Dataset.read("geo", "geo/LICENSE").collect(**HERE) == [{"km": 1}, "x"]
    assert items({"LICENSE": "x", "a.txt": "y", "z/README": "z"}) == ["x", "y", "z"]
    monkeypatch.setattr(plan_version, "LATEST", 5)
    assert items(table) == [{"km": 1}, {"name": "geo"}]


def test_empty_files_and_separate_inputs_do_not_mix_formats():
    save({"geo/DONE": "", "geo/a.jsonl": "{}\n", "notes.txt": "a\n"})
    assert Dataset.read("geo", "notes.txt").count(**HERE) == 2


# columns= ----------------------------------------------------------------------------------------


def save_rows(name: str, row: dict[str, int], count: int = 1) -> None:
    if name.endswith(".parquet"):
        pyarrow.parquet.write_table(pyarrow.Table.from_pylist([row]).take([0] * count), name)
    elif name.endswith(".csv"):
        save({name: ",".join(row) + "\n" + (",".join(map(str, row.values())) + "\n") * count})
    else:
        save({name: (msgspec.json.encode(row).decode() + "\n") * count})


FILES = [("csv", 1), ("csv", 40_000), ("parquet", 1), ("jsonl", 1)]


@pytest.mark.max_cases(slow=4)
@pytest.mark.parametrize(("ending", "count"), FILES)
@pytest.mark.parametrize("spelling", ["Unit_cost", " unit_cost"])
def test_column_that_one_file_spells_differently_is_refused(ending, count, spelling):
    save_rows(f"a.{ending}", {"id": 1, "unit_cost": 2}, count)
    save_rows(f"b.{ending}", {"id": 1, spelling: 3}, count)
    for columns in ["unit_cost"], ["id", "unit_cost"]:
        with pytest.raises(REFUSED, match=f"'b.{ending}' spells '{spelling}'"):
            Dataset.read(f"*.{ending}", columns=columns).write("out.parquet", **HERE)
    both = Dataset.read(f"*.{ending}", columns=["unit_cost", spelling])
    assert both.count(**HERE) == 2 * count


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(("ending", "count"), FILES)
def test_column_that_no_file_has_is_refused_but_one_file_is_enough(ending, count):
    save_rows(f"a.{ending}", {"id": 1}, count)
    rows = Dataset.read(f"*.{ending}", columns=["id", "cost"], types={"cost": int})
    with pytest.raises(REFUSED, match=r"(?m)^no file has the field 'cost'"):
        rows.write("out", **HERE)
    assert not Path("out/_SUCCESS").exists()
    with pytest.raises(REFUSED, match="no file has the field 'cost'"):
        Dataset.read(f"*.{ending}", columns=["cost"]).collect(**HERE)
    save_rows(f"b.{ending}", {"id": 1, "cost": 5})
    assert rows.sum("cost", task_per_file=True, **HERE) == 5


EARLY_STOPS = {
    "take": lambda rows: rows.take(1, task_per_file=True, **HERE),
    "limit": lambda rows: rows.limit(1).collect(**HERE),
    "persist": lambda rows: rows.map(dict).limit(1).persist(**HERE).collect(**HERE),
}


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("ending", ["csv", "parquet", "jsonl"])
@pytest.mark.parametrize("action", EARLY_STOPS)
def test_early_stop_refuses_a_column_unless_a_later_file_has_it(action, ending):
    for name in "ab":
        save_rows(f"{name}.{ending}", {"id": 1, "costs": 2}, 3)
    rows = Dataset.read(f"*.{ending}", columns=["id", "cost"])
    with pytest.raises(REFUSED, match="no file has the field 'cost'"):
        EARLY_STOPS[action](rows)
    save_rows(f"c.{ending}", {"id": 1, "cost": 5})
    assert EARLY_STOPS[action](rows) == [{"id": 1, "cost": None}]


def test_search_for_a_column_skips_bad_records_that_the_action_never_reads():
    save({"a.jsonl": '{"id": 1}\n' * 2, "b.jsonl": 'broken\n{"id": 2, "cost": 5}\n'})
    rows = Dataset.read("*.jsonl", columns=["cost"])
    assert rows.take(1, task_per_file=True, **HERE) == [{"cost": None}]


def test_early_stop_accepts_a_column_that_another_input_with_the_same_columns_has():
    save({"old.csv": "id\n1\n2\n", "new.csv": "id,cost\n3,5\n"})
    old, new = (Dataset.read(path, columns=["id", "cost"]) for path in ("old.csv", "new.csv"))
    assert old.union(new).take(1, **HERE) == [{"id": 1, "cost": None}]


def test_columns_accepts_a_header_without_rows_an_empty_input_and_an_early_stop():
    save({"a.csv": "id\n1\n2\n", "b.csv": "id,cost\n", "empty.jsonl": ""})
    rows = Dataset.read("*.csv", columns=["cost"])
    assert rows.collect(task_per_file=True, **HERE) == [{"cost": None}] * 2
    assert rows.take(1, task_per_file=True, **HERE) == [{"cost": None}]
    assert Dataset.read("empty.jsonl", columns=["cost"]).count(**HERE) == 0


@pytest.mark.parametrize("url", ["dynamo:///out", "memory://bucket/out"])
def test_url_in_a_path_object_is_refused_instead_of_becoming_a_local_folder(url):
    with pytest.raises(JobError, match="pass the URL as a string"):
        Dataset.range(1).write(Path(url), **HERE)
    with pytest.raises(JobError, match="pass the URL as a string"):
        Dataset.read(Path(url)).collect(**HERE)
    assert not list(Path().iterdir())


# Stored job files --------------------------------------------------------------------------------

JOB_FILE = b"""
from mapreduce import Dataset

job = Dataset.read("in/*", columns=["id", "absent"])
"""


def test_job_file_of_plan_version_4_keeps_its_glob_and_its_absent_column():
    save({"in/a.jsonl": '{"id": 1}\n', "in/old/b.jsonl": '{"id": 2}\n'})

    def run(version: int) -> list[object]:
        pipeline = {plan_version.KEY: str(version), "format": "pickle"}
        code = Code(job="job", pipeline=pipeline)
        with plan_version.recorded_in(pipeline):
            defined = {}
            exec(JOB_FILE, defined)
            job = loading.compiled(defined["job"], code)
        return list(inline.run(job._spec(code, (), f"out-{version}"), JOB_FILE))

    assert run(4) == [{"id": 1, "absent": None}]
    with pytest.raises(REFUSED, match="no file has the field 'absent'"):
        run(5)
