"""A running job's progress bar in a real Jupyter kernel."""

import pytest

from tests.support import notebooks

pytestmark = pytest.mark.slow

PREPARATION = """
import time
from mapreduce import Dataset, LocalCluster
from mapreduce.runners import notebook_bar

def endless(number):
    print("it waits", flush=True)
    while True:
        time.sleep(0.01)

notebook_bar.QUICK_S, notebook_bar.UPDATE_S = 1000, 0
cluster = LocalCluster(nodes=1, workers=1)
RUNNERS = {"inline": {"runner": "inline"}, "local": {}, "cluster": {"cluster": cluster}}
"""


@pytest.fixture(scope="module")
def notebook(tmp_path_factory):
    with notebooks.opened(tmp_path_factory.mktemp("notebook")) as notebook:
        assert notebook.run(PREPARATION)[0] == "ok"
        yield notebook
        notebook.run("cluster.close()")


each_runner = pytest.mark.parametrize("runner", ["inline", "local", "cluster"])


@pytest.mark.long
@each_runner
def test_quick_action_shows_one_progress_bar_and_then_clears_it(notebook, runner):
    end, [shown] = notebook.run(f"Dataset.range(9).sort().count(**RUNNERS[{runner!r}])")
    assert end == "ok"
    assert all(one["text/html"].count("<progress") == 1 for one in shown[:-1])
    assert shown[-1] == {"text/plain": ""}


@pytest.mark.max_cases(slow=1)
@each_runner
def test_progress_bar_shows_that_an_action_was_interrupted(notebook, runner):
    """Python drops an interrupt that arrives in a finalizer, so it is sent while the task waits."""
    cell = f"Dataset.range(1).map(endless).count(**RUNNERS[{runner!r}])"
    end, [shown] = notebook.run(cell, interrupt_at="it waits")
    assert end == "KeyboardInterrupt"
    assert shown[-1]["text/plain"].startswith("interrupted")


@pytest.mark.long
def test_failure_stays_displayed_and_progress_false_hides_the_bar(notebook):
    end, [shown] = notebook.run("Dataset.range(1).map(len).count(runner='inline')")
    assert (end, shown[-1]["text/plain"].split()[0]) == ("TypeError", "failed")
    assert notebook.run("Dataset.range(1).count(runner='inline', progress=False)") == ("ok", [])
