"""The garbage collector deletes all garbage and no live data, and the simulation detects bugs."""

import pytest

from dynamo.files.catalog import contents
from tests.simulation.files.broken import (
    BROKEN,
    SingleScanCollector,
    broken_gateway_run,
    broken_run,
    run_for,
)
from tests.simulation.files.gateway import GatewayRun
from tests.simulation.files.indexed import IndexedRun
from tests.simulation.files.run import Run
from tests.support import lengths

FIRST_SEEDS = {
    "the scan reads one replica": 28,
    "the scan reads no backups": 18,
    "an upload has no heartbeat": 6,
    "a copy does not confirm its source": 201,
    "an unsettled record frees chunks": 89,
    "a stopped process loses its lease": 1,
    "a witness that has restarted is believed": 7,
    "no upload waits for its connections": 1,
    "a small upload is not repeated": 1021,
}
"""The first seed to try for each bug that only a few seeds expose."""


@pytest.mark.parametrize("seed", lengths.first(range(3), quick=1, in_ci=3))
def test_collector_deletes_all_garbage_and_no_live_data(seed):
    assert Run(seed).run() == []


@pytest.mark.max_cases(slow=1)
@pytest.mark.parametrize("seed", lengths.first(range(3), in_ci=2))
def test_collector_deletes_no_live_data_while_nodes_are_down(seed):
    assert Run(seed, on_nodes=True).run() == []


@pytest.mark.long
@pytest.mark.parametrize("seed", lengths.first(range(20), in_ci=1))
def test_collector_deletes_no_live_data_of_indexed_files(seed):
    assert IndexedRun(seed, on_nodes=seed % 4 == 3).run() == []


@pytest.mark.long
def test_simulation_detects_a_collector_that_ignores_file_indexes(monkeypatch):
    monkeypatch.setattr(contents, "with_sections", lambda _, manifests: manifests)
    assert any(IndexedRun(seed, SingleScanCollector).run() for seed in range(20))


@pytest.mark.max_cases(slow=2)
@pytest.mark.slow
@pytest.mark.parametrize("name", BROKEN)
def test_simulation_detects_each_omitted_garbage_collection_safeguard(name):
    first = FIRST_SEEDS.get(name, 0)
    seed = next(seed for seed in range(first, first + 500) if broken_run(name, seed))
    assert run_for(name, seed) == []


@pytest.mark.long
@pytest.mark.parametrize("seed", lengths.first(range(20), in_ci=1))
def test_racing_s3_clients_lose_no_data(seed):
    assert GatewayRun(seed).run() == []


@pytest.mark.long
@pytest.mark.parametrize(
    ("name", "violation", "first"),
    [
        pytest.param("only the parts name a joined file", "no write", 14, marks=pytest.mark.slow),
        pytest.param("a part does not confirm its upload", "outlasted", 2, marks=pytest.mark.long),
        pytest.param("a delete gives its bucket no marker", "a bucket", 2, marks=pytest.mark.long),
    ],
)
def test_simulation_detects_each_omitted_s3_gateway_safeguard(name, violation, first):
    runs = ((seed, broken_gateway_run(name, seed)) for seed in range(first, first + 100))
    seed = next(seed for seed, found in runs if any(violation in one for one in found))
    assert GatewayRun(seed, collector_type=SingleScanCollector).run() == []
