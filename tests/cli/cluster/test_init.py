"""`mapreduce init`, and `mapreduce up` without a cluster.ini."""

import os
import pty
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from dynamo.cli.mapreduce import main
from dynamo.config import KEYS, load
from tests.cli.conftest import done, failed
from tests.support.waiting import DEADLINE_S


@pytest.fixture(autouse=True)
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("DYNAMO_CONFIG", raising=False)
    return tmp_path


def mapreduce(*arguments: str) -> Result:
    return CliRunner().invoke(main, arguments)


def test_init_writes_a_short_config_and_never_overwrites_an_existing_config(folder: Path) -> None:
    assert done(mapreduce("init")).stdout == (
        "cluster.ini written: 3 store nodes, 1 master and 3 workers\n"
        "start them with `mapreduce up`\n"
    )
    text = (folder / "cluster.ini").read_text()
    assert len(text.splitlines()) < 30
    assert "compression = zstd" in text.splitlines()
    assert private_files(folder) == {"keys": 0o700, "keys/server.key": 0o600}
    failed(mapreduce("init", "--nodes", "1"), 2, "cluster.ini exists already, and is not changed")
    assert (folder / "cluster.ini").read_text() == text


@pytest.fixture(autouse=True)
def usual_umask() -> Iterator[None]:
    """Set the umask to 022, because a umask of 077 would make every file private."""
    before = os.umask(0o022)
    yield
    os.umask(before)


def private_files(folder: Path) -> dict[str, int]:
    """Return the modes of the files and folders that only their owner can access."""
    modes = {str(one.relative_to(folder)): one.stat().st_mode & 0o777 for one in folder.rglob("*")}
    return {path: mode for path, mode in modes.items() if not mode & 0o077}


def test_init_creates_the_folder_and_prints_how_to_start_the_cluster_there(
    folder: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    printed = done(mapreduce("init", "a/b", "--nodes", "2", "--workers", "3")).stdout
    assert printed.endswith("start them with `cd a/b && mapreduce up`\n")
    config = load(folder / "a" / "b" / "cluster.ini")
    assert [worker.node for worker in config.workers] == ["n1", "n2", "n1"]
    monkeypatch.setenv("DYNAMO_CONFIG", "other.ini")  # a plain `mapreduce up` would read this file
    printed = done(mapreduce("init", "c d")).stdout
    assert printed.endswith("start them with `cd 'c d' && mapreduce up --config cluster.ini`\n")


def test_init_chooses_free_ports() -> None:
    done(mapreduce("init"))
    config = load("cluster.ini")
    for address in [*config.node_addresses.values(), *config.master_addresses.values()]:
        host, _, port = address.partition(":")
        socket.create_server((host, int(port))).close()


@pytest.mark.parametrize(("count", "nodes", "masters"), [(2, 3, 1), (3, 3, 3), (5, 5, 3)])
def test_init_spreads_nodes_workers_and_masters_over_the_hosts(
    count: int, nodes: int, masters: int
) -> None:
    hosts = [f"127.0.0.{number}" for number in range(2, count + 2)]
    printed = done(mapreduce("init", "--hosts", ",".join(hosts))).stdout
    assert "`mapreduce up --ssh`" in printed
    config = load("cluster.ini")
    assert not config.trusted_network
    assert [node.host for node in config.nodes] == (hosts * 2)[:nodes]
    assert [worker.host for worker in config.workers] == (hosts * 2)[:nodes]
    assert [master.host for master in config.masters] == hosts[:masters]


def test_three_workers_on_each_host_use_all_its_cores(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("dynamo.config.layout.usable_cpus", lambda: 8)
    hosts = ["127.0.0.2", "127.0.0.3", "127.0.0.4"]
    done(mapreduce("init", "--hosts", ",".join(hosts), "--nodes", "9"))
    workers = load("cluster.ini").workers
    for host in hosts:
        assert [worker.slots for worker in workers if worker.host == host] == [3, 3, 2]


@pytest.mark.slow
def test_init_requires_keys_for_remote_hosts_unless_the_network_is_trusted(
    folder: Path,
) -> None:
    hosts = ("--hosts", "192.0.2.1,192.0.2.2,192.0.2.3")
    failed(mapreduce("init", *hosts, "--no-keys"), 2, "without keys, everyone who reaches")
    assert list(folder.iterdir()) == []
    done(mapreduce("init", *hosts))
    assert load("cluster.ini").keys == folder / "keys"
    done(mapreduce("init", "trusted", *hosts, "--trusted-network"))
    assert load("trusted/cluster.ini").trusted_network
    done(mapreduce("init", "local", "--no-keys"))
    for other in ("trusted", "local"):
        assert load(f"{other}/cluster.ini").keys is None
        assert not private_files(folder / other)


def test_init_resolves_host_names_and_keeps_them_in_the_config(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    addresses = {"ann": "192.0.2.1", "bob": "192.0.2.2"}
    monkeypatch.setattr(socket, "gethostbyname", addresses.__getitem__)  # avoids DNS lookups
    done(mapreduce("init", "--hosts", "ann,bob", "--trusted-network"))
    config = load("cluster.ini")
    assert [host.name for host in config.hosts] == ["ann", "bob"]
    assert config.node("n2").address.startswith("192.0.2.2:")


@pytest.mark.parametrize(
    ("hosts", "reason"),
    {
        "127.0.0.2,127.0.0.3,127.0.0.4": "--nodes 2 is too few: each of the 3 hosts needs one",
        "127.0.0.2,127.0.0.2": "127.0.0.2 and 127.0.0.2 are the same host",
        "127.0.0.1,192.0.2.1": "127.0.0.1 has the loopback address 127.0.0.1 here",
        "0.0.0.0": "0.0.0.0 is not the address of one machine",
        "127.0.0.2,": "host '': a name is 1 to 63 letters",
    }.items(),
)
def test_init_refuses_an_invalid_host_list(folder: Path, hosts: str, reason: str) -> None:
    command = ["init", "x", "--nodes", "2", "--trusted-network", "--hosts", hosts]
    failed(mapreduce(*command), 2, reason)
    assert list(folder.iterdir()) == []


def test_more_nodes_than_partitions_are_refused(folder: Path) -> None:
    failed(mapreduce("init", "x", "--nodes", "65"), 2, "default of 64 partitions")
    assert list(folder.iterdir()) == []


def test_init_settings_option_lists_every_setting(folder: Path) -> None:
    printed = done(mapreduce("init", "--settings")).stdout
    assert list(folder.iterdir()) == []
    for kind, keys in KEYS.items():
        section = printed.partition(f"[{kind}")[2].partition("\n\n")[0]
        listed = {line.split()[0] for line in section.splitlines()[1:]}
        assert {key.name for key in keys} <= listed


# `mapreduce up` ----------------------------------------------------------------------------------


def test_up_without_a_config_file_suggests_init(folder: Path) -> None:
    failed(mapreduce("up"), 2, "cluster.ini: no such file; write one with `mapreduce init`")
    assert list(folder.iterdir()) == []


@pytest.mark.long
def test_up_with_init_writes_a_file_and_starts_its_servers() -> None:
    try:
        printed = done(mapreduce("up", "--init")).stdout
        assert printed.startswith("cluster.ini written: ")
        assert printed.count(" answers") == 7
        assert done(mapreduce("up", "--init")).stdout.count("already running") == 7
    finally:
        mapreduce("down")


@pytest.mark.slow
@pytest.mark.parametrize(("answer", "writes"), [(b"n\n", False), (b"\n", True)])
def test_up_offers_to_write_a_file_at_a_terminal(folder: Path, answer: bytes, writes: bool) -> None:
    (folder / "var").touch()  # a file in place of the data folder keeps servers from starting
    terminal, its_end = pty.openpty()
    try:
        os.write(terminal, answer)
        command = [sys.executable, "-P", "-m", "dynamo.cli.mapreduce", "up"]
        ended = subprocess.run(
            command, stdin=its_end, stdout=its_end, stderr=its_end, timeout=DEADLINE_S, check=False
        )
        assert b"Write one, for a cluster on this machine? [Y/n]" in os.read(terminal, 10_000)
    finally:
        os.close(terminal)
        os.close(its_end)
    assert ended.returncode == 2
    assert (folder / "cluster.ini").exists() == writes
