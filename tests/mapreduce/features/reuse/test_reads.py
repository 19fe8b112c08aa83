"""Reuse tracks the files, environment variables, and job and run names that tasks read."""

import os
import textwrap
from pathlib import Path
from typing import Any

import pytest

from mapreduce import Job
from mapreduce.engine.usercode.fingerprints import recording
from mapreduce.engine.usercode.fingerprints.prints import Reads
from mapreduce.features.reuse.totals import Total
from tests.mapreduce.features.reuse.here import LocalPlace
from tests.mapreduce.features.reuse.rows import RunResult

pytestmark = pytest.mark.slow

JOB = """
import mapreduce, os, pathlib
def opened(name): return pathlib.Path(name + ".txt").read_text()
def mapped(context, line): return line
def reduced(context): return ""
{}
class MyMapper(mapreduce.Mapper):
    def map(self, key, line): yield mapped(self.context, line), 1
class MyReducer(mapreduce.Reducer):
    def reduce(self, key, values): yield key, reduced(self.context)
"""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Create two input files with the lines "a" and "b", and a lookup file for each line."""
    monkeypatch.chdir(tmp_path)
    Path("in").mkdir()
    for name in "ab":
        Path("in", name).write_text(name)
        Path(f"{name}.txt").write_text(f"old {name}")


def run(code: str, *flags: str) -> RunResult:
    Path("job.py").write_text(JOB.format(textwrap.dedent(code)))
    flags = "--reuse", "--no-combine-files", "--reducers", "1", *flags
    return LocalPlace("--runner", "inline").run(Path("job.py").resolve(), Path("in"), flags)


def keys(ran: RunResult) -> list[str]:
    return [line.split("\t")[0] for line in ran.files["part-00000"].decode().splitlines()]


def test_changed_file_reruns_only_the_tasks_that_opened_it() -> None:
    code = "def mapped(context, line): return opened(line)"
    run(code)
    Path("a.txt").write_text("old a")
    assert run(code).tasks == [0, 0], "it has the same content"
    Path("b.txt").write_text("new b")
    assert run(code).tasks == [1, 1]
    Path("b.txt").write_text("old b")
    ran = run(code)
    assert keys(ran) == ["old a", "old b"]
    assert "had to run: b.txt changed" in ran.notes


def test_changing_a_file_that_the_reducer_reads_reruns_no_maps() -> None:
    code = "def reduced(context): return opened('a')"
    run(code)
    Path("a.txt").write_text("new")
    assert run(code).tasks == [0, 1]


@pytest.mark.parametrize("shared", [0, recording.MAX_FILES_CARRIED_OVER])
def test_changed_file_reruns_all_tasks_that_share_a_per_process_result(
    monkeypatch: pytest.MonkeyPatch, shared: int
) -> None:
    monkeypatch.setattr(recording, "MAX_FILES_CARRIED_OVER", shared)
    code = """
        @mapreduce.per_process
        def table(): return opened("a")
        def mapped(context, line): return table() + line
    """
    run(code)
    Path("a.txt").write_text("new ")
    assert keys(run(code)) == ["new a", "new b"]


def test_creating_a_file_that_tasks_failed_to_open_reruns_them() -> None:
    code = """
        def mapped(context, line):
            try: return opened("c")
            except OSError: return "none"
    """
    run(code)
    assert run(code).tasks == [0, 0]
    Path("c.txt").write_text("new")
    assert keys(run(code)) == ["new"]


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("root", ["cwd().parent", "home()"])
def test_reuse_tracks_a_path_joined_from_several_strings(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, root: str
) -> None:
    home = tmp_path / "people/me"
    monkeypatch.setenv("HOME", str(home))
    table = (home if root == "home()" else tmp_path) / "data/raw/rates.db"
    table.parent.mkdir(parents=True)
    os.renames("in", "notebooks/in")
    monkeypatch.chdir("notebooks")
    code = f"""
        def mapped(context, line):
            return os.path.getsize(pathlib.Path.{root} / "data" / "raw" / "rates.db")
    """
    for size in (1, 2):
        table.write_bytes(bytes(size))
        assert keys(run(code)) == [str(size)]
        assert run(code).tasks == [0, 0]


def test_reuse_resolves_relative_paths_against_the_current_folder(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    Path("job.py").write_text(JOB.format("def mapped(context, line): return opened('a')"))
    for name in ("one", "other"):
        (tmp_path / name).mkdir()
        monkeypatch.chdir(tmp_path / name)
        Path("a.txt").write_text(name)
        ran = LocalPlace("--runner", "inline").run(
            tmp_path / "job.py", tmp_path / "in", ["--reuse"]
        )
        assert keys(ran) == [name]


@pytest.mark.parametrize("exists", [False, True])
def test_opening_logs_temporary_files_or_the_own_input_does_not_prevent_reuse(exists: bool) -> None:
    code = """
        import tempfile
        def mapped(context, line):
            with open("log.txt", "a") as log, tempfile.TemporaryDirectory() as folder:
                print(line, file=log)
                pathlib.Path(folder, "copy.txt").write_text(pathlib.Path(context.input).read_text())
                return opened(folder + "/copy")
    """
    if exists:
        Path("log.txt").touch()
    run(code)
    assert run(code).tasks == [0, 0]
    Path("in/a").write_text("new")
    assert run(code).tasks == [1, 1]


def test_invalid_path_raises_in_user_code_and_not_in_read_tracking() -> None:
    code = """
        def mapped(context, line):
            try: open(line * 999, "w")
            except OSError: return "refused"
    """
    assert keys(run(code)) == ["refused"]


def test_reuse_tracks_a_module_that_a_task_imports_from_an_added_path() -> None:
    code = """
        import sys
        def mapped(context, line):
            sys.path.append(os.path.abspath("plugins"))
            import far_away
            return far_away.WORD
    """
    Path("plugins").mkdir()
    for word in ("one", "another"):
        Path("plugins/far_away.py").write_text(f"WORD = {word!r}")
        assert keys(run(code)) == [word]


def test_rewriting_a_private_file_with_the_same_content_causes_a_rerun() -> None:
    code = "def reduced(context): return len(opened('a'))"
    Path("a.txt").chmod(0o600)
    run(code)
    assert run(code).tasks == [0, 0]
    Path("a.txt").write_text("old a")
    assert run(code).tasks == [0, 1]


def test_reuse_tracks_only_environment_variables_that_the_code_names(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    code = "def reduced(context): return os.getenv('SHOP_FEE')"
    run(code)
    monkeypatch.setitem(os.environ, "SHOP_NAME", "1")
    assert run(code).tasks == [0, 0]
    monkeypatch.setenv("SHOP_FEE", "1")
    ran = run(code)
    assert ran.tasks == [0, 1]
    assert "the variable SHOP_FEE is new" in ran.notes


@pytest.mark.parametrize(
    "read", ["'{0.ru'.__add__('n}').format(context)", "pickle.loads(pickle.dumps(context)).run"]
)
def test_task_that_reads_context_run_in_any_way_is_not_reused(read: str) -> None:
    program: dict[str, Any] = {"__name__": "__main__"}
    exec(JOB.format(f"import pickle\ndef reduced(context): return {read}"), program)
    for name in ("monday", "tuesday"):
        job = Job(name, mapper=program["MyMapper"], reducer=program["MyReducer"], reducers=1)
        ran = RunResult(job.run("in", runner="inline", reuse=True).summary, {})
    assert ran.tasks == [0, 1]
    assert "the code reads `context.run`" in ran.notes


def test_unrelated_attribute_named_run_does_not_prevent_reuse() -> None:
    code = "import asyncio\ndef reduced(context): return asyncio.run(asyncio.sleep(0))"
    run(code)
    assert run(code).tasks == [0, 0]


def test_a_file_that_differs_between_workers_has_no_version() -> None:
    total = Total([Reads({"a": "1", "b": "1"}), Reads({"a": "1", "b": "2"})])
    assert total.reads().files == {"a": "1", "b": ""}
