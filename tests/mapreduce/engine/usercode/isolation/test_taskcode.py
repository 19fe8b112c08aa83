"""Tests that consecutive tasks in one process do not see each other's state."""

import sys
from pathlib import Path
from typing import Any

import msgpack
import pytest

from mapreduce import Dataset
from mapreduce.engine.usercode.isolation import codestate
from mapreduce.engine.usercode.isolation.taskcode import LoadedOnce
from mapreduce.engine.usercode.shipping import loading
from tests.mapreduce.bench import Bench
from tests.mapreduce.engine.usercode.isolation.task_runner import tasks
from tests.mapreduce.task_specs import map_order
from tests.support.waiting import DEADLINE_S

# Restoring globals between tasks -----------------------------------------------------------------

LOADED = """
import pathlib
with pathlib.Path({path!r}).open("a") as file:
    file.write("x")
table = {{n: [n] for n in range(1000)}}
count = 0
"""


def test_globals_behind_a_subclass_of_property_are_restored() -> None:
    source = (
        "SEEN = []\n"
        "class classproperty(property):\n"
        "    def __get__(self, _, owner): return self.fget(owner)\n"
        "class Ids:\n"
        "    next = classproperty(lambda cls: SEEN.append(1) or len(SEEN))\n"
        "def task(): return Ids.next\n"
    )
    with tasks(source) as run:
        assert [run() for _ in range(3)] == [1, 1, 1]


def test_changed_globals_are_restored_without_reloading_the_code(tmp_path: Path) -> None:
    source = LOADED.format(path=str(tmp_path / "loads")) + (
        "def task():\n"
        "    global count\n"
        "    count += 1\n"
        "    table[7].append(count)\n"
        "    del table[8]\n"
        "    return count, table[7], 8 in table\n"
    )
    with tasks(source) as run:
        assert [run() for _ in range(3)] == [(1, [7, 1], False)] * 3
    assert (tmp_path / "loads").read_text() == "x"


@pytest.mark.slow
def test_code_with_an_unpicklable_global_is_reloaded_only_after_a_failure(tmp_path: Path) -> None:
    source = LOADED.format(path=str(tmp_path / "loads")) + (
        "lines = (number for number in range(10))\ndef task(): return 2 / (2 - next(lines))\n"
    )
    with tasks(source) as run:
        assert [run(), run()] == [1, 2]
        with pytest.raises(ZeroDivisionError):
            run()
        assert run() == 1
    assert (tmp_path / "loads").read_text() == "xx"


def test_thread_locals_are_reset_and_locks_cause_no_reload(
    tmp_path: Path,
) -> None:
    source = LOADED.format(path=str(tmp_path / "loads")) + (
        "import threading\n"
        "held, lock = threading.local(), threading.Lock()\n"
        "def task():\n"
        "    with lock:\n"
        "        held.count = getattr(held, 'count', 0) + 1\n"
        "        return held.count\n"
    )
    with tasks(source) as run:
        assert [run() for _ in range(3)] == [1, 1, 1]
    assert (tmp_path / "loads").read_text() == "x"


WRAPPER = """
class Wrapper:
    def __init__(self, inner):
        self.inner = inner
    def __getattr__(self, name):
        return getattr(self.inner, name)
settings = Wrapper({"on": True})
"""


@pytest.mark.slow
@pytest.mark.parametrize("is_running", [False, True])
@pytest.mark.parametrize(
    ("definitions", "condition"),
    [
        ("MISSING = object(); limits = {'age': MISSING}", "limits['age'] is MISSING"),
        ("import os, tempfile; work = tempfile.TemporaryDirectory()", "os.path.isdir(work.name)"),
        (WRAPPER, "settings.get('on')"),
    ],
    ids=["sentinel", "temporary folder", "fails to unpickle"],
)
def test_global_still_works_after_another_global_is_restored(
    definitions: str, condition: str, is_running: bool
) -> None:
    source = f"{definitions}\nseen = []\ndef task(): seen.append(1); return len(seen), {condition}"
    with tasks(source, is_running) as run:
        assert [run() for _ in range(3)] == [(1, True)] * 3
    if work := getattr(sys.modules[loading.MODULE], "work", None):
        work.cleanup()


PROXY = """
class Proxy:
    @property
    def __class__(self):
        raise RuntimeError("outside of a request")
    def __reduce_ex__(self, protocol):
        raise RuntimeError("outside of a request")
request, chain = Proxy(), ()
for _ in range(5000):
    chain = (chain,)
def task():
    request, chain
    return True
"""


@pytest.mark.slow
def test_globals_that_cannot_be_inspected_do_not_fail_the_task() -> None:
    with tasks(PROXY) as run:
        assert [run(), run()] == [True, True]


def test_global_imported_from_a_library_keeps_its_identity_between_tasks() -> None:
    source = (
        "import mimetypes\n"
        "from mimetypes import types_map as known\n"
        "held = []\n"
        "def task():\n"
        "    held.append(known)\n"
        "    return known is mimetypes.types_map, len(held)\n"
    )
    with tasks(source) as run:
        assert [run() for _ in range(3)] == [(True, 1)] * 3


def test_unpicklable_object_added_to_a_global_is_gone_in_the_next_task() -> None:
    source = (
        "held = []\n"
        "def task():\n"
        "    found = len(held)\n"
        "    held.append(number for number in range(10))\n"
        "    return found\n"
    )
    with tasks(source) as run:
        assert [run() for _ in range(3)] == [0, 0, 0]


def test_imported_user_modules_are_reset_between_tasks(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    (tmp_path / "seldom.py").write_text("seen = []\n")
    (tmp_path / "always.py").write_text("seen = []\nfrom collections import Counter\n")
    monkeypatch.syspath_prepend(tmp_path)
    source = (
        "import always\n"
        "def task():\n"
        "    import seldom\n"
        "    seldom.seen.append(1)\n"
        "    always.seen.append(1)\n"
        "    always.more = getattr(always, 'more', 0) + 1\n"
        "    return len(seldom.seen), len(always.seen), always.more\n"
    )
    with tasks(source) as run:
        assert [run() for _ in range(3)] == [(1, 1, 1)] * 3


NON_RELOADABLE_SOURCE = """
import sys
if hasattr(sys, "loaded"):
    raise RuntimeError("context has already been set")
sys.loaded = True
lines = (number for number in range(10))
"""


@pytest.mark.slow
def test_failed_code_reload_reports_the_cause_and_remedy(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.loaded", True, raising=False)
    monkeypatch.delattr("sys.loaded")
    with tasks(NON_RELOADABLE_SOURCE + "def task(): return 1 / next(lines)\n") as run:
        with pytest.raises(ZeroDivisionError):
            run()
        with pytest.raises(LoadedOnce, match=r"because lines may .* setup.* already been set"):
            run()


# Replacing the task process ----------------------------------------------------------------------


@pytest.mark.slow
def test_code_that_can_not_be_loaded_twice_gets_a_process_for_each_task(bench: Bench) -> None:
    source = NON_RELOADABLE_SOURCE + (
        "class MyMapper:\n"
        "    def setup(self): print('line', next(lines))\n"
        "    def map(self, key, value): ...\n"
        "    def cleanup(self): ...\n"
        "class MyReducer: ...\n"
    )
    for index in range(3):
        bench.executor.start(*map_order(bench.store, source, index=index))
        outcome = bench.done.get(timeout=DEADLINE_S)
        assert (outcome.output, outcome.error) == ("line 0\n", "")


@pytest.mark.slow
def test_task_that_leaves_a_running_thread_has_its_process_replaced(bench: Bench) -> None:
    setup = (
        "import threading\n"
        "def tick():\n"
        "    while True: time.sleep(0.01)\n"
        "threading.Thread(target=tick, daemon=True).start()\n"
        "print(os.getpid(), sum(one.name.endswith('(tick)') for one in threading.enumerate()))"
    )
    told = [bench.run(setup, index=index).output.split()[:2] for index in range(2)]
    assert [count for _, count in told] == ["1", "1"]
    assert told[0] != told[1]


@pytest.mark.slow
def test_idle_thread_pool_does_not_prevent_process_reuse(bench: Bench) -> None:
    setup = (
        "from concurrent.futures import ThreadPoolExecutor\n"
        "self.pool = ThreadPoolExecutor(2)\n"
        "list(self.pool.map(abs, range(9)))\n"
        "print(os.getpid())"
    )
    assert bench.run(setup).output == bench.run(setup, index=1).output


# Random numbers ----------------------------------------------------------------------------------

DRAWS = """
import random
def task():
    import numpy
    return random.random(), numpy.random.random()
"""


def drawn(source: str = DRAWS, **params: str) -> list[Any]:
    with tasks(source, **params) as run:
        return [run(index, attempt) for index, attempt in [(0, 1), (1, 1), (0, 2), (2, 1)]]


def test_random_numbers_differ_between_tasks_but_repeat_between_attempts() -> None:
    first, second, again, third = drawn()
    assert first == again
    assert len({*first, *second, *third}) == 6
    assert drawn() == [first, second, again, third]


def test_different_parameter_or_seed_gives_different_random_numbers() -> None:
    seeded = DRAWS + "import numpy\nrandom.seed({0})\nnumpy.random.seed({0})\n"
    sources = [DRAWS, seeded.format(1), seeded.format(2)]
    found = [number for source in sources for pair in drawn(source)[:2] for number in pair]
    found += [number for pair in drawn(run="2")[:2] for number in pair]
    assert len(set(found)) == len(found) == 16


def test_globals_are_restored_when_user_code_includes_a_compiled_class(monkeypatch):
    is_own = codestate.is_own
    monkeypatch.setattr(codestate, "is_own", lambda name: "msgpack" in name or is_own(name))
    compiled_class = msgpack.Packer
    seen = []

    def count(number):
        seen.append(compiled_class().pack(number))
        return len(seen)

    assert Dataset.range(3, per_task=1).map(count).collect(runner="inline") == [1, 1, 1]
