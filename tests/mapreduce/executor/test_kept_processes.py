"""Tests that a worker dedicates each task process to one run, and ends it with that run."""

import pytest

from mapreduce.executor.slots import PARKED
from tests.mapreduce.bench import Bench, alive
from tests.support.waiting import DEADLINE_S, wait_until

pytestmark = pytest.mark.slow

PLAIN = "print(os.getpid(), '')"
WITH_MODEL = (
    "import mapreduce\nprint(os.getpid(), mapreduce.per_process(lambda: os.urandom(8).hex())())"
)


def used(bench: Bench, job: str, setup: str = WITH_MODEL) -> tuple[int, str]:
    """Run a task, and return its process id and its `per_process` result."""
    outcome = bench.run(setup, job=job)
    assert outcome.result, outcome.error
    process, _, model = outcome.output.partition(" ")
    return int(process), model


def test_runs_that_take_turns_in_a_slot_keep_their_processes_until_they_end(bench: Bench) -> None:
    def round_of_tasks() -> list[tuple[int, str]]:
        return [used(bench, "one"), used(bench, "two"), used(bench, "plain", PLAIN)]

    first = one, two, plain = round_of_tasks()
    assert round_of_tasks() == first
    assert len({process for process, _ in first}) == 3
    first_run, plain_run, second_run = sorted(bench.executor.runs)

    bench.executor.forget([first_run])
    wait_until(lambda: not alive(one[0]), "the end of the first run's process")
    assert sorted(bench.executor.runs) == [plain_run, second_run]
    assert used(bench, "two") == two

    bench.executor.forget([second_run])
    wait_until(lambda: not alive(two[0]), "the end of the second run's process")
    assert used(bench, "plain", PLAIN) == plain


def test_a_slot_keeps_only_the_latest_processes(bench: Bench) -> None:
    processes = [used(bench, f"job{number}")[0] for number in range(PARKED + 2)]
    assert [alive(process) for process in processes] == [False] + [True] * (PARKED + 1)


def test_processes_without_per_process_results_are_evicted_first(bench: Bench) -> None:
    with_model = used(bench, "model")
    others = {used(bench, f"job{number}", PLAIN) for number in range(PARKED + 2)}
    assert len(others) == PARKED + 2
    assert used(bench, "model") == with_model


def test_a_run_is_not_forgotten_while_it_has_an_attempt(bench: Bench) -> None:
    """The master does not know about preview runs, so it reports them as ended while they run."""
    gate = bench.folder / "gate"
    wait = f"while not os.path.exists({str(gate)!r}): time.sleep(0.01)"
    bench.executor.start(*bench.order(f"{bench.tell('begun', '1')}\n{wait}"))
    bench.told("begun")
    bench.executor.forget(bench.executor.runs)
    gate.touch()
    assert bench.done.get(timeout=DEADLINE_S).error == ""
