"""A change to a file makes tasks run again, however the job spells or passes the file's path.

Each job has its own source file, because all strings in a job's module are searched for paths.
"""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.mapreduce.features.reuse.here import LocalPlace

pytestmark = pytest.mark.slow

JOB = """
import os, duckdb, mapreduce
from pathlib import Path

def query(sql): return duckdb.connect().sql(sql).fetchall()[0][0]

@mapreduce.per_process
def first_input(): return min(Path("in").iterdir()).read_text()

class MyMapper(mapreduce.Mapper):
    def map(self, key, line): yield {}, 1

class MyReducer(mapreduce.Reducer): pass
"""


@pytest.fixture(autouse=True)
def folder(tmp_path, monkeypatch):
    (tmp_path / "project/in").mkdir(parents=True)
    monkeypatch.chdir(tmp_path / "project")
    Path("in/lines").write_text("a\n")


def assert_follows(file, source, *flags):
    """Check that a job outputs the current rate in `file`, and is reused while that is the same."""
    Path("job.py").write_text(source)
    Path(file).parent.mkdir(parents=True, exist_ok=True)

    def run():
        ran = LocalPlace("--runner", "inline", "--reuse").run(
            Path("job.py").resolve(), Path("in"), flags
        )
        output = b"".join(ran.files.values())
        return [rate for rate in (b"111", b"222") if rate in output], any(ran.tasks)

    Path(file).write_text("rate\n111\n")
    assert run() == ([b"111"], True)
    assert run() == ([b"111"], False)
    Path(file).write_text("rate\n222\n")
    assert run() == ([b"222"], True)


def run_program(setup, expression):
    Path("program.py").write_text(
        f"import mapreduce\n{setup}\n"
        f"values = mapreduce.Dataset.range(1).map(lambda _: {expression})\n"
        "print(*values.collect(runner='inline', reuse=True))"
    )
    return subprocess.check_output([sys.executable, "program.py"], text=True).strip()


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("mention", "file"),
    [
        ("tables/**/*.csv", "tables/a/b/r.csv"),
        ("tables/*", "tables/r.csv"),
        ("tables/year=*/*.csv", "tables/year=2024/r.csv"),
        ("tables/year=2024/r.csv", "tables/year=2024/r.csv"),
        ("r[0-9]?.csv", "r12.csv"),
        ("my rates.csv", "my rates.csv"),
        ("file://{}/a/b/r.csv", "a/b/r.csv"),
    ],
)
def test_reuse_tracks_a_path_in_a_sql_query(mention, file):
    sql = f"select rate from read_csv('{mention.format(Path.cwd())}')"
    assert_follows(file, JOB.format(f"query({sql!r})"))


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("url", ["sqlite:///r.csv", "duckdb:///{}/r.csv?mode=ro"])
def test_reuse_tracks_a_file_in_a_database_url(url):
    path = f"{url.format(Path.cwd())!r}.partition(':///')[2].partition('?')[0]"
    assert_follows("r.csv", JOB.format(f"query('from ' + repr({path}))"))


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    ("path", "file"),
    [
        ('f"{os.getcwd()}/r.csv"', "r.csv"),
        ('"%s/tables/r.csv" % os.getcwd()', "tables/r.csv"),
        ('os.getcwd() + "/../r.csv"', "../r.csv"),
    ],
)
def test_reuse_tracks_a_path_whose_folder_is_filled_in(path, file):
    assert_follows(file, JOB.format(f"query('from ' + repr({path}))"))


def test_reuse_tracks_a_glob_in_an_environment_variable(monkeypatch):
    monkeypatch.setenv("RATES", "tables/*.csv")
    assert_follows("tables/r.csv", JOB.format("query('from ' + repr(os.environ['RATES']))"))


def test_reuse_tracks_a_path_in_a_side_file():
    Path("rates.sql").write_text("from 'r.csv'")
    source = JOB.format("query(Path(self.context.file('rates.sql')).read_text())")
    assert_follows("r.csv", source, "--file", "rates.sql")


def test_reuse_tracks_a_path_in_an_executables_script():
    Path("map.sh").write_text(f"#!/bin/sh\ncat - {Path.cwd()}/r.csv\n")
    Path("map.sh").chmod(0o755)
    source = "from mapreduce import Executable, Job\njob = Job('j', mapper=Executable('./map.sh'))"
    assert_follows("r.csv", source)


def test_reuse_tracks_a_path_through_the_parent_of_a_symlink():
    Path("releases/first").mkdir(parents=True)
    Path("current").symlink_to("releases/first")
    assert_follows("releases/rates", JOB.format("Path('current', '..', 'rates').read_text()"))


def test_reuse_tracks_an_input_read_by_a_per_process_function_for_all_tasks():
    assert_follows("in/first", JOB.format("first_input()"), "--task-per-file")


@pytest.mark.long
def test_reuse_tracks_a_path_in_a_large_settings_dict():
    setup = "import duckdb\nSETTINGS = dict.fromkeys(range(50)) | {'rates': ['r.csv']}"
    for rate in "111", "222":
        Path("r.csv").write_text(f"rate\n{rate}\n")
        assert run_program(setup, "duckdb.read_csv(SETTINGS['rates']).fetchall()[0][0]") == rate


@pytest.mark.long
def test_reuse_ignores_a_folder_named_like_an_entry_of_a_word_list():
    setup = "import time\nSTOP_WORDS = {'out', *map(str, range(50))}"
    Path("out").mkdir()
    computed_at = run_program(setup, "len(STOP_WORDS) + time.time()")
    Path("out/report.txt").write_text(computed_at)
    assert run_program(setup, "len(STOP_WORDS) + time.time()") == computed_at


@pytest.mark.long
def test_item_assignment_in_a_library_reruns_inline_tasks():
    for codes in "f", "fd":
        setup = f"import numpy\nnumpy.typecodes['Ours'] = {codes!r}"
        assert run_program(setup, "numpy.typecodes['Ours']") == codes
