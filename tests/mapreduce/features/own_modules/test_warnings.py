"""Tasks that import a module warn if its variables differ from those in the calling program."""

import sys

import pytest

from mapreduce import Dataset, Job
from mapreduce.features.own_modules import checksums

SETTINGS = """
    import argparse, collections, dataclasses, datetime, enum, functools, logging, os, pathlib
    import random, re, threading
    from mapreduce import per_process
    LIMIT, UNUSED, TOKEN, FOLDER = 1, 1, None, pathlib.Path("a")
    STOP, WEIGHTS, LARGE = {"a", "b", "c"}, {"a": 1, "b": 2}, list(range(100_001))
    CACHE, SEEN, LAZY, LOCK = {}, [], None, threading.Lock()
    WORD, ZONE, EMPTY = re.compile("a"), datetime.UTC, set()
    DATA = pathlib.Path(__file__).parent / "data"
    PATHS = {"up": os.path.dirname(DATA.parent), "url": f"sqlite:///{DATA.resolve()}/a.db"}
    db, log, chance = (row for row in ()), logging.getLogger(__name__), random.Random()
    SERVICE = {"db": db, "tries": 1}
    KEYS = [lambda: 1, lambda: 2]
    key = KEYS[0]
    REGION = os.environ.get("CFG_REGION", "test")
    URL = f"https://{REGION}"
    Mode = enum.Enum("Mode", "FAST SLOW")
    MODE = Mode.FAST
    @dataclasses.dataclass
    class Options:
        size: int = 1
        verbose: bool = False
        @functools.cached_property
        def doubled(self): return 2 * self.size
    class Base:
        factor = 1
        @property
        def scaled(self): return self.factor
    class Scaler(Base):
        def __call__(self, item): return self.scaled
    class Blocklist:
        def __init__(self): self.ids, self.asked = set(), 0
        def load(self, ids): self.ids.update(ids)
        def has(self, id):
            self.asked += 1
            return id in self.ids
    options, arguments, blocked = Options(), argparse.Namespace(depth=1), Blocklist()
    def configure(limit):
        global LIMIT
        LIMIT = limit
    def limit(*_): return LIMIT
    def times(factor): return lambda: factor
    scaled, HANDLERS = times(1), {"limit": limit}
    @functools.cache
    def cached(): return LIMIT
    @per_process
    def loaded(): return LIMIT
    def remembering(key):
        global LAZY
        with LOCK:
            LAZY = LAZY or 1
            CACHE[key] = 1
            SEEN.append(key)
        return len(LARGE)
"""
CELL = """
    import cfg, datetime, functools, helper, mapreduce, pathlib, re
    from helper import ask
    def late():
        import cfg
        return cfg.LIMIT, cfg.blocked.has(1)
    def wrapped(function):
        return functools.wraps(function)(lambda *_: 5)
"""
IMPORTING = {"runner": "inline", "modules": ["cfg.py"]}
"""Options that make inline tasks import `cfg` afresh, as tasks in other processes do."""


@pytest.fixture
def action(notebook, capsys):
    """Return a function that runs a notebook cell and a dataset action, and returns stderr."""
    notebook.write(notebook.home / "cfg.py", SETTINGS)
    notebook.write(notebook.home / "helper.py", "import cfg\ndef ask(): return cfg.limit()")
    notebook.cell(CELL)

    def run(cell, value, options=IMPORTING):
        notebook.cell(f"{cell}\nfunction = lambda _: bool([{value}])")
        Dataset.range(2, per_task=1).map(notebook.names["function"]).count(**options)
        return " ".join(capsys.readouterr().err.split())

    return run


@pytest.mark.max_cases(quick=2)
@pytest.mark.parametrize(
    ("cell", "value", "name"),
    [
        ("cfg.LIMIT = 2", "cfg.LIMIT", "cfg.LIMIT"),
        ("cfg.configure(2)", "ask()", "cfg.LIMIT"),
        ("cfg.LIMIT = 2; cached = cfg.cached", "cached()", "cfg.LIMIT"),
        ("cfg.LIMIT = 2; loaded = cfg.loaded", "loaded()", "cfg.LIMIT"),
        ("cfg.LIMIT = 2", "late()", "cfg.LIMIT"),
        ("cfg.LIMIT = 2", "getattr(cfg, 'LIMIT')", "cfg.LIMIT"),
        ("cfg.LIMIT = 2", "cfg.HANDLERS['limit']()", "cfg.LIMIT"),
        ("cfg.NEW = 2", "getattr(cfg, 'NEW', 1)", "cfg.NEW"),
        ("cfg.TOKEN = 'secret'", "cfg.TOKEN", "cfg.TOKEN"),
        ("cfg.FOLDER /= 'b'", "cfg.FOLDER", "cfg.FOLDER"),
        ("cfg.DATA = cfg.DATA.with_name('other')", "cfg.DATA", "cfg.DATA"),
        ("cfg.STOP.add('d')", "[].append('d' in cfg.STOP)", "cfg.STOP"),
        ("cfg.WEIGHTS.update(a=2, b=1)", "cfg.WEIGHTS['a']", "cfg.WEIGHTS"),
        ("cfg.EMPTY.update(range(20_000))", "1 in cfg.EMPTY", "cfg.EMPTY"),
        ("cfg.LARGE.pop()", "cfg.LARGE[0]", "cfg.LARGE"),
        ("cfg.WORD = re.compile('b')", "cfg.WORD", "cfg.WORD"),
        ("cfg.ZONE = datetime.timezone.max", "cfg.ZONE", "cfg.ZONE"),
        ("cfg.SERVICE['tries'] = 2", "cfg.SERVICE", "cfg.SERVICE"),
        ("cfg.MODE = cfg.Mode.SLOW", "cfg.MODE.name", "cfg.MODE"),
        ("cfg.options.size = 2", "cfg.options.size", "cfg.options.size"),
        ("cfg.arguments.depth = 2", "cfg.arguments.depth", "cfg.arguments.depth"),
        ("cfg.arguments.depth = 2", "str(cfg.arguments)", "cfg.arguments"),
        ("cfg.blocked.load([1])", "cfg.blocked.has(1)", "cfg.blocked.ids"),
        ("cfg.Base.factor = 2; scale = cfg.Scaler()", "scale(1)", "cfg.Base.factor"),
        ("cfg.limit = int", "ask()", "cfg.limit"),
        ("cfg.limit = limit = wrapped(cfg.limit)", "limit()", "cfg.limit"),
        ("cfg.key = cfg.KEYS[1]", "cfg.key()", "cfg.key"),
        ("cfg.scaled = cfg.times(2)", "cfg.scaled()", "cfg.scaled"),
        ("pathlib.Path('cfg.py').write_text('LIMIT = 2')", "cfg.LIMIT", "cfg.LIMIT"),
    ],
)
def test_changed_module_variable_is_named_in_one_warning(action, cell, value, name):
    said = action(cell, value)
    assert said.count("warning: ") == 1
    assert f"value of {name}. Give modules_by_value=True, and leave cfg out of modules=" in said
    assert "secret" not in said


ORDINARY = (
    "ask(), cfg.STOP, cfg.WEIGHTS, cfg.FOLDER, cfg.MODE.name, cfg.options.doubled, cfg.WORD, "
    "cfg.ZONE, cfg.db, cfg.log, cfg.chance, cfg.SERVICE, cfg.KEYS, cfg.scaled, cfg.HANDLERS, "
    "cfg.loaded(), cfg.cached(), cfg.Options(), cfg.DATA, cfg.PATHS"
)


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    ("cell", "value"),
    [
        (ORDINARY, ORDINARY),
        ("cfg.UNUSED = 2", "ask()"),
        ("cfg.remembering('a')", "cfg.remembering('b')"),
        ("cfg.LIMIT = 2; value = cfg.LIMIT", "value"),
        ("cfg.WEIGHTS['a'] = cfg.WEIGHTS.pop('a')", "cfg.WEIGHTS"),
        ("cfg.LARGE[0] = 7", "cfg.LARGE"),
        ("", "late()"),
    ],
    ids=["ordinary", "unused", "caches", "a copy", "order", "too large", "changed by the task"],
)
def test_harmless_or_undetectable_module_changes_cause_no_warning(action, cell, value):
    assert action(cell, value) == ""


def test_local_runner_warns_about_a_changed_module_variable(action):
    said = action(f"cfg.LIMIT = 2; {ORDINARY}", ORDINARY, {"processes": 1})
    assert "the program's value of cfg.LIMIT. Give modules_by_value=True; or" in said


def test_inline_tasks_share_the_programs_modules_by_default(action):
    assert action("cfg.LIMIT = 2", "ask()", {"runner": "inline"}) == ""


def test_module_variable_derived_from_the_env_option_causes_no_warning(action):
    assert action("", "cfg.URL", {**IMPORTING, "env": {"CFG_REGION": "europe"}}) == ""


def test_comparing_module_variables_imports_no_extra_module(action, notebook):
    notebook.write(notebook.home / "noisy.py", "import sys; print('ran', file=sys.stderr); N = 1")
    cell = "import noisy\ndef never():\n import noisy\n return noisy.N"
    assert action(cell, "cfg.LIMIT or never()") == "ran"


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize(
    "act",
    [
        lambda rows: rows.write("out", **IMPORTING),
        lambda rows: rows.persist(**IMPORTING),
        lambda rows: rows.filter(lambda _: False).take(1, **IMPORTING),
        lambda rows: rows.sort().sum(**IMPORTING),
        lambda rows: rows.to_job(modules=["cfg.py"]).run(runner="inline"),
    ],
    ids=["write", "persist", "take in several runs", "two steps", "a job"],
)
def test_every_action_warns_once_about_a_changed_module_variable(action, notebook, capsys, act):
    notebook.cell("cfg.LIMIT = 2")
    act(Dataset.range(3, per_task=1).map(sys.modules["cfg"].limit))
    assert capsys.readouterr().err.count("the program's value of cfg.LIMIT") == 1


@pytest.mark.max_cases(quick=1)
@pytest.mark.parametrize("value", ["ask()", "late()"])
def test_reuse_neither_hides_a_warning_nor_repeats_a_stale_warning(
    action, monkeypatch, tmp_path, value
):
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    reusing = {**IMPORTING, "reuse": True}
    said = [action(f"cfg.LIMIT = {limit}", value, reusing) for limit in (1, 2, 2, 1)]
    assert ["cfg.LIMIT" in one for one in said] == [False, True, True, False]


def test_module_variable_checksum_does_not_depend_on_secrets_in_env(action, notebook):
    def compared(token):
        notebook.cell(f"cfg.TOKEN = 'Bearer {token}'; mapper = lambda key, value: cfg.TOKEN")
        job = Job(
            "job", mapper=notebook.names["mapper"], modules=["cfg.py"], env={"CFG_KEY": token}
        )
        return job.pickled("range:1", output="out", as_objects=True)[0].code.compared.checksums

    assert compared("sesame") == compared("open up") != {}


def test_checksum_of_a_large_value_uses_only_its_type_and_length():
    def differ(one, other):
        return checksums.checksum(one, {}) != checksums.checksum(other, {})

    most, size = checksums.MAX_ITEMS, checksums.MAX_BYTES
    assert differ([0] * most, [1] * most)
    assert not differ([0] * (most + 1), [1] * (most + 1))
    assert differ([0] * (most + 1), (0,) * (most + 1))
    assert differ(b"a" * size, b"b" * size)
    assert not differ(b"a" * (size + 1), b"b" * (size + 1))
