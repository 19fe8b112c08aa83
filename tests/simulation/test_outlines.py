"""The simulation with disks on which every record is large, so that outlines have no values."""

import pytest

from dynamo.disk.contract import MemoryDisk
from dynamo.simulation.run import simulate
from tests.simulation.worlds import report


@pytest.mark.slow
def test_no_outline_is_taken_for_its_record(monkeypatch):
    monkeypatch.setattr(MemoryDisk, "large_bytes", 0)
    for seed in range(1, 21):
        run = simulate(seed)
        assert not run.violations, report(run)
