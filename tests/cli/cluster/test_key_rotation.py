"""A running cluster changes its key, or gets its first one, without a pause."""

import json
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from dynamo import keyfiles
from dynamo.config import ClusterConfig
from dynamo.errors import NotPermitted
from dynamo.net.client import Client
from mapreduce.cluster.launch.cluster_keys import SETTING
from mapreduce.cluster.launch.loopback import write_config
from tests.cli.cluster.keyed_commands import mapreduce
from tests.cli.conftest import done, failed
from tests.support.running import running
from tests.support.waiting import DEADLINE_S


@contextmanager
def writing(config: ClusterConfig, key: str) -> Iterator[None]:
    """Write continuously during the `with` block, and assert that no write fails."""
    stop, errors = threading.Event(), []

    def write() -> None:
        number = 0
        with Client(config.node_addresses.values(), key=key, timeout_s=DEADLINE_S) as store:
            while not stop.wait(0.01):
                try:
                    store.put(f"key{(number := number + 1) % 20}", b"value")
                except Exception as error:
                    errors.append(error)

    thread = threading.Thread(target=write)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
    assert errors == []


def is_served(config: ClusterConfig, key: str) -> bool:
    with Client(config.node_addresses.values(), key=key, timeout_s=DEADLINE_S) as store:
        try:
            store.get("key1")
        except NotPermitted:
            return False
    return True


@pytest.fixture(autouse=True)
def no_key_of_the_caller(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("DYNAMO_KEY", raising=False)


@pytest.mark.long
def test_rotating_the_server_key_fails_no_client_write(tmp_path: Path) -> None:
    config = write_config(tmp_path, workers=0, settings=SETTING)
    with running(config):
        at = ("--config", str(config.path))
        ann, old = str(tmp_path / "ann.key"), tmp_path / "old.key"
        done(mapreduce("keys", "add", "ann", "-o", ann, *at))
        keyfiles.write(old, keyfiles.read(tmp_path / "keys" / "server.key"))
        foreign = [tmp_path / "keys" / name for name in ("next.key.bak", "server.key.old")]
        for path in foreign:
            path.write_text("mine")
        unused = Client(config.node_addresses.values(), key=ann, timeout_s=DEADLINE_S)
        with writing(config, ann):
            assert "is announced" in done(mapreduce("keys", "rotate", *at)).output
            assert is_served(config, str(old))
            assert is_served(config, ann)  # connecting adds the new server key to ann.key
            assert "refuse the old one" in done(mapreduce("keys", "rotate", *at)).output
        assert not (tmp_path / "keys" / "next.key").exists()
        assert [path.read_text() for path in foreign] == ["mine", "mine"]
        with unused:  # this client was idle throughout the rotation
            assert unused.put("first", b"use").nodes
        assert not is_served(config, str(old))
        assert is_served(config, ann)
        done(mapreduce("status", *at))
        failed(mapreduce("keys", "rotate", *at, key=ann), 2, "needs the role server")


@pytest.mark.long
def test_keys_list_marks_the_key_files_that_a_sudden_rotation_has_outdated(tmp_path: Path) -> None:
    config = write_config(tmp_path, nodes=1, masters=0, workers=0, settings=SETTING)
    at = ("--config", str(config.path))

    def outdated() -> dict[str, bool]:
        listed = json.loads(done(mapreduce("keys", "list", "--json", *at)).stdout)
        return {user["name"]: bool(user["outdated_at"]) for user in listed}

    with running(config):
        ann, bob = str(tmp_path / "ann.key"), str(tmp_path / "bob.key")
        done(mapreduce("keys", "add", "ann", "-o", ann, *at))
        done(mapreduce("keys", "rotate", *at))
        done(mapreduce("keys", "add", "bob", "-o", bob, *at))
        assert outdated() == {"ann": False, "bob": False}
        assert "ann: key files outdated" in done(mapreduce("keys", "rotate", "--now", *at)).stdout
        assert outdated() == {"ann": True, "bob": False}
        assert (is_served(config, ann), is_served(config, bob)) == (False, True)
        done(mapreduce("keys", "revoke", "ann", *at))


@pytest.mark.long
def test_enabling_keys_on_a_running_cluster_fails_no_client_write(tmp_path: Path) -> None:
    config = write_config(tmp_path, workers=0)
    with running(config):
        at, ann = ("--config", str(config.path)), str(tmp_path / "ann.key")
        with writing(config, ""):
            done(mapreduce("keys", "init", "--rolling", *at))
            for server in "node-n1", "node-n2", "node-n3", "master-m1":
                done(mapreduce("down", server, *at))
                done(mapreduce("up", *at))
            done(mapreduce("keys", "add", "ann", "-o", ann, *at))
        with writing(config, ann):
            done(mapreduce("keys", "require", *at))
        assert is_served(config, ann) and not is_served(config, "")
        done(mapreduce("status", *at))
