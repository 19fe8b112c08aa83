"""Tests that concurrent and killed table updates neither lose nor duplicate rows."""

import functools
import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from mapreduce import Cluster
from tests.integration import table_history
from tests.integration.job_cluster import JobCluster
from tests.integration.table_history import KINDS, Call, actor, call, check, perform
from tests.support import lengths
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

ACTORS = 3


def check_concurrent_updates(run, act, meanwhile=lambda: None):
    history = [call(run, "reload", 1, "first")]
    with ThreadPoolExecutor(ACTORS) as threads:
        actors = threads.map(act, range(ACTORS))
        meanwhile()
        history += (one for calls in actors for one in calls)
    history += [call(run, "compact", 1, ""), call(run, "read", 0, "")]
    assert history[-2].outcome == "done"
    assert isinstance(history[-1].outcome, list)
    check(history)
    return history


@pytest.mark.parametrize("seed", lengths.first(range(20), in_ci=1))
def test_local_table_stays_consistent_under_concurrent_and_killed_updates(
    seed, tmp_path, monkeypatch
):
    table = str(tmp_path / "table")
    monkeypatch.setenv("TMPDIR", str(tmp_path))  # killed jobs leave their scratch folders

    def act(number):
        kinds = [*KINDS, "rewrite" if number == 0 else "read"] * 3
        command = [sys.executable, "-m", table_history.__name__, table, f"{seed}.{number}", *kinds]
        printed = subprocess.check_output(command, cwd=ROOT)
        return [Call(*one) for one in json.loads(printed)]

    history = check_concurrent_updates(functools.partial(perform, table, runner="inline"), act)
    assert any(one.outcome == "killed" for one in history)


@pytest.mark.long
@pytest.mark.parametrize("seed", lengths.first(range(5), in_ci=1))
def test_cluster_table_stays_consistent_when_leader_is_killed_during_a_commit(seed, tmp_path):
    with JobCluster(tmp_path) as servers, Cluster(servers.config.path) as cluster:
        run = functools.partial(perform, "/table", cluster=cluster)

        def kill():
            servers.hold_commits()
            try:
                wait_until(lambda: not servers.store.get("/table/_SUCCESS").values, "a commit")
                servers.kill("master", servers.leader)
            finally:
                servers.let_commits_go_on()

        check_concurrent_updates(run, lambda number: actor(run, f"{seed}.{number}", KINDS), kill)
