"""Runs the simulation with every record treated as large, so record outlines omit all values."""

from dataclasses import replace

import pytest

from dynamo.simulation.plan import Plan
from dynamo.simulation.run import simulate
from tests.simulation.store.worlds import report
from tests.support import lengths


@pytest.mark.long
@lengths.seeds(in_ci=6, long=20)
def test_record_outline_without_values_is_never_mistaken_for_the_full_record(seeds):
    for seed in seeds:
        run = simulate(replace(Plan.of_seed(seed), large_bytes=0))
        assert not run.violations, report(run)
