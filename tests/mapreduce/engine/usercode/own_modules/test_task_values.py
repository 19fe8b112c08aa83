"""Tasks on the program's machine see the values that the program has set in its modules."""

import contextlib
import os
import sqlite3
import subprocess
import sys
import tempfile
from pathlib import Path

import pytest

from mapreduce import Dataset
from mapreduce.engine.usercode.own_modules import fresh_import
from mapreduce.errors import JobError, JobFailed
from tests.mapreduce.engine.usercode.own_modules.settings_module import CHANGES, ORDINARY, set_up

LOCAL = {"processes": 1, "max_attempts": 1}
IMPORTING = {"runner": "inline", "modules": ["cfg.py", "shop.py"]}
"""Options that make inline tasks import the modules afresh, which is faster than a process."""
SHOP = """
    import concurrent.futures, dataclasses, logging, multiprocessing, os, pathlib, random
    import sqlite3, sys, threading, time
    import numpy
    from random import choice
    from sys import path
    STARTED, PID, WORKER = time.time(), os.getpid(), {"log": pathlib.Path(f"{os.getpid()}.log")}
    STATE = {"lock": threading.Lock(), "started": time.time(), "tries": 1}
    ARRAY, UNSET, OTHER = numpy.zeros(3_000_000), object(), object()
    DEFAULTS = {"size": UNSET, "tries": 1}
    log, OUT, dice = logging.getLogger(__name__), sys.stderr, random.Random(1)
    connection = handle = DISCOUNT = None
    is_ready, pool, HOOKS, margin = False, {}, [], 1
    ZONE = os.environ.get("SHOP_ZONE", "test")
    SERVICE = {"url": f"https://{ZONE}", "tries": 1}
    INDIRECT = os.environ.get("SHOP" + "_ZONE".upper(), "test")
    class Limits:
        host = f"{ZONE}.example"
        size = 1
    @dataclasses.dataclass(frozen=True)
    class Stage:
        name: str
    TEST, LIVE = Stage("test"), Stage("live")
    CURRENT, MODE, backend = TEST, UNSET, None
    class Client:
        def __init__(self):
            self.lock, self.db, self.is_open, self.calls = threading.Lock(), None, False, 0
            self.timeout = 1
        def ask(self):
            with self.lock:
                if not self.is_open:
                    self.db, self.is_open = sqlite3.connect(":memory:"), True
                self.calls += 1
                return self.db.execute("select 7").fetchone()[0], self.timeout
    client = Client()
    def query():
        global connection, is_ready
        if not is_ready:
            connection, is_ready = sqlite3.connect(":memory:"), True
        if "a" not in pool:
            pool["a"] = sqlite3.connect(":memory:")
        return [db.execute("select 7").fetchone() for db in (connection, pool["a"])]
    def hook(function):
        HOOKS.append(function)
    def discount():
        global DISCOUNT, margin
        DISCOUNT, margin = DISCOUNT or 0.1, margin or 9
        return DISCOUNT, margin
    def tries(): return STATE["tries"]
    def tries_in_pool():
        spawn = multiprocessing.get_context("spawn")
        with concurrent.futures.ProcessPoolExecutor(1, spawn) as executor:
            return executor.submit(tries).result()
    class Order:
        def __repr__(self): return f"order {Limits.size}"
"""


@pytest.fixture
def in_task(notebook, capsys):
    """Return a function that runs a cell, and then evaluates an expression in two tasks."""
    set_up(notebook)
    notebook.write(notebook.home / "shop.py", SHOP)
    notebook.write(notebook.home / "front.py", "import shop\nURL = f'https://{shop.ZONE}/'")
    notebook.cell("import front, shop")

    def run(cell, expression, how=IMPORTING, **options):
        notebook.cell(f"{cell}\nfunction = lambda _: ({expression})")
        values = Dataset.range(2, per_task=1).map(notebook.names["function"])
        first, second = values.collect(**how, **options)
        assert first == second
        assert "value of" not in capsys.readouterr().err
        return first

    return run


MORE_CHANGES = [
    ("cfg.LARGE[5] = -1", "cfg.LARGE[5]"),
    ("shop.ARRAY[-1] = 3", "shop.ARRAY[-1]"),
    ("cfg.WEIGHTS['a'] = cfg.WEIGHTS.pop('a')", "list(cfg.WEIGHTS)"),
    ("cfg.remembering('a')", "cfg.remembering('b'), sorted(cfg.CACHE)"),
    ("shop.hook(len)", "shop.hook and len(shop.HOOKS)"),
    ("", "shop.STARTED, shop.STATE['started']"),
    ("shop.STATE['tries'] = 2; del shop.STATE['started']", "shop.tries(), list(shop.STATE)"),
    ("shop.DEFAULTS['tries'] = 2", "shop.DEFAULTS['size'] is shop.UNSET, shop.DEFAULTS['tries']"),
    ("shop.CURRENT = shop.LIVE", "shop.CURRENT.name, shop.TEST.name, shop.CURRENT is shop.LIVE"),
    ("shop.MODE = shop.OTHER", "shop.MODE is shop.OTHER, shop.MODE is shop.UNSET"),
    ("shop.backend = shop.Stage('new')", "str(shop.backend)"),
    ("shop.DISCOUNT, shop.margin = 0.5, 2", "shop.discount()"),
    ("cfg.options.verbose = True", "cfg.options.size, str(cfg.options)"),
    ("cfg.LIMIT = 2; cfg.KEYS = [lambda: cfg.LIMIT]", "cfg.KEYS[0]()"),
    ("shop.client.ask(); shop.client.timeout = 5", "shop.client.ask()"),
    ("shop.query(); shop.log.info('used')", "shop.query(), shop.log.name, bool(shop.OUT)"),
    (ORDINARY, f"len([{ORDINARY}])"),
]


@pytest.mark.max_cases(slow=12)
@pytest.mark.slow
@pytest.mark.parametrize(("cell", "expression"), [*(one[:2] for one in CHANGES), *MORE_CHANGES])
def test_task_computes_what_the_program_computes(in_task, notebook, cell, expression):
    expression = expression.replace("cfg.SERVICE", "cfg.SERVICE['tries']")
    expression = expression.replace("[].append(", "(")
    seen = in_task(cell, expression)
    notebook.cell(f"expected = ({expression})")
    assert seen == notebook.names["expected"]
    for database in (sys.modules["shop"].connection, sys.modules["shop"].client.db):
        if database:
            database.close()


@pytest.mark.slow
def test_local_runner_sets_values_and_keeps_those_of_each_process(in_task, notebook):
    cell = "cfg.LIMIT = 2; shop.query(); shop.client.ask(); shop.client.timeout = 5"
    own = "shop.PID == os.getpid(), shop.WORKER['log'].stem == str(os.getpid())"
    seen = in_task(cell, f"ask(), late()[0], len(shop.query()), shop.client.ask(), {own}", LOCAL)
    assert seen == (2, 2, 2, (7, 5), True, True)


@pytest.mark.long
def test_pool_of_a_task_sees_the_values(in_task):
    assert in_task("shop.STATE['tries'] = 3", "shop.tries_in_pool()", LOCAL) == 3


@pytest.mark.slow
def test_methods_of_items_and_a_wrapped_function_see_the_values(in_task, notebook):
    notebook.cell("shop.Limits.size = 4; cfg.limit = wrapped(cfg.limit)")
    assert Dataset.from_items([sys.modules["shop"].Order()]).map(repr).collect(**LOCAL) == [
        "order 4"
    ]
    assert Dataset.range(1).map(sys.modules["cfg"].limit).collect(**LOCAL) == [5]


@pytest.mark.slow
def test_values_from_env_are_left_alone_but_not_their_neighbours(in_task):
    cell = "shop.SERVICE['tries'] = shop.Limits.size = 2"
    expression = "shop.SERVICE, shop.Limits.host, shop.Limits.size, shop.INDIRECT, front.URL"
    assert in_task(cell, expression, env={"SHOP_ZONE": "north"}) == (
        {"url": "https://north", "tries": 2},
        *("north.example", 2, "north", "https://north/"),
    )


def test_objects_of_libraries_are_not_replaced_by_copies(in_task):
    expression = "shop.choice.__self__ is shop.random.choice.__self__, shop.path is sys.path"
    assert in_task("shop.choice([1, 2])", expression) == (True, True)


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    ("cell", "expression", "name"),
    [
        ("shop.handle = (n for n in [1])", "shop.handle", "shop.handle"),
        ("shop.STATE['more'] = shop.threading.RLock()", "shop.tries()", r"shop.STATE\['more'\]"),
        ("shop.backend = shop.Client()", "shop.backend.lock", "shop.backend.lock"),
        ("cfg.limit = functools.cache(cfg.limit)", "ask()", "cfg.limit"),
    ],
)
def test_changed_value_that_cannot_be_sent_is_named(in_task, cell, expression, name):
    with pytest.raises((JobError, JobFailed), match=f"has changed {name}, .*per_process"):
        in_task(cell, f"bool([{expression}])")


@pytest.mark.slow
def test_reuse_counts_the_values_and_stores_none(notebook, tmp_path, monkeypatch):
    for name in "cache", "temp":
        (tmp_path / name).mkdir()
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temp"))
    notebook.write(notebook.home / "vault.py", "TOKEN = ''\ndef length(_): return len(TOKEN)")
    notebook.cell("import vault")
    seen = []
    for number, token in enumerate(["sesame", "open sesame", "open sesame"]):
        sys.modules["vault"].TOKEN = token
        lengths = Dataset.range(1).map(sys.modules["vault"].length)
        result = lengths.write(f"out-{number}", reuse=True, **LOCAL)
        seen.append((*result, result.summary["steps"][0]["map"].get("reused", 0)))
    assert seen == [("6", 0), ("11", 0), ("11", 1)]
    files = (Path(folder, name) for folder, _, names in os.walk(tmp_path) for name in names)
    assert not [file for file in files if file.is_file() and b"sesame" in file.read_bytes()]


def in_task_of(notebook, source, change, **options):
    """Import `source` as the module m, run `change`, and return what m.f() gives in a task."""
    notebook.write(notebook.home / "m.py", "import os, sqlite3, threading, types\n" + source)
    notebook.cell(f"import m\n{change}\nfunction = lambda _: m.f()")
    values = Dataset.range(1).map(notebook.names["function"])
    return values.collect(runner="inline", modules=["m.py"], **options)[0]


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    "source",
    [
        "def setting(name): return os.getenv('M_' + name, 'dev')\nURL = setting('HOST') + '/'",
        "URL = {name: os.environ.get(name, '') + '/' for name in ['M_HOST']}['M_HOST']",
        "URL = os.path.expandvars('$M_HOST/')",
        "ALL = dict(os.environ)\nURL = ALL.get('M_HOST', '') + '/'",
        "ALL = {}\nALL.update(os.environ)\nURL = ALL.get('M_HOST', '') + '/'",
        "class Of:\n    url = os.path.expandvars('$M_HOST/')\nURL = Of.url",
        "class Of: pass\nOf.url = os.getenv('M_HOST', '') + '/'\nURL = Of.url",
        "of = types.SimpleNamespace(a={})\nof.a[1] = os.getenv('M_HOST', '')\nURL = of.a[1] + '/'",
    ],
)
def test_value_from_env_is_left_alone_however_it_is_read(notebook, source):
    source += """
STAGE = 'live'
API = {'url': os.path.expandvars('$M_HOST'), 'tries': int('1')}
def f(): return URL, STAGE, API"""
    seen = in_task_of(notebook, source, "m.STAGE = m.API['tries'] = 2", env={"M_HOST": "live"})
    assert seen == ("live/", 2, {"url": "live", "tries": 2})


SET_BY_BOTH = {
    "a variable that is looked up by its name": (
        "LIMIT = 1\ndef get(name): return globals()[name]\ndef f(): return get('LIMIT')",
        "m.LIMIT = 7",
        7,
    ),
    "an attribute with the name of a setting": (
        "strict = False\ndef f():\n row = types.SimpleNamespace()\n row.strict = strict\n"
        " return row.strict",
        "m.strict = True",
        True,
    ),
    "a method with the name of a builtin": (
        "class C:\n def __init__(s): s.lock, s.limit = threading.Lock(), 0\n"
        " def set(s, limit): s.limit = limit\nc = C()\ndef f(): return set([c.limit])",
        "m.c.set(5)",
        {5},
    ),
    "a table that is loaded on demand": (
        "RATES = None\ndef load(rate):\n global RATES\n RATES = {'eur': rate}\n"
        "def f():\n if RATES is None: load(1)\n return RATES",
        "m.load(2)",
        {"eur": 2},
    ),
    "a client and its name": (
        "name = lock = None\ndef f():\n global name, lock\n"
        " if name != 'a': lock = threading.Lock(); name = 'a'\n return lock.locked()",
        "m.f()",
        False,
    ),
    "a client that a constructor creates for its class": (
        "class C:\n lock = None\n def __init__(s):\n  if not C.lock: C.lock = threading.Lock()\n"
        "def f(): return C().lock.locked()",
        "m.f()",
        False,
    ),
    "a client and a flag that a constructor sets": (
        "lock, is_ready = None, False\nclass C:\n def __init__(s):\n  global lock, is_ready\n"
        "  if not is_ready: lock, is_ready = threading.Lock(), True\n"
        "def f(): return C() and lock.locked()",
        "m.f()",
        False,
    ),
    "locks that lookups create": (
        "import collections\nLOCKS = collections.defaultdict(threading.Lock)\n"
        "def f(): return LOCKS['a'].locked()",
        "m.f()",
        False,
    ),
    "a flag and the list that it guards": (
        "is_ready, NAMES = False, []\ndef load(): NAMES.append('a')\ndef f():\n global is_ready\n"
        " if not is_ready: load(); is_ready = True\n return NAMES",
        "m.f()",
        ["a"],
    ),
    "a set that is filled beside a client": (
        "lock, SEEN = None, set()\ndef f():\n global lock\n"
        " if lock is None: lock = threading.Lock()\n SEEN.add(1)\n return SEEN",
        "m.f(); m.SEEN.add(2)",
        {1, 2},
    ),
}


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("store", ["C.ALL['a'].append(s)", "C.last = s"])
def test_object_that_only_the_program_has_registered_is_named(notebook, store):
    source = f"""import collections
class C:
    ALL, last = collections.defaultdict(list), None
    def __init__(s): s.lock = threading.Lock(); {store}
def f(): return [c.lock for c in C.ALL['a']], C.last and C.last.lock"""
    with pytest.raises((JobError, JobFailed), match=r"has changed m\.C\."):
        in_task_of(notebook, source, "m.C()")


@pytest.mark.max_cases(quick=1, slow=3)
@pytest.mark.parametrize("case", SET_BY_BOTH)
def test_variable_that_both_the_program_and_tasks_set(notebook, case):
    source, change, expected = SET_BY_BOTH[case]
    assert in_task_of(notebook, source, change) == expected


RATES = "import collections, importlib, numpy, sys\nRATES = {}\n"
REACHED_WITHOUT_ITS_NAME = {
    "a default argument": "def f(rates=RATES): return rates[0]",
    "a keyword's default": "def f(*, rates=RATES): return rates[0]",
    "a closure": "def wrap(rates): return lambda: rates[0]\ng = wrap(RATES)\ndef f(): return g()",
    "a method's default": "class C:\n def get(s, r=RATES): return r[0]\ndef f(): return C().get()",
}


@pytest.mark.max_cases(quick=1, slow=5)
@pytest.mark.parametrize("table", ["{0: 1}", "[1]", "collections.Counter([0])", "numpy.ones(1)"])
@pytest.mark.parametrize("way", REACHED_WITHOUT_ITS_NAME)
def test_function_that_holds_a_variables_object_sees_its_changes(notebook, way, table):
    source = RATES.format(table) + REACHED_WITHOUT_ITS_NAME[way]
    assert in_task_of(notebook, source, "m.RATES[0] = 9") == 9


@pytest.mark.slow
@pytest.mark.parametrize(
    ("config", "part"),
    [("{'rates': [1]}", "CONFIG['rates']"), ("types.SimpleNamespace(rates=[1])", "CONFIG.rates")],
)
def test_default_argument_may_be_a_part_of_a_variable(notebook, config, part):
    source = f"CONFIG = {config}\ndef f(rates={part}): return rates"
    assert in_task_of(notebook, source, f"m.{part}[0] = 9") == [9]


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("call", ["g(1)", "C().g(1)"])
def test_implementations_of_a_generic_function_see_the_values(notebook, call):
    source = f"""import functools
LIMIT = 1
@functools.singledispatch
def g(item): pass
g.register(int, lambda item: LIMIT)
class C:
    g = functools.singledispatchmethod(lambda self, item: None)
    g.register(int, lambda self, item: LIMIT)
def f(): return {call}"""
    assert in_task_of(notebook, source, "m.LIMIT = 2") == 2


@pytest.mark.slow
def test_decorator_may_cache_clients_in_a_variable(notebook):
    source = """LOCKS = {}
def cached(table): return lambda make: lambda: table.setdefault("a", make())
lock = cached(LOCKS)(threading.Lock)
def f(): return lock().locked()"""
    assert in_task_of(notebook, source, "m.f()") is False


@pytest.mark.parametrize(
    "source",
    [
        "def f(word='b', ids={}): return ids.setdefault(word, len(ids))",
        "def f(word='b', *, ids={}): return ids.setdefault(word, len(ids))",
        """import functools
def logged(inner): return functools.wraps(inner)(lambda *arguments: inner(*arguments))
@logged
def f(word='b', ids={}): return ids.setdefault(word, len(ids))""",
        """class Words:
    def id_of(self, word='b', ids={}): return ids.setdefault(word, len(ids))
def f(*word): return Words().id_of(*word)""",
        """class Words:
    @staticmethod
    def id_of(word='b', ids={}): return ids.setdefault(word, len(ids))
def f(*word): return Words.id_of(*word)""",
    ],
    ids=["positional", "keyword", "decorated", "method", "static method"],
)
def test_mutable_default_has_the_entries_that_the_program_has_added(notebook, source):
    assert in_task_of(notebook, source, "m.f('a'), m.f('b')") == 1


def test_cases_that_the_program_has_registered_for_singledispatch(notebook):
    source = """import functools
CALLS = []
@functools.singledispatch
def show(value): return "default"
@show.register
def _(value: str): CALLS.append(value); return "own"
@show.register
def _(value: float): return "replaced"
def f(): return [show(value) for value in (None, "a", 1, 0.5)], CALLS"""
    change = "m.show.register(int, lambda _: 'int'), m.show.register(float, repr)"
    assert in_task_of(notebook, source, change) == (["default", "own", "int", "0.5"], ["a"])


def test_case_that_the_program_has_registered_for_a_method(notebook):
    source = """import functools
class Printer:
    @functools.singledispatchmethod
    def show(self, value): return "default"
def f(): return Printer().show(1)"""
    assert in_task_of(notebook, source, "m.Printer.show.register(int, lambda *_: 'int')") == "int"


def test_default_argument_keeps_its_object_if_the_variable_is_rebound(notebook):
    source = RATES.format("[1]") + "def f(rates=RATES): return rates, RATES"
    assert in_task_of(notebook, source, "m.RATES = [9]") == ([1], [9])


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("module", ["importlib.import_module(NAME)", "__import__(NAME)"])
def test_module_that_is_imported_by_a_computed_name(notebook, module):
    notebook.write(notebook.home / "plugin.py", "LIMIT = 1")
    source = f"import importlib\nNAME = 'plug' + 'in'\ndef f(): return {module}.LIMIT"
    notebook.write(notebook.home / "m.py", source)
    notebook.cell("import m, plugin\nplugin.LIMIT = 5\nfunction = lambda _: m.f()")
    limits = Dataset.range(1).map(notebook.names["function"])
    assert limits.collect(runner="inline", modules=["m.py", "plugin.py"]) == [5]


BEHIND_A_FLAG = """
is_ready, RATES, CACHE, loaded_at = False, {}, None, None
def load(rate=1):
    global is_ready, CACHE, loaded_at
    RATES.update(eur=rate, names={"a", "b", "c"})
    is_ready, CACHE, loaded_at = True, {}, os.urandom(8)
def f(key="a"):
    if not is_ready: load()
    CACHE[key] = 1
    return RATES["eur"]
"""


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("change", ["m.load(2)", "m.f(); m.RATES['eur'] = 2"])
def test_changed_table_behind_a_ready_flag_is_named(notebook, change):
    with pytest.raises((JobError, JobFailed), match=r"m\.RATES has other contents in the program"):
        in_task_of(notebook, BEHIND_A_FLAG, change)


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("table", ["{}", "__import__('collections').defaultdict(list)"])
def test_table_that_the_program_has_only_used_is_filled_anew(notebook, table):
    source = BEHIND_A_FLAG.replace("False, {}", f"False, {table}")
    looks_up = "m.f('b'); type(m.RATES) is dict or m.RATES['b']"
    assert in_task_of(notebook, source, looks_up) == 1


def test_table_that_is_filled_from_env_on_demand_is_the_tasks_own(notebook):
    source = """is_ready, WORDS = False, []
def f():
    global is_ready
    if not is_ready: WORDS.append(os.environ.get("M_HOST", "dev")); is_ready = True
    return WORDS"""
    assert in_task_of(notebook, source, "m.f()", env={"M_HOST": "live"}) == ["live"]


FROM_ENV = """
import os, types
class Settings:
    def __init__(self):
        self.host, self.limit = {**os.environ}.get("M_HOST"), 1
        self.pool = types.SimpleNamespace(size=1)
        self.skip = []
def read(): return {"host": os.environ.get("M_HOST"), "limit": 1}
settings, OPTIONS = Settings(), read()
def f(_): return settings.host, settings.limit, settings.pool.size, settings.skip, OPTIONS
"""
ASSIGNING = """
import m
from m import settings as mine
mine.limit = 5
m.OPTIONS.update(limit=5)
mine.skip.append(1)
m.os.environ.update({})
if not mine.limit: mine.host = "localhost"
m.settings.pool.size += 1
"""
LIVE = {"M_HOST": "live"}
EXPECTED = ("live", 5, 2, [1], {"host": "live", "limit": 5})


@pytest.mark.slow
def test_cell_may_assign_parts_of_objects_that_are_computed_from_env(notebook):
    assert in_task_of(notebook, FROM_ENV.replace("(_)", "()"), ASSIGNING, env=LIVE) == EXPECTED


WITH_SETTERS = """
class Settings:
    def __init__(self): self.host, self.limit = os.environ.get("M_HOST"), 1
    def set_limit(self, limit): self.limit = limit
    def tighten(this): this.set_limit(5)
    def configure(self, **options): self.__dict__.update(options)
    def describe(self):
        if not hasattr(self, "url"): self.url = "//" + str(self.host == "live")
        return self.url
settings = Settings()
def set_limit(limit): settings.limit = limit
BLOCKED = [os.environ.get("M_HOST")]
def f(): return settings.describe(), settings.limit, BLOCKED
"""


@pytest.mark.max_cases(quick=1, slow=2)
@pytest.mark.parametrize(
    "call",
    ["settings.set_limit(5)", "settings.tighten()", "settings.configure(limit=5)", "set_limit(5)"],
)
def test_setter_may_assign_parts_of_an_object_from_env(notebook, call):
    change = f"m.settings.describe(); m.{call}"
    assert in_task_of(notebook, WITH_SETTERS, change, env=LIVE) == ("//True", 5, ["live"])


@pytest.mark.max_cases(quick=1, slow=2)
@pytest.mark.parametrize("how", [".append('spam')", ".insert(0, 'spam')", ".pop()", "[0] = 'spam'"])
def test_changes_to_a_list_from_env_are_refused(notebook, how):
    with pytest.raises((JobError, JobFailed), match=r"compute m\.BLOCKED anew .* has changed it"):
        in_task_of(notebook, WITH_SETTERS, f"m.BLOCKED{how}", env=LIVE)


@pytest.mark.slow
def test_any_change_to_an_object_from_env_reaches_tasks(notebook):
    source = """import json, time
class Client:
    def __init__(s, host): s.host, s.lock, s.started = host, threading.Lock(), time.time()
class Settings:
    def __init__(s):
        s.host, s.skip, s.limit, s.old = os.environ.get("M_HOST"), [], 1, 1
        s.started, s.pid, s.clients = time.time(), os.getpid(), [Client(s.host)]
    def load(s, text): s.limit = json.loads(text)["limit"]
s, URLS = Settings(), {"a": {"host": os.environ.get("M_HOST"), "old": 1, "skip": []}}
def f(): return s.host, s.clients[0].host, s.skip, s.limit, "old" in vars(s), URLS, s.started"""
    change = """it, url = m.s, m.URLS["a"]
it.skip.insert(0, 1); it.load('{"limit": 5}'); del it.old, url["old"]; url["skip"] += [2]"""
    *seen, started = in_task_of(notebook, source, change, env=LIVE)
    assert seen == ["live", "live", [1], 5, False, {"a": {"host": "live", "skip": [2]}}]
    assert started == sys.modules["m"].s.started


@pytest.mark.slow
def test_run_repeats_the_programs_import_only_once(notebook):
    source = """import os
HOSTS = [os.environ.get("M_HOST", "dev")]
open(f"{HOSTS[0]}-{os.getpid()}", "x").close()
def f(_): return HOSTS[0]"""
    notebook.write(notebook.home / "m.py", source)
    notebook.cell("import m")
    hosts = Dataset.range(4, per_task=1).map(sys.modules["m"].f)
    assert hosts.collect(env=LIVE, processes=2) == ["live"] * 4
    assert len(list(notebook.home.glob("dev-*"))) == 2


@pytest.mark.slow
@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("fault", ["raise OSError", "os._exit(1)", "threading.Event().wait()"])
def test_variable_is_named_if_the_programs_import_cannot_be_repeated(notebook, monkeypatch, fault):
    monkeypatch.setattr(fresh_import, "TIMEOUT_S", 1)
    source = f"""HOSTS = [os.environ.get("M_HOST")]
if HOSTS == [None] and os.path.exists("taken"): {fault}
def f(): return HOSTS"""
    with pytest.raises((JobError, JobFailed), match=r"compute m\.HOSTS anew .* failed"):
        in_task_of(notebook, source, "open('taken', 'w').close()", env=LIVE)


@pytest.mark.slow
def test_order_of_a_set_is_no_change_by_the_program(notebook, monkeypatch):
    monkeypatch.setenv("PYTHONHASHSEED", "random")
    source = """HOSTS = list(set(os.environ.get("M_HOST", "a b c d e f g h i j k l").split()))
OPTIONS = {"all": tuple(HOSTS)}
def f(): return HOSTS, len(OPTIONS["all"])"""
    hosts, count = in_task_of(notebook, source, "", env={"M_HOST": "north south"})
    assert (sorted(hosts), count) == (["north", "south"], 2)


@pytest.mark.slow
def test_sorting_a_list_from_env_is_refused(notebook):
    source = "HOSTS = os.environ.get('M_HOST', 'b a').split()\ndef f(): return HOSTS"
    with pytest.raises((JobError, JobFailed), match=r"compute m\.HOSTS anew .* has changed it"):
        in_task_of(notebook, source, "m.HOSTS.sort()", env=LIVE)


def test_import_is_not_repeated_for_parts_that_repeat_env(notebook):
    source = """OPTIONS = {"log": os.getenv("M_LOG", "main"), "port": int(os.getenv("PORT", 1))}
open(OPTIONS["log"], "w").close()
def f(): return OPTIONS"""
    change = "import pathlib; pathlib.Path('main').write_text('kept')"
    seen = in_task_of(notebook, source, change, env={"M_LOG": "task", "PORT": "8080"})
    assert seen == {"log": "task", "port": 8080}
    assert (notebook.home / "main").read_text() == "kept"


@pytest.mark.slow
def test_program_may_rebind_a_variable_that_env_might_have_changed(notebook):
    source = """ALL = {**os.environ}
IS_LIVE, LIMIT, SIZE = "M_HOST" in ALL, int(ALL.get("LIMIT", 1)), 1
def configure(size):
    global SIZE, HOST
    SIZE, HOST = size, os.getenv("M_HOST")
def f(): return IS_LIVE, LIMIT, SIZE"""
    assert in_task_of(notebook, source, "m.LIMIT = 5; m.configure(7)", env=LIVE) == (True, 5, 7)


@pytest.mark.slow
def test_env_applies_if_the_program_sets_it_only_after_the_import(notebook, monkeypatch):
    source = "KEY = os.getenv('M_TOKEN')\nHEADER = f'Bearer {KEY}'\ndef f(): return KEY, HEADER"
    monkeypatch.setenv("M_TOKEN", "")
    change = "m.os.environ['M_TOKEN'] = 'sesame'"
    assert in_task_of(notebook, source, change, env=["M_TOKEN"]) == ("sesame", "Bearer sesame")


@pytest.mark.max_cases(quick=1, slow=2)
@pytest.mark.parametrize(
    "statement",
    [
        "db.URL = HOST",
        "db.configure(HOST)",
        "from db import configure; configure(HOST)",
        "from db import options; options['host'] = HOST",
        "from db import Pool; Pool.host = HOST",
    ],
)
def test_module_may_pass_a_value_from_env_to_another(notebook, statement):
    db = """URL, options = None, {}
class Pool: host = None
def configure(host):
    global URL
    URL = "//" + host
def url(): return URL or options.get("host") or Pool.host"""
    notebook.write(notebook.home / "db.py", db)
    source = (
        f"import db, os\nHOST = os.getenv('M_HOST', 'dev')\n{statement}\nf = lambda _: db.url()"
    )
    notebook.write(notebook.home / "m.py", source)
    notebook.cell("import m\nfunction = lambda _: m.f(0)")
    urls = Dataset.range(1).map(notebook.names["function"])
    assert "live" in urls.collect(runner="inline", modules=["m.py", "db.py"], env=LIVE)[0]


@pytest.mark.slow
def test_entries_that_env_has_removed_are_not_restored(notebook):
    source = """import time
STARTED = {host: time.time() for host in os.environ.get("M_HOST", "dev").split()}
def f(): return list(STARTED)"""
    assert in_task_of(notebook, source, "", env=LIVE) == ["live"]


WITH_LOCK = "class C:\n def __init__(s): s.n, s.lock = 1, threading.Lock()\n"
AS_IN_THE_PROGRAM = {
    "a shared set": (
        "A = set('uvwxyz'); B = {'a': A}; add = A.add\ndef f(): return A is B['a'] is add.__self__",
        "",
    ),
    "a list beside a start time": (
        "import time\nS = {'t': time.time(), 'a': []}; A = S['a']\ndef f(): return A is S['a']",
        "",
    ),
    "a changed shared list": (
        "A = [1]; B = {'a': A}\ndef f(): return A is B['a'], B",
        "m.A.append(2)",
    ),
    "a list that only containers share": (
        "A = [[1]]; B = {'a': A[0]}\ndef f(): return A[0] is B['a'], B",
        "m.A.append(2)",
    ),
    "a list that the program shares": (
        "A, B = [], {'a': []}\ndef f(): return A is B['a']",
        "m.B['a'] = m.A",
    ),
    "a list that the program separates": (
        "A = []; B = {'a': A}\ndef f(): return A is B['a'], B",
        "m.A = [1]",
    ),
    "a cycle": ("A = []; B = [A]; A.append(B)\ndef f(): return A[0] is B, B[1]", "m.B.append(2)"),
    "a list of clients": (f"{WITH_LOCK}L = [C(), C()]\ndef f(): return L[1].n", "m.L[1].n = 2"),
    "a tuple of clients": (f"{WITH_LOCK}L = C(), [C()]\ndef f(): return L[0].n", "m.L[0].n = 2"),
    "a dict beside a lock": (
        "L = [threading.Lock(), {'n': 1}]\ndef f(): return L[1]",
        "m.L[1]['n'] = 2",
    ),
    "a cached result": (
        "import functools\n@functools.cache\ndef get(): return types.SimpleNamespace(n=1, a=[])\n"
        "def f(): return vars(get()), get() is get()",
        "m.get().n = 2; m.get().a.append(1)",
    ),
    "a cached result that can't be unpickled": (
        "import functools\nclass W:\n def __init__(s): s.d = {'n': 1}\n"
        " def __getattr__(s, name): return s.d[name]\n"
        "@functools.cache\ndef get(): return {'db': W()}\ndef f(): return get()['db'].n",
        "m.f()",
    ),
    "a cached client": (
        f"import functools\n{WITH_LOCK}@functools.cache\ndef get(): return C()\n"
        "def f(): return get().lock.locked()",
        "m.f()",
    ),
    "a function's attribute": ("def f(): return f.n\nf.n = 1", "m.f.n = 2"),
    "a deleted variable": ("N = 1\ndef f(): return globals().get('N')", "del m.N"),
    "a deleted attribute": (
        "class A: n = 1\nclass B(A): n = 2\ndef f(): return B.n",
        "del m.B.n",
    ),
    "a global client of a constructor": (
        "c = None\nclass D:\n def __init__(s):\n  global c\n  c = c or threading.Lock()\n"
        "def f(): return D() and c.locked()",
        "m.f()",
    ),
    "a client that setattr stores": (
        "h = types.SimpleNamespace()\ndef f():\n if not hasattr(h, 'c'):\n"
        "  setattr(h, 'c', threading.Lock())\n return h.c.locked()",
        "m.f()",
    ),
    "a client in globals()": (
        "def f():\n if 'c' not in globals():\n  globals()['c'] = threading.Lock()\n"
        " return c.locked()",
        "m.f()",
    ),
    "a client in a deque": (
        "import collections\nP = collections.deque()\n"
        "def f():\n if not P: P.appendleft(threading.Lock())\n return P[0].locked()",
        "m.f()",
    ),
}


@pytest.mark.max_cases(quick=1, slow=2)
@pytest.mark.parametrize("case", AS_IN_THE_PROGRAM)
def test_task_sees_the_same_objects_as_the_program(notebook, case):
    assert in_task_of(notebook, *AS_IN_THE_PROGRAM[case]) == sys.modules["m"].f()


@pytest.mark.slow
def test_changed_value_that_cannot_be_unpickled_is_named(notebook):
    source = """class Wrapper:
    def __init__(s, inner): s.inner = inner
    def __getattr__(s, name): return getattr(s.inner, name)
L = [Wrapper({"n": 1})]
def f(): return L[0].get("n")"""
    assert in_task_of(notebook, source, "") == 1
    with pytest.raises((JobError, JobFailed), match=r"has changed m\.L,"):
        in_task_of(notebook, source, "m.L[0].inner['n'] = 2")


@pytest.mark.slow
def test_every_task_and_reuse_see_changes_to_a_cached_result(notebook, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    source = """import functools
@functools.cache
def get(): return {"n": 1}
def f(_):
    get()["n"] += 10
    return get()["n"]"""
    notebook.write(notebook.home / "m.py", source)
    notebook.cell("import m")
    numbers = Dataset.range(2, per_task=1).map(sys.modules["m"].f)
    for number in 2, 3:
        sys.modules["m"].get()["n"] = number
        assert numbers.collect(reuse=True, **LOCAL) == [number + 10] * 2


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize("ports", [None, "1,2"])
def test_list_from_env_is_the_tasks_own_if_an_append_has_not_run(notebook, monkeypatch, ports):
    source = """print("importing")
PORTS = [int(port) for port in os.environ.get("M_LIST", "80").split(",")]
server = types.SimpleNamespace(ports=list(PORTS))
def f(): return PORTS, server.ports"""
    change = "for port in []: m.PORTS.append(port); m.server.ports.append(port)"
    if ports:
        monkeypatch.setenv("M_LIST", ports)
    assert in_task_of(notebook, source, change, env={"M_LIST": "3,4"}) == ([3, 4], [3, 4])


@pytest.mark.long
def test_script_may_assign_parts_of_objects_that_are_computed_from_env(tmp_path):
    (tmp_path / "m.py").write_text(FROM_ENV)
    action = f"print(mapreduce.Dataset.range(1).map(m.f).collect(env={LIVE})[0])"
    (tmp_path / "main.py").write_text(f"import mapreduce{ASSIGNING}{action}")
    output = subprocess.check_output([sys.executable, "main.py"], cwd=tmp_path, text=True)
    assert output == f"{EXPECTED}\n"


@pytest.mark.slow
@pytest.mark.parametrize("opener", [open, sqlite3.connect])
def test_other_file_in_a_variable_is_named(notebook, tmp_path, monkeypatch, opener):
    first, second = str(tmp_path / "a"), str(tmp_path / "b")
    for path in first, second:
        Path(path).touch()
    source = f"FILE = types.opened({first!r})\ndef f(): return bool(FILE)"
    with contextlib.ExitStack() as stack:

        def opened(path):
            return stack.enter_context(contextlib.closing(opener(path)))

        monkeypatch.setattr("types.opened", opened, raising=False)  # also for the task's import
        assert in_task_of(notebook, source, "m.FILE.close()")
        with pytest.raises((JobError, JobFailed), match=r"has changed m\.FILE"):
            in_task_of(notebook, source, f"m.FILE = m.types.opened({second!r})")


@pytest.mark.slow
@pytest.mark.skipif(not Path("/proc/self/fd").exists(), reason="needs /proc")
def test_values_are_in_no_named_file_during_the_run(notebook, tmp_path, monkeypatch):
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path))
    source = f"FOLDER = {str(tmp_path)!r}\ndef f(): return os.listdir(FOLDER)"
    assert not [name for name in in_task_of(notebook, source, "") if "values" in name]
