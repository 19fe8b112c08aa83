"""Tests of the notes that explain why each action repeats a slow function call."""

import sys
from collections import Counter

import pytest

from mapreduce.engine.usercode.kept.reloads import SLOW_S
from mapreduce.runners import result
from tests.mapreduce.executor.warm.notebook import Notebook

pytestmark = pytest.mark.slow
ONLY_OLD_PYTHON = pytest.mark.skipif(
    sys.version_info >= (3, 12), reason="does not apply: later ones may keep it"
)


@pytest.fixture
def notes(notebook: Notebook, capsys):
    """Return a function that runs three actions and returns the stderr output of each."""
    notebook.patch.setattr(result, "_reloads", Counter())
    notebook.write(notebook.site / "words.py", "known = []; learn = known.append")
    notebook.cell("import collections, mapreduce, time, words; from pathlib import Path")
    notebook.cell("Row = collections.namedtuple('Row', 'a')")

    def run(keep: bool | None, value: str) -> list[str]:
        notebook.cell(f"@per_process({keep=})\ndef load(): return time.sleep({SLOW_S}), {value}")
        said = []
        for number in range(3):
            notebook.write(notebook.home / "table", str(number))
            notebook.cell("mapreduce.Dataset.range(1).map(lambda _: [load()] and 0).count()")
            said.append(" ".join(capsys.readouterr().err.split()))
        return said

    return run


@pytest.mark.long
@pytest.mark.parametrize(
    ("keep", "value", "reason"),
    [
        (None, "0", "@mapreduce.per_process(keep=True)"),
        (True, "context().params", "it calls mapreduce.context()"),
        (True, "lambda: 0", "its result holds a function"),
        pytest.param(True, "Row(1)", "its result holds a Row", marks=ONLY_OLD_PYTHON),
        (True, "Path('table').read_text()", "table, on which it depends, has changed"),
        (True, "per_process(list)()", "whose result is not kept"),
    ],
)
def test_reload_reason_is_printed_once_and_not_by_the_first_action(notes, keep, value, reason):
    first, *later = notes(keep, value)
    assert first == ""
    (said,) = filter(None, later)
    assert said.startswith("reload: load() took")
    assert reason in said


@pytest.mark.long
def test_new_reload_reason_is_printed_after_the_user_adds_keep(notes):
    notes(None, "context().params")
    assert "it calls mapreduce.context()" in notes(True, "context().params")[1]


@pytest.mark.long
@pytest.mark.parametrize(("keep", "value"), [(False, "0"), (True, "0"), (True, "words.learn(1)")])
def test_no_reload_note_is_printed_when_the_keep_option_is_honoured(notes, keep, value):
    assert notes(keep, value) == ["", "", ""]
