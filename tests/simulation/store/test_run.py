"""Tests of the store's invariants under simulated faults, and of the simulation command.

`make test-long` runs 500 more seeds with `make simulate`.
"""

import math
import os
import subprocess
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import cache

import pytest

from dynamo.protocol.messages import Envelope
from dynamo.protocol.node import Node, StepResult, Ticker
from dynamo.simulation.__main__ import main
from dynamo.simulation.network import NODE_DOWN, Note
from dynamo.simulation.plan import FAULTS, Plan
from dynamo.simulation.run import Run, simulate
from tests.simulation.store.broken_replicas import IgnoresContexts
from tests.simulation.store.worlds import hard, report, single
from tests.support import lengths
from tests.support.waiting import DEADLINE_S


@pytest.mark.max_cases(slow=10)
@pytest.mark.parametrize("seed", lengths.first(range(1, 51), quick=2, in_ci=50))
def test_store_violates_no_invariant_under_random_faults(seed: int) -> None:
    run = simulate(seed)
    assert not run.violations, report(run)


@pytest.mark.long
@lengths.seeds(in_ci=5, long=25)
@pytest.mark.parametrize("world", [hard, single])
def test_store_violates_no_invariant_under_many_simultaneous_faults(
    world: Callable[[int], Plan], seeds: range
) -> None:
    for seed in seeds:
        run = simulate(world(seed))
        assert not run.violations, report(run)


@pytest.mark.long
def test_each_expected_fault_occurs_in_some_store_simulation() -> None:
    """The simulation would prove little if its faults never occurred."""
    missing = {"failure", "siblings", "delivered twice", "lost", "cut off", NODE_DOWN}
    missing |= {"is paused", "resumes", "is on time again", "has a correct clock"}
    missing |= {"crashes", "crashes in a commit", "crashes after a commit"}
    for seed in range(1, 41):
        missing -= set(events(simulate(seed)))
        if not missing:
            return
    pytest.fail(f"these did not occur in any seed: {', '.join(sorted(missing))}")


def events(run: Run) -> Iterator[str]:
    operations = run.history.operations
    if not all(operation.succeeded for operation in operations):
        yield "failure"
    if any(len(op.siblings.values) > 2 for op in operations if op.siblings):
        yield "siblings"
    if any(count > 1 for count in run.history.deliveries.values()):
        yield "delivered twice"
    for event in run.trace:
        yield event.text if isinstance(event, Note) else event.fate


# A seed always gives the same run ----------------------------------------------------------------


@pytest.mark.slow
def test_a_seed_always_gives_the_same_run() -> None:
    first, second = simulate(7), simulate(7)
    assert first.trace == second.trace
    assert first.fingerprint == second.fingerprint != simulate(8).fingerprint


@pytest.mark.long
def test_store_simulation_does_not_depend_on_pythonhashseed() -> None:
    outputs = []
    for hash_seed in ("1", "2"):
        done = subprocess.run(
            [sys.executable, "-m", "dynamo.simulation", "--seed", "7"],
            env={**os.environ, "PYTHONHASHSEED": hash_seed},
            capture_output=True,
            text=True,
            timeout=DEADLINE_S,
            check=True,
        )
        outputs.append(done.stdout)
    assert outputs[0] == outputs[1]
    assert simulate(7).fingerprint in outputs[0]


# A step runs only the components that may have work ----------------------------------------------


class AlwaysTicks:
    """A wrapper that makes a node component run in every step, even when it is idle."""

    idle_until = -math.inf

    def __init__(self, component: Ticker) -> None:
        self.tick = component.tick
        self.next_wake = component.next_wake


class RunsAllComponents(Node):
    def _tickers(self) -> tuple[Ticker, ...]:
        return tuple(map(AlwaysTicks, super()._tickers()))


@pytest.mark.long
@pytest.mark.parametrize("seed", lengths.first([16, 20, 40], in_ci=2))
def test_skipping_idle_node_components_does_not_change_the_run(seed: int) -> None:
    assert simulate(seed).fingerprint == simulate(seed, RunsAllComponents).fingerprint


# Output of the command ---------------------------------------------------------------------------


@cache
def broken(seed: int) -> Run:
    return simulate(seed, IgnoresContexts)


@pytest.mark.slow
def test_a_violation_is_printed_with_the_command_that_repeats_it(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["--seed", "3"], broken) == 1
    shown = capsys.readouterr().out
    assert "VIOLATION false sibling [key" in shown
    assert "repeat with: make simulate SEED=3" in shown
    assert "StoreCopies key" in shown
    assert main(["--seed", "2", "--seeds", "2"], broken) == 1
    shown = capsys.readouterr().out
    assert "2 of 2 seeds, 2 with violations" in shown
    assert "StoreCopies key" not in shown
    assert main(["--seed", "2", "--seeds", "2", "--ladder"], broken) == 1
    assert "StoreCopies key" in capsys.readouterr().out


def test_command_stops_after_the_given_number_of_failed_seeds(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["--seed", "3", "--seeds", "9", "--most", "1"], broken) == 1
    shown = capsys.readouterr().out
    assert "1 of 9 seeds, 1 with violations" in shown
    assert shown.count("repeat with: make simulate") == 1


@pytest.mark.long
def test_command_runs_seeds_in_several_processes() -> None:
    """Start the command as a user would, because that determines what its children can import."""
    done = subprocess.run(
        [sys.executable, "-m", "dynamo.simulation", "--seeds", "11", "--processes", "2"],
        capture_output=True,
        text=True,
        timeout=DEADLINE_S,
        check=True,
    )
    assert "11 of 11 seeds, 0 with violations" in done.stdout
    assert done.stderr == ""


def test_help_lists_the_kinds_of_faults(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit):
        main(["--help"])
    shown = capsys.readouterr().out
    assert all(text in shown for text in FAULTS.values())


def test_command_prints_which_of_several_seeds_raised_an_exception(
    capsys: pytest.CaptureFixture[str],
) -> None:
    assert main(["--seeds", "2"], lambda seed: simulate(seed, Raises)) == 1
    assert "of seed 2; repeat with: make simulate SEED=2" in capsys.readouterr().out


class Raises(Node):
    def step(self, envelopes: Iterable[Envelope], now: float, wall: float) -> StepResult:
        raise ZeroDivisionError


def test_exception_in_a_simulation_names_the_seed() -> None:
    with pytest.raises(ZeroDivisionError) as raised:
        simulate(3, Raises)
    [note] = raised.value.__notes__
    assert note == "in the simulation of seed 3; repeat with: make simulate SEED=3"


@pytest.mark.parametrize("seeds", ["0", "-1", "many"])
def test_a_wrong_number_of_seeds_is_refused(seeds: str, capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        main(["--seeds", seeds])
    assert "argument --seeds" in capsys.readouterr().err
