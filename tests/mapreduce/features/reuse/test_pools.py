"""A task that starts a process pool depends on all classes, because the pool may unpickle any."""

import subprocess
import sys
from pathlib import Path

import pytest

from tests.mapreduce.features.reuse.inline_jobs import run

pytestmark = [pytest.mark.slow, pytest.mark.usefixtures("job_folder")]

PROGRAM = """
import concurrent.futures, mapreduce, multiprocessing, pickle, time
class Model:
    n = {number}
def load(): return pickle.loads(b"c__main__\\n" + b"mODEL".swapcase() + b"\\n)R.").n
def in_pool(line):
    context = multiprocessing.get_context({method!r})
    with concurrent.futures.ProcessPoolExecutor(1, context) as pool:
        yield (pool.submit(load).result(), time.time()), 1
if __name__ == "__main__":
    job = mapreduce.Job("job", mapper=in_pool, reducers=0)
    print(*(key for key, _ in job.run("in/a", reuse=True, processes=1)))
"""


@pytest.mark.long
@pytest.mark.parametrize(
    "method",
    ["fork", *(pytest.param(name, marks=pytest.mark.long) for name in ("spawn", "forkserver"))],
)
def test_scripts_class_that_a_pool_unpickles_is_compared(method):
    def printed(number):
        Path("program.py").write_text(PROGRAM.format(number=number, method=method))
        return subprocess.check_output([sys.executable, "program.py"], text=True)

    first = printed(1)
    assert printed(1) == first
    assert printed(7).startswith("(7, ")


POOLED = """
import multiprocessing
class Shape:
    name = {shape!r}
def reduced(): return Shape.__name__ + {reducer!r}
def mapped():
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        return pool.apply(pickle.loads, [{pickled}])
"""


def test_pool_depends_on_the_job_files_classes_but_not_on_the_reducer():
    Path("in/b").unlink()
    pickled = r'b"\x80\x04cmapreduce_job\n" + b"sHAPE".swapcase() + b".name\n."'
    run(POOLED.format(shape="old", reducer="old", pickled=pickled))
    assert run(POOLED.format(shape="old", reducer="new", pickled=pickled))[1] == [0, 1]
    keys, _, notes = run(POOLED.format(shape="new", reducer="new", pickled=pickled))
    assert keys == "new"
    assert "`Shape` in the job file changed" in notes


def test_pool_depends_on_sent_modules_that_the_task_does_not_import():
    Path("in/b").unlink()
    code = POOLED.format(shape="", reducer="", pickled=r'b"cmodel\nWORD\n."')
    for word in "old", "new":
        Path("model.py").write_text(f"WORD = {word!r}")
        assert run(code, "--module", "model.py")[0] == word
