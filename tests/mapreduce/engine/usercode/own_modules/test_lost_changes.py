"""A job is refused if tasks would miss a change to the result of a cached function."""

import linecache
import subprocess
import sys

import pytest

from mapreduce import Dataset, Job
from mapreduce.errors import JobError

MODULE = """
import functools, threading, types, uuid
CALLS, TICKS = [], iter(range(100))
@functools.cache
def options(name=""):
    CALLS.append(name)
    return types.SimpleNamespace(limit=1, db={"port": 1}, hosts=[], token=uuid.uuid4().hex)
@functools.cache
def unused(): return {}
@functools.cache
def impure(): return {"limit": 1, "is_first": next(TICKS) == 0}
@functools.cache
def memo(): return {}
def remember(key): memo()[key] = 1
def configure(): options().limit = 5
def apply(settings, port): set_port(db=settings.db, port=port)
def set_port(port, db): db["port"] = port
def show(settings, other): other.limit = settings.limit
class Model:
    def __init__(self, lock=None): self.size, self.calls, self.lock = 1, 0, lock
    def fit(self, size): self.size = size
    def predict(self): self.calls += 1
@functools.cache
def model(): return Model()
@functools.cache
def client(): return Model(threading.Lock())
"""
PROGRAM = """
import m
def mapper(key, value): yield m.options().limit, m.impure(), m.remember(key), predict()
def predict(): return m.model().predict(), m.client().predict()
"""


@pytest.fixture
def pickled(notebook, monkeypatch):
    """Return a function that runs a cell, and then pickles a job as for a cluster."""
    notebook.write(notebook.home / "m.py", MODULE)
    notebook.cell(PROGRAM)

    def run(cell):
        monkeypatch.setitem(linecache.cache, "<cell>", (len(cell), None, [cell], "<cell>"))
        notebook.cell(cell)
        job = Job("limits", mapper=notebook.names["mapper"])
        return job._pickled("range:1", output="out", as_objects=True)[1]

    return run


@pytest.mark.max_cases(quick=1, slow=3)
@pytest.mark.parametrize(
    "cell",
    [
        "m.options().limit = 5",
        "m.configure()",
        "m.options('a').db['port'] = 5",
        "def main():\n db = m.options().db\n db.update(port=5)\nmain()",
        "m.options().hosts.append('a')",
        "for name in ['limit']: setattr(m.options(), name, 5)",
        "vars(m).update(settings=m.options()); m.settings.db['port'] = 5",
        "del m.options().hosts",
        "m.apply(m.options(), 5)",
        "def raise_limit(options): options.limit += 1\nraise_limit(options=m.options())",
    ],
)
def test_change_is_refused(pickled, cell):
    with pytest.raises(JobError, match=r"changed the cached result of options\(\).*variable"):
        pickled(cell)


@pytest.mark.max_cases(quick=1, slow=4)
@pytest.mark.parametrize(
    "cell",
    [
        "m.options().limit = 1",
        "m.options()\nfor name in []: setattr(m.options(), name, 5)",
        "m.impure()\nif False: m.impure()['limit'] = 5",
        "m.unused()['a'] = 1",
        "m.remember(1)",
        "m.apply(m.options(), 1)",
        "m.show(m.options(), m.Model())",
        "m.model().predict()",
        "m.client().fit(5)",
    ],
)
def test_program_whose_tasks_miss_nothing_is_accepted(pickled, cell):
    pickled(cell)


def test_change_by_a_method_that_only_the_program_calls_is_refused(pickled):
    with pytest.raises(JobError, match=r"changed the cached result of model\(\)"):
        pickled("m.model().fit(5)")


def test_each_method_that_receives_the_result_is_searched_only_a_few_times(pickled):
    base = "class Base:\n def prepare(self, settings): settings.limit = 5\n"
    method = " def prepare(self, settings):\n  super().prepare(settings)\n"
    recursion = "  if False: self.prepare(settings.inner)\n"
    steps = "".join(f"class Step{n}(Base):\n{method}{recursion}" for n in range(15))
    with pytest.raises(JobError, match="changed the cached result"):
        pickled(f"{base}{steps}Step0().prepare(m.options())")


@pytest.mark.slow
def test_inline_run_is_refused_each_time_and_the_program_keeps_its_change(notebook):
    notebook.write(notebook.home / "m.py", f"{MODULE}def limit(_): return options().limit")
    notebook.cell("import m; m.configure()")
    limits = Dataset.range(2, per_task=1).map(sys.modules["m"].limit)
    for _ in range(2):
        with pytest.raises(JobError, match=r"changed the cached result of options\(\)"):
            limits.collect(runner="inline")
    notebook.cell("m.options().limit = 1")
    assert limits.collect(runner="inline") == [1, 1]


def test_unchanged_result_is_neither_computed_again_nor_stored(pickled, notebook):
    notebook.write(notebook.home / "m.py", MODULE.replace("def configure", "# "))
    linecache.checkcache()
    code = pickled("limit = m.options().limit; limit += 1")
    assert sys.modules["m"].CALLS == [""]
    assert sys.modules["m"].options().token.encode() not in code


def test_module_that_cannot_reach_the_function_is_not_searched(pickled, notebook):
    notebook.write(notebook.home / "m.py", MODULE.replace("def configure", "# "))
    notebook.write(notebook.home / "other.py", "def configure(tool): tool.options().limit = 5")
    linecache.checkcache()
    pickled("import other; m.options()")
    assert sys.modules["m"].CALLS == [""]


@pytest.mark.slow
def test_later_actions_do_not_repeat_the_check(pickled):
    for _ in range(3):
        pickled("m.options().limit = 1")
    assert len(sys.modules["m"].CALLS) == 2


@pytest.mark.slow
def test_script_is_refused_and_the_remedy_works(tmp_path):
    script = f"""{MODULE}
import mapreduce
settings = options()
settings.limit = 5
print(mapreduce.Dataset.range(1).map(lambda _: settings.limit).collect(processes=1))
mapreduce.Dataset.range(1).map(lambda _: options().limit).collect(processes=1)
"""
    (tmp_path / "script.py").write_text(script)
    command = [sys.executable, "script.py"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False)
    assert done.stdout == "[5]\n"
    assert "changed the cached result of options()" in done.stderr
