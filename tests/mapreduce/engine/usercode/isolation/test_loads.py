"""A task that has only loaded something leaves it to the next task. All else is reset."""

import contextlib
import gc
import os
import sys
import warnings
from pathlib import Path

import pytest

from mapreduce import Dataset, Job
from tests.mapreduce.executor.warm.notebook import Notebook

PRELUDE = """
import decimal, functools, logging, random, threading
from mapreduce import Mapper

def note(value):
    with open("loads", "a") as file:
        file.write("x")
    return value

class Model:
    shared = None
    def __init__(self):
        self.lock = note(threading.Lock())

model = other = None
seen = []
SILENT = logging.NullHandler()

def lazy(make=Model):
    global model
    if model is None:
        model = make()

@functools.cache
def cached(make=Model):
    return make()

@functools.lru_cache(maxsize=2)
def bounded(make=Model):
    return make()
"""
KEPT = [
    "lazy()",
    "lazy(lambda: (Model(), 'cpu'))",
    "cached()",
    "bounded()",
    "cached(lambda_of_text)",
    "Model.shared = Model.shared or Model()",
    "import heavy",
    "import heavy; heavy.load()",
    "lazy(); decimal.Decimal(1) / 3",
    "lazy(); logging.getLogger('weights').addHandler(SILENT)",
]
RESET = [
    "lazy(lambda: note([]))",
    "lazy(lambda: note('first line'))",
    "lazy(lambda: note(iter(range(3))))",
    "lazy(lambda: note(random.Random(1)))",
    "cached(lambda_of_pair)",
    "bounded(lambda_of_pair)",
    "lazy(); seen.append(n)",
    "lazy(); global other; other = n",
    "lazy(); context()",
    "lazy(); random.random()",
    "lazy(); os.environ['SHOP_MODE'] = 'fast'",
    "lazy(); sys.path.append('plugins')",
    "lazy(); [cached(functools.partial(int, n)) for n in range(101)]",
    "import heavy; heavy.seen.append(n)",
]


@pytest.fixture
def notebook(tmp_path, monkeypatch):
    with contextlib.closing(Notebook(tmp_path, monkeypatch)) as opened:
        opened.cell(PRELUDE)
        opened.cell("lambda_of_text, lambda_of_pair = lambda: note('a'), lambda: note((1, {}))")
        opened.write(
            opened.home / "heavy.py",
            """
            with open("loads", "a") as file: file.write("x")
            seen, model = [], None
            def load():
                global model
                model = model or object()
            """,
        )
        yield opened


def loads():
    return len(Path("loads").read_text())


@pytest.mark.max_cases(quick=4)
@pytest.mark.parametrize("statement", KEPT + RESET)
def test_only_loads_are_kept(notebook, statement):
    notebook.cell(f"def work(n): {statement}")
    Dataset.range(3, per_task=1).map(notebook.names["work"]).collect(runner="inline")
    assert loads() == (1 if statement in KEPT else 3)
    assert (notebook.names["model"], "heavy" in sys.modules) == (None, False)


@pytest.mark.parametrize(
    "method", ["def cleanup(self): pass", "def setup(self): self.context.count('tasks')"]
)
def test_class_that_ends_a_task_or_uses_its_context_starts_afresh(notebook, method):
    notebook.cell(f"class Lazy(Mapper):\n {method}\n def map(self, key, value): lazy()")
    for name in "ab":
        Path(f"{name}.txt").write_text("line\n")
    job = Job("lazy", mapper=notebook.names["Lazy"], reducers=0, task_per_file=True)
    job.run("*.txt", runner="inline")
    assert loads() == 2


@pytest.mark.parametrize("decorator", ["functools.cache", "functools.lru_cache(maxsize=1)"])
def test_file_in_a_cached_result_is_flushed_after_each_task(notebook, decorator):
    notebook.cell(f"""
        import csv, pathlib
        @{decorator}
        def writer():
            return csv.writer(open("rows.csv", "a"))
        def work(n):
            writer().writerow([n])
            return pathlib.Path("rows.csv").read_text().split()
    """)
    rows = Dataset.range(3, per_task=1).map(notebook.names["work"])
    with warnings.catch_warnings(action="ignore", category=ResourceWarning):
        assert rows.collect(runner="inline") == [[], ["0"], ["0", "1"]]
        gc.collect()


@pytest.mark.slow
def test_module_with_an_unpicklable_object_is_imported_again_only_after_a_failure(notebook):
    notebook.write(
        notebook.home / "service.py",
        PRELUDE
        + """
client = Model()
def work(n):
    client.calls = getattr(client, "calls", 0) + 1
    if n == 2 and client.calls > 1:
        raise ConnectionError
    return client.calls
""",
    )
    notebook.cell("import service")
    calls = Dataset.range(3, per_task=1).map(notebook.names["service"].work).collect(processes=1)
    assert calls == [1, 2, 1]


@pytest.mark.slow
def test_reuse_sees_all_files_that_a_kept_load_has_read(notebook):
    files = [Path(f"weight{number}") for number in range(120)]
    notebook.cell("""
        class Weights:
            def __init__(self):
                self.total = sum(int(open(f"weight{n}").read()) for n in range(120))
        def work(n):
            lazy(Weights)
            return model.total
    """)
    for file in files:
        file.write_text("0")
        os.utime(file, (1e9, 1e9))
    totals = Dataset.range(2, per_task=1).map(notebook.names["work"])
    assert totals.collect(processes=1, reuse=True) == [0, 0]
    files[-1].write_text("12")
    assert totals.collect(processes=1, reuse=True) == [12, 12]
