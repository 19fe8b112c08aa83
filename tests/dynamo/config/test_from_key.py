"""A client without a cluster.ini takes the cluster's addresses from its key file."""

import errno
import os
from pathlib import Path

import pytest
from msgspec.structs import replace

from dynamo import keyfiles
from dynamo.config import load
from dynamo.config.from_key import addresses_of, check_environment_path, load_for_client
from dynamo.errors import ConfigError
from dynamo.net.transport.sockets import new_key

INI = """
[cluster]
name = shop
timeout_s = 25
keys = keys
[node n1]
address = 127.0.0.1:7401
host = one
zone = east
[master m1]
address = [::1]:7400
"""


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    Path("shop.ini").write_text(INI)
    key = new_key("ann", keyfiles.Role.USER, cluster="shop")
    keyfiles.write(Path("ann.key"), replace(key, addresses=addresses_of(load("shop.ini"))))


def test_key_file_provides_the_cluster_name_timeout_and_addresses() -> None:
    config = load_for_client("cluster.ini", "ann.key")
    assert (config.required_name, config.timeout_s) == ("shop", 25)
    assert config.master_addresses == {"m1": "[::1]:7400"}
    assert [(n.address, n.host, n.zone) for n in config.nodes] == [
        ("127.0.0.1:7401", "one", "east")
    ]


def test_cluster_ini_takes_precedence_over_the_key_file() -> None:
    Path("cluster.ini").write_text(INI.replace("7401", "7409"))
    assert load_for_client("cluster.ini", "ann.key").node_addresses == {"n1": "127.0.0.1:7409"}


def test_error_for_an_invalid_address_names_the_key_file() -> None:
    Path("ann.key").write_text(Path("ann.key").read_text().replace(":7401", ""))
    with pytest.raises(ConfigError, match=r"ann\.key: the address of n1: "):
        load_for_client("cluster.ini", "ann.key")


@pytest.fixture
def private_folder(monkeypatch: pytest.MonkeyPatch) -> None:
    """Refuse lookups below `private/`. A real permission would not stop root."""
    real_stat = os.stat

    def stat(path, **options):
        if "private/" in os.path.relpath(str(path)):
            raise PermissionError(errno.EACCES, "Permission denied", str(path))
        return real_stat(path, **options)

    monkeypatch.setattr(os, "stat", stat)


@pytest.mark.usefixtures("private_folder")
@pytest.mark.parametrize("key", ["", "ann.key"])
def test_client_needs_no_access_to_data_folders(key: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DYNAMO_KEY", key)
    Path("cluster.ini").write_text(INI.replace("keys = keys", "data = private"))
    assert load("cluster.ini").client_key == key


@pytest.mark.usefixtures("private_folder")
def test_inaccessible_config_is_not_reported_as_missing(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("DYNAMO_CONFIG", "private/cluster.ini")
    check_environment_path()
    monkeypatch.setenv("DYNAMO_CONFIG", "absent/cluster.ini")
    with pytest.raises(ConfigError, match="no such file; this path comes from the environment"):
        check_environment_path()
