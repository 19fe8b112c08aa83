"""Tests that a pickling error names the variable, the function that uses it, and the remedy."""

import contextlib

import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError
from tests.mapreduce.executor.warm.notebook import Notebook

RATES = """
    import threading
    LIMIT, db = 1, threading.Lock()
    def rate(n): return db.locked()
    class Client:
        def __init__(self): self.size, self.links = 1, [db]
        def ask(self, n): return self.links
"""


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    ("cell", "named"),
    [
        ("from rates import db\ndef use(n): return db", "`db`, which `use` uses"),
        ("from rates import rate\nuse = lambda n: rate(n)", "`db`, which `rate` uses"),
        ("from rates import db\nuse = lambda n: db", "`db`, which the lambda in line 2 uses"),
        ("from rates import db\ndef use(n, db=db): ...", "a default argument of `use`"),
        (
            "import rates\ndef make(link):\n def use(n): link\n return use\nuse = make(rates.db)",
            "`link`, which `use` uses",
        ),
        (
            "from functools import *\n@singledispatch\ndef show(n): ...\nuse = lambda n: show(n)",
            "the decorator of `show`",
        ),
        ("import rates\nuse = rates.Client().ask", "`db`, which `Client.__init__` uses"),
        ("import rates\ndef use(n): return rates.db", "`rates.db`, which `use` uses"),
        ("import plain\ndef use(n): plain.LIMIT", "`plain.lock`, whose whole module `use` uses"),
        ("def use(n):\n from plain import lock", "`plain.lock`, which `use` uses"),
        (
            "import plain\nclass Use:\n def __call__(self, n): self.held\n"
            "use = Use(); use.held = plain.lock",
            "`Use.held`, which `Use.__call__` uses",
        ),
    ],
)
def test_pickling_error_names_the_unpicklable_variable(tmp_path, monkeypatch, cell, named):
    with contextlib.closing(Notebook(tmp_path, monkeypatch)) as notebook:
        notebook.write(notebook.home / "rates.py", RATES)
        notebook.write(notebook.home / "plain.py", "import _thread\nlock = _thread.RLock()")
        notebook.cell(cell)
        with pytest.raises(JobError, match=r"cannot pickle .* @mapreduce\.per_process") as caught:
            Dataset.range(1).map(notebook.names["use"]).count(modules_by_value=True)
    assert f"because of {named}: " in str(caught.value)
