"""`mapreduce keys`, and users' commands on a cluster that requires keys."""

import json
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from dynamo.config import ClusterConfig, load
from mapreduce import Cluster
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.cluster.keyed_commands import add, dynamo, mapreduce
from tests.cli.conftest import done, failed
from tests.cli.pages import blocks
from tests.support.paths import ROOT
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

NODE = "[node n1]\naddress = 127.0.0.1:7401\n"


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


# Making keys -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("before", "after"),
    {
        f"[cluster]\nname = x\n{NODE}": f"[cluster]\nkeys = keys\nname = x\n{NODE}",
        f"# mine\r\n{NODE}[cluster] # all\r\n  data = é": (
            f"# mine\r\n{NODE}[cluster] # all\r\nkeys = keys\r\n  data = é"
        ),
        f"{NODE}[cluster]": f"{NODE}[cluster]\nkeys = keys\n",
        NODE: f"{NODE}\n[cluster]\nkeys = keys\n",
    }.items(),
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_keys_init_changes_only_one_line_of_cluster_ini(
    tmp_path: Path, before: str, after: str, encoding: str
) -> None:
    path = tmp_path / "cluster.ini"
    path.write_bytes(before.encode(encoding))
    path.chmod(0o640)
    command = ("keys", "init", "--config", str(path))
    assert "`mapreduce down`, then `mapreduce up`" in done(mapreduce(*command)).stdout
    assert path.read_bytes() == after.encode(encoding)
    assert path.stat().st_mode & 0o777 == 0o640
    assert load(path).keys == tmp_path / "keys"
    secret = (tmp_path / "keys" / "server.key").read_bytes()
    failed(mapreduce(*command), 2, "has keys already")
    assert (tmp_path / "keys" / "server.key").read_bytes() == secret


def test_a_cluster_does_not_start_with_a_key_that_others_can_read(tmp_path: Path) -> None:
    config = write_config(tmp_path, settings=SETTING)
    key = tmp_path / "keys" / "server.key"
    key.chmod(0o644)
    failed(mapreduce("up", "--config", str(config.path)), 2, f"run `chmod 600 {key}`")
    assert not (tmp_path / "var").exists()


@pytest.mark.parametrize("name", ["server", "../ann", "", "a b"])
def test_keys_add_refuses_reserved_and_invalid_names(tmp_path: Path, name: str) -> None:
    config = write_config(tmp_path, settings=SETTING)
    command = ("keys", "add", name, "-o", str(tmp_path / "a.key"), "--config", str(config.path))
    failed(mapreduce(*command), 2, "Invalid value for 'NAME'")
    assert not list(tmp_path.glob("*.key"))


def test_key_commands_suggest_keys_init_on_a_cluster_without_keys(tmp_path: Path) -> None:
    config = write_config(tmp_path)
    for command in ("list",), ("add", "ann"), ("revoke", "ann"):
        result = mapreduce("keys", *command, "--config", str(config.path))
        failed(result, 2, "has no keys; make them with `mapreduce keys init`")


def test_keys_add_leaves_no_key_file_if_the_store_is_unreachable(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    write_config(tmp_path, settings=SETTING)
    failed(mapreduce("keys", "add", "ann"), 1, "no store node listens")
    assert not Path("ann.key").exists()


# Users' keys and roles ---------------------------------------------------------------------------


@pytest.mark.long
def test_user_with_a_private_key_file_can_connect_from_another_machine(
    elsewhere: ClusterConfig,
) -> None:
    failed(dynamo("get", "colour"), 2, "name your key file in the variable DYNAMO_KEY")
    add(elsewhere, "ann")
    assert Path("ann.key").stat().st_mode & 0o777 == 0o600
    done(dynamo("put", "colour", "green", key="ann.key"))
    assert done(dynamo("get", "colour", key="ann.key")).stdout == "green"
    me = f"connected as ann (user), with {Path('ann.key').absolute()}\n"
    assert me in done(dynamo("status", key="ann.key")).stdout
    described = json.loads(done(dynamo("status", "--json", key="ann.key")).stdout)
    assert described["connected_as"]["name"] == "ann"

    secret = json.loads(Path("ann.key").read_text())["secret"]
    files = [one for one in elsewhere.path.parent.rglob("*") if one.is_file()]
    assert not [one for one in files if secret.encode() in one.read_bytes()]

    Path("ann.key").chmod(0o644)
    refused = dynamo("get", "colour", key="ann.key")
    failed(refused, 2, "other users of this machine may read the key file ann.key")
    assert "`chmod 600 ann.key`" in refused.stderr


@pytest.mark.slow
def test_plain_zerorpc_client_of_the_manual_reads_a_value(elsewhere: ClusterConfig) -> None:
    add(elsewhere, "zoe", "-o", "ann.key")
    done(dynamo("put", "colour", "green", key="ann.key"))
    page = (ROOT / "docs/reference/python-api.md").read_text("utf-8")
    (example,) = (text for _, text in blocks(page) if "zerorpc.Client()" in text)
    setup = example.partition("client.connect")[0].replace("keys/server.key", "ann.key")
    address = f"tcp://{elsewhere.nodes[0].address}"
    program = f"{setup}client.connect({address!r})\nprint(client.get('colour'))\nclient.close()"
    command = [sys.executable, "-c", program]
    ended = subprocess.run(command, capture_output=True, text=True, timeout=DEADLINE_S, check=False)
    assert "b'green'" in ended.stdout, ended.stderr


@pytest.mark.slow
def test_keys_add_overwrites_neither_a_file_nor_a_users_key(elsewhere: ClusterConfig) -> None:
    Path("bob.key").write_text("mine")
    command = ("keys", "add", "bob", "--config", str(elsewhere.path))
    failed(mapreduce(*command), 2, "bob.key exists already")
    assert Path("bob.key").read_text() == "mine"
    add(elsewhere, "bob", "-o", "other.key")
    failed(mapreduce(*command, "-o", "third.key"), 2, "bob has a key already")
    assert not Path("third.key").exists()


@pytest.mark.slow
def test_only_admins_add_keys_and_readers_cannot_write(elsewhere: ClusterConfig) -> None:
    add(elsewhere, "rita", "--role", "reader")
    add(elsewhere, "una")
    add(elsewhere, "adam", "--role", "admin")
    failed(dynamo("put", "a", "b", key="rita.key"), 2, "rita (reader) may not write")
    done(dynamo("put", "a", "b", key="una.key"))
    failed(mapreduce("keys", "add", "x", key="una.key"), 2, "una (user) may not change the keys")
    done(mapreduce("keys", "add", "eve", key="adam.key"))
    assert done(dynamo("get", "a", key="eve.key")).stdout == "b"


@pytest.mark.slow
def test_job_shows_its_owner_and_other_users_cannot_remove_it(elsewhere: ClusterConfig) -> None:
    add(elsewhere, "olga")
    add(elsewhere, "paul")
    wordcount = str(ROOT / "examples" / "wordcount.py")
    done(dynamo("put", "-", "/book", key="olga.key"))
    new_job = ("new_job", "hers", wordcount, "--input", "/book", "--output", "/out")
    done(mapreduce(*new_job, key="olga.key"))
    assert "  owner    olga\n" in done(mapreduce("status", "hers", key="paul.key")).stdout
    header, row = done(mapreduce("jobs", key="paul.key")).stdout.splitlines()
    assert (header.split()[-1], row.split()[-1]) == ("owner", "olga")
    failed(mapreduce("rm", "hers", key="paul.key"), 2, "may not change the job hers of olga")


@pytest.mark.slow
def test_a_revoked_key_is_refused_within_seconds(elsewhere: ClusterConfig) -> None:
    add(elsewhere, "rob")
    done(dynamo("status", key="rob.key"))
    done(mapreduce("keys", "revoke", "rob", "--config", str(elsewhere.path)))
    wait_until(lambda: dynamo("status", key="rob.key").exit_code == 1, "the refusal of rob")
    assert "connected as" not in dynamo("status", key="rob.key").stdout
    listing = ("keys", "list", "--config", str(elsewhere.path))
    found = {one["name"]: one for one in json.loads(done(mapreduce(*listing, "--json")).stdout)}
    assert found["rob"]["revoked_at"] > found["rob"]["added_at"]
    assert "secret" not in found["rob"]
    (row,) = [line for line in done(mapreduce(*listing)).stdout.splitlines() if "rob" in line]
    assert not row.endswith("-")
    failed(mapreduce("keys", "revoke", "rob", *listing[2:]), 2, "rob has no valid key")
    add(elsewhere, "rob", "-o", "new.key")
    done(dynamo("status", key="new.key"))


@pytest.mark.slow
def test_key_variable_is_used_even_if_cluster_ini_has_no_keys_setting(
    elsewhere: ClusterConfig, monkeypatch: pytest.MonkeyPatch
) -> None:
    add(elsewhere, "ida")
    ini = Path("cluster.ini")
    lines = ini.read_text().splitlines(keepends=True)
    ini.write_text("".join(line for line in lines if not line.startswith("keys")))
    failed(mapreduce("jobs"), 2, "name a key file with DYNAMO_KEY")
    done(mapreduce("jobs", key="ida.key"))
    done(dynamo("ls", key="ida.key"))
    monkeypatch.setenv("DYNAMO_KEY", "ida.key")
    with Cluster(ini) as cluster:
        assert len(cluster.workers()) == 1


@pytest.mark.long
def test_a_cluster_without_keys_on_this_machine_ignores_the_key_variable(
    elsewhere: ClusterConfig,
) -> None:
    add(elsewhere, "jon")
    Path("open").mkdir()
    ini = write_config(Path("open").absolute(), nodes=1, workers=1).path
    try:
        done(mapreduce("up", "--config", str(ini), key="jon.key"))
        done(mapreduce("jobs", "--config", str(ini), key="jon.key"))
        Path("far").mkdir()
        copy = shutil.copy(ini, "far")
        failed(mapreduce("jobs", "--config", copy, key="jon.key"), 2, "unset DYNAMO_KEY")
    finally:
        done(mapreduce("down", "--config", str(ini), key="jon.key"))
