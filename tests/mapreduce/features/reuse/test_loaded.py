"""Reuse compares what tasks have loaded: files, libraries and unpickled classes, and no more."""

import importlib.util
import mimetypes
import shutil
import subprocess
import sys
import threading
from pathlib import Path

import pytest

from mapreduce import Dataset
from mapreduce.engine.usercode.file_use import files
from mapreduce.features.reuse import fingerprints
from tests.mapreduce.engine.usercode.fingerprints.taking import write
from tests.mapreduce.features.reuse.here import LocalPlace
from tests.mapreduce.features.reuse.inline_jobs import DESPITE, UNNAMED_LIBRARY, run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("job_folder")]

# Files that are read while the job loads ---------------------------------------------------------


def test_file_read_while_loading_counts_for_every_task_even_despite_changes():
    code = """
        @mapreduce.per_process
        def mapped(): return pathlib.Path("WORD".lower()).read_text()
        mapped()
    """
    run(code)
    assert run(code)[1] == [0, 0]
    Path("word").write_text("new")
    keys, _, notes = run(code, DESPITE)
    assert keys == "new"
    assert "word changed" in notes


def test_listing_and_opening_the_inputs_while_loading_reruns_only_their_own_tasks():
    code = """
        assert all(pathlib.Path(path).read_text() for path in glob.glob("IN/*".lower()))
        def mapped(): return "same"
    """
    run(code)
    Path("in/c").write_text("c")
    assert run(code)[1] == [1, 1]
    Path("in/a").write_text("new")
    assert run(code)[1] == [1, 1]


def test_input_that_per_process_reads_while_loading_counts_for_every_task():
    code = """
        @mapreduce.per_process
        def mapped(): return pathlib.Path("IN/A".lower()).read_text()
        mapped()
    """
    run(code)
    Path("in/a").write_text("new")
    assert run(code)[0] == "new"


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("selection", "file"),
    [
        ("*.txt", "words/log.txt"),
        ("data/*.txt", "data/words/log.txt"),
        ("data/*", "data/.words.txt"),
        ("data/**/log*.txt", "data/catalog.txt"),
        ("data", "data/_build/log.txt"),
    ],
)
def test_file_that_the_input_does_not_select_counts_if_read_while_loading(
    monkeypatch, selection, file
):
    monkeypatch.setattr(mimetypes, "shop_word", "", raising=False)
    code = f"""
        import mapreduce, mimetypes, pathlib
        mimetypes.shop_word = pathlib.Path({file.upper()!r}.lower()).read_text()
        class MyMapper(mapreduce.Mapper):
            def map(self, key, line): yield mimetypes.shop_word, 1
    """
    flags = "--reuse", "--reducers", "0"
    write(Path(), {"job.py": code, "log.txt": "a", "data/log.txt": "a"})
    place = LocalPlace("--runner", "inline")
    for word in "old", "new":
        write(Path(), {file: word})
        ran = place.run(Path("job.py").resolve(), Path(selection), flags)
        assert ran.files["part-00000"].decode() == f"{word}\t1\n"


def test_thread_that_opens_a_file_just_as_a_task_ends_does_not_fail_the_task(monkeypatch):
    stamp = files.stamp
    other = threading.Thread(target=Path("in/a").read_text)

    def stamp_while_a_thread_reads(path):
        if path.endswith("/word") and other.ident is None:  # The task's files are being checked.
            other.start()
            other.join()
        return stamp(path)

    monkeypatch.setattr(files, "stamp", stamp_while_a_thread_reads)
    words = Dataset.range(1).map(lambda _: Path("word").read_text())
    assert words.collect(runner="inline") == ["old"]
    assert other.ident is not None


# Libraries ---------------------------------------------------------------------------------------


def test_library_that_only_a_pickle_names_is_compared_but_other_libraries_are_not(install):
    install(1)
    run(UNNAMED_LIBRARY)
    install(1)
    install(1, "unrelated")
    assert run(UNNAMED_LIBRARY)[1] == [0, 0]
    install(2)
    keys, _, notes = run(UNNAMED_LIBRARY)
    assert keys == "v2"
    assert "had to run: the library glossary changed" in notes


def test_despite_changes_ignores_a_recorded_library_for_one_run(install):
    install(1)
    run(UNNAMED_LIBRARY)
    install(2)
    Path("in/c").write_text("c")
    keys, tasks, notes = run(UNNAMED_LIBRARY, DESPITE)
    assert (keys, tasks) == ("v1 v2", [1, 1])
    assert "2 tasks are from older code" in notes
    assert run(UNNAMED_LIBRARY)[:2] == ("v2", [2, 1])


def test_nothing_is_saved_after_a_loaded_library_was_upgraded(install):
    install(1)
    run(UNNAMED_LIBRARY)
    install(2, restarts=False)
    keys, _, notes = run(UNNAMED_LIBRARY)
    assert keys == "v1"
    assert "could not be saved: the library glossary" in notes
    del sys.modules["glossary"]
    assert run(UNNAMED_LIBRARY)[0] == "v2"


def test_library_that_is_loaded_but_no_longer_importable_does_not_prevent_reuse(install):
    install(1)
    importlib.import_module("glossary")
    shutil.rmtree("site-packages")
    code = "def mapped(): return 'same'"
    run(code)
    assert run(code)[1] == [0, 0]


def test_lazy_module_is_not_imported_for_its_version(install):
    install(1)
    Path("site-packages/glossary/__init__.py").write_text("raise ImportError('no GPU')")
    spec = importlib.util.find_spec("glossary")
    sys.modules["glossary"] = importlib.util.module_from_spec(spec)
    importlib.util.LazyLoader(spec.loader).exec_module(sys.modules["glossary"])
    assert Dataset.range(2).map(str).collect(runner="inline") == ["0", "1"]


def test_entries_of_a_release_that_recorded_less_are_not_used_despite_changes(monkeypatch):
    code = "def mapped(): return 'same'"
    with monkeypatch.context() as older:
        older.setattr(fingerprints, "_FORMAT", 1)
        run(code)
    assert run(code + " * 1", DESPITE)[1] == [2, 1]


# Unpickled classes -------------------------------------------------------------------------------

SHAPES = """
class Shape:
    def name(self): return "{}"
class Other:
    def name(self): return "{}"
def reduced(): return Shape.__name__ + Other.__name__
def mapped(): return pickle.loads(b"cmapreduce_job\\n" + b"sHAPE".swapcase() + b"\\n)R.").name()
"""


def test_unpickled_class_counts_but_a_class_of_the_reducer_does_not():
    run(SHAPES.format("old", "old"))
    assert run(SHAPES.format("old", "new"))[1] == [0, 1]
    keys, _, notes = run(SHAPES.format("new", "new"))
    assert keys == "new"
    assert "`Shape` in the job file changed" in notes


def test_reduce_of_maps_that_were_kept_despite_a_changed_class_is_not_reused_later():
    run(SHAPES.format("old", "old"))
    Path("in/c").write_text("c")
    assert run(SHAPES.format("new", "old"), DESPITE)[:2] == ("new old", [1, 1])
    assert run(SHAPES.format("new", "old"))[0] == "new"


def test_sent_module_that_only_a_pickle_imports_is_compared():
    code = 'def mapped(): return pickle.loads(b"cmodel\\nWORD\\n.")'
    for word in "old", "new":
        Path("model.py").write_text(f"WORD = {word!r}")
        assert run(code, "--module", "model.py")[:2] == (word, [2, 1])
    assert run(code, "--module", "model.py")[1] == [0, 0]


MODEL = """
import os
SEEN = {{}}
class Model:
    def name(self): return SEEN.setdefault("name", {!r} + os.getenv("SHOP_WORD", ""))
"""


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("is_on_path", [False, True])
def test_unpickled_class_of_a_module_that_the_task_imports_is_compared(monkeypatch, is_on_path):
    code = """
        import sys
        @mapreduce.per_process
        def model():
            sys.path.insert(0, os.path.abspath("MODELS".lower()))
            try: return pickle.loads(b"cshop_model\\nModel\\n)R.")
            finally: del sys.path[0]
        def mapped(): return model().name()
    """

    def run_anew():
        try:
            return run(code)[:2]
        finally:
            sys.modules.pop("shop_model", None)

    write(Path("models"), {"shop_model.py": MODEL.format("old")})
    if is_on_path:
        monkeypatch.syspath_prepend(Path("models").resolve())
    run_anew()
    assert run_anew() == ("old", [0, 0])
    write(Path("models"), {"shop_model.py": MODEL.format("new")})
    assert run_anew()[0] == "new"
    monkeypatch.setenv("SHOP_WORD", "er")
    assert run_anew()[0] == "newer"


PROGRAM = """
import mapreduce, pickle, time
class Base:
    pass
class Counts(Base, mapreduce.Reducer):
    def reduce(self, key, values): yield key, {reducer}
class Stamps(Base, mapreduce.Mapper):
    def map(self, key, line): yield (pickle.loads(b"c__main__\\nModel\\n)R.").n, time.time()), 1
class Model:
    n = {model}
class Unused:
    n = {unused}
job = mapreduce.Job("job", mapper=Stamps, reducer=Counts, reducers=1)
print(*(key for key, _ in job.run("in/a", reuse=True, processes=1)))
"""


@pytest.mark.long
def test_only_the_classes_that_a_scripts_mapper_uses_rerun_it():
    def printed(**numbers):
        Path("program.py").write_text(PROGRAM.format(**numbers))
        return subprocess.check_output([sys.executable, "program.py"], text=True)

    first = printed(reducer=1, model=1, unused=1)
    assert printed(reducer=2, model=1, unused=2) == first
    assert printed(reducer=2, model=7, unused=2).startswith("(7, ")


# Mentioned files ---------------------------------------------------------------------------------


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.parametrize("path", ['f"{HERE}/job.log"', 'os.path.relpath(HERE + "/job.log")'])
def test_log_does_not_prevent_reuse_however_its_path_is_spelled(path, exists):
    code = f"""
        HERE = os.getcwd()
        def mapped():
            with open({path}, "a") as log: return log.write("x")
    """
    if exists:
        Path("job.log").touch()
    assert "could not be saved" not in run(code)[2]
    assert run(code)[1] == [0, 0]


@pytest.mark.long
def test_polars_lazy_frame_mentions_all_the_files_that_it_scans():
    polars = pytest.importorskip("polars")
    names = "a.csv", "the rates of all the days of the year 2024.csv"
    for name in names:
        Path(name).write_text("rate\n1\n")
    rates = polars.concat([polars.scan_csv(name) for name in names])
    total = Dataset.range(1).map(lambda _: rates.collect()["rate"].sum())
    assert total.collect(runner="inline", reuse=True) == [2]
    for name, expected in zip(names, (6, 10)):
        Path(name).write_text("rate\n5\n")
        assert total.collect(runner="inline", reuse=True) == [expected]
