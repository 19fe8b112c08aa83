"""A module with settings of many kinds, and the ways in which a program may change them."""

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
ORDINARY = (
    "ask(), cfg.STOP, cfg.WEIGHTS, cfg.FOLDER, cfg.MODE.name, cfg.options.doubled, cfg.WORD, "
    "cfg.ZONE, cfg.db, cfg.log, cfg.chance, cfg.SERVICE, cfg.KEYS, cfg.scaled, cfg.HANDLERS, "
    "cfg.loaded(), cfg.cached(), cfg.Options(), cfg.DATA, cfg.PATHS"
)
CHANGES = [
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
    (  # with cached bytecode, the edit would be refused
        "import shutil; shutil.rmtree('__pycache__', ignore_errors=True)\n"
        "pathlib.Path('cfg.py').write_text('LIMIT = 2')",
        "cfg.LIMIT",
        "cfg.LIMIT",
    ),
]
"""Each entry has a cell that changes a variable, an expression that uses it, and its name."""


def set_up(notebook):
    notebook.write(notebook.home / "cfg.py", SETTINGS)
    notebook.write(notebook.home / "helper.py", "import cfg\ndef ask(): return cfg.limit()")
    notebook.cell(CELL)
