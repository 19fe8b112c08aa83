"""Tests that a process with a kept result serves only actions that use the result's function."""

import psutil
import pytest

from tests.mapreduce.executor.warm.notebook import Notebook

pytestmark = pytest.mark.slow

WORDS = """
    known = []
    learn = known.append
"""
LOAD = """
    @per_process(keep=True)
    def load(path="table"):
        words.learn(open(path).read())
        return time.monotonic_ns()
"""
MODULE = "\n    import time, words\n    from mapreduce import per_process" + LOAD
ASK = "load(), words.known"


@pytest.fixture(autouse=True)
def words(notebook: Notebook):
    notebook.install("words", WORDS)
    notebook.write(notebook.home / "table", "old")
    notebook.write(notebook.home / "other", "new")
    notebook.cell("import contextlib, time, words")
    notebook.cell(LOAD)


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("folder", "cell"),
    [
        ("home", ""),
        ("home", "from models import load"),
        ("home", "def load():\n import models\n return models.load()"),
        ("site", "from models import load"),
        ("site", "import models\ndef load(): return models.load()"),
        ("home", "class Tool:\n make = staticmethod(load)\nload = lambda tool=Tool(): tool.make()"),
    ],
    ids=["main", "module", "late import", "installed", "installed package", "attribute"],
)
def test_kept_process_serves_only_actions_that_use_its_function(notebook, folder, cell):
    notebook.write(getattr(notebook, folder) / "models.py", MODULE)
    notebook.cell(cell)
    first = notebook.run(ASK)
    assert first[1][1] == ["old"]
    other, (_, known) = notebook.run("open('log', 'a').write('x'), words.known")
    assert (known, (notebook.home / "log").read_text()) == ([], "x")
    assert not psutil.pid_exists(other)
    assert notebook.run(ASK) == first


def test_each_kept_function_gets_its_own_process(notebook: Notebook):
    notebook.cell("one = per_process(lambda: words.learn(1), keep=True)")
    notebook.cell("two = per_process(lambda: time.monotonic_ns(), keep=True)")
    first, second = notebook.run("one(), words.known"), notebook.run("two(), words.known")
    assert second[1][1] == []
    assert [notebook.run(f"{name}(), words.known") for name in ("one", "two")] == [first, second]


def test_calling_the_unwrapped_library_function_does_not_use_the_kept_process(notebook: Notebook):
    notebook.install("hub", "import os\ndef fetch(): return os.urandom(9)")
    notebook.cell("import hub; kept = per_process(hub.fetch, keep=True)")
    first = notebook.run("kept()")
    assert notebook.run("hub.fetch()")[0] != first[0]
    assert notebook.run("kept()") == first


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("cell", "call"),
    [
        ("with open('table', 'w') as file: file.write('new')", "load()"),
        (LOAD.replace("open(path).read()", "'new'"), "load()"),
        (
            LOAD.replace("open(path).read()", "'new'")
            + "    def quietly():\n        with contextlib.suppress(Exception): load()",
            "quietly()",
        ),
    ],
    ids=["file", "function", "caught"],
)
def test_outdated_kept_result_is_recomputed_in_a_new_process(notebook: Notebook, cell, call):
    first, _ = notebook.run(ASK)
    notebook.cell(cell)
    assert notebook.run(f"{call}, words.known")[1][1] == ["new"]
    assert not psutil.pid_exists(first)


def test_library_state_persists_between_actions_in_a_kept_process(notebook: Notebook):
    process, _ = notebook.run("load(), words.learn('task')")
    assert notebook.run("load('other') and words.known") == (process, ["old", "task", "new"])


def test_process_exits_if_its_per_process_result_cannot_be_kept(notebook: Notebook):
    notebook.cell("load = per_process(lambda: (lambda: 0), keep=True)")
    assert not psutil.pid_exists(notebook.run("load()()")[0])
