"""Runs the README's job on a two-machine cluster with access keys."""

import json
import shutil
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.integration.namespaces import Network, why_no_namespaces
from tests.integration.on_hosts import run

TEXT = "to be or not to be\n" * 200


@pytest.fixture
def network() -> Iterator[Network]:
    if reason := why_no_namespaces():
        pytest.skip(reason)
    with Network(["a", "b", "laptop"]) as network:
        yield network


@pytest.mark.long
def test_two_machine_cluster_runs_a_job_with_access_keys_and_no_trusted_network(
    network: Network, tmp_path: Path
) -> None:
    a, b, laptop = (tmp_path / host for host in ("a", "b", "laptop"))
    addresses = [network.address(host) for host in ("a", "b")]
    laptop.mkdir()
    try:
        run(network, "a", tmp_path, "init", "a", "--hosts", ",".join(addresses))
        shutil.copytree(a, b)  # stands in for the copy that `mapreduce up --ssh` makes
        run(network, "a", a, "up", "--host", addresses[0])
        run(network, "b", b, "up", "--host", addresses[1])

        assert "trusted_network" not in (a / "cluster.ini").read_text()
        run(network, "a", a, "keys", "add", "ann")
        shutil.copy(a / "cluster.ini", laptop)
        shutil.move(a / "ann.key", laptop)
        (laptop / "text.txt").write_text(TEXT)
        (laptop / "wc.py").write_text(run(network, "laptop", laptop, "examples", "wordcount"))
        submit = ("submit", "wc.py", "text.txt", "-o", "/out/wc", "--fetch", "counted")
        run(network, "laptop", laptop, *submit, DYNAMO_KEY="ann.key")
        lines = [
            line.split("\t")
            for part in (laptop / "counted").glob("part-*")
            for line in part.read_text().splitlines()
        ]
        assert {word: int(count) for word, count in lines} == Counter(TEXT.split())
        [job] = json.loads(run(network, "laptop", laptop, "jobs", "--json", DYNAMO_KEY="ann.key"))
        assert job["owner"] == "ann"
    finally:
        for host, folder in ("a", a), ("b", b):
            if folder.exists():
                run(network, host, folder, "down")
