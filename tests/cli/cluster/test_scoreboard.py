"""How `mapreduce scoreboard` presents the reports of the master and the nodes."""

from pathlib import Path

import msgspec
import pytest

from dynamo.cli.cluster.scoreboard import concerns, nodes, rule, view, workers
from dynamo.cli.views import show
from dynamo.config import ClusterConfig
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.engine.scheduling.status import Scoreboard, WorkerStatus

BOARD = msgspec.to_builtins(
    Scoreboard(
        strikes=2,
        strike_s=2.5,
        workers=[
            WorkerStatus("w1", "n1", 2, 1, 0.4, host="h1", state="mapping", done=1200, failed=1),
            WorkerStatus("w3", "n3", 2, 0, 2.75, draining=True, state="idle", strikes=1),
        ],
        gone=[WorkerStatus("w4", "n1", 2, 0, 75.0, state="lost", strikes=2)],
    )
)


@pytest.fixture
def config(tmp_path: Path) -> ClusterConfig:
    return write_config(tmp_path, slots=1)


def test_scoreboard_has_a_row_for_each_registered_lost_or_configured_worker(
    config: ClusterConfig,
) -> None:
    assert workers(BOARD, config).rows == [
        ("w1", "n1", "h1", "mapping", "1 of 2", "0.40 s ago", "0", "1,200", "1"),
        ("w2", config.worker("w2").node, "", "never seen", "1", "", "", "", ""),
        ("w3", "n3", "", "draining", "0 of 2", "2.75 s ago", "1 of 2", "0", "0"),
        ("w4", "n1", "", "lost", "0 of 2", "1 min 15 s ago", "2 of 2", "0", "0"),
    ]
    assert rule(BOARD).startswith(
        "one strike for each 2.5 s without a report: with 1 strike a worker gets"
    )
    assert list(concerns(BOARD)) == ["worker w4 is lost; its last report was 1 min 15 s ago"]


def test_node_row_shows_the_last_contact_and_which_peers_see_the_node_as_down(
    config: ClusterConfig,
) -> None:
    told = {
        "n1": {"members": {"n2": True, "n3": False}, "silent_s": {"n2": 0.1, "n3": 80.0}},
        "n2": {"members": {"n1": True, "n3": False}, "silent_s": {"n1": 0.2, "n3": 75.0}},
    }
    rows = nodes({**told, "n3": "no answer: nothing listens"}, config).rows
    assert [(name, *seen) for name, _, *seen in rows] == [
        ("n1", "up", "now", "0", ""),
        ("n2", "up", "now", "0", ""),
        ("n3", "no answer", "1 min 15 s ago", "2 of 2", "n1, n2"),
    ]
    one = {"n1": {"members": {"n2": False}, "silent_s": {}}, "n2": "no answer", "n3": "no answer"}
    assert nodes(one, config).rows[1][2:] == ("no answer", "", "1 of 1", "n1")


def test_scoreboard_without_a_leader_shows_the_error_and_the_nodes(
    config: ClusterConfig, capsys: pytest.CaptureFixture[str]
) -> None:
    found = {"workers": None, "error": "none of the masters leads", "nodes": {}}
    show.echo(view(found, config))
    shown = capsys.readouterr().out
    assert "no scoreboard: none of the masters leads" in shown
    assert shown.count("no answer") == 3
