"""Tests that an action gives the same result in a reused process as in a new process.

The actions use a kept result, and the program's state changes between them.
"""

import contextlib
import os
import random
import resource
import shutil
import signal
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from mapreduce.errors import JobFailed
from tests.mapreduce.executor.warm.notebook import Notebook

SEED = int(os.environ.get("FUZZ_SEED", "1"))
LIBRARY = """
    VERSION = {}
"""
OBSERVER = """
    import configparser, hashlib, logging, random, resource
    class Model:
        def __init__(self):
            self.weights = open(TABLE).read(), FACTOR, random.random()
            self.has_mark = os.path.exists(TABLE[:-1])
    @per_process(keep=True)
    def model():
        return Model()
    settings = per_process(lambda: configparser.ConfigParser())
    checksum = per_process(lambda: hashlib.md5())
    def observed():
        import helper, library
        os.umask(umask := os.umask(0))
        return (
            (helper.VALUE, helper.CALLS, own(), hasattr(Model, "extra")),
            (library.VERSION, logging.root.level),
            (model().weights, type(model()) is Model, random.random()),
            (model().has_mark, settings().sections(), checksum().digest()),
            (os.getcwd(), os.listdir(), os.environ.get("COLOUR"), sys.path[:2], umask),
            resource.getrlimit(resource.RLIMIT_NOFILE),
        )
"""
Change = Callable[[Notebook, int], object]


def in_a_task(statement: str) -> Change:
    def change(notebook: Notebook, n: int) -> None:
        notebook.cell(f"def act(n={n}):\n import helper, library\n model()\n {statement}")
        with contextlib.suppress(JobFailed):
            notebook.run("act()")

    return change


def in_a_new_folder(notebook: Notebook, n: int) -> None:
    folder = notebook.home.with_name("work")
    shutil.rmtree(folder, ignore_errors=True)
    folder.mkdir()
    (folder / str(n)).touch()
    os.chdir(folder)


def limit_files(notebook: Notebook, n: int) -> None:
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (soft - 1, hard))


def edit_helper(notebook: Notebook, n: int) -> None:
    notebook.write(notebook.home / "helper.py", f"VALUE = {n}\nCALLS = []")


CHANGES: dict[str, Change] = {
    "an edited module": edit_helper,
    "a redefined function": lambda one, n: one.cell(f"def own(): return {n}"),
    "a value of a model": lambda one, n: one.cell(f"FACTOR = {n}"),
    "a file of a model": lambda one, n: one.write(Path(one.names["TABLE"]), str(n)),
    "a file that was missing": lambda one, n: Path(one.names["TABLE"][:-1]).touch(),
    "a library's object in a result": in_a_task("settings().add_section('a')"),
    "state that C hides": in_a_task("checksum().update(b'a')"),
    "a class": lambda one, n: one.cell("del Model.extra"),
    "a folder": in_a_new_folder,
    "a variable": lambda one, n: one.patch.setenv("COLOUR", str(n)),
    "the module path": lambda one, n: one.patch.syspath_prepend(one.home / str(n)),
    "the umask": lambda one, n: os.umask(0o027),
    "a limit": limit_files,
    "an upgrade": lambda one, n: one.install("library", LIBRARY.format(n)),
    "a killed process": lambda one, n: os.kill(one.run("bool(model())")[0], signal.SIGKILL),
    "state in a module": in_a_task("helper.CALLS.append(n)"),
    "the level of logs": in_a_task("logging.root.setLevel(n)"),
    "a task's surroundings": in_a_task("os.environ['COLOUR'] = 'red'; os.chdir('/')"),
    "a failure": in_a_task("exec('library.VERSION = n'); 1 / 0"),
    "a crash": in_a_task("os._exit(1)"),
}


@pytest.fixture
def restored() -> Iterator[None]:
    umask, limit = os.umask(0o022), resource.getrlimit(resource.RLIMIT_NOFILE)
    yield
    os.umask(umask)
    resource.setrlimit(resource.RLIMIT_NOFILE, limit)


@pytest.mark.long
def test_reused_process_matches_a_new_process_after_each_kind_of_change(
    notebook: Notebook, restored: None
) -> None:
    notebook.cell(f"{OBSERVER}\n    TABLE = {str(notebook.home / 'table.txt')!r}")
    for name in (*list(CHANGES)[:4], "an upgrade"):
        CHANGES[name](notebook, 100)
    notebook.cell("Model.extra = 1")
    names = random.Random(SEED).sample(list(CHANGES), len(CHANGES))
    for number, name in enumerate(names, 101):
        before = notebook.run("observed()")
        assert notebook.run("observed()") == before, "the process is not kept"
        CHANGES[name](notebook, number)
        assert notebook.run("observed()")[1] == notebook.run("observed()", is_warm=False)[1], name
