"""Local tasks say so if they miss what the program has set in its modules."""

import contextlib

import pytest

from tests.mapreduce.executor.warm.notebook import Notebook

SETTINGS = """
    import argparse, dataclasses, enum, functools, pathlib, threading
    from mapreduce import per_process
    LIMIT, UNUSED, TOKEN, FOLDER = 1, 1, None, pathlib.Path("a")
    STOP, WEIGHTS, LARGE = {"a", "b", "c"}, {"a": 1, "b": 2}, list(range(20_000))
    CACHE, SEEN, LAZY, LOCK = {}, [], None, threading.Lock()
    Mode = enum.Enum("Mode", "FAST SLOW")
    MODE = Mode.FAST
    @dataclasses.dataclass
    class Options:
        size: int = 1
    class Base:
        factor = 1
        @property
        def scaled(self): return self.factor
    class Scaler(Base):
        def __call__(self, item): return self.scaled
    options, arguments = Options(), argparse.Namespace(depth=1)
    def configure(limit):
        global LIMIT
        LIMIT = limit
    def limit(): return LIMIT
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


@pytest.fixture
def action(tmp_path, monkeypatch, capsys):
    """Runs a cell and then an action, and returns what that has said."""
    with contextlib.closing(Notebook(tmp_path, monkeypatch)) as notebook:
        notebook.write(notebook.home / "cfg.py", SETTINGS)
        notebook.write(notebook.home / "helper.py", "import cfg\ndef ask(): return cfg.limit()")
        notebook.cell("import cfg, helper, mapreduce, pathlib; from helper import ask")

        def run(cell: str, value: str, runner: str = "local") -> str:
            notebook.cell(cell)
            rows = f"mapreduce.Dataset.range(2, per_task=1).map(lambda _: {value})"
            notebook.cell(f"{rows}.count({runner=})")
            return " ".join(capsys.readouterr().err.split())

        yield run


@pytest.mark.parametrize(
    ("cell", "value", "name"),
    [
        ("cfg.LIMIT = 2", "cfg.LIMIT", "cfg.LIMIT"),
        ("cfg.configure(2)", "ask()", "cfg.LIMIT"),
        ("cfg.LIMIT = 2; cached = cfg.cached", "cached()", "cfg.LIMIT"),
        ("cfg.LIMIT = 2; loaded = cfg.loaded", "loaded()", "cfg.LIMIT"),
        ("cfg.TOKEN = 'secret'", "cfg.TOKEN", "cfg.TOKEN"),
        ("cfg.FOLDER /= 'b'", "cfg.FOLDER", "cfg.FOLDER"),
        ("cfg.STOP.add('d')", "[].append('d' in cfg.STOP)", "cfg.STOP"),
        ("cfg.WEIGHTS.update(a=2, b=1)", "cfg.WEIGHTS['a']", "cfg.WEIGHTS"),
        ("cfg.MODE = cfg.Mode.SLOW", "cfg.MODE.name", "cfg.MODE"),
        ("cfg.options.size = 2", "cfg.options.size", "cfg.options.size"),
        ("cfg.arguments.depth = 2", "cfg.arguments.depth", "cfg.arguments.depth"),
        ("cfg.Base.factor = 2; scale = cfg.Scaler()", "scale(1)", "cfg.Base.factor"),
        ("pathlib.Path('cfg.py').write_text('LIMIT = 2')", "cfg.LIMIT", "cfg.LIMIT"),
    ],
)
def test_one_warning_names_the_variable(action, cell, value, name):
    said = action(cell, value)
    assert said.count("warning: ") == 1
    assert f"the program's value of {name}. " in said
    assert "secret" not in said


@pytest.mark.parametrize(
    ("cell", "value"),
    [
        ("", "(ask(), cfg.STOP, cfg.WEIGHTS, cfg.FOLDER, cfg.MODE.name, cfg.options.size)"),
        ("cfg.UNUSED = 2", "ask()"),
        ("cfg.remembering('a')", "cfg.remembering('b')"),
        ("cfg.LIMIT = 2; value = cfg.LIMIT", "value"),
    ],
)
def test_there_is_none_if_tasks_miss_nothing(action, cell, value):
    assert action(cell, value) == ""


def test_nor_with_the_runner_inline(action):
    assert action("cfg.LIMIT = 2", "ask()", "inline") == ""
