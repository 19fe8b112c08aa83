"""How `dynamo status` and `dynamo stats` present the nodes' status reports."""

import json
from collections.abc import Sequence
from typing import Any

import pytest
from click.testing import CliRunner, Result

from dynamo.cli.dynamo import main
from dynamo.cli.health import node_problems
from dynamo.cli.store.stats import tables, total_of
from dynamo.cli.views import node_view
from dynamo.config import ClusterConfig
from dynamo.net.client import inspect
from dynamo.net.server.metrics import REQUESTS, durations
from dynamo.protocol.messages import GetRingReply
from dynamo.values.histogram import Histogram
from mapreduce.cluster.launch.loopback import write_config

MEMBERS = ("n1", "n2", "n3")


def status(
    name: str,
    *,
    down: Sequence[str] = (),
    epoch: int = 1,
    puts_s: Sequence[float] = (),
    **sections: Any,
) -> dict[str, Any]:
    """Return a node's status report. `puts_s` are its put latencies of the last ten seconds."""
    quiet = {"per_s_10s": 0.0, "per_s_60s": 0.0, **durations(Histogram())}
    puts = {
        "per_s_10s": len(puts_s) / 10,
        "per_s_60s": len(puts_s) / 60,
        **durations(Histogram.of(puts_s)),
    }
    return {
        "name": name,
        "ring": {"epoch": epoch, "partitions": 64, "owned": 21},
        "members": {member: member not in down for member in MEMBERS if member != name},
        "down_s": dict.fromkeys(down, 12.0),
        "requests_in_flight": 3,
        "hints": {},
        "anti_entropy": {"peers": {}, "filling": {}},
        "transfer": {"stray_partitions": 0, "hints_without_owner": 0},
        "corrupt_reads": 0,
        "refused": {},
        "uptime_s": 75.0,
        "requests": {**dict.fromkeys(REQUESTS, quiet), "put": puts},
        "commits": {**quiet, "writes": dict.fromkeys(("p50", "p95", "p99", "p99_9"), 1.0)},
        "queues": {"inbox_requests": 2},
        "disk": {"used_bytes": 5 << 20, "free_bytes": 7 << 30, "space": "ok"},
        "process": {
            "version": "0.1.0",
            "memory_bytes": 70 << 20,
            "anonymous_bytes": 60 << 20,
            "mapped_bytes": 10 << 20,
            "peak_memory_bytes": 80 << 20,
        },
        **sections,
    }


class FakeStore:
    """A fake store that returns prepared status reports."""

    person = ""

    def __init__(self, config: ClusterConfig, found: dict[str, Any]) -> None:
        self._found = {config.node_addresses[name]: told for name, told in found.items()}

    def status(self) -> dict[str, Any]:
        return self._found


@pytest.fixture
def config(tmp_path: Any, monkeypatch: pytest.MonkeyPatch) -> ClusterConfig:
    config = write_config(tmp_path, nodes=3, masters=0, workers=0)
    ring = GetRingReply(0, (*MEMBERS, "n1"), 1, config.node_addresses, 3, 2, 2, 1.0)
    monkeypatch.setattr(inspect, "rings", lambda addresses, cluster: dict.fromkeys(addresses, ring))
    return config


def messages(answers: dict[str, Any]) -> list[str]:
    return [problem.message for problem in node_problems.problems(answers, {})]


def run(config: ClusterConfig, found: dict[str, Any], *arguments: str) -> Result:
    store = FakeStore(config, found)
    return CliRunner().invoke(
        main, [*arguments, "--config", str(config.path)], obj=lambda config: store
    )


def healthy_statuses() -> dict[str, Any]:
    return {name: status(name) for name in MEMBERS}


# dynamo status -----------------------------------------------------------------------------------


def test_status_of_a_healthy_cluster_shows_no_warning(
    config: ClusterConfig,
) -> None:
    result = run(config, healthy_statuses(), "status")
    assert result.exit_code == 0, result.output
    head, *rows, memory, versions, tolerance = result.stdout.splitlines()
    assert tolerance.startswith("any one node")
    assert head.split() == " ".join(node_view.COLUMNS).split()
    assert [row.split()[0] for row in rows] == list(MEMBERS)
    assert memory == "memory, without mapped files: n1 60.0 MiB, n2 60.0 MiB, n3 60.0 MiB"
    assert versions == "version: n1 0.1.0, n2 0.1.0, n3 0.1.0"


@pytest.mark.slow
def test_status_and_stats_tables_fit_in_100_columns(config: ClusterConfig) -> None:
    hints = {"n2": {"copies": 123456, "age_s": 10.0, "waits_for": "n2 to answer"}}
    busy = status("n1", down=("n2", "n3"), puts_s=[10.0] * 123456, hints=hints)
    busy["disk"]["used_bytes"] = 1023 << 30
    found = {**healthy_statuses(), "n1": busy, "n2": "no answer: " + "x" * 200}
    for command in ("status", "stats"):
        result = run(config, found, command)
        tables_only = [line for line in result.stdout.splitlines() if " keeps " not in line]
        sentences = ("warning", "when all nodes are up")
        widths = [len(line.rstrip()) for line in tables_only if not line.startswith(sentences)]
        assert max(widths) <= 100, result.stdout


def test_status_fails_with_the_reason_if_a_node_does_not_answer(
    config: ClusterConfig,
) -> None:
    result = run(config, {**healthy_statuses(), "n2": "no answer: nothing listens"}, "status")
    assert result.exit_code == 1
    assert "warning: n2: no answer: nothing listens" in result.stdout
    assert "no answer from n2; start nodes" in result.stderr


def test_status_names_the_address_of_a_running_node_that_a_peer_cannot_reach(
    config: ClusterConfig,
) -> None:
    result = run(config, {**healthy_statuses(), "n1": status("n1", down=("n2",))}, "status")
    assert result.stdout.endswith(
        f"warning: n1 can't reach n2 at {config.node('n2').address} for 12.00 s, though it runs; "
        "check the network and the firewalls\n"
    )


def test_status_warning_names_the_peers_that_see_a_node_as_down() -> None:
    found = {
        **healthy_statuses(),
        "n1": status("n1", down=("n2",)),
        "n2": "no answer: nothing listens",
    }
    assert messages(found) == ["n2: no answer: nothing listens (n1 sees it as down for 12.00 s)"]
    found["n3"] = status("n3", down=("n2",))
    assert messages(found) == [
        "n2: no answer: nothing listens (n1 and n3 see it as down for 12.00 s)"
    ]


def test_status_warns_if_nodes_have_different_ring_epochs() -> None:
    found = {**healthy_statuses(), "n3": status("n3", epoch=2)}
    assert messages(found) == ["the nodes have different ring epochs (n1, n2 epoch 1; n3 epoch 2)"]


def test_status_shows_the_age_of_hints_and_why_they_wait(config: ClusterConfig) -> None:
    hints = {"n2": {"copies": 1, "age_s": 75.0, "waits_for": "n2 to answer"}}
    result = run(config, {**healthy_statuses(), "n1": status("n1", hints=hints)}, "status")
    assert "n1 holds 1 hint for n2, the oldest for 1 min 15 s; waiting for n2 to answer" in (
        result.stdout
    )


def test_status_shows_anti_entropy_bootstrap_and_handoff_progress(config: ClusterConfig) -> None:
    peers = {
        "n2": {"age_s": 75.0, "uncompared_s": 75.0, "waits_for": "n2 has not answered for 7.5 s"},
        "n3": {"age_s": None, "uncompared_s": 9.0, "waits_for": "n3 to answer"},
    }
    busy = status(
        "n1",
        anti_entropy={"peers": peers, "filling": {"3": ["n2"]}},
        transfer={"stray_partitions": 2, "hints_without_owner": 0},
    )
    lines = run(config, {**healthy_statuses(), "n1": busy}, "status").stdout.splitlines()
    assert lines[-5:-1] == [
        "last full anti-entropy: n1 never",
        "n1 is bootstrapping 1 partition and serves no reads of them yet",
        "n1 last finished anti-entropy with n2 1 min 15 s ago; n2 has not answered for 7.5 s",
        "n1 has 2 partitions left to hand off; see `dynamo transfers`",
    ]


def test_status_json_contains_the_complete_node_reports(config: ClusterConfig) -> None:
    found = {**healthy_statuses(), "n2": "no answer: nothing listens"}
    result = run(config, found, "status", "--json")
    assert result.exit_code == 1
    told = json.loads(result.stdout)
    assert told["nodes"] == found
    [warning] = told["warnings"]
    assert warning.startswith("n2: no answer: nothing listens; start it with `mapreduce up`")


# dynamo stats ------------------------------------------------------------------------------------


def test_total_percentiles_are_computed_over_all_requests_and_not_averaged() -> None:
    told = {"n1": status("n1", puts_s=[0.125] * 99), "n2": status("n2", puts_s=[4.0])}
    total = total_of("put", told)
    assert total["per_s_10s"] == 10.0
    assert (total["p50_ms"], total["p99_ms"], total["p99_9_ms"]) == (125.0, 125.0, 4000.0)


def test_stats_omits_rows_for_unused_request_types() -> None:
    (_, requests), _ = tables({"n1": status("n1", puts_s=[0.5]), "n2": status("n2")})
    assert [row[:2] for row in requests] == [("n1", "put"), ("all", "put")]


def test_stats_reports_that_there_were_no_recent_requests(config: ClusterConfig) -> None:
    assert "no client request in the last minute" in run(config, healthy_statuses(), "stats").stdout


def test_stats_with_a_node_name_reports_only_that_node(config: ClusterConfig) -> None:
    found = {**healthy_statuses(), "n1": status("n1", puts_s=[0.5]), "n3": "no answer"}
    told = json.loads(run(config, found, "stats", "n1", "--json").stdout)
    assert list(told["nodes"]) == ["n1"]
    assert told["total"]["put"]["p50_ms"] == 500.0
    assert run(config, found, "stats", "n1").exit_code == 0
    assert run(config, found, "stats", "n3").exit_code == 1
    assert "n9" in run(config, found, "stats", "n9").stderr
