"""What a dataset's action says about reuse, and which logs make its tasks run again."""

from functools import partial
from pathlib import Path

import pytest

from mapreduce import Dataset

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("job_folder")]
REUSING = {"runner": "inline", "reuse": True}


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize(
    "action", [Dataset.collect, Dataset.persist, partial(Dataset.take, count=1)]
)
def test_action_says_in_one_line_why_tasks_ran_again(action, capsys):
    def printed(**options):
        action(Dataset.read("in").sort(), **REUSING, **options)
        return capsys.readouterr().err.splitlines()

    assert printed() == printed() == []
    Path("in/a").write_text("changed")
    [line] = printed()
    assert line.startswith("reuse: ") and "in/a changed" in line
    Path("in/a").write_text("changed again")
    assert printed(progress=False) == []


def use(function, path, item):
    return function(Path(path))


@pytest.mark.max_cases(slow=2)
@pytest.mark.parametrize(
    ("function", "stem", "suffix", "is_written", "counts"),
    [
        (str, "run", ".log", True, False),
        (str, "", "", True, False),
        (Path.read_text, "run", ".log", True, True),
        (str, "run", ".log", False, True),  # a library such as DuckDB may read it unnoticed
        (str, "", "", False, True),
    ],
)
def test_log_counts_unless_the_program_writes_it_and_tasks_only_mention_it(
    function, stem, suffix, is_written, counts, capsys
):
    """The names are in two parts, because reuse examines this module's strings too."""
    Path("logs").mkdir()
    mentioning = Dataset.range(1).map(partial(use, function, f"logs/{stem}{suffix}"))
    for text in "started", "started again":
        with Path("logs/run.log").open("a") as log:
            print(text, file=log, flush=True)
            if not is_written:
                log.close()
            mentioning.collect(**REUSING)
    assert ("logs/run.log changed" in capsys.readouterr().err) is counts
