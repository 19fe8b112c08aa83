"""A warning names any module that is edited while the program is running."""

import importlib
import subprocess
import sys
from pathlib import Path

import pytest

from mapreduce import Dataset, Job
from mapreduce.features.own_modules import edits

MODEL = """
import functools

class Scale:
    @staticmethod
    def of(number):
        return sum(number * 2 for _ in "a")

@functools.cache
def offset():
    return 10

def unused(): ...

def score(number):
    return Scale.of(number) + offset()
"""
WARNING = "the module edited_model was edited"


def edit(old="* 2", new="* 2000"):
    Path("edited_model.py").write_text(MODEL.replace(old, new))


@pytest.fixture
def model(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    edit("", "")
    yield importlib.import_module("edited_model")
    del sys.modules["edited_model"]


@pytest.fixture
def warns(model, capsys):
    def warns(**options):
        job = Job("scores", mapper=lambda key, _: [(key, model.score(key))], reducers=0, **options)
        spec, _ = job._pickled("range:1", output="out", as_objects=True, same_machine=True)
        edits.warn(spec.code.compared.modules)
        return WARNING in capsys.readouterr().err

    return warns


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("was_used", [False, True])
@pytest.mark.parametrize("change", [("* 2", "* 2.0"), ("10", "100"), (" + ", " - ")], ids=str)
def test_edited_module_causes_one_warning(warns, was_used, change):
    assert not (was_used and warns())
    edit(*change)
    assert [warns(modules_by_value=True), warns(), warns()] == [False, True, False]


@pytest.mark.parametrize("was_used", [False, True])
def test_editing_only_comments_causes_no_warning(warns, was_used):
    assert not (was_used and warns())
    edit("return 10", "# ten\n    return  10")
    assert not warns()


def test_undoing_a_module_edit_causes_no_second_warning(warns):
    assert not warns()
    edit("import functools", "import functools, random; random.seed(1)")
    assert warns()
    edit("", "")
    assert not warns()


@pytest.mark.parametrize("change", [(), ("def unused(): ...", "")], ids=str)
def test_only_edits_after_the_last_reload_cause_a_warning(model, warns, change):
    assert not warns()
    edit(*change)
    importlib.reload(model)
    assert not warns()
    importlib.reload(model)
    edit("10", "11")
    assert warns()


@pytest.mark.slow
def test_only_an_action_that_runs_the_edited_code_warns(model, capsys):
    scores = Dataset.range(2).map(model.score)
    assert (scores.collect(), capsys.readouterr().err) == ([10, 12], "")
    edit()
    assert scores.collect(runner="inline") == [10, 12]
    assert WARNING not in capsys.readouterr().err
    assert scores.collect() == [10, 2010]
    assert WARNING in capsys.readouterr().err


@pytest.mark.slow
def test_module_edited_during_a_job_is_reported_when_the_job_ends(model, capsys):
    Dataset.range(1).map(model.score).map(lambda _: edit()).collect()
    assert WARNING in capsys.readouterr().err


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


@pytest.mark.slow
def test_module_autoreloaded_by_ipython_causes_no_warning(model, tmp_path, monkeypatch):
    pytest.importorskip("IPython")
    monkeypatch.setenv("IPYTHONDIR", str(tmp_path))
    done = subprocess.run([sys.executable, "-c", AUTORELOAD], capture_output=True, text=True)
    assert (done.stdout.split(), done.stderr) == (["20", "300"], "")
