"""A user's stateful modules behave alike on every runner, whether sent by value or imported."""

import contextlib
import logging
import sys

import pytest
from click.testing import CliRunner

import mapreduce
from dynamo.cli.mapreduce import main
from mapreduce import Dataset, Job
from tests.mapreduce.conformance.module_checks import check_both_ways, check_large_value
from tests.mapreduce.engine.usercode.settings.changed import check_settings
from tests.mapreduce.executor.warm.notebook import Notebook


@pytest.fixture(scope="module")
def cluster(common_cluster):
    with mapreduce.Cluster(common_cluster.path) as cluster:
        yield cluster


@pytest.fixture
def notebook(tmp_path, monkeypatch):
    with contextlib.closing(Notebook(tmp_path, monkeypatch)) as opened:
        yield opened


def check_log_levels(notebook, capsys, caplog, **where):
    caplog.set_level(logging.ERROR, "shop.noisy")
    caplog.set_level(logging.INFO)
    notebook.cell("""
        import logging
        def logs(_):
            logging.getLogger("shop").info("one")
            logging.getLogger("shop").debug("two")
            logging.getLogger("shop.noisy").warning("three")
    """)
    Dataset.range(1).map(notebook.names["logs"]).collect(**where)
    printed = [line.rpartition(": ")[2] for line in capsys.readouterr().err.splitlines()]
    assert printed + caplog.messages == ["one"]


@pytest.mark.slow
@pytest.mark.parametrize("runner", ["inline", "local"])
def test_user_modules_and_log_levels_reach_tasks(runner, notebook, capsys, caplog):
    check_both_ways(notebook, capsys, runner=runner, processes=1)
    check_large_value(notebook, runner=runner, processes=1)
    check_log_levels(notebook, capsys, caplog, runner=runner, processes=1)


@pytest.mark.long
@pytest.mark.core_only
def test_user_modules_and_log_levels_reach_cluster_tasks(cluster, notebook, capsys, caplog):
    check_both_ways(notebook, capsys, cluster=cluster)
    check_large_value(notebook, cluster=cluster)
    check_log_levels(notebook, capsys, caplog, cluster=cluster)


@pytest.mark.core_only
@pytest.mark.slow
def test_settings_reach_cluster_tasks(cluster, notebook):
    check_settings(notebook, cluster=cluster)


@pytest.mark.slow
def test_objects_from_modules_sent_by_value_can_be_persisted(notebook):
    notebook.write(notebook.home / "units.py", "class Gram(int):\n factor = 1")
    notebook.cell("import units; units.Gram.factor = 3")
    grams = Dataset.range(2).map(sys.modules["units"].Gram).persist(modules_by_value=True)
    scaled = grams.map(eval("lambda gram: gram * gram.factor", {}))
    assert scaled.collect(modules_by_value=True) == [0, 3]


@pytest.mark.slow
def test_secrets_of_the_environment_are_not_stored_without_env(cluster, notebook, monkeypatch):
    notebook.write(
        notebook.home / "service.py",
        """
        import dataclasses, os
        @dataclasses.dataclass
        class Ask:
            token: str
            def __call__(self, value):
                yield self.token[::-1], self.token in os.environ.values()
        """,
    )
    notebook.cell("import service")
    for token in ("open sesame 1", "open sesame 2"):
        monkeypatch.setenv("SHOP_TOKEN", token)
        job = Job("ask", mapper=sys.modules["service"].Ask(token), reuse=True)
        handle = cluster.submit(job, "range:1", name=f"ask-{token[-1]}")
        assert list(handle.results()) == [(token[::-1], False)]
    readings = cluster.store.multi_get(list(cluster.store.list(""))).values()
    assert not any(b"open sesame" in bytes(value) for one in readings for value in one.values)

    replay = ["replay", "ask-2", "map-0", "--config", str(cluster.config.path)]
    assert "2 emases nepo" in CliRunner().invoke(main, replay).output
    refused = CliRunner().invoke(main, replay, env={"SHOP_TOKEN": None})
    assert "variable SHOP_TOKEN, which is not stored" in refused.output


@pytest.mark.slow
def test_env_values_are_not_stored_with_job_code(cluster, notebook, monkeypatch):
    monkeypatch.setenv("SHOP_TOKEN", token := "open sesame")
    notebook.write(
        notebook.home / "service.py",
        """
        import os
        HEADERS = {"Authorization": "Bearer " + os.environ["SHOP_TOKEN"]}
        def ask(key, value):
            yield HEADERS["Authorization"][::-1], 1
        """,
    )
    notebook.cell("import service")
    job = Job("ask", mapper=sys.modules["service"].ask, env=["SHOP_TOKEN"])
    handle = cluster.submit(job, "range:1", name="ask")
    assert list(handle.results()) == [("emases nepo reraeB", 1)]
    readings = cluster.store.multi_get(list(cluster.store.list(""))).values()
    assert not any(token.encode() in bytes(value) for one in readings for value in one.values)

    replay = ["replay", "ask", "map-0", "--config", str(cluster.config.path)]
    assert "emases nepo reraeB" in CliRunner().invoke(main, replay).output
    refused = CliRunner().invoke(main, replay, env={"SHOP_TOKEN": "another"})
    assert "give the variable the value that the job was created with" in refused.output
