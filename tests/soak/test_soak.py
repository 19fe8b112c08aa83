"""Smoke tests of the soak test itself."""

from pathlib import Path

import pytest

from tests.soak.__main__ import run_soak
from tests.soak.cluster import KEPT, SoakCluster
from tests.soak.faults import schedule


def test_fault_schedule_is_reproducible_and_only_pauses_protected_servers(tmp_path: Path) -> None:
    servers = SoakCluster(tmp_path).servers
    faults = [[fault for fault, _ in zip(schedule(7, servers, KEPT), range(200))] for _ in "ab"]
    assert faults[0] == faults[1]
    assert {fault.server for fault in faults[0]} == set(servers)
    assert {f.kind for f in faults[0] if f.server.name in KEPT} == {"stop"}


@pytest.mark.long
@pytest.mark.faults
def test_a_short_soak_finds_nothing_wrong(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_soak(tmp_path, seconds=20.0, seed=1) == 0
    assert " puts" in capsys.readouterr().out
