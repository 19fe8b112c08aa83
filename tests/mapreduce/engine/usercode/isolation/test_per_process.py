"""Tests that a `per_process` result is computed once per process, and belongs to one run."""

import asyncio
import pickle
import subprocess
import sys
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from dynamo.cli.jobs.job_description import describe
from mapreduce import Job, Mapper, per_process
from mapreduce.errors import JobError
from mapreduce.features.diagnostics import isolation_cost
from mapreduce.runners.local import inline
from mapreduce.runners.local import runner as local
from tests.mapreduce.engine.usercode.isolation import model_job
from tests.support.waiting import DEADLINE_S, stall

pytestmark = pytest.mark.slow

HEAD = "import enum, uuid\nfrom mapreduce import Mapper, per_process\n"
UNCOPYABLE = "ROWS = (row for row in ())\n"


def run_source(folder: Path, source: str, tasks: int = 4, run=inline.run):
    (folder / "job.py").write_text(HEAD + source)
    inputs, output = (f"range:{tasks}",), str(folder / "out")
    return run(
        *describe("job", folder / "job.py", inputs, output, output_format="pickle", reducers=0)
    )


def mapper(value: str) -> str:
    return f"class MyMapper(Mapper):\n    def map(self, key, value):\n        yield key, {value}\n"


CLEANUP = "    def cleanup(self): pass\n"
"""A further method for `mapper`, which makes each task start with new uncopyable objects."""


def values(result) -> list:
    return [value for _, value in result]


@pytest.mark.parametrize("runner", ["inline", "local"])
def test_per_process_result_is_shared_by_tasks_steps_and_threads(runner):
    first, second = (model_job.job.run("range:6", runner=runner, processes=2) for _ in range(2))
    assert model_job.check(first).isdisjoint(model_job.check(second))


@pytest.mark.parametrize("run", [inline.run, local.run])
def test_per_process_result_is_shared_in_a_job_sent_as_source(run, tmp_path):
    source, output = Path(model_job.__file__), str(tmp_path / "out")
    model_job.check(run(*describe("job", source, ("range:6",), output, output_format="pickle")))


def test_per_process_result_of_the_calling_program_is_not_sent_to_tasks(tmp_path):
    program = Path(model_job.__file__).read_text() + (
        "own = model('en')\n"
        "assert own.name not in check(job.run('range:6', processes=2))\n"
        "assert own.name not in check(job.run('range:6', runner='inline'))\n"
        "assert model('en') is own\n"
    )
    (tmp_path / "program.py").write_text(program)
    subprocess.run([sys.executable, tmp_path / "program.py"], check=True, timeout=DEADLINE_S)


@pytest.mark.parametrize("fails", [False, True])
def test_per_process_result_is_freed_when_its_run_ends(fails):
    class Uses(Mapper):
        def map(self, key, value):
            model_job.model("en").itself = model_job.model("en")
            made.add(model_job.model("en"))
            assert len(made) == 1
            if fails:
                raise ValueError

    made = weakref.WeakSet()
    try:
        Job("freed", mapper=Uses).run("range:2", runner="inline")
    except ValueError:
        assert fails
    assert not made


@pytest.mark.parametrize("use", ["seen()", "SEEN"])
def test_changes_to_per_process_result_persist_even_through_a_global(use, tmp_path):
    source = "@per_process\ndef seen():\n    return []\nSEEN = seen()\n"
    result = run_source(tmp_path, source + mapper(f"{use}.append(key) or len({use})"))
    assert values(result) == [1, 2, 3, 4]


def test_per_process_result_survives_reloading_the_code_for_each_task(tmp_path):
    source = (
        f"{UNCOPYABLE}LOAD = uuid.uuid4()\n@per_process\ndef made():\n    return uuid.uuid4()\n"
    )
    source += mapper("(ROWS and LOAD, made())") + CLEANUP
    loads, results = zip(*values(run_source(tmp_path, source)))
    assert (len(set(loads)), len(set(results))) == (4, 1)


def test_per_process_result_holds_no_instances_of_stale_classes(tmp_path):
    source = (
        f"{UNCOPYABLE}class Color(enum.Enum):\n    RED = 1\n"
        "@per_process\ndef colors():\n    return {'rose': [Color.RED]}\n"
    )
    result = run_source(tmp_path, source + mapper("ROWS and colors()['rose'] == [Color.RED]"))
    assert values(result) == [True] * 4


def test_module_imported_by_per_process_function_stays_loaded(tmp_path):
    (tmp_path / "own_model.py").write_text("class Model: ...")
    source = (
        "@per_process\ndef model():\n    import own_model\n"
        "    return own_model.Model(), uuid.uuid4()\n"
        "def is_current():\n    import own_model\n"
        "    return isinstance(model()[0], own_model.Model)\n"
    )
    found = values(run_source(tmp_path, source + mapper("(is_current(), model()[1])")))
    assert found == [(True, found[0][1])] * 4


def test_per_process_result_is_shared_when_each_task_imports_its_module(tmp_path):
    (tmp_path / "late.py").write_text(HEAD + "@per_process\ndef made():\n    return uuid.uuid4()")
    source = "def made():\n    import late\n    return late.made()\n"
    assert len(set(values(run_source(tmp_path, source + mapper("made()"))))) == 1


def test_per_process_closures_with_the_same_code_have_separate_results(tmp_path):
    source = (
        "def loader(name):\n    return per_process(lambda: name)\n"
        "LOADERS = [*map(loader, 'ab'), *(per_process(lambda name=name: name) for name in 'cd')]\n"
    )
    result = run_source(tmp_path, source + mapper("''.join(load() for load in LOADERS)"))
    assert values(result) == ["abcd"] * 4


def test_random_numbers_do_not_depend_on_which_task_first_calls_per_process(tmp_path):
    source = "import random\n@per_process\ndef drawn(name):\n    return random.random()\n"
    use = "(key >= {} and (drawn('a'), drawn('b')), random.random())"
    early, late = (tmp_path / name for name in ("early", "late"))
    early.mkdir(), late.mkdir()
    by_first = values(run_source(early, source + mapper(use.format(0))))
    by_third = values(run_source(late, source + mapper(use.format(2))))
    assert by_first[2:] == by_third[2:]
    assert by_first[0][1] == by_third[0][1]
    assert len({*by_first[0][0], *(own for _, own in by_first)}) == 6


def test_concurrent_threads_receive_the_same_per_process_result():
    arrived = threading.Barrier(4)

    @per_process
    def slow():
        stall(0.02)
        return object()

    def use(_):
        arrived.wait(DEADLINE_S)
        return slow()

    with ThreadPoolExecutor(4) as pool:
        assert len(set(pool.map(use, range(4)))) == 1


def test_per_process_does_not_cache_an_exception():
    divisors = iter([0, 2, 4])
    half = per_process(lambda: 1 / next(divisors))
    with pytest.raises(ZeroDivisionError):
        half()
    assert (half(), half()) == (0.5, 0.5)


def test_async_per_process_function_runs_once_and_is_retried_after_an_error():
    divisors = iter([0, 2, 4])

    @per_process
    async def half():
        await asyncio.sleep(0)
        return 1 / next(divisors)

    async def both():
        return await asyncio.gather(half(), half(), return_exceptions=True)

    assert [type(error) for error in asyncio.run(both())] == [ZeroDivisionError] * 2
    assert asyncio.run(both()) == asyncio.run(both()) == [0.5, 0.5]


def test_per_process_wrapper_exposes_its_function_and_pickles_by_reference():
    model_job.model("en")
    assert pickle.loads(pickle.dumps(model_job.model)) is model_job.model
    assert isinstance(model_job.model.__wrapped__("en"), model_job.Model)


def rows():
    yield 1


@pytest.mark.parametrize(
    ("use", "error"),
    [
        (lambda: per_process({}), "takes a function .* not a dict"),
        (lambda: per_process(rows), "rows .* has a yield"),
        (lambda: per_process(Mapper.setup), "is a method"),
        (lambda: model_job.model(["en"]), r"function model \(.*model_job.py.* must be hashable"),
    ],
)
def test_invalid_use_of_per_process_is_refused(use, error):
    with pytest.raises(JobError, match=error):
        use()


TABLE = "{number: [number] for number in range(30_000)}"


@pytest.mark.parametrize(
    ("source", "use", "said"),
    [
        (f"SMALL, TABLE = [1], {TABLE}\n", "TABLE[key] + SMALL", "checking TABLE for changes took"),
        (UNCOPYABLE, "bool(ROWS)", "again for each task, because ROWS can't be copied"),
        (f"@per_process\ndef table():\n    return {TABLE}\n", "table()[key]", ""),
        ("SMALL = [1]\n", "SMALL", ""),
    ],
    ids=["large", "uncopyable", "per_process", "small"],
)
def test_summary_names_globals_that_are_slow_to_restore_between_tasks(
    source, use, said, tmp_path, monkeypatch
):
    monkeypatch.setattr(isolation_cost, "MIN_S", 1e-9)
    monkeypatch.setattr(isolation_cost, "MIN_SHARE", 0)
    result = run_source(
        tmp_path, source + mapper(use) + CLEANUP, run=local.run if said else inline.run
    )
    notes = [note.text for note in result.notes if "per_process" in note.text]
    assert [said in text for text in notes] == ([True] if said else [])
