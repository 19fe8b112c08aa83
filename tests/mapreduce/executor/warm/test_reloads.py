"""The user learns why each action calls a slow function again."""

import sys
from collections import Counter

import pytest

from mapreduce.executor.warm.reloads import SLOW_S
from mapreduce.runners import result
from tests.mapreduce.executor.warm.notebook import Notebook

pytestmark = pytest.mark.slow
ONLY_OLD_PYTHON = pytest.mark.skipif(sys.version_info >= (3, 12), reason="later ones may keep it")


@pytest.fixture
def notes(notebook: Notebook, capsys):
    """Runs actions, and returns what each has said."""
    notebook.patch.setattr(result, "_reloads", Counter())
    notebook.write(notebook.site / "words.py", "known = []; learn = known.append")
    notebook.write(notebook.site / "plugin.py", "")
    notebook.cell("import collections, mapreduce, time, words")
    notebook.cell("Row = collections.namedtuple('Row', 'a')")

    def run(keep: bool | None, value: str, task: str = "0") -> list[str]:
        notebook.cell(f"@per_process({keep=})\ndef load(): return time.sleep({SLOW_S}), {value}")
        said = []
        for number in range(3):
            notebook.write(notebook.home / "table", str(number))
            notebook.cell(f"mapreduce.Dataset.range(1).map(lambda _: (load(), {task})).count()")
            said.append(" ".join(capsys.readouterr().err.split()))
        return said

    return run


@pytest.mark.parametrize(
    ("keep", "value", "task", "reason"),
    [
        (None, "0", "0", "@mapreduce.per_process(keep=True)"),
        (None, "words.learn(1)", "0", "@mapreduce.per_process(keep=True)"),
        (True, "context().params", "0", "it calls mapreduce.context()"),
        (True, "lambda: 0", "0", "its result holds a function"),
        pytest.param(True, "Row(1)", "0", "its result holds a Row", marks=ONLY_OLD_PYTHON),
        (True, "open('table').read()", "0", "table, which it names or has read, has changed"),
        (True, "per_process(list)()", "0", "whose result is not kept"),
        (True, "0", "words.learn(1)", "the global state of words has changed"),
        (True, "0", "words.known.append(1)", "the job's code may change words.known"),
        (True, "0", "__import__('plugin') and 0", "a task is the first to import plugin"),
    ],
)
def test_the_reason_is_told_once_and_not_by_the_first_action(notes, keep, value, task, reason):
    first, *later = notes(keep, value, task)
    assert first == ""
    (said,) = filter(None, later)
    assert said.startswith("reload: load() took")
    assert reason in said


def test_who_follows_the_advice_hears_of_the_next_obstacle(notes):
    notes(None, "context().params")
    assert "it calls mapreduce.context()" in notes(True, "context().params")[1]


@pytest.mark.parametrize(("keep", "value"), [(False, "0"), (True, "0"), (True, "words.learn(1)")])
def test_nothing_is_said_if_the_user_gets_what_was_asked_for(notes, keep, value):
    assert notes(keep, value) == ["", "", ""]
