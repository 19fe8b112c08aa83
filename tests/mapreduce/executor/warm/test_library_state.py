"""What a library's own functions do to its global state does not reach the next action."""

import importlib.util
import sys
import textwrap
import types

import psutil
import pytest

from mapreduce.errors import JobFailed
from mapreduce.executor.warm import library_state, shallow_copies
from mapreduce.executor.warm.library_state import LibraryState
from tests.mapreduce.executor.warm.notebook import Notebook

STATE = """
    import collections, contextvars, copy, enum, functools, itertools, numpy, random, re, threading
    from numpy.random import rand
    from random import choice
    class Plain:
        shared = {"a": [1]}
    class Slotted:
        __slots__ = ["level"]
    def counter():
        count = 0
        def step():
            nonlocal count
            count += 1
        return step
    def remember(word, seen=[]):
        seen.append(word)
    def __getattr__(name):
        raise AttributeError(name)
    Flags = enum.Flag("Flags", "A B")
    plain, slotted, step, add = Plain(), Slotted(), counter(), set().add
    level, table, nested = 1, {"a": 1}, ([collections.deque()],)
    local, variable = threading.local(), contextvars.ContextVar("variable")
    numbers, generator, weights = itertools.count(), random.Random(1), numpy.zeros(3)
    filled = functools.cache(lambda n: [n]); filled(1)
"""
WORDS = """
    import contextlib, functools, logging, pathlib
    logging.getLogger("words").setLevel(30)
    class Dictionary:
        def __init__(self): self.known = []
        def learn(self, word): self.known.append(word)
        def show(self): return list(self.known)
        @contextlib.contextmanager
        def knowing(self, word):
            self.learn(word); yield; self.known.pop()
    default = Dictionary()
    learn, show, knowing = default.learn, default.show, default.knowing
    read = functools.cache(lambda path: pathlib.Path(path).read_text())
"""


@pytest.fixture
def library(monkeypatch):
    """A module that is the only one to be compared."""
    module = types.ModuleType("stateful")
    monkeypatch.setitem(sys.modules, "stateful", module)
    exec(textwrap.dedent(STATE), vars(module))
    monkeypatch.setattr(library_state, "is_library", lambda name: name == "stateful")
    return vars(module)


@pytest.mark.parametrize(
    "statement",
    [
        *("level = True", "del level", "new = 1", "step = counter", "table['b'] = table.pop('a')"),
        *("plain.a = 1", "Plain.a = 1", "Plain.shared['a'][0] = 2", "slotted.level = 1"),
        *("step()", "step.calls = 1", "remember('a')", "add(1)", "nested[0][0].append(1)"),
        *("local.a = 1", "variable.set(1)", "next(numbers)", "generator.random()"),
        *("weights[0] = 1", "filled(2)", "filled(1).clear()"),
    ],
)
def test_a_change_is_seen_wherever_the_state_is(library, statement):
    state = LibraryState()
    assert (state.changed_module(), state.is_known) == ("", True)
    exec(statement, library)
    assert state.changed_module() == "stateful"


def test_what_python_notes_on_its_own_and_lazy_imports_are_no_change(library):
    state = LibraryState()
    exec("copy.copy(plain), Plain.__annotations__, ~(Flags.A | Flags.B), re.compile('q')", library)
    exec("from json import loads; table['b'] = 1; del table['b']; rand(), choice('ab')", library)
    assert (state.changed_module(), state.is_known) == ("", True)


@pytest.mark.parametrize(
    ("module", "limit"), [(shallow_copies, "MOST_OBJECTS"), (library_state, "MOST_COMPARISONS")]
)
def test_too_much_state_is_a_doubt(library, monkeypatch, module, limit):
    monkeypatch.setattr(module, limit, 3)
    state = LibraryState()
    assert (state.changed_module(), state.is_known) == ("", False)


def test_so_is_a_module_whose_import_was_not_heard(library):
    module = sys.modules.pop("stateful")
    state = LibraryState()
    sys.modules["stateful"] = module
    assert (state.changed_module(), state.is_known) == ("", False)


@pytest.fixture
def words(notebook: Notebook):
    notebook.install("words", WORDS)
    notebook.install("other", "")
    notebook.install("plugin", "import words; words.learn('plugin')")
    notebook.write(notebook.home / "own.py", "import words; words.learn('a'); import other")
    notebook.write(notebook.home / "broken.py", "import words; words.learn('a'); 1 / 0")
    notebook.cell("import contextlib, logging, time, words")


@pytest.mark.parametrize(
    "body",
    [
        "words.learn('a')",
        "words.learn('a'); import other",
        "words.learn('a'); import plugin",
        "import own",
        "with contextlib.suppress(Exception): import broken",
        "per_process(lambda: words.learn('a'))()",
        "per_process(lambda: words.learn('a'), keep=True)()",
        "per_process(lambda: words.learn(context().params), keep=True)()",
    ],
)
def test_the_next_action_finds_the_library_as_new(notebook: Notebook, words, body):
    notebook.cell(f"def act():\n {body}")
    notebook.run("act()")
    assert notebook.run("words.show()")[1] == []


@pytest.mark.parametrize("body", ["import plugin", "with words.knowing('a'): import other"])
def test_an_import_or_a_passing_change_keeps_the_process(notebook: Notebook, words, body):
    notebook.cell(f"def act():\n {body}\n return words.show()")
    assert notebook.run("act()") == notebook.run("act()")


def test_a_file_that_a_library_has_cached_is_read_again(notebook: Notebook, words):
    notebook.write(notebook.home / "table", "old")
    process, _ = notebook.run("words.read('table')")
    notebook.write(notebook.home / "table", "new")
    assert notebook.run("words.read('table')") == (process, "new")


def test_a_task_can_choose_a_start_method_after_an_action_with_the_default(notebook: Notebook):
    notebook.cell("import multiprocessing")
    process, _ = notebook.run("multiprocessing.get_start_method()")
    assert notebook.run("multiprocessing.set_start_method('spawn')")[0] == process
    assert notebook.run("multiprocessing.get_start_method(allow_none=True)")[1] is None


def test_loggers_get_the_levels_of_their_import(notebook: Notebook, words):
    loggers = "map(logging.getLogger, [words.__name__, 'own'])"
    process, _ = notebook.run(f"[one.setLevel(10) for one in {loggers}]")
    assert notebook.run(f"[one.level for one in {loggers}]") == (process, [30, 0])


@pytest.mark.parametrize(
    "statement",
    [
        "import time, words; time.ctime = words.Dictionary",
        "import decimal; decimal.DefaultContext.prec = 3",
        "import tracemalloc; tracemalloc.start()",
        "import csv; csv.field_size_limit(9)",
        "import logging; logging.getLogger('a').propagate = False",
        "import numpy; numpy.seterr(all='raise')",
        pytest.param("import pandas; pandas.options.display.width = 9", marks=pytest.mark.slow),
    ],
)
def test_the_settings_of_python_and_of_large_libraries_count(notebook: Notebook, words, statement):
    assert not psutil.pid_exists(notebook.run(f"exec({statement!r})")[0])


@pytest.mark.long
@pytest.mark.parametrize(
    ("module", "use", "change"),
    [
        ("spacy", "_ = spacy.blank('en')('a')", "spacy.Language.component('own')(lambda doc: doc)"),
        ("spacy", "_ = spacy.blank('en').add_pipe('ner')", "spacy.registry.misc('own')(lambda: 1)"),
        (
            "spacy",
            "_ = spacy.blank('en')",
            "found = spacy.blank('en').Defaults.infixes; found.pop()",
        ),
        ("spacy", "pass", "spacy.registry.misc('own')(len)"),
        ("sklearn", "pass", "from sklearn.experimental import enable_iterative_imputer"),
        (
            "sklearn.cluster",
            "sklearn.cluster.KMeans(1).fit([[1], [2]])",
            "import threadpoolctl; threadpoolctl.threadpool_limits(1)",
        ),
        ("torch", "with torch.autocast('cpu'): pass", "torch.autocast('cpu').__enter__()"),
        ("torch", "torch.nn.init.ones_(torch.ones(1))", "torch.library.define('a::b', '() -> ()')"),
        ("torch", "pass", "_ = torch.library.custom_op('a::b', mutates_args=())"),
        ("chardet", "pass", "chardet.detect = None"),  # Beautiful Soup imports it
        ("sympy", "return str(sympy.S('x + 1'))", "return sympy.init_printing(order='rev-lex')"),
        ("lxml.etree", "lxml.etree.XML('<a/>')", "lxml.etree.FunctionNamespace(None)['f'] = len"),
    ],
)
def test_real_libraries_stay_until_they_are_changed(notebook: Notebook, module, use, change):
    if not importlib.util.find_spec(module.partition(".")[0]):
        pytest.skip(f"{module} is not installed")
    notebook.cell(f"def work():\n import {module}\n {use}")
    notebook.cell(f"def change():\n import {module}\n {change}")
    assert notebook.run("work()") == notebook.run("work()")
    assert not psutil.pid_exists(notebook.run("change()")[0])


def test_a_lazy_module_is_not_loaded_by_the_check(notebook: Notebook, words):
    text = """
        import importlib.util as util, sys
        spec = util.find_spec("plugin")
        sys.modules["plugin"] = util.module_from_spec(spec)
        util.LazyLoader(spec.loader).exec_module(sys.modules["plugin"])
    """
    notebook.install("lazy", text)
    assert notebook.run("__import__('lazy') and words.show()")[1] == []


def test_the_error_of_an_import_does_not_show_the_hook(notebook: Notebook, words):
    with pytest.raises(JobFailed, match="ZeroDivisionError") as failure:
        notebook.run("__import__('broken')")
    assert "import_spans" not in str(failure.value)
