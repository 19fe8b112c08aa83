"""A library is imported again if its import would now find other variables or files."""

import pytest

from tests.mapreduce.executor.warm.notebook import Notebook


@pytest.fixture(autouse=True)
def backend(notebook: Notebook):
    text = "import os; NAME = os.getenv('BACKEND'); os.environ.setdefault('ITS_OWN', '1')"
    notebook.install("backend", text)
    notebook.cell("""
        import contextlib
        def ask(*swallowed, **variables):
            with contextlib.suppress(*swallowed):
                os.environ.update(variables)
            import backend
            return backend.NAME
    """)


@pytest.mark.parametrize("swallowed", ["", "BaseException,"])
def test_a_variable_that_a_task_sets_before_the_import(notebook: Notebook, swallowed):
    for name in (None, "a", "b", None):
        variables = {"BACKEND": name} if name else {}
        assert notebook.run(f"ask({swallowed} **{variables})")[1] == name


def test_one_that_a_task_removes(notebook: Notebook):
    notebook.patch.setenv("BACKEND", "a")
    assert notebook.run("ask()")[1] == "a"
    assert notebook.run("os.environ.pop('BACKEND') and ask()")[1] is None


@pytest.mark.slow
def test_no_waiting_process_answers_with_the_old_value(notebook: Notebook):
    notebook.cell("""
        import mapreduce
        numbers = mapreduce.Dataset.range(20, per_task=1)
        numbers.map(lambda _: ask()).collect(processes=3)
        names = numbers.map(lambda _: ask(BACKEND="a")).collect(processes=2, max_attempts=1)
    """)
    assert notebook.names["names"] == ["a"] * 20


@pytest.mark.slow
@pytest.mark.parametrize("swallowed", ["", "Exception,"])
@pytest.mark.parametrize("steps", ["map(row)", "map(row).distinct()", "distinct().map(row)"])
def test_a_task_that_begins_again_leaves_none_of_its_rows(notebook: Notebook, swallowed, steps):
    notebook.cell(f"""
        import mapreduce
        numbers = mapreduce.Dataset.range(30_000, per_task=30_000)
        numbers.map(lambda n: n or ask()).count(processes=1)
        def row(n): return ask({swallowed} BACKEND="a") or "old" if n == 29_000 else str(n)
        rows = numbers.{steps}.collect(processes=1, max_attempts=1, memory_bytes=1 << 20)
    """)
    expected = ["a" if n == 29_000 else str(n) for n in range(30_000)]
    assert sorted(notebook.names["rows"]) == sorted(expected)


def test_its_record_is_not_skipped_as_bad(notebook: Notebook):
    notebook.run("ask()")
    assert notebook.run("ask(BACKEND='a')", skip_bad_records=1)[1] == "a"


@pytest.mark.parametrize("reuse", [False, True])
def test_a_variable_that_is_set_while_the_code_is_loaded(notebook: Notebook, reuse):
    notebook.patch.setenv("XDG_CACHE_HOME", str(notebook.home.with_name("cache")))
    notebook.write(notebook.home / "own.py", "import os; os.environ['BACKEND'] = 'a'")
    notebook.cell("import own; del os.environ['BACKEND']")
    notebook.run("ask()")
    assert notebook.run("own and ask()", reuse=reuse)[1] == "a"


def test_other_variables_keep_the_process(notebook: Notebook):
    assert len({notebook.run(f"ask(OTHER='{n}')") for n in range(3)}) == 1


def test_so_does_keep_true_until_the_value_differs(notebook: Notebook):
    notebook.cell("load = per_process(lambda name: (ask(BACKEND=name), os.urandom(9)), keep=True)")
    assert len({notebook.run("load('a'), os.environ['BACKEND']") for _ in range(3)}) == 1
    assert notebook.run("load('b')[0]")[1] == "b"
    assert notebook.run("ask()")[1] is None


def test_a_file_with_settings(notebook: Notebook):
    notebook.install("styled", "with open('rc') as file: STYLE = file.read()")
    for style in ("old", "new"):
        notebook.write(notebook.home / "rc", style)
        first = notebook.run("__import__('styled').STYLE")
        assert first[1] == style
        assert notebook.run("__import__('styled').STYLE") == first


@pytest.mark.parametrize(
    "search",
    [
        "os.path.exists('conf/rc')",
        "pathlib.Path('conf', 'rc').is_file()",
        "os.listdir('conf')",
        "glob.glob('conf/*')",
    ],
)
def test_a_file_that_comes_and_goes(notebook: Notebook, search):
    notebook.install("styled", f"import glob, os, pathlib; HAS = bool({search})")
    file = notebook.home / "conf" / "rc"
    for change in (file.parent.mkdir, file.touch, file.unlink):
        change()
        first = notebook.run("__import__('styled').HAS")
        assert first[1] == file.exists()
        assert notebook.run("__import__('styled').HAS") == first


def test_a_librarys_own_folder_and_other_new_files_keep_the_process(notebook: Notebook):
    text = """
        import importlib.metadata, inspect, os
        inspect.stack()
        importlib.metadata.version("pytest"), os.path.exists("\\0")
        os.path.exists("cache") or os.mkdir("cache")
    """
    notebook.install("caching", text)
    notebook.cell("""
        import mapreduce
        process = mapreduce.Dataset.range(1).map(lambda _: __import__("caching").os.getpid())
    """)
    first = notebook.names["process"].collect()
    for name in ("output", "cache/entry"):
        notebook.write(notebook.home / name, "")
    assert notebook.names["process"].collect() == first


def test_a_library_may_put_its_own_function_in_place_of_the_wrapper(notebook: Notebook):
    text = "import os\nold = os.stat\ndef own(*a, **k): return old(*a, **k)\nos.stat = own"
    notebook.install("patching", text)
    assert notebook.run("__import__('patching').own is os.stat and os.path.isdir('.')")[1]


def test_a_failed_import_leaves_no_wrapper(notebook: Notebook):
    notebook.cell("def miss():\n with contextlib.suppress(ImportError): import nowhere")
    assert notebook.run("miss() or type(os.stat) is type(len)")[1]
