"""What an installed package changes in Python's modules for a task ends with its action."""

import pytest

from tests.mapreduce.executor.warm.notebook import Notebook

TEAM = """
import calendar, copy, functools, sys, warnings

def first_day():
    if "nowhere" in sys.modules:
        warnings.warn(copy.deepcopy("only reads"))
    return calendar.monthcalendar(2020, 1)[0].index(1)
"""
CHANGE = "calendar.setfirstweekday(calendar.SUNDAY)"
FROM_MONDAY, FROM_SUNDAY = 2, 3


def install(notebook: Notebook, text: str) -> None:
    notebook.write(notebook.site / "team.py", TEAM + text)
    notebook.cell("import team")


@pytest.mark.parametrize(
    "text",
    [
        f"def act(): {CHANGE}",
        "from calendar import setfirstweekday as choose\ndef act(): return choose(6)",
        "def act(): import calendar as module; module.c.firstweekday = 6",
        f"act = functools.cache(lambda: {CHANGE})",
        f"HANDLERS = [lambda: {CHANGE}]\ndef act(): HANDLERS[0]()",
        f"class Base:\n def __init__(self): {CHANGE}\nclass act(Base): pass",
    ],
)
def test_wherever_the_package_has_the_change(notebook: Notebook, text):
    install(notebook, text)
    assert notebook.run("(team.act(), team.first_day())[1]")[1] == FROM_SUNDAY
    assert notebook.run("team.first_day()")[1] == FROM_MONDAY


def test_a_change_to_a_module_that_only_a_later_action_loads(notebook: Notebook):
    install(notebook, "def act(): import sqlite3; sqlite3.register_adapter(bool, str)")
    process, _ = notebook.run("team.first_day()")
    assert notebook.run("team.act()")[0] == process
    assert notebook.run("team.first_day()")[0] != process


def test_the_change_by_a_kept_function_stays_with_its_result(notebook: Notebook):
    install(notebook, f"def act(): {CHANGE}")
    notebook.cell("load = per_process(lambda: team.act(), keep=True)")
    process, _ = notebook.run("load()")
    assert notebook.run("load() or team.first_day()") == (process, FROM_SUNDAY)
    assert notebook.run("team.first_day()")[1] == FROM_MONDAY
