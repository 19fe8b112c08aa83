"""`--reuse-despite-changes` ignores code and side files, but no variables or data files."""

from pathlib import Path

import pytest

from tests.mapreduce.features.reuse.inline_jobs import DESPITE, run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("job_folder")]


@pytest.mark.parametrize(("old", "new"), [("old", "new"), (None, "new"), ("old", None)])
def test_changed_variable_reruns_tasks_despite_changes(monkeypatch, old, new):
    code = "def mapped(): return os.getenv('SHOP_WORD', 'unset')"
    for value in old, new:
        with monkeypatch.context() as patch:
            if value:
                patch.setenv("SHOP_WORD", value)
            assert run(code, DESPITE)[0] == (value or "unset")


def test_edit_that_names_another_variable_is_ignored_despite_changes(monkeypatch):
    monkeypatch.setenv("SHOP_WORD", "new")
    run("def mapped(): return 'old'")
    assert run("def mapped(): return os.getenv('SHOP_WORD')", DESPITE)[0] == "old"


def test_changed_mentioned_file_reruns_tasks_despite_changes():
    code = "def mapped(): return os.path.getsize('rates.db')"
    for size in 1, 2:
        Path("rates.db").write_bytes(bytes(size))
        assert run(code, DESPITE)[0] == str(size)


@pytest.mark.parametrize("exists", [False, True])
def test_log_that_tasks_write_is_ignored_despite_changes(exists):
    code = """
        def mapped():
            with open("job.log", "a") as log: return log.write("x") * {}
    """
    if exists:
        Path("job.log").touch()
    run(code.format(1))
    for factor in 2, 3:
        assert run(code.format(factor), DESPITE)[:2] == ("1", [0, 0])


def test_side_file_that_is_a_symbolic_link_is_ignored_only_despite_changes():
    code = "WORD = pathlib.Path('link').read_text()\ndef mapped(): return WORD"
    Path("link").symlink_to("word")
    run(code, "--file", "link")
    Path("word").write_text("new")
    assert run(code, "--file", "link", DESPITE)[0] == "old"
    assert run(code, "--file", "link")[0] == "new"


def test_link_that_no_longer_leads_to_a_side_file_is_changed_data():
    code = "def mapped(): return pathlib.Path('LINK'.lower()).read_text()"
    Path("link").symlink_to("word")
    run(code, "--file", "word")
    Path("link").unlink()
    Path("link").symlink_to("in/a")
    assert run(code, "--file", "word", DESPITE)[0] == "a"


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize("mention", ["rates/*.csv", "rates", "rates/b.csv"])
def test_mentioned_file_that_is_added_or_deleted_reruns_tasks_despite_changes(mention):
    code = f"def mapped(): return {mention!r} and os.path.exists('RATES/B.CSV'.lower())"
    Path("rates").mkdir()
    assert run(code)[0] == "False"
    Path("rates/b.csv").write_text("1")
    assert run(code + " * 1", DESPITE)[0] == "1"
    Path("rates/b.csv").unlink()
    assert run(code + " * 2", DESPITE)[0] != "1"


def test_edit_that_mentions_another_file_is_ignored_despite_changes():
    Path("a.db").touch()
    Path("b.db").touch()
    run("def mapped(): return 'a.db'")
    assert run("def mapped(): return 'b.db'", DESPITE)[0] == "a.db"


@pytest.mark.parametrize("edit", ["", " * 1"])
def test_variable_of_an_unpickled_class_reruns_tasks_despite_changes(monkeypatch, edit):
    code = """
        class Shape:
            def name(self): return os.environ["SHOP_WORD"] + {!r}
        def reduced(): return Shape.__name__
        def mapped():
            return pickle.loads(b"cmapreduce_job\\n" + b"sHAPE".swapcase() + b"\\n)R.").name(){}
    """
    monkeypatch.setenv("SHOP_WORD", "old")
    run(code.format("", ""))
    assert run(code.format("!", edit), DESPITE)[0] == "old"
    monkeypatch.setenv("SHOP_WORD", "new")
    keys, _, notes = run(code.format("!", edit), DESPITE)
    assert keys == "new!"
    assert "a variable or file that `Shape` in the job file mentions has changed" in notes
