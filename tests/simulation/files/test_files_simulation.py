"""The collector loses nothing and leaves nothing, and the simulation notices if it does."""

import pytest

from tests import lengths
from tests.simulation.files.broken import BROKEN, Hasty, broken_run
from tests.simulation.files.run import Run

CAUGHT_BY = {
    "the scan reads one replica": 7,
    "the scan reads no backups": 14,
    "an upload has no heartbeat": 2,
    "an upload does not confirm its lease": 17,
    "a copy does not confirm its source": 128,
    "an unsettled record frees chunks": 42,
    "a stopped process loses its lease": 432,
    "a witness that has restarted is believed": 347,
    "no upload waits for its connections": 390,
    "a small upload is not repeated": 452,
}
"""Where the search for a seed begins, for the faults that few runs show."""


@pytest.mark.parametrize("seed", lengths.first(range(3), quick=1, in_ci=3))
def test_nothing_is_lost_and_nothing_is_left(seed):
    assert Run(seed).run() == []


@pytest.mark.parametrize("seed", lengths.first(range(3), in_ci=2))
def test_nothing_is_lost_while_nodes_are_down(seed):
    assert Run(seed, on_nodes=True).run() == []


@pytest.mark.slow
@pytest.mark.parametrize("name", BROKEN)
def test_each_rule_is_needed(name):
    first = CAUGHT_BY.get(name, 0)
    seed = next(seed for seed in range(first, first + 500) if broken_run(name, seed))
    assert Run(seed, Hasty, on_nodes="replica" in name).run() == []
