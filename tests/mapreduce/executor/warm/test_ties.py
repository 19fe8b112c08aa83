"""What a function with `keep=True` changes in a library reaches only the actions that call it."""

import psutil
import pytest

from tests.mapreduce.executor.warm.notebook import Notebook

WORDS = """
    class Dictionary:
        known = ()
        def learn(self, word): self.known += (word,)
        def show(self): return self.known
    default = Dictionary()
    learn, show = default.learn, default.show
"""
LOAD = """
    @per_process(keep=True)
    def load(path="table"):
        words.learn(open(path).read())
        return time.monotonic_ns()
"""
ASK = "load(), words.show()"


@pytest.fixture(autouse=True)
def words(notebook: Notebook):
    notebook.install("words", WORDS)
    notebook.write(notebook.home / "table", "old")
    notebook.write(notebook.home / "other", "new")
    notebook.cell("import contextlib, time, words")
    notebook.cell(LOAD)


@pytest.mark.parametrize("is_module", [False, True])
def test_the_change_stays_with_the_result(notebook: Notebook, is_module):
    if is_module:
        head = "\n    import time, words\n    from mapreduce import per_process"
        notebook.write(notebook.home / "models.py", head + LOAD)
        notebook.cell("from models import load")
    first = notebook.run(ASK)
    assert first[1][1] == ("old",)
    assert [notebook.run(ASK) for _ in range(2)] == [first, first]


def test_another_action_runs_once_and_does_not_find_it(notebook: Notebook):
    notebook.run(ASK)
    assert notebook.run("open('log', 'a').write('x'), words.show()")[1] == (1, ())
    assert (notebook.home / "log").read_text() == "x"


@pytest.mark.parametrize(
    ("cell", "call"),
    [
        ("with open('table', 'w') as file: file.write('new')", "load()"),
        (LOAD.replace("open(path).read()", "'new'"), "load()"),
        ("", "load('other')"),
        ("def quietly():\n with contextlib.suppress(Exception): load('other')", "quietly()"),
    ],
)
def test_nor_does_a_result_that_is_made_in_its_place(notebook: Notebook, cell, call):
    notebook.run(ASK)
    notebook.cell(cell)
    assert notebook.run(f"{call}, words.show()")[1][1] == ("new",)


def test_a_change_by_a_task_ends_the_process_all_the_same(notebook: Notebook):
    for task in ("load(), words.learn('a')", "words.learn('a'), load()"):
        assert not psutil.pid_exists(notebook.run(task)[0])


def test_so_does_the_loss_of_the_result(notebook: Notebook):
    notebook.cell("load = per_process(lambda: words.learn('a') or (lambda: 0), keep=True)")
    assert not psutil.pid_exists(notebook.run("load()()")[0])


def test_a_call_that_only_looks_like_a_change_ties_the_process_too(notebook: Notebook):
    notebook.install("hidden", "def set_mode(): pass")
    notebook.cell("import hidden; load = per_process(lambda: hidden.set_mode(), keep=True)")
    process, _ = notebook.run("load()")
    assert notebook.run("load()")[0] == process
    assert notebook.run("0")[0] != process
    assert not psutil.pid_exists(notebook.run("load(), hidden.set_mode()")[0])


def test_so_does_a_library_that_can_not_be_compared(notebook: Notebook):
    text = "import sys, types; sys.modules['made'] = made = types.ModuleType('made')"
    notebook.install("odd", f"def start(): {text}; made.__file__ = __file__")
    notebook.cell("import odd; load = per_process(lambda: odd.start(), keep=True)")
    assert not psutil.pid_exists(notebook.run("odd.start()")[0])
    process, _ = notebook.run("load()")
    assert notebook.run("load()")[0] == process
    assert notebook.run("0")[0] != process


def test_a_result_that_has_changed_nothing_lets_other_actions_use_its_process(notebook: Notebook):
    notebook.cell("load = per_process(lambda: time.monotonic_ns(), keep=True)")
    first = notebook.run(ASK)
    assert notebook.run("words.show()") == (first[0], ())
    assert notebook.run(ASK) == first
