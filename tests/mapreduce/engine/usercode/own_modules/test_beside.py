"""Tasks beside their program receive its arguments, sources, variables and log handlers."""

import gettext
import logging
import sys
from pathlib import Path

import pytest

from mapreduce import Dataset
from mapreduce.errors import JobError, JobFailed

pytestmark = pytest.mark.slow


@pytest.fixture
def module(notebook):
    """Return a function that writes a module and imports it into the notebook."""

    def module(name, text):
        notebook.write(notebook.home / f"{name}.py", text)
        notebook.cell(f"import {name}")
        return sys.modules[name]

    return module


def mapped(function, count=1, **options):
    items = Dataset.range(count, per_task=1).map(function)
    return items.collect(processes=1, max_attempts=1, **options)


def calls():
    return len(Path("calls").read_text())


def test_arguments_reach_an_import_and_count_for_reuse_once_they_are_read(module, monkeypatch):
    monkeypatch.setattr(sys, "argv", ["main.py", "--scale", "3"])
    steps = module("steps", """
        import argparse
        parser = argparse.ArgumentParser()
        parser.add_argument("--scale", type=int, required=True)
        def scale(_): return parser.parse_args().scale
        def constant(_):
            with open("calls", "a") as file: return file.write("x")
    """)  # fmt: skip
    for scale in (3, 4):
        sys.argv[2] = str(scale)
        assert mapped(steps.scale, reuse=True) == [scale]
        assert mapped(steps.constant, reuse=True) == [1]
    assert calls() == 1


def test_context_variables_reach_tasks(notebook, module):
    shop = module("shop", """
        import contextvars
        tenant = contextvars.ContextVar("tenant", default="public")
    """)  # fmt: skip
    notebook.cell("""
        import contextvars
        unit, unset = contextvars.ContextVar("unit"), contextvars.ContextVar("unset")
        def observe(_): return shop.tenant.get(), unit.get(), unset.get(None)
        unit.set("kg")
    """)
    for tenant in ("north", "south"):
        shop.tenant.set(tenant)
        assert mapped(notebook.names["observe"], reuse=True) == [(tenant, "kg", None)]


def test_records_reach_the_programs_handlers_once_and_masked(module, caplog, capsys):
    steps = module("steps", """
        import decimal, logging, os
        log = logging.getLogger("shop.steps")
        log.addHandler(logging.FileHandler("steps.log", mode="w"))
        log.warning("imported")
        def work(number):
            try:
                raise KeyError(os.environ["TOKEN"])
            except KeyError:
                log.exception("item %d", number, extra={"shop": decimal.Decimal(7)})
    """)  # fmt: skip
    try:
        mapped(steps.work, 2, env={"TOKEN": "sesame"})
        steps.log.warning("done")
    finally:
        steps.log.handlers.pop().close()
    lines = Path("steps.log").read_text().splitlines()
    of_item = "KeyError: '***'"
    expected = ["imported", "item 0", of_item, "item 1", of_item, "done"]
    assert [line for line in lines if not line.startswith((" ", "Traceback"))] == expected
    of_tasks = caplog.records[1:-1]
    assert [(r.levelno, r.funcName, r.shop) for r in of_tasks] == [(logging.ERROR, "work", 7)] * 2
    assert "item" not in capsys.readouterr().err


def test_tasks_own_configuration_of_logging_works_too(notebook, caplog):
    notebook.cell("""
        import logging
        def work(_):
            logging.warning("first")
            logging.basicConfig(filename="task.log", format="own %(message)s")
            logging.warning("odd")
    """)
    mapped(notebook.names["work"])
    assert (Path("task.log").read_text(), caplog.messages) == ("own odd\n", ["first", "odd"])


def test_tasks_run_the_imported_source_until_a_reload(notebook, module):
    module("rates", "RATE = 2")
    steps = module("steps", "from rates import RATE\ndef rate(_): return RATE * 10")
    assert mapped(steps.rate, reuse=True) == [20]
    notebook.write(Path("steps.py"), "def rate(_): return 'edited'")
    Path("rates.py").unlink()
    assert mapped(steps.rate) == mapped(steps.rate, reuse=True) == [20]
    notebook.cell("import importlib; importlib.reload(steps)")
    assert mapped(steps.rate, reuse=True) == ["edited"]


def test_import_that_deletes_results_fails_the_job_even_in_a_function(module):
    module("config", "import glob, os\nfor path in glob.glob('*.svg'): os.remove(path)")
    steps = module("steps", """
        def draw(_):
            try:
                import config
            except Exception:
                pass
    """)  # fmt: skip
    Path("title.svg").touch()
    with pytest.raises(JobFailed, match=r"line 2 of .*config.py would delete .*title.svg"):
        mapped(steps.draw)
    assert Path("title.svg").exists()


def test_variables_that_no_code_names_reach_tasks_if_they_can(module):
    settings = module("settings", """
        import threading, time
        STARTED = time.time()
        LIMIT_0 = LIMIT_1 = 50
        lock = connection = None
        class Shop:
            fee_0 = 1
    """)  # fmt: skip
    steps = module("steps", """
        import settings
        def limits(n):
            return getattr(settings, f"LIMIT_{n}"), getattr(settings.Shop, f"fee_{n * 0}")
    """)  # fmt: skip
    settings.lock = settings.threading.Lock()
    settings.Shop.fee_0 = 2
    settings.LIMIT_1 = 0
    for settings.LIMIT_0 in (3, 4):
        assert mapped(steps.limits, 2, reuse=True) == [(settings.LIMIT_0, 2), (0, 2)]


def test_reuse_survives_a_start_time_that_nothing_reads(notebook, module):
    steps = module("steps", """
        import time
        STARTED, LOADED = None, time.perf_counter()
        def work(_):
            with open("calls", "a") as file: return file.write("x")
    """)  # fmt: skip
    for _ in range(2):
        steps.STARTED = steps.time.time()
        mapped(steps.work, reuse=True)
        notebook.cell("import importlib; importlib.reload(steps)")
    assert calls() == 1


@pytest.mark.parametrize("by_value", [False, True])
def test_tasks_find_the_programs_subclasses_in_their_order(notebook, module, by_value):
    base = module("base", """
        class Parser: ...
        def make():
            class Made(Parser): ...
            return Made
        AT_IMPORT = make()
        def below(kind): return [[sub.__name__, *below(sub)] for sub in kind.__subclasses__()]
        def tree(_): return below(Parser)
    """)  # fmt: skip
    module("parsers", "import base\nclass Words(base.Parser): ...")
    notebook.cell("class Amounts(base.Parser): ...\nclass Cents(Amounts): ...\nlate = base.make()")
    expected = [["Made"], ["Words"], ["Amounts", ["Cents"]], ["Made"]]
    assert mapped(base.tree, modules_by_value=by_value) == [base.tree(0)] == [expected]


def test_changed_client_is_refused_unless_the_import_or_env_explains_it(module, monkeypatch):
    monkeypatch.setenv("TENANT", "north")
    api = module("api", """
        import os, urllib3
        client = urllib3.PoolManager(headers={"Id": str(os.urandom(8)), "Of": os.getenv("TENANT")})
        def tenant(_): return client.headers["Of"]
    """)  # fmt: skip
    assert mapped(api.tenant, env={"TENANT": "south"}) == ["south"]
    api.client.headers["Token"] = "sesame"
    with pytest.raises((JobError, JobFailed), match=r"changed api.client.headers\['Token'\]") as e:
        mapped(api.tenant)
    assert "sesame" not in str(e.value)
    steps = module("steps", "import api\ndef name(_): return api.os.name")
    assert mapped(steps.name) == ["posix"]


def test_attributes_of_a_thread_local_reach_tasks(module):
    units = module("units", """
        import sqlite3, threading
        local, lazy = threading.local(), threading.local()
        def database():
            if not getattr(lazy, "is_open", False):
                lazy.is_open, lazy.database = True, sqlite3.connect(":memory:")
            return lazy.database
        def observe(_): return getattr(local, "unit", "m"), *database().execute("select 1")
    """)  # fmt: skip
    units.database()
    for unit in ("km", "mile"):
        units.local.unit = unit
        assert mapped(units.observe, reuse=True) == [(unit, (1,))]
    units.database().close()


def test_tasks_fill_a_lazy_thread_local_from_their_own_env(module, monkeypatch):
    monkeypatch.setenv("STAGE", "test")
    stages = module("stages", """
        import os, threading
        local = threading.local()
        def stage(_):
            if not hasattr(local, "stage"): local.stage = os.environ["STAGE"]
            return local.stage
    """)  # fmt: skip
    assert stages.stage(0) == "test"
    assert mapped(stages.stage, env={"STAGE": "production"}) == ["production"]


def test_program_goes_on_reading_a_file_that_is_open_for_writing_too(module):
    Path("todo").write_text("a\nb\n")
    todo = module("todo", "file = open('todo', 'r+')\ndef work(number): return number")
    with todo.file:
        assert [line for line in todo.file if mapped(todo.work)] == ["a\n", "b\n"]


def test_state_of_decorators_reaches_tasks_unless_it_comes_from_env(module, monkeypatch):
    monkeypatch.setenv("FACTOR", "1")
    prices = module("prices", """
        import functools, os, threading
        def scaled(function):
            options, lock = {"factor": 1}, threading.Lock()
            @functools.wraps(function)
            def wrapper(*arguments):
                with lock: return function(*arguments) * options["factor"]
            wrapper.options = options
            return wrapper
        def shifted(offset):
            def decorate(function):
                @functools.wraps(function)
                def wrapper(number): return function(number) + offset
                def shift(new):
                    nonlocal offset
                    offset = new
                wrapper.shift = shift
                return wrapper
            return decorate
        @scaled
        @shifted(0)
        def price(number): return number
        class Shop:
            @scaled
            def price(self, number): return 1
        @shifted(int(os.environ["FACTOR"]))
        def from_env(number): return number
        def observe(number): return price(number), Shop().price(number), from_env(number)
    """)  # fmt: skip
    prices.price.shift(5)
    for factor in (2, 3):
        prices.price.options["factor"] = prices.Shop.price.options["factor"] = factor
        assert mapped(prices.observe, reuse=True, env={"FACTOR": "7"}) == [(5 * factor, factor, 7)]


@pytest.mark.parametrize(
    "text",
    [
        "def write(number): print(number, file=file)",
        "table = csv.DictWriter(file, ['n'])\ndef write(number): table.writerow({'n': number})",
        "get = per_process(lambda: open('rows', 'a'))\ndef write(n): print(n, file=get())",
        "files = {}\ndef write(n): print(n, file=files.setdefault(n, open('rows', 'a')))",
    ],
)
def test_file_that_stays_open_has_the_lines_of_the_program_and_of_tasks(module, text):
    top = "import csv\nfrom mapreduce import per_process\nfile = open('rows', 'w')\n"
    rows = module("rows", top + text)
    with rows.file:
        print("first", file=rows.file)
        mapped(rows.write, 3)
        print("last", file=rows.file)
    first, *numbers, last = Path("rows").read_text().split()
    assert (first, sorted(numbers), last) == ("first", ["0", "1", "2"], "last")


def test_import_that_fails_after_a_change_of_folder_names_the_remedies(module, monkeypatch):
    Path("rate.txt").write_text("3")
    module("rates", "import pathlib\nRATE = int(pathlib.Path('rate.txt').read_text())")
    steps = module("steps", "from rates import RATE\ndef rate(_): return RATE")
    Path("results").mkdir()
    monkeypatch.chdir("results")
    with pytest.raises(JobFailed, match=r"rate\.txt") as raised:
        mapped(steps.rate)
    assert str(raised.value).count("from __file__; or pass modules_by_value=True") == 1
    assert mapped(steps.rate, modules_by_value=True) == [3]


@pytest.mark.parametrize("top", ["", "TITLE = _('title')"])
def test_missing_name_of_gettext_names_the_remedy(module, monkeypatch, top):
    monkeypatch.setattr("builtins._", str, raising=False)
    gettext.install("shop")
    steps = module("steps", f"{top}\ndef greet(number): return _('hello')")
    with pytest.raises(JobFailed, match=r"gettext.install, .* `_ = gettext.translation"):
        mapped(steps.greet)


@pytest.mark.parametrize("env", [{}, {"ZONE": "east"}])
def test_import_does_not_undo_a_later_change_of_folder_or_environment(module, monkeypatch, env):
    monkeypatch.setenv("MODE", "")
    steps = module("steps", """
        import os
        os.chdir(os.path.dirname(os.path.abspath(__file__)))
        os.environ["MODE"] = "test"
        ZONE = os.getenv("ZONE")
        def observe(_): return os.path.basename(os.getcwd()), os.environ["MODE"]
    """)  # fmt: skip
    Path("results").mkdir()
    monkeypatch.chdir("results")
    monkeypatch.setenv("MODE", "live")
    assert mapped(steps.observe, env=env) == [("results", "live")]


def test_import_may_compute_an_environment_variable_from_env(module, monkeypatch):
    monkeypatch.setenv("ZONE", "test")
    monkeypatch.setenv("URL", "")
    steps = module("steps", """
        import os
        os.environ["URL"] = "https://" + os.environ["ZONE"]
        def url(_): return os.environ["URL"]
    """)  # fmt: skip
    assert mapped(steps.url, env={"ZONE": "live"}) == ["https://live"]


SHOW = "import functools\n@functools.singledispatch\ndef show(value): return 'default'"


def test_module_that_only_a_dispatch_case_imports_has_the_programs_values(notebook, module):
    base = module("base", SHOW)
    module("rates", "RATE = 1")
    module("plugin", "import base\nFEE = 1\n@base.show.register\ndef of_int(_: int): return FEE")
    notebook.cell("""
        rates.RATE, plugin.FEE = 5, 7
        base.show.register(str, lambda _: rates.RATE)
        def observe(number): return base.show(number), base.show("")
    """)
    assert mapped(notebook.names["observe"]) == [(7, 5)] == [(base.show(0), base.show(""))]


def test_dispatch_case_that_cannot_be_pickled_fails_only_if_it_is_called(notebook, module):
    base = module("base", SHOW)
    notebook.cell("""
        import threading
        lock = threading.Lock()
        base.show.register(int, lambda _: lock.locked())
    """)
    assert mapped(lambda _: base.show("")) == ["default"]
    with pytest.raises(JobFailed, match=r"a case of base.show for int, which can't be pickled"):
        mapped(base.show)


def test_defaults_are_those_of_the_programs_import(module):
    settings = module("settings", "LIMIT = 1\nUNIT = None")
    settings.LIMIT, settings.UNIT = None, "kg"
    steps = module("steps", """
        import dataclasses, uuid, settings
        class Vocabulary:
            def __init__(self): self.words = []
        @dataclasses.dataclass
        class Order:
            unit: str = settings.UNIT
            lines: list = dataclasses.field(default_factory=list)
        def observe(_, limit=settings.LIMIT, known=Vocabulary(), *, run=uuid.uuid4()):
            return limit, known.words, run, dataclasses.astuple(Order())
    """)  # fmt: skip
    steps.observe(0)[1].append("a")
    assert mapped(steps.observe) == [steps.observe(0)]


def test_defaults_from_env_are_the_tasks_own(module, monkeypatch):
    monkeypatch.setenv("ZONE", "test")
    steps = module("steps", """
        import dataclasses, os
        ZONE = os.environ["ZONE"]
        @dataclasses.dataclass
        class Base:
            zone: str = ZONE
        @dataclasses.dataclass
        class Options(Base): ...
        if True:
            def inner(zone=ZONE): return zone
        def direct(zone=os.getenv("ZO" + "ne".upper())): return zone
        def observe(_): return Base().zone, Options().zone, inner(), direct()
    """)  # fmt: skip
    assert mapped(steps.observe, env={"ZONE": "live"}) == [("live",) * 4]


def test_each_filter_of_a_logger_sees_a_tasks_record_once(module, caplog, monkeypatch):
    log = logging.getLogger("filtered")
    monkeypatch.setattr(log, "filters", [])
    steps = module("steps", """
        import contextvars, logging
        log, item = logging.getLogger("filtered"), contextvars.ContextVar("item", default=None)
        def tag(record):
            record.msg = f"[{item.get()}] {record.msg}"
            return True
        log.addFilter(tag)
        def work(number):
            item.set(number)
            log.warning("odd")
            log.warning("noise")
    """)  # fmt: skip
    log.addFilter(lambda record: "noise" not in record.msg)
    mapped(steps.work)
    assert caplog.messages == ["[0] odd"]


def test_module_that_only_a_hook_of_the_script_uses_has_the_programs_values(notebook, module):
    steps = module("steps", "HOOKS = []\ndef run(_): return [hook() for hook in HOOKS]")
    for name in ("rates", "fees", "taxes"):
        module(name, "VALUE = 1\nclass Table:\n    def get(self): return VALUE").VALUE = 5
    notebook.cell("""
        class Fee:
            def __call__(self): return fees.VALUE
        table = taxes.Table()
        def rate(): return rates.VALUE
        steps.HOOKS += lambda: rate(), Fee(), lambda: table.get()
    """)
    assert mapped(steps.run) == [[5, 5, 5]]


def test_default_from_a_class_attribute_from_env_is_the_tasks_own(module, monkeypatch):
    monkeypatch.setenv("ZONE", "test")
    steps = module("steps", """
        import os
        class Client:
            ZONE = os.environ["ZONE"]
            def address(self, zone=ZONE): return zone
        def observe(_): return Client().address()
    """)  # fmt: skip
    assert mapped(steps.observe, env={"ZONE": "live"}) == ["live"]


def test_import_changes_to_the_folder_that_env_names(module, monkeypatch, tmp_path):
    monkeypatch.setenv("DATA", str(Path.cwd()))
    steps = module("steps", """
        import os
        os.chdir(os.environ["DATA"])
        def folder(_): return os.path.basename(os.getcwd())
    """)  # fmt: skip
    (tmp_path / "live").mkdir()
    assert mapped(steps.folder, env={"DATA": str(tmp_path / "live")}) == ["live"]


def test_programs_filter_applies_beside_a_modules_filter_of_its_class(module, caplog, monkeypatch):
    log = logging.getLogger("redacted")
    monkeypatch.setattr(log, "filters", [])
    steps = module("steps", """
        import logging
        class Redact:
            def __init__(self, word): self.word = word
            def filter(self, record):
                record.msg = record.msg.replace(self.word, "?")
                return True
        log = logging.getLogger("redacted")
        log.addFilter(Redact("ann"))
        def work(_): log.warning("ann and bo")
    """)  # fmt: skip
    log.addFilter(steps.Redact("bo"))
    mapped(steps.work)
    assert caplog.messages == ["? and ?"]


def test_table_that_many_hooks_share_is_not_pickled_for_each_hook(notebook, module):
    steps = module("steps", "HOOKS = []\ndef run(_): return len(HOOKS)")
    notebook.cell("""
        class Table:
            def __reduce__(self):
                with open("calls", "a") as file: file.write("x")
                return dict, ()
        table = Table()
        steps.HOOKS += (lambda: table for _ in range(50))
    """)
    assert mapped(steps.run) == [50]
    assert calls() < 25


def test_import_may_compute_its_folder_from_env(module, monkeypatch):
    for zone in ("test", "live"):
        Path(zone).mkdir()
    monkeypatch.setenv("ZONE", "test")
    monkeypatch.setenv("MODE", "")
    steps = module("steps", """
        import os
        os.chdir(os.path.join(os.path.dirname(os.path.abspath(__file__)), os.environ["ZONE"]))
        os.environ["MODE"] = "slow"
        def observe(_): return os.path.basename(os.getcwd()), os.environ["MODE"]
    """)  # fmt: skip
    monkeypatch.setenv("MODE", "fast")
    assert mapped(steps.observe, env={"ZONE": "live"}) == [("live", "fast")]
