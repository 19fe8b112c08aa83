"""A cluster whose cluster.ini says nothing about keys has keys."""

import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from dynamo.config import load
from dynamo.errors import DynamoError
from dynamo.net.client import Client
from mapreduce import LocalCluster
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.cluster.keyed_commands import dynamo, mapreduce
from tests.cli.conftest import done, failed
from tests.integration import releases

TRUSTED = "trusted_network = yes"


@pytest.fixture
def ini(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A cluster.ini in the current folder, with neither `keys` nor `trusted_network`."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("DYNAMO_CONFIG", raising=False)
    monkeypatch.delenv("DYNAMO_KEY", raising=False)
    path = write_config(tmp_path, nodes=1, workers=1, slots=1).path
    path.write_text(path.read_text().replace(TRUSTED, ""))
    yield path
    ClusterProcesses(load(path)).down(say=lambda line: None)


def assert_refuses_strangers(ini: Path) -> None:
    with (
        Client(load(ini).node_addresses.values(), key="") as stranger,
        pytest.raises(DynamoError, match="needs a key"),
    ):
        stranger.get("plan")


@pytest.mark.slow
def test_up_creates_a_key_that_clients_need_and_git_ignores(ini: Path) -> None:
    failed(dynamo("get", "plan"), 1, "start them with `mapreduce up`")
    before = ini.read_bytes()
    assert "server.key written" in done(mapreduce("up")).stdout
    assert "server.key" not in done(mapreduce("up")).stdout
    assert ini.read_bytes() == before
    done(dynamo("put", "plan", "secret"))
    assert_refuses_strangers(ini)
    subprocess.run(["git", "init", "--quiet"], check=True)
    subprocess.run(["git", "check-ignore", "--quiet", "keys/server.key"], check=True)


@pytest.mark.slow
def test_local_cluster_creates_the_key_of_an_existing_folder(ini: Path) -> None:
    with LocalCluster(nodes=1, workers=1, folder=ini.parent) as cluster:
        cluster.store.put("plan", b"secret")
        assert_refuses_strangers(ini)


def test_server_without_its_key_names_both_remedies(ini: Path) -> None:
    for result in dynamo("serve", "n1"), dynamo("s3"), mapreduce("master", "m1"):
        failed(result, 2, "`mapreduce keys init`")
        assert TRUSTED in result.stderr
    assert not Path("var").exists()


def test_up_creates_no_key_for_a_cluster_on_several_hosts(ini: Path) -> None:
    ini.write_text(f"{ini.read_text()}[node n2]\naddress = 127.0.0.2:{free_ports(1)[0]}\n")
    failed(mapreduce("up", "--host", "127.0.0.1"), 2, "Copy it from another host")
    assert not Path("keys").exists()


@pytest.mark.long
@pytest.mark.systems
@pytest.mark.spawns
@pytest.mark.parametrize("remedy", ["keys init --rolling", TRUSTED])
def test_open_cluster_of_0_8_runs_on_until_the_operator_chooses(
    ini: Path, remedy: str, tmp_path_factory: pytest.TempPathFactory
) -> None:
    old = releases.earlier(releases.V0_8, tmp_path_factory)
    assert old.run(ini.parent, "mapreduce", "up").returncode == 0
    done(dynamo("put", "plan", "secret"))
    processes = ClusterProcesses(load(ini))
    before = processes.running()
    for command in ("restart", "--allow-pause"), ("up",):
        result = mapreduce(*command)
        failed(result, 2, "--rolling")
        assert TRUSTED in result.stderr
    assert processes.running() == before

    if remedy == TRUSTED:
        ini.write_text(ini.read_text().replace("[cluster]", f"[cluster]\n{TRUSTED}"))
        done(mapreduce("restart", "--allow-pause"))
    else:
        done(mapreduce(*remedy.split()))
        done(mapreduce("restart", "--allow-pause"))
        done(mapreduce("keys", "require"))
        assert_refuses_strangers(ini)
    assert done(dynamo("get", "plan")).stdout == "secret"
