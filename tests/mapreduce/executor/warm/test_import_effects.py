"""What the import of a library does to others reaches only the actions that import it too."""

import mimetypes
import os
import random

import pandas
import pytest

from mapreduce.errors import JobFailed
from tests.mapreduce.executor.warm.notebook import Notebook

SEED = int(os.environ.get("FUZZ_SEED", "1"))
PLUGIN = "import mimetypes; mimetypes.add_type(__name__, '.own')\nclass Thing: pass"
ASK = "mimetypes.guess_type('a.own')[0]"


@pytest.fixture(autouse=True)
def plugins(notebook: Notebook):
    """Each of them registers its name for the same suffix, so the last one wins."""
    (notebook.site / "kit").mkdir()
    for name in ("first", "second", "kit/extra"):
        notebook.write(notebook.site / f"{name}.py", PLUGIN)
    notebook.write(notebook.site / "kit" / "__init__.py", "def use(): from . import extra")
    notebook.write(notebook.site / "both.py", "import second, first")
    notebook.patch.setattr(mimetypes, "add_type", lambda *_: None)  # cells import them here too
    notebook.cell("import mimetypes")


def own_module(notebook: Notebook, top: str, body: str = "pass") -> str:
    """An expression that calls a module of the user, and then asks which plugin has won."""
    notebook.write(notebook.home / "own.py", f"{top}\ndef act():\n {body}")
    notebook.cell("import own")
    return f"own.act() or {ASK}"


@pytest.mark.parametrize(
    "cell", ["import first as it", "from first import Thing as it", "from kit import extra as it"]
)
def test_a_library_stays_for_as_long_as_the_code_names_it(notebook: Notebook, cell):
    notebook.cell(cell)
    process, winner = notebook.run(f"it and {ASK}")
    assert winner
    assert notebook.run(f"it and [{ASK}]") == (process, [winner])
    assert notebook.run(f"open('log', 'a').write('x') and {ASK}")[1] is None
    assert (notebook.home / "log").read_text() == "x"


def test_further_imports_keep_the_process_but_another_order_does_not(notebook: Notebook):
    process, _ = notebook.run(own_module(notebook, "import first"))
    more = own_module(notebook, "import first\nfrom kit import extra")
    assert [notebook.run(more) for _ in range(2)] == [(process, "kit.extra")] * 2
    assert notebook.run(own_module(notebook, "import kit.extra, first"))[1] == "first"


@pytest.mark.parametrize("statement", ["import kit.extra", "kit.use()"])
def test_an_import_that_depends_on_the_data(notebook: Notebook, statement):
    ask = own_module(notebook, "import kit, os", f"if os.path.exists('mark'): {statement}")
    (notebook.home / "mark").touch()
    assert notebook.run(ask)[1] == "kit.extra"
    (notebook.home / "mark").unlink()
    assert notebook.run(ask)[1] is None


def test_a_library_that_puts_an_object_in_its_place(notebook: Notebook):
    text = f"{PLUGIN}\nimport sys; sys.modules[__name__] = Thing()"
    notebook.write(notebook.site / "first.py", text)
    assert notebook.run(f"__import__('first') and {ASK}")[1] == "first"
    assert notebook.run(ASK)[1] is None


def test_an_import_by_a_kept_function_stays_with_its_result(notebook: Notebook):
    notebook.cell("@per_process(keep=True)\ndef load(): import first; return os.urandom(9)")
    assert notebook.run(f"load(), {ASK}") == notebook.run(f"load(), {ASK}")
    assert notebook.run(f"load() and __import__('second') and {ASK}")[1] == "second"
    assert notebook.run(f"load() and {ASK}")[1] == "first"
    assert notebook.run(ASK)[1] is None


def test_a_known_library_stays_for_all_actions_unless_it_loads_a_plugin(notebook: Notebook):
    (notebook.site / "without_code").mkdir()
    notebook.write(notebook.site / "a1__mypyc.py", "")
    notebook.write(notebook.site / "xgboost.py", "import a1__mypyc, without_code")
    notebook.write(notebook.site / "lightgbm.py", "import first")
    process, _ = notebook.run("__import__('xgboost') and 0")
    assert notebook.run(f"__import__('lightgbm') and {ASK}") == (process, "first")
    assert notebook.run(ASK)[1] is None


def test_neither_tasks_nor_errors_show_that_imports_are_noted(notebook: Notebook):
    notebook.run(own_module(notebook, "import first"))
    assert notebook.run("own and type(__import__) is type(len)")[1]
    with pytest.raises(JobFailed, match="nowhere") as failure:
        notebook.run(own_module(notebook, "import first, nowhere"))
    assert "import_effects" not in str(failure.value)


@pytest.mark.slow
def test_the_types_that_pandas_teaches_pyarrow(notebook: Notebook):
    months = pandas.period_range("2020-01", periods=2, freq="M")
    pandas.DataFrame({"month": months}).to_parquet("months")
    notebook.cell("import pandas, pyarrow.parquet as pq")
    notebook.run("len(pandas.read_parquet('months'))")
    assert notebook.run("pandas and str(pq.read_schema('months').types[0])")[1] == "int64"


@pytest.mark.slow
def test_after_any_imports_a_warm_action_gives_what_a_cold_one_gives(notebook: Notebook):
    choices = ["import first", "import second", "import both", "import kit; kit.use()"]
    choices += ["from kit import extra", "import importlib; importlib.import_module('first')"]
    chance, top = random.Random(SEED), []
    for _ in range(20):
        place = chance.randint(0, len(top))
        top[place : place + chance.randrange(3)] = chance.sample(choices, chance.randrange(3))
        ask = own_module(notebook, "\n".join(top), chance.choice(choices + ["pass"] * 12))
        assert notebook.run(ask)[1] == notebook.run(ask, is_warm=False)[1], top
