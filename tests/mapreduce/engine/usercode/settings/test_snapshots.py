"""A task's changes to the settings of libraries are undone, unless a load has made them."""

import pytest

from tests.mapreduce.engine.usercode.isolation.task_runner import tasks

LIBRARIES = "import csv, mapreduce, numpy, pandas\n"
OBSERVED = {
    "csv.field_size_limit(7)": "csv.field_size_limit()",
    "csv.register_dialect('pipes', delimiter='|')": "csv.list_dialects()",
    "numpy.seterr(all='raise')": "numpy.geterr()",
    "pandas.set_option('display.width', 7)": "pandas.get_option('display.width')",
}


def source(change, statement, prelude=""):
    observed = OBSERVED[change]
    body = f"before = {observed}; {statement}; return before, {observed}"
    return f"{LIBRARIES}{prelude}\ndef task(): {body}"


@pytest.mark.parametrize("change", OBSERVED)
def test_change_of_a_task_is_undone(notebook, change):
    with tasks(source(change, change)) as run:
        before, after = run()
        assert before != after
        assert run() == (before, after)


@pytest.mark.parametrize("change", OBSERVED)
@pytest.mark.parametrize("statement", ["import configuring", "load()"])
def test_change_of_an_import_or_per_process_function_stays(notebook, change, statement):
    notebook.install("configuring", LIBRARIES + change)
    with tasks(source(change, statement, f"load = mapreduce.per_process(lambda: {change})")) as run:
        before, after = run()
        assert before != after
        assert run() == run() == (after, after)


def test_filter_that_raises_is_undone_even_after_an_import(notebook):
    notebook.install("fitting", "")
    source = """
import warnings
def task():
    import fitting
    before = len(warnings.filters)
    warnings.filterwarnings("error", "did not converge")
    return len(warnings.filters) - before
"""
    with tasks(source) as run:
        assert [run(), run()] == [1, 1]
