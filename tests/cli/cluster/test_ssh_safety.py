"""`up --ssh` and `down --ssh` with outdated keys, other folders and unreachable hosts."""

import re
import shutil
import socket
from pathlib import Path

import pytest
from msgspec.structs import replace

from dynamo import keyfiles
from dynamo.cli.cluster import known_folders, survey
from dynamo.config import load
from dynamo.errors import ConfigError
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.cluster import keyed_commands
from tests.cli.cluster.sshd import ssh_server
from tests.cli.conftest import done, failed

A, B = "127.0.0.2", "127.0.0.3"
KEY = "keys/server.key"


@pytest.fixture
def server(tmp_path):
    with ssh_server(tmp_path / "sshd") as server:
        yield server
    for path in tmp_path.glob("*/cluster.ini"):
        ClusterProcesses(load(path)).down(say=lambda line: None)


def write_cluster(folder, hosts, sections="", settings=""):
    """Write a cluster.ini with one node on each host, and the servers' key."""
    folder.mkdir()
    nodes = "".join(
        f"[node n{number}]\naddress = {host}:{port}\n"
        for number, (host, port) in enumerate(zip(hosts, free_ports(len(hosts))), start=1)
    )
    cluster = f"[cluster]\npartitions = 4\nkeys = keys\n{settings}\n"
    (folder / "cluster.ini").write_text(cluster + nodes + sections)
    cluster_keys.create(folder / "keys", "dynamo")
    return folder


def copy_of(folder, name):
    """Copy a cluster's cluster.ini and keys, but no data, as a second administrator would."""
    ignored = shutil.ignore_patterns("var")
    return Path(shutil.copytree(folder, folder.with_name(name), ignore=ignored))


def mapreduce(folder, command, *arguments, key=""):
    config = f"--config={folder / 'cluster.ini'}"
    return keyed_commands.mapreduce(*command.split(), config, *arguments, key=key)


def dynamo(folder, *arguments):
    return keyed_commands.dynamo(*arguments, f"--config={folder / 'cluster.ini'}")


def running(folder):
    return [server.label for server in ClusterProcesses(load(folder / "cluster.ini")).running()]


def append(folder, text):
    with (folder / "cluster.ini").open("a") as file:
        file.write(text)


def use_new_key(folder):
    shutil.rmtree(folder / "keys")
    cluster_keys.create(folder / "keys", "dynamo")


# Keys --------------------------------------------------------------------------------------------


@pytest.mark.long
def test_copy_updates_an_older_key_but_never_a_newer_one(tmp_path, server):
    host = tmp_path / "host"
    first = write_cluster(tmp_path / "first", [A], server.section(A, host))
    done(mapreduce(first, "up --ssh"))
    before = copy_of(first, "before")
    done(mapreduce(first, "keys rotate --ssh"))
    halfway = copy_of(first, "halfway")
    done(mapreduce(first, "keys rotate --ssh"))
    current = (first / KEY).read_bytes()

    append(before, "# edited\n")
    for command in "up --ssh --copy", "up --ssh --copy --replace-key":
        failed(mapreduce(before, command), 1, "its key is kept, because it is newer")
    failed(mapreduce(halfway, "keys rotate --ssh"), 1, "its key is kept, because it is newer")
    assert (host / KEY).read_bytes() == current
    assert (host / "cluster.ini").read_text().endswith("# edited\n")

    done(mapreduce(first, "down --ssh"))
    shutil.copy(before / KEY, host / KEY)  # the host has missed the rotation
    assert f"{A}: server.key replaced" in done(mapreduce(first, "up --ssh --copy")).stdout
    assert (host / KEY).read_bytes() == current


@pytest.mark.long
def test_an_unrelated_key_needs_a_flag_unless_the_host_is_unused(tmp_path, server):
    host = tmp_path / "host"
    here = write_cluster(tmp_path / "here", [A], server.section(A, host))
    done(mapreduce(here, "up --ssh"))
    done(mapreduce(here, "down --ssh"))
    original = (host / KEY).read_bytes()
    use_new_key(here)
    failed(mapreduce(here, "up --ssh --copy"), 1, "`mapreduce up --ssh --copy --replace-key`")
    assert (host / KEY).read_bytes() == original
    assert running(host) == []
    done(mapreduce(here, "up --ssh --copy --replace-key"))
    assert (host / KEY).read_bytes() == (here / KEY).read_bytes()

    done(mapreduce(here, "down --ssh"))
    shutil.rmtree(host / "var")
    use_new_key(here)
    failed(mapreduce(here, "up --ssh"), 1, "replace it with `mapreduce up --ssh --copy`")
    done(mapreduce(here, "up --ssh --copy"))
    assert (host / KEY).read_bytes() == (here / KEY).read_bytes()
    assert sorted(path.name for path in host.iterdir()) == ["cluster.ini", "keys", "var"]


@pytest.mark.long
def test_ui_key_is_copied_to_the_host_of_the_dashboard_only(tmp_path, server):
    there = {A: tmp_path / "a", B: tmp_path / "b"}
    sections = "".join(server.section(host, folder) for host, folder in there.items())
    settings = f"ui = {B}:{free_ports(1)[0]}\nui_key = web/reader.key"
    here = write_cluster(tmp_path / "here", [A, B], sections, settings)
    output = done(mapreduce(here, "up --ssh")).stdout
    assert f"ui_key is not copied to {B}" in output
    assert "the cluster runs without its dashboard" in output

    (here / "web").mkdir()
    key = here / "web/reader.key"
    done(mapreduce(here, "keys add", "guest", "--role=reader", f"--output={key}"))
    assert f"{B}: the dashboard is at http" in done(mapreduce(here, "up --ssh")).stdout
    assert (there[B] / "web/reader.key").stat().st_mode & 0o777 == 0o600
    assert not (there[A] / "web").exists()
    assert "token=" in done(mapreduce(there[B], "ui", key=str(key))).stdout

    done(mapreduce(here, "keys rotate --ssh"))
    announced = keyfiles.read(here / KEY).servers
    keyfiles.replace(key, replace(keyfiles.read(key), servers=announced[::-1]))
    done(mapreduce(here, "up --ssh"))  # the two copies differ, but are the same key


# Folders -----------------------------------------------------------------------------------------


@pytest.mark.long
def test_up_over_ssh_refuses_an_empty_twin_and_names_the_real_folder(tmp_path, server):
    section = re.sub(r"folder = .*\n", "", server.section(A, tmp_path))
    first = write_cluster(tmp_path / "first", [A], section)
    done(mapreduce(first, "up --ssh"))
    done(dynamo(first, "put", "order", "paid"))
    done(mapreduce(first, "down"))

    second = copy_of(first, "second")
    failed(mapreduce(second, "up --ssh"), 1, f"Add `folder = {first}` to the section [host {A}]")
    assert not (second / "var").exists()
    append(second, f"folder = {first}\n")
    done(mapreduce(second, "up --ssh --copy"))
    assert done(dynamo(second, "get", "order")).stdout.strip() == "paid"


def remember(folder):
    """Record a folder as `up` does, after giving its node some data."""
    config = load(folder / "cluster.ini")
    config.nodes[0].data.mkdir(parents=True, exist_ok=True)
    (config.nodes[0].data / "data").touch()
    known_folders.remember(config, A, pytest.fail)


def other_folders(folder):
    return survey.survey_here(load(folder / "cluster.ini"), A, "cluster.ini").other_folders


@pytest.fixture
def first(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    folder = write_cluster(tmp_path / "first", [A])
    remember(folder)
    return folder


def test_a_host_reports_a_remembered_folder_only_while_it_holds_data(first):
    second = copy_of(first, "second")
    assert other_folders(second) == {str(first): {keyfiles.read(first / KEY).public}}
    assert other_folders(first) == {}
    first.with_name("link").symlink_to(first)
    assert other_folders(first.with_name("link")) == {}
    (first / "var/n1/data").unlink()
    assert other_folders(second) == {}


@pytest.mark.parametrize("setting", ["data = {first}/var/n1", f"[host {A}]\nfolder = /srv"])
def test_a_named_folder_or_the_same_data_folder_is_no_twin(first, setting):
    second = copy_of(first, "second")
    append(second, setting.format(first=first))
    assert other_folders(second) == {}


def test_a_host_remembers_the_last_folder_of_each_cluster_at_an_address(first):
    unrelated, moved = copy_of(first, "unrelated"), copy_of(first, "moved")
    use_new_key(unrelated)
    remember(unrelated)
    assert other_folders(moved).keys() == {str(first), str(unrelated)}
    remember(moved)
    assert other_folders(first).keys() == {str(moved), str(unrelated)}


def test_a_damaged_record_is_reported_and_then_replaced(first, tmp_path):
    (record,) = (tmp_path / "state").rglob("*.json")
    record.write_text("")
    second = copy_of(first, "second")
    with pytest.raises(ConfigError, match="is damaged"):
        other_folders(second)
    remember(first)
    assert other_folders(second).keys() == {str(first)}


def test_a_host_is_in_use_if_its_present_cluster_ini_has_data(first):
    new = first / "new.ini"
    new.write_text((first / "cluster.ini").read_text() + "data = elsewhere\n")
    assert survey.survey_here(load(new), A, "cluster.ini").is_in_use
    assert not survey.survey_here(load(new), A, "missing.ini").is_in_use


@pytest.mark.slow
def test_up_only_warns_if_the_host_cannot_remember(tmp_path, monkeypatch):
    (tmp_path / "file").touch()
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "file"))
    folder = write_cluster(tmp_path / "here", [A])
    try:
        assert "can't remember the cluster's folder" in done(mapreduce(folder, "up")).stderr
    finally:
        mapreduce(folder, "down")


@pytest.mark.long
def test_restart_remembers_the_folder_too(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    folder = write_cluster(tmp_path / "here", [A])
    try:
        done(mapreduce(folder, "up"))
        shutil.rmtree(tmp_path / "state")  # earlier releases recorded nothing
        done(mapreduce(folder, "restart --allow-pause"))
    finally:
        mapreduce(folder, "down")
    assert other_folders(copy_of(folder, "second")).keys() == {str(folder)}


# Unreachable hosts, and single servers -----------------------------------------------------------


@pytest.mark.long
def test_unreachable_hosts_are_skipped_but_other_failures_roll_back(tmp_path, server):
    hosts = A, B, "127.0.0.4"
    a, c = tmp_path / "a", tmp_path / "c"
    sections = server.section(A, a) + server.section(hosts[2], c)
    sections += server.section(B, tmp_path / "b", ssh_options=f"-F none -p {free_ports(1)[0]}")
    here = write_cluster(tmp_path / "here", hosts, sections)
    port = int(load(here / "cluster.ini").node("n1").address.rpartition(":")[2])
    with socket.create_server((A, port)):
        result = mapreduce(here, "up --ssh")
    failed(result, 1, "node n1 has ended")
    assert f"host {B}: ssh can't connect" in result.stderr
    assert running(a) == running(c) == []

    failed(mapreduce(here, "up --ssh"), 1, f"skipped {B}; the servers of the other hosts are")
    assert (running(a), running(c)) == (["node-n1"], ["node-n3"])
    assert done(mapreduce(here, "down --ssh", "n3")).output == f"{hosts[2]}: node n3 stopped\n"
    assert (running(a), running(c)) == (["node-n1"], [])


@pytest.mark.long
def test_down_over_ssh_stops_only_the_named_servers(tmp_path, server):
    host = tmp_path / "host"
    master = f"[master n1]\naddress = {A}:{free_ports(1)[0]}\n"
    here = write_cluster(tmp_path / "here", [A], f"data = n\n{master}{server.section(A, host)}")
    done(mapreduce(here, "up --ssh"))
    done(mapreduce(host, "up --workers 1"))
    assert "several servers are called 'n1'" in done(mapreduce(here, "down --ssh", "n1")).stderr
    assert "no server is called '-x'" in done(mapreduce(here, "down --ssh", "--", "-x")).stderr
    assert len(running(host)) == 3
    result = done(mapreduce(here, "down --ssh", "w1", "master-n1"))
    assert result.output == f"{A}: worker w1 stopped\n{A}: master n1 stopped\n"
    assert running(host) == ["node-n1"]


def test_down_says_that_a_named_server_belongs_to_another_host(tmp_path):
    folder = write_cluster(tmp_path / "here", [A, B])
    (folder / "var/log").mkdir(parents=True)
    (folder / "var/log/node-n1.log").touch()
    for options in [], ["--host", A]:
        result = done(mapreduce(folder, "down", "n1", "n2", *options))
        assert result.stderr == (
            f"warning: node n2 was not started here, and belongs to the host {B}; stop it "
            "there, or with `mapreduce down --ssh n2`\n"
        )
    assert done(mapreduce(write_cluster(tmp_path / "single", [A]), "down", "n1")).output == ""
