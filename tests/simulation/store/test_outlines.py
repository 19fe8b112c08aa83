"""The simulation with disks on which every record is large, so that outlines have no values."""

import pytest

from dynamo.disk.contract import MemoryDisk
from dynamo.simulation.run import simulate
from tests.simulation.store.worlds import report
from tests.support import lengths


@pytest.mark.long
@lengths.seeds(in_ci=6, long=20)
def test_no_outline_is_taken_for_its_record(seeds, monkeypatch):
    monkeypatch.setattr(MemoryDisk, "large_bytes", 0)
    for seed in seeds:
        run = simulate(seed)
        assert not run.violations, report(run)
