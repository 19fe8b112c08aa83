"""Commands of a user who has a key file but no cluster.ini."""

import json
import shutil
from collections.abc import Callable, Iterator
from pathlib import Path

import msgspec
import pytest
from click.testing import Result

from dynamo import keyfiles
from dynamo.config import ClusterConfig
from dynamo.config.from_key import addresses_of
from dynamo.file_system import DynamoFileSystem
from dynamo.net.transport.sockets import new_key
from mapreduce import Cluster
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.cluster.keyed_commands import add, dynamo, mapreduce
from tests.cli.conftest import done, failed
from tests.support.paths import ROOT
from tests.support.running import running


@pytest.fixture(scope="module")
def protected(tmp_path_factory: pytest.TempPathFactory) -> Iterator[ClusterConfig]:
    """Yield the configuration of a running cluster that requires keys."""
    config = write_config(tmp_path_factory.mktemp("cluster"), nodes=2, workers=1, settings=SETTING)
    with running(config):
        yield config


@pytest.fixture
def elsewhere(
    protected: ClusterConfig, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> ClusterConfig:
    """Simulate another machine: change to a folder with a copy of cluster.ini and no key."""
    shutil.copy(protected.path, tmp_path)
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("DYNAMO_CONFIG", raising=False)
    monkeypatch.delenv("DYNAMO_KEY", raising=False)
    return protected


@pytest.mark.long
def test_clients_need_only_a_key_file_and_no_cluster_ini(elsewhere: ClusterConfig) -> None:
    Path("cluster.ini").unlink()
    add(elsewhere, "kim")
    done(dynamo("put", "shape", "round", key="kim.key"))
    assert done(dynamo("get", "shape", key="kim.key")).stdout == "round"
    rows = json.loads(done(mapreduce("status", "--json", key="kim.key")).stdout)
    assert [row["name"] for row in rows] == ["n1", "n2", "m1", "w1"]
    own, operators = (
        json.loads(done(dynamo("status", "--json", *more, key="kim.key")).stdout)
        for more in ((), ("--config", str(elsewhere.path)))
    )
    assert own["tolerance"] == operators["tolerance"]
    for command in ("jobs",), ("scoreboard",), ("keys", "list"):
        done(mapreduce(*command, key="kim.key"))
    assert "cluster" in json.loads(done(mapreduce("cache", "--json", key="kim.key")).stdout)

    Path("a.txt").write_text("b a b\n")
    source = str(ROOT / "examples" / "wordcount.py")
    done(mapreduce("submit", source, "a.txt", "-o", "/kim", "--name", "kims", key="kim.key"))
    with Cluster(key="kim.key") as cluster:
        assert cluster.store.get("shape").values == (b"round",)
        counts = {word: int(count) for word, count in cluster.job("kims").results()}
        assert counts == {"a": 1, "b": 2}
    assert DynamoFileSystem(key="kim.key", skip_instance_cache=True).exists("/kim/_SUCCESS")


@pytest.mark.parametrize(
    ("program", "command"),
    [
        (dynamo, "plan"),
        (dynamo, "commit"),
        (dynamo, "join n1"),
        (dynamo, "serve n1"),
        (mapreduce, "master m1"),
        (mapreduce, "worker w1"),
        (mapreduce, "down"),
        (mapreduce, "keys rotate"),
        (dynamo, "status --config other/cluster.ini"),
    ],
)
def test_key_file_does_not_replace_cluster_ini_for_operators_or_with_config_option(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, program: Callable[..., Result], command: str
) -> None:
    config = write_config(tmp_path, settings=SETTING)
    config.path.unlink()
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("DYNAMO_CONFIG", raising=False)
    key = new_key("ann", keyfiles.Role.ADMIN, cluster=config.name)
    keyfiles.write(Path("ann.key"), msgspec.structs.replace(key, addresses=addresses_of(config)))
    failed(program(*command.split(), key="ann.key"), 2, "cluster.ini: no such file")


@pytest.mark.slow
def test_a_key_file_without_addresses_needs_cluster_ini(elsewhere: ClusterConfig) -> None:
    add(elsewhere, "otto")
    old = json.loads(Path("otto.key").read_text())
    del old["addresses"]
    Path("otto.key").write_text(json.dumps(old))
    done(dynamo("status", key="otto.key"))
    Path("cluster.ini").unlink()
    failed(dynamo("status", key="otto.key"), 2, "otto.key has no addresses; get a copy")
