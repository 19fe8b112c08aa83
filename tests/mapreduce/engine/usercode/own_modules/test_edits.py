"""Tasks never run a module that was edited while the program runs."""

import importlib
import os
import subprocess
import sys
from pathlib import Path

import pytest

from mapreduce import Dataset, Job
from mapreduce.engine.usercode.own_modules import edits
from mapreduce.errors import JobError

MODEL = """
import functools

class Scale:
    @staticmethod
    def of(number):
        return sum(number * 2 for _ in "a")

@functools.cache
def offset(unit=1):
    return 10

def unused(): ...

def score(number):
    return Scale.of(number) + offset()
"""
REFUSAL = "the module edited_model was edited"


def edit(old="* 2", new="* 2000"):
    Path("edited_model.py").write_text(MODEL.replace(old, new))


@pytest.fixture
def model(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", False)
    edit("", "")
    yield importlib.import_module("edited_model")
    del sys.modules["edited_model"]


@pytest.fixture
def is_refused(model):
    def is_refused(**options):
        job = Job("scores", mapper=lambda key, _: [(key, model.score(key))], reducers=0, **options)
        spec, _ = job._pickled("range:1", output="out", as_objects=True, same_machine=True)
        try:
            edits.check(spec.code.compared.modules)
        except JobError as error:
            return REFUSAL in str(error)
        return False

    return is_refused


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("was_used", [False, True])
@pytest.mark.parametrize("change", [("* 2", "* 2.0"), ("10", "100"), (" + ", " - ")], ids=str)
def test_edited_module_is_refused_until_the_edit_is_undone(is_refused, was_used, change):
    assert not (was_used and is_refused())
    edit(*change)
    assert [is_refused(modules_by_value=True), is_refused(), is_refused()] == [False, True, True]
    edit("", "")
    assert not is_refused()


@pytest.mark.parametrize("was_used", [False, True])
def test_editing_only_comments_is_allowed(is_refused, was_used):
    assert not (was_used and is_refused())
    edit("return 10", "# ten\n    return  10")
    assert not is_refused()


def test_comment_that_moves_a_class_is_allowed(is_refused):
    edit("class Scale", "# a scale\nclass Scale")
    assert not is_refused()


@pytest.mark.max_cases(quick=2)
@pytest.mark.parametrize("was_used", [False, True])
@pytest.mark.parametrize(
    "change",
    [
        ("unit=1", "unit=7"),
        ("import functools", "import functools, random; random.seed(1)"),
        ("@functools.cache", ""),
        ("class Scale:", "class Scale:\n    def __repr__(self): ..."),
    ],
    ids=["default", "statement", "decorator", "method"],
)
def test_edit_outside_of_functions_is_refused(is_refused, was_used, change):
    assert not (was_used and is_refused())
    edit(*change)
    assert is_refused()
    edit("", "")
    assert not is_refused()


@pytest.mark.parametrize("change", [(), ("def unused(): ...", "")], ids=str)
def test_only_edits_after_the_last_reload_are_refused(model, is_refused, change):
    assert not is_refused()
    edit(*change)
    importlib.reload(model)
    assert not is_refused()
    importlib.reload(model)
    edit("10", "11")
    assert is_refused()


@pytest.mark.slow
def test_edit_before_the_first_action_is_refused_if_tasks_would_import_it(model):
    scores = Dataset.range(2).map(model.score)
    edit()
    assert scores.collect(runner="inline") == scores.collect(modules_by_value=True) == [10, 12]
    with pytest.raises(JobError, match=REFUSAL):
        scores.collect()
    importlib.reload(sys.modules["edited_model"])
    assert Dataset.range(2).map(model.score).collect() == [10, 2010]


@pytest.mark.slow
def test_edit_after_a_task_process_has_imported_the_module_changes_nothing(model):
    numbers = Dataset.range(3, per_task=1).map(lambda number: edit() or number)
    assert numbers.map(model.score).collect(processes=1) == [10, 12, 14]


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("new", ["* 2000", "* ("])
@pytest.mark.parametrize("sent", [(), ("edited_model.py",)], ids=["beside", "sent"])
def test_new_task_process_imports_the_source_from_before_an_edit(model, new, sent):
    def edit_and_crash(number):
        if Path("edited_model.py").read_text() == MODEL:
            edit("* 2", new)
            os._exit(1)
        return number

    scores = Dataset.range(2).map(edit_and_crash).map(model.score)
    for _ in range(2):
        assert scores.collect(processes=1, modules=sent) == [10, 12]


AUTORELOAD = """
import pathlib, sys, IPython

run = IPython.InteractiveShell.instance().run_cell
run("%load_ext autoreload\\n%autoreload 2")
run("import edited_model, mapreduce")
file = pathlib.Path("edited_model.py")
for old, new in (("+ offset()", "+ functools.reduce(max, [offset(), 20])"), ("20", "300")):
    file.write_text(file.read_text().replace(old, new))
    run("print(*mapreduce.Dataset.range(1).map(edited_model.score).collect())")
"""


@pytest.mark.long
def test_module_autoreloaded_by_ipython_is_allowed(model, tmp_path, monkeypatch):
    pytest.importorskip("IPython")
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    done = subprocess.run([sys.executable, "-c", AUTORELOAD], capture_output=True, text=True)
    assert (done.stdout.split(), done.stderr) == (["20", "300"], "")
