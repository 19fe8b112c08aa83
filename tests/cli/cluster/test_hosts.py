"""Servers on several hosts, and any number of workers on one: `mapreduce up` and `down`."""

import os
import shutil
import signal
import socket
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from dynamo import release
from dynamo.cli.dynamo import main as dynamo_main
from dynamo.cli.mapreduce import main
from dynamo.cli.options import open_store
from dynamo.config import load
from dynamo.errors import DynamoError
from mapreduce.cluster.launch import cluster_processes
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.cluster.sshd import SshServer, ssh_server
from tests.cli.conftest import done, failed
from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S, wait_until

A, B = "127.0.0.2", "127.0.0.3"


def two_hosts(folder: Path, sections: str = "") -> Path:
    """Write a cluster.ini with a store node on each of two loopback addresses."""
    folder.mkdir(exist_ok=True)
    one, other = free_ports(2)
    path = folder / "cluster.ini"
    nodes = f"[node n1]\naddress = {A}:{one}\n[node n2]\naddress = {B}:{other}\n"
    path.write_text(f"[cluster]\ntrusted_network = yes\n{nodes}{sections}")
    return path


def mapreduce(path: Path, *arguments: str) -> Result:
    return CliRunner().invoke(main, [*arguments, "--config", str(path)])


def running(path: Path) -> list[str]:
    return [server.label for server in ClusterProcesses(load(path)).running()]


# Starting and stopping one host at a time --------------------------------------------------------


def test_up_requires_host_or_ssh_if_the_cluster_has_several_hosts(tmp_path: Path) -> None:
    path = two_hosts(tmp_path)
    result = mapreduce(path, "up")
    failed(result, 2, f"has servers on 2 hosts:\n  {A}: node n1\n  {B}: node n2\n")
    assert "`mapreduce up --host NAME`" in result.stderr
    assert "`mapreduce up --ssh`" in result.stderr
    assert not (tmp_path / "var").exists()


@pytest.mark.parametrize("command", ["up", "down"])
def test_up_and_down_refuse_a_host_without_servers(tmp_path: Path, command: str) -> None:
    result = mapreduce(two_hosts(tmp_path), command, "--host", "c")
    failed(result, 2, f"no server is on a host 'c'; they are on {A}, {B}")


def test_up_refuses_to_start_a_server_with_another_machines_address(tmp_path: Path) -> None:
    path = tmp_path / "cluster.ini"
    path.write_text("[cluster]\ntrusted_network = yes\n[node n1]\naddress = 192.0.2.1:7401\n")
    result = mapreduce(path, "up")
    failed(result, 2, "192.0.2.1, the address of node n1, is not an address of this machine")
    assert result.stderr.startswith("warning: everyone who reaches these servers can read and")
    assert not (tmp_path / "var").exists()


@pytest.mark.slow
def test_each_host_starts_and_stops_its_own_servers(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cluster_processes, "OTHERS_S", 0.2)
    path = two_hosts(tmp_path)
    try:
        first = done(mapreduce(path, "up", "--host", A)).stdout
        assert first == "node n1 is running, waiting for servers on other hosts\n"
        assert running(path) == ["node-n1"]
        monkeypatch.setattr(cluster_processes, "OTHERS_S", 30.0)
        second = done(mapreduce(path, "up", "--host", B)).stdout
        assert second == f"node n2 answers on {load(path).node('n2').address}\n"
        with open_store(load(path)) as store:
            store.put("colour", b"green")
        assert done(mapreduce(path, "down", "--host", A)).stdout == "node n1 stopped\n"
        assert running(path) == ["node-n2"]
        assert done(mapreduce(path, "down", "node-n1")).stdout == ""
        assert done(mapreduce(path, "down", "node-n2")).stdout == "node n2 stopped\n"
    finally:
        mapreduce(path, "down")


@pytest.mark.slow
def test_down_accepts_a_bare_server_name_only_if_it_is_unambiguous(tmp_path: Path) -> None:
    path = write_config(tmp_path, nodes=2, workers=1).path
    text = path.read_text().replace("[node n1]", "[node n1]\ndata = elsewhere")
    path.write_text(text.replace("[worker w1]", "[worker n1]"))
    try:
        done(mapreduce(path, "up"))
        warnings = done(mapreduce(path, "down", "n1", "n3")).stderr
        assert "several servers are called 'n1'" in warnings
        assert "no server is called 'n3'" in warnings
        assert len(running(path)) == 4
        assert done(mapreduce(path, "down", "n2")).output == "node n2 stopped\n"
    finally:
        mapreduce(path, "down")


# Setting the number of workers with --workers ----------------------------------------------------


@pytest.mark.slow
def test_workers_option_sets_the_number_of_workers_until_down(tmp_path: Path) -> None:
    path = write_config(tmp_path, nodes=1, workers=1, slots=1).path
    try:
        more = done(mapreduce(path, "up", "--workers", "2")).stdout
        assert sorted(more.splitlines())[-2:] == ["worker w1 answers", "worker w2 answers"]
        again = done(mapreduce(path, "up", "--workers", "2")).stdout
        assert again.count("already running") == 4
        status = done(mapreduce(path, "status")).stdout
        assert status.count("0 of 1 slots in use") == 2
        fewer = done(mapreduce(path, "up", "--workers", "1")).stdout
        assert fewer.splitlines()[-1] == "worker w2 stopped"
        assert done(mapreduce(path, "status")).stdout.count("slots in use") == 1
        assert done(mapreduce(path, "up")).stdout.count("already running") == 3
        assert len(done(mapreduce(path, "down")).stdout.splitlines()) == 3
        assert list((tmp_path / "var" / "run").glob("*.json")) == []
    finally:
        mapreduce(path, "down")


@pytest.mark.slow
def test_up_stops_its_new_servers_when_its_caller_disconnects(tmp_path: Path) -> None:
    path = two_hosts(tmp_path)  # n1 would wait for n2
    reading, writing = os.pipe()
    os.close(writing)
    try:
        with pytest.raises(DynamoError, match=r"stopped: .* is gone"):
            ClusterProcesses(load(path), reading).up(print, A)
    finally:
        os.close(reading)
    assert running(path) == []


def test_workers_option_requires_a_master_and_a_node_on_the_host(tmp_path: Path) -> None:
    path = two_hosts(tmp_path)
    failed(mapreduce(path, "up", "--host", A, "--workers", "2"), 2, "workers need a master")
    (port,) = free_ports(1)
    master = f"[master m]\naddress = 127.0.0.1:{port}\n"
    path.write_text(path.read_text() + master)
    result = mapreduce(path, "up", "--host", "127.0.0.1", "--workers", "2")
    failed(result, 2, "host 127.0.0.1 has no store node, which workers need")
    assert not (tmp_path / "var" / "run" / "workers.json").exists()


# Starting and stopping all hosts through SSH -----------------------------------------------------


@pytest.fixture
def server(tmp_path: Path) -> Iterator[SshServer]:
    with ssh_server(tmp_path / "sshd") as server:
        yield server


@pytest.mark.parametrize("arguments", [["up", "--host", A], ["up", "--workers", "2"],
                                       ["down", "--host", A]])  # fmt: skip
def test_ssh_option_cannot_be_combined_with_host_or_workers(
    tmp_path: Path, arguments: list[str]
) -> None:
    result = mapreduce(two_hosts(tmp_path), *arguments, "--ssh")
    failed(result, 2, "; don't combine it with --host")


@pytest.mark.long
def test_ssh_option_copies_config_and_key_and_starts_and_stops_all_hosts(
    tmp_path: Path, server: SshServer, monkeypatch: pytest.MonkeyPatch
) -> None:
    there = {A: tmp_path / "a", B: tmp_path / "b"}
    sections = "".join(server.section(host, place) for host, place in there.items())
    path = two_hosts(tmp_path / "here", sections)
    done(mapreduce(path, "keys", "init"))
    key = path.parent / "keys" / "server.key"
    (key.parent / "ann.key").write_text("hers")
    try:
        told = done(mapreduce(path, "up", "--ssh")).stdout.splitlines()
        copied = {f"{host}: {name} copied" for host in there for name in (path.name, key.name)}
        assert copied <= set(told)
        assert told[-1] == "all servers answer"
        for place in there.values():
            modes = {one.name: one.stat().st_mode & 0o777 for one in place.glob("keys/*.key")}
            assert modes == {"server.key": 0o600}
            assert (place / "keys").stat().st_mode & 0o777 == 0o700
            assert (place / "keys" / "server.key").read_bytes() == key.read_bytes()
        assert [running(place / "cluster.ini") for place in there.values()] == [
            ["node-n1"],
            ["node-n2"],
        ]
        with monkeypatch.context() as environment:
            environment.setenv("DYNAMO_KEY", str(key))
            with open_store(load(path)) as store:
                assert sorted(store.put("colour", b"green").nodes) == ["n1", "n2"]
        stopped = done(mapreduce(path, "down", "--ssh")).stdout.splitlines()
        assert sorted(stopped) == [f"{A}: node n1 stopped", f"{B}: node n2 stopped"]

        (there[A] / "keys" / "server.key").write_text("another")
        result = mapreduce(path, "up", "--ssh")
        failed(result, 1, f"host {A}: keys/server.key differs from {key} here")
        assert not running(there[B] / "cluster.ini")
        replaced = done(mapreduce(path, "up", "--ssh", "--copy")).stdout
        assert f"{A}: server.key replaced\n" in replaced
    finally:
        for place in there.values():
            if (place / "cluster.ini").exists():
                mapreduce(place / "cluster.ini", "down")


@pytest.mark.long
def test_terminated_up_over_ssh_leaves_no_server_on_any_host(
    tmp_path: Path, server: SshServer
) -> None:
    there = {A: tmp_path / "a", B: tmp_path / "b"}
    sections = "".join(server.section(host, place) for host, place in there.items())
    path = two_hosts(tmp_path / "here", sections)
    command = [
        sys.executable,
        "-m",
        "dynamo.cli.mapreduce",
        "up",
        "--ssh",
        "--config",
        str(path),
    ]
    with subprocess.Popen(command, cwd=ROOT, stderr=subprocess.PIPE, text=True) as starting:
        configs = [place / "cluster.ini" for place in there.values()]
        wait_until(lambda: any(c.exists() and running(c) for c in configs), "a server")
        starting.terminate()
        errors = starting.communicate(timeout=DEADLINE_S)[1]
    assert starting.returncode == -signal.SIGTERM, errors
    # The remote `up` needs a moment to notice that its caller has disconnected.
    wait_until(lambda: not any(c.exists() and running(c) for c in configs), "their end")


@pytest.mark.long
def test_output_of_a_remote_bashrc_is_ignored(tmp_path: Path) -> None:
    greeting = "trap 'echo Bye' EXIT; echo Hello; printf 'no line end'; printf 'Error: oops' >&2"
    with ssh_server(tmp_path / "sshd", bashrc=greeting) as server:
        there = {A: tmp_path / "a", B: tmp_path / "b"}
        sections = "".join(server.section(host, place) for host, place in there.items())
        path = two_hosts(tmp_path / "here", sections)
        try:
            told = done(mapreduce(path, "up", "--ssh")).stdout
            assert told.endswith("all servers answer\n")
            assert "Hello" not in told
            assert "no line end" not in told
            (there[A] / "cluster.ini").write_text("[nodes]\n")
            failed(mapreduce(path, "down", "--ssh"), 1, "exit status 2: ")
            assert "oops" not in mapreduce(path, "down", "--ssh").stderr
        finally:
            for place in there.values():
                (place / "cluster.ini").write_text(path.read_text())
                mapreduce(place / "cluster.ini", "down")


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("ssh"), reason="needs ssh")
def test_ssh_connection_failure_names_the_host_and_the_reason(tmp_path: Path) -> None:
    (port,) = free_ports(1)
    options = f"ssh_options = -F none -p {port}\n"
    sections = "".join(f"[host {host}]\nssh = 127.0.0.1\n{options}" for host in (A, B))
    result = mapreduce(two_hosts(tmp_path, sections), "up", "--ssh")
    failed(result, 1, f"host {A}: ssh can't connect to 127.0.0.1: ")
    assert "Connection refused" in result.stderr


@pytest.mark.long
def test_up_over_ssh_reports_all_host_problems_before_starting_any_server(
    tmp_path: Path, server: SshServer
) -> None:
    old = tmp_path / "old-python"
    old.write_text("#!/bin/sh\necho 'mapreduce, version 0.0.1'\n")
    old.chmod(0o755)
    (tmp_path / "file").write_text("")
    (tmp_path / "b").mkdir()
    (tmp_path / "b" / "cluster.ini").write_text("[node other]\n")
    nodes = "".join(
        f"[node n{n}]\naddress = 127.0.0.{n}:{port}\n"
        for n, port in zip(range(4, 6), free_ports(2))
    )
    sections = [
        nodes,
        server.section(A, tmp_path / "a", python="/nowhere/python"),
        server.section(B, tmp_path / "b"),
        server.section("127.0.0.4", tmp_path / "c", python=str(old)),
        server.section("127.0.0.5", tmp_path / "file"),
    ]
    result = mapreduce(two_hosts(tmp_path / "here", "".join(sections)), "up", "--ssh")
    failed(result, 1, f"host {A}: `/nowhere/python -P -m mapreduce --version` there: not found: ")
    assert f"add python = PATH to [host {A}]" in result.stderr
    assert f"host {B}: {tmp_path}/b/cluster.ini differs from " in result.stderr
    assert release.too_old("host 127.0.0.4", "0.0.1") in result.stderr
    assert f"host 127.0.0.5: the folder {tmp_path}/file can't be used: " in result.stderr
    assert (tmp_path / "b" / "cluster.ini").read_text() == "[node other]\n"
    assert not any((tmp_path / place / "var").exists() for place in ("a", "b", "c", "here"))


@pytest.mark.long
@pytest.mark.systems
def test_up_over_ssh_rolls_back_if_one_host_fails_and_runs_jobs_after_a_retry(
    tmp_path: Path, server: SshServer
) -> None:
    there = {A: tmp_path / "a", B: tmp_path / "b"}
    sections = "".join(server.section(host, place) for host, place in there.items())
    ports = free_ports(6)
    for n, host in enumerate((A, B, B), start=1):
        sections += f"[master m{n}]\naddress = {host}:{ports.pop()}\nelection = {host}:"
        sections += f"{ports.pop()}\n"
    for n in (1, 2):
        sections += f"[worker w{n}]\nnode = n{n}\nslots = 1\n"
    path = two_hosts(tmp_path / "here", sections)
    try:
        with socket.create_server((A, port_of(path, "n1"))):
            result = mapreduce(path, "up", "--ssh")
        failed(result, 1, f"host {A}: `mapreduce up`, exit status 1: node n1 has ended; its log")
        assert f"{B}: master m2 stopped" in result.stdout
        assert [running(place / "cluster.ini") for place in there.values()] == [[], []]

        assert done(mapreduce(path, "up", "--ssh")).stdout.endswith("all servers answer\n")
        again = done(mapreduce(path, "up", "--ssh")).stdout
        assert again.count("already running") == 7
        book = tmp_path / "book.txt"
        book.write_text("to be or not to be\n" * 100)
        done(CliRunner().invoke(dynamo_main, ["put", str(book), "/book", "--config", str(path)]))
        wordcount = str(ROOT / "examples" / "wordcount.py")
        done(mapreduce(path, "new_job", "wc", wordcount, "--input", "/book", "--output", "/out"))
        assert "succeeded" in done(mapreduce(path, "run_job", "wc", "--wait")).stdout

        path.write_text(path.read_text().replace("slots = 1", "slots = 2"))
        failed(mapreduce(path, "up", "--ssh"), 1, "replace it with `mapreduce up --ssh --copy`")
        replaced = done(mapreduce(path, "up", "--ssh", "--copy")).stdout
        assert replaced.count("cluster.ini replaced") == 2
        assert done(mapreduce(path, "down", "--ssh")).stdout.count(" stopped") == 7
    finally:
        for place in there.values():
            if (place / "cluster.ini").exists():
                mapreduce(place / "cluster.ini", "down")


def port_of(path: Path, node: str) -> int:
    return int(load(path).node(node).address.rpartition(":")[2])
