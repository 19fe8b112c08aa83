"""Tasks see the program's changes to a cached result, and what the function reads from `env`."""

import functools
import sys

import pytest

from mapreduce import Dataset
from mapreduce.engine.usercode.own_modules import cached_results
from mapreduce.errors import JobError, JobFailed

LIVE = {"M_HOST": "live"}
MODULE = """
import dataclasses, enum, functools, os, random, sqlite3, threading, time, types, uuid
STAGE, HOST = None, os.environ.get("M_HOST", "dev")
Mode = enum.Enum("Mode", "FAST SLOW")
@dataclasses.dataclass
class Settings:
    url: str
    limit: int = 1
    more: object = None
def url(): return "//" + {**os.environ}.get("M_HOST", "dev")
class Client:
    def __init__(self):
        self.url, self.limit, self.db = url(), 1, sqlite3.connect(":memory:")
        self.table = f"t{uuid.uuid4().hex}"
        self.db.execute(f"create table {self.table} (n)")
        self.is_open, self.lock = False, None
    def ask(self):
        if not self.is_open: self.lock, self.is_open = threading.Lock(), True
        with self.lock: return self.db.execute(f"select * from {self.table}").fetchall()
"""
CACHE = "@functools.cache\n"
GET = CACHE + "def get(): return Settings(url())"
SHOW = "get().url, get().limit"
CHANGED = {
    "an attribute": (GET, "get().limit = 5", SHOW),
    "a variable from env": (GET.replace("url()", "'//' + HOST"), "get().limit = 5", SHOW),
    "an entry": (
        CACHE + "def get(): return {'db': {'url': url(), 'limit': 1}}",
        "get()['db']['limit'] = 5",
        "*get()['db'].values(),",
    ),
    "a part that the function assigns": (
        CACHE + "def get():\n s = Settings(url())\n s.limit = 0\n return s",
        "get().limit = 5",
        SHOW,
    ),
    "a function that needs the program's variable": (
        CACHE + "def get(): return Settings(url(), len(STAGE))",
        "m.STAGE = 'a'; get().limit = 5",
        SHOW,
    ),
    "a result that a variable holds": (
        GET + "\nsettings = get()",
        "m.settings.limit = 5",
        "settings.url, get().limit",
    ),
    "a result of another cached function": (
        f"{GET}\n{CACHE}def outer(): return Settings(get().url, get().limit)",
        "get().limit = 5; m.outer()",
        "outer().url, outer().limit",
    ),
    "another name": (GET + "\nother = get", "get().limit = 5", "other().url, other().limit"),
    "a default argument": (
        GET + "\ndef use(source=get): return source().url, source().limit",
        "get().limit = 5",
        "use()",
    ),
    "a class method": (
        "class C:\n @classmethod\n @functools.cache\n def get(cls): return Settings(url())\n"
        "get = None",
        "m.C.get().limit = 5",
        "C.get().url, C.get().limit",
    ),
    "parameters": (
        CACHE + "def get(name, mode=None): return Settings(url())",
        "get('a').limit = 2; get('a', mode=m.Mode.FAST).limit = 4",
        "get('a').url, get('a').limit + get('a', mode=Mode.FAST).limit - get('b').limit",
    ),
    "a large result": (
        CACHE + "def get(): return Settings(url(), more=dict.fromkeys(range(50_000), 1))",
        "get().more[7] = 5",
        "get().url, get().more[7]",
    ),
    "a model with random weights": (
        CACHE + "def get(): return Settings(url(), more=[os.urandom(8), time.time()])",
        "get().limit = 5",
        SHOW,
    ),
    "a client": (
        CACHE + "def get(): return Client()",
        "get().ask(); get().limit = 5",
        f"*get().ask(), {SHOW}",
    ),
    "a lazy client in an entry": (
        CACHE + "def get(): return {'url': url(), 'limit': 1, 'lock': None, 'ready': False}\n"
        "def use():\n s = get()\n if not s['ready']: s.update(lock=threading.Lock(), ready=True)\n"
        " with s['lock']: return s['url'], s['limit']",
        "m.use(); get()['limit'] = 5",
        "use()",
    ),
}


@pytest.fixture
def dataset(notebook):
    """Return a function that makes a dataset of two tasks, which evaluate an expression in m."""

    def make(source, change, expression):
        notebook.write(notebook.home / "m.py", f"{MODULE}{source}\ndef f(_): return ({expression})")
        notebook.cell(f"import m\nfrom m import get\n{change}")
        return Dataset.range(2, per_task=1).map(sys.modules["m"].f)

    yield make
    for call in cached_results.calls_of(getattr(sys.modules.get("m"), "get", None)):
        if hasattr(call.result, "db"):
            call.result.db.close()


def collect(dataset, **options):
    return dataset.collect(processes=1, max_attempts=1, **options)


@pytest.mark.max_cases(slow=6)
@pytest.mark.slow
@pytest.mark.parametrize("env", [LIVE, {}], ids=["env", "no env"])
@pytest.mark.parametrize("case", CHANGED)
def test_tasks_see_the_change_and_their_env(dataset, case, env):
    assert collect(dataset(*CHANGED[case]), env=env) == [("//live" if env else "//dev", 5)] * 2


@pytest.mark.parametrize("maxsize", [None, 8])
@pytest.mark.parametrize("typed", [False, True])
def test_arguments_of_every_entry_are_found(maxsize, typed):
    get = functools.lru_cache(maxsize, typed)(lambda *arguments, **keywords: [arguments, keywords])
    results = [get(), get("a"), get((1, 2)), get(1, None), get(a=1), get(1, 2, a=int, b=3)]
    assert [call.result for call in cached_results.calls_of(get)] == results
    assert get.cache_info().misses == len(results)


@pytest.mark.slow
def test_result_that_repeats_env_needs_no_further_call(dataset, notebook):
    source = f"""{CACHE}def get():
    with open('calls', 'a') as log: log.write(HOST)
    return dict(host=HOST)"""
    assert collect(dataset(source, "get()", "get()['host']"), env=LIVE) == ["live"] * 2
    assert (notebook.home / "calls").read_text().count("dev") == 1


@pytest.mark.slow
def test_results_reach_tasks_although_values_share_lists(dataset):
    source = f"""A = dict(fields=['age']); B = dict(A)
{CACHE}def get(name): return Settings(name, more=Settings([name], more=dict(A)))"""
    change = "get('a').limit = 2; get('b').limit = 3"
    expression = "A['fields'] is B['fields'], get('a').limit, get('b').limit"
    assert collect(dataset(source, change, expression)) == [(True, 2, 3)] * 2


@pytest.mark.slow
def test_result_shares_an_object_with_a_variable_in_every_task(dataset):
    source = f"A, B = Settings('a'), Settings('b')\n{CACHE}def get(): return Settings('', more=A)"
    expression = "setattr(B, 'limit', B.limit + 1), get().more is B, A.url, B.limit"
    assert collect(dataset(source, "get().more = m.B", expression)) == [(None, True, "a", 2)] * 2


@pytest.mark.slow
def test_cached_generator_draws_other_numbers_in_each_task(dataset):
    source = CACHE + "def get(): return random.Random()"
    first, second = collect(dataset(source, "get().random()", "get().random()"))
    assert first != second


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("more", "change", "message"),
    [
        ("[HOST]", "get().more.append(1)", r"compute m\.get\(\)\.more anew"),
        ("[HOST]", "get().more[0] = 1", r"compute m\.get\(\)\.more anew"),
        ("(HOST, {})", "get().more[1][0] = 1", r"compute m\.get\(\)\.more anew"),
        ("None", "get().more = m.threading.Lock()", r"has changed m\.get\(\)\.more"),
        ("[0] * 99_000", "get().more.append(1)", r"m\.get\(\)\.more, .* too large"),
        ("os.mkdir(HOST)", "get()", r"m\.get\(\) anew .* failed"),
    ],
)
def test_change_that_cannot_be_repeated_is_named(dataset, monkeypatch, more, change, message):
    monkeypatch.setattr(cached_results, "MAX_BYTES", 0)
    source = f"""{CACHE}def get(): return Settings(url(), more={more})
def careless():
    try: return get().more
    except Exception: return None"""
    with pytest.raises((JobError, JobFailed), match=f"{message}.*per_process"):
        collect(dataset(source, change, "careless()"), env=LIVE)


@pytest.mark.slow
def test_reuse_counts_the_changes(dataset, tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    limits = dataset(GET, "", "get().limit")
    seen = []
    for number, limit in enumerate([5, 6, 6]):
        sys.modules["m"].get().limit = limit
        result = limits.write(f"out-{number}", reuse=True, env=LIVE, processes=1)
        seen.append((*result, result.summary["steps"][0]["map"].get("reused", 0)))
    assert seen == [("5", "5", 0), ("6", "6", 0), ("6", "6", 2)]


@pytest.mark.max_cases(slow=1)
@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "change"),
    [
        ("return Client()", "get().ask(); get().limit = {}"),
        ("return Client()", "get().ask(); get().lock = m.uuid.uuid4().hex; get().limit = {}"),
        # The numbers collide in the set, so their order is that of their insertion.
        (
            "return Settings('', more=set(random.sample(range(0, 1 << 28, 1 << 14), 1 << 14)))",
            "get().limit = {}",
        ),
    ],
    ids=["a random name", "a lazy token", "a large set"],
)
def test_reuse_ignores_what_differs_in_each_program(dataset, tmp_path, monkeypatch, source, change):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    limits = dataset(f"{CACHE}def get(): {source}", "", "get().limit, Client.ask")
    limits = limits.map(lambda pair: pair[0])
    module, seen = sys.modules["m"], []
    for number, limit in enumerate([5, 5, 6]):
        if number and hasattr(module.get(), "db"):
            module.get().db.close()
        module.get.cache_clear()
        exec(change.format(limit), {"m": module, "get": module.get})
        result = limits.write(f"out-{number}", reuse=True, processes=1)
        seen.append((*result, result.summary["steps"][0]["map"].get("reused", 0)))
    assert seen == [("5", "5", 0), ("5", "5", 2), ("6", "6", 0)]


@pytest.mark.slow
def test_task_that_clears_the_cache_receives_a_new_result(dataset):
    limits = dataset(GET, "get().limit = 5", "get().limit, get.cache_clear(), get().limit")
    assert collect(limits) == [(5, None, 1)] * 2


@pytest.mark.long
def test_random_parts_cost_two_calls_in_a_run(dataset, notebook):
    source = f"""{CACHE}def get():
    with open('calls', 'a') as log: log.write('.')
    return {{name: [os.urandom(8)] for name in 'abc'}}"""
    assert collect(dataset(source, "get()", "len(get())"), env=LIVE) == [3] * 2
    assert len((notebook.home / "calls").read_text()) == 1 + 2 + 2  # program, tasks, checks
