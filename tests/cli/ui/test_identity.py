"""A dashboard keeps a narrow key, and its links give no more rights than DYNAMO_KEY."""

import re
import shlex
from urllib.request import HTTPCookieProcessor, ProxyHandler, build_opener

import pytest

from dynamo import keyfiles
from dynamo.cli.ui.identity import Identity
from dynamo.keyfiles import Role
from dynamo.net.transport.sockets import new_key
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.cli.cluster.keyed_commands import add, mapreduce
from tests.cli.conftest import done, failed
from tests.support.running import running
from tests.support.waiting import DEADLINE_S, wait_until

RESTART = "restart", "--only"


@pytest.fixture
def address(tmp_path, monkeypatch):
    """Run a node in the current folder, and yield the address of its stopped dashboard."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("DYNAMO_CONFIG", raising=False)
    config = write_config(tmp_path, nodes=1, masters=0, workers=0, settings="keys = keys")
    with running(config):
        add(config, "guest", "--role", "reader")
        address = f"127.0.0.1:{free_ports(1)[0]}"
        set_in_cluster_ini(tmp_path, f"ui = {address}")
        yield address


def set_in_cluster_ini(folder, setting):
    path = folder / "cluster.ini"
    path.write_text(path.read_text().replace("[cluster]", f"[cluster]\n{setting}"))


def is_guest(result):
    """Open the link that a command has printed, and return whether the page acts as guest."""
    link = re.search(r"http://\S+", done(result).stdout)[0]
    browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())
    with browser.open(link, timeout=DEADLINE_S) as page:
        return "guest" in page.read().decode()


@pytest.mark.slow
def test_a_restart_keeps_the_key_and_a_wider_start_warns(address, tmp_path):
    assert is_guest(mapreduce("up", key="guest.key"))
    assert "warning" not in done(mapreduce(*RESTART, f"ui-{address}")).output
    assert is_guest(mapreduce("ui", key="guest.key"))

    assert f"choose from n1, ui-{address}" in done(mapreduce("down", "ui")).stderr
    done(mapreduce("down", address))
    started = mapreduce("up")
    assert not is_guest(started)
    assert f"add `ui_key = {tmp_path}/guest.key`" in started.stderr
    refused = mapreduce("ui", key="guest.key")
    failed(refused, 2, "the dashboard uses the servers' key, so its link would give more rights")
    assert "token" not in refused.output + done(mapreduce("up", key="guest.key")).output


@pytest.mark.long
def test_the_dashboard_starts_with_ui_key_or_not_at_all(address, tmp_path):
    done(mapreduce("up"))
    set_in_cluster_ini(tmp_path, "ui_key = guest.key")
    assert "does not use `ui_key` before its next start" in done(mapreduce("up")).stderr
    done(mapreduce(*RESTART, f"ui-{address}", key="keys/server.key"))
    assert is_guest(mapreduce("ui"))

    (tmp_path / "guest.key").unlink()
    output = done(mapreduce(*RESTART, f"ui-{address}")).output
    assert "the cluster runs without its dashboard" in output
    failed(mapreduce("ui"), 2, f"can't read the key file {tmp_path}/guest.key")


@pytest.mark.long
def test_the_advice_of_a_sudden_rotation_renews_the_dashboards_key(address, tmp_path):
    (tmp_path / "guest.key").rename("ui.key")
    set_in_cluster_ini(tmp_path, "ui_key = ui.key")
    done(mapreduce("up"))
    advice = done(mapreduce("keys", "rotate", "--now")).stdout
    assert "guest: key files outdated; delete the old files" in advice
    (tmp_path / "ui.key").unlink()
    for command in re.findall(r"^  mapreduce (.*)", advice, re.MULTILINE):
        result = done(mapreduce(*shlex.split(command)))
    assert "the dashboard is at" in result.stdout
    assert keyfiles.read("ui.key").role is Role.READER
    link = re.search(r"http://\S+", result.stdout)[0]
    browser = build_opener(ProxyHandler({}), HTTPCookieProcessor())
    browser.open(link, timeout=DEADLINE_S).close()

    def lists_files():
        with browser.open(f"http://{address}/data", timeout=DEADLINE_S) as page:
            return "There are no files yet" in page.read().decode()

    wait_until(lists_files, "an answer from the store")


@pytest.mark.long
def test_a_dashboard_that_recorded_no_key_is_not_assumed_to_be_narrow(address, tmp_path):
    done(mapreduce("up", key="guest.key"))
    (tmp_path / f"var/run/ui-{address}.identity").unlink()
    failed(mapreduce("ui", key="guest.key"), 2, "the dashboard may use any key")
    assert "previous key is not known" in done(mapreduce(*RESTART, f"ui-{address}")).output


def test_ui_refuses_a_ui_key_that_is_wider_than_the_callers_or_has_no_effect(tmp_path):
    config = write_config(tmp_path, settings="keys = keys\nui_key = user.key")
    for role in Role.READER, Role.USER:
        keyfiles.write(tmp_path / f"{role}.key", new_key("ann", role, cluster="dynamo"))
    command = "ui", f"--config={config.path}"
    failed(mapreduce(*command, key=str(tmp_path / "reader.key")), 2, "would give more rights")
    config.path.write_text(config.path.read_text().replace("keys = keys", "trusted_network = yes"))
    failed(mapreduce(*command), 2, "has `ui_key` but no `keys`")


@pytest.mark.parametrize(
    ("dashboard", "caller", "exceeds"),
    [
        ("server server", "ann reader", True),
        ("server server", "ann user", True),
        ("server server", "ann admin", False),
        ("bob admin", "ann user", True),
        ("bob user", "ann user", True),
        ("ann user", "ann user", False),
        ("ann user", "ann reader", True),
        ("bob reader", "ann reader", False),
        ("bob reader", "ann user", False),
    ],
)
def test_which_keys_give_a_dashboard_more_rights(dashboard, caller, exceeds):
    first, second = (
        Identity(name, Role(role), "", 0) for name, role in (dashboard.split(), caller.split())
    )
    assert first.exceeds(second) == exceeds
