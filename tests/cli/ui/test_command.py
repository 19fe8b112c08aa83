"""`mapreduce ui`, and the dashboard that `mapreduce up` starts."""

import re
import socket
import stat
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import pytest
from click.testing import CliRunner, Result

from dynamo.cli.mapreduce import main
from dynamo.cli.ui import command as ui_command
from dynamo.config import ClusterConfig, load
from dynamo.errors import ConfigError
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, servers
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.support.running import running
from tests.support.waiting import DEADLINE_S


def ui(config: ClusterConfig, *arguments: str) -> Result:
    return CliRunner().invoke(main, ["ui", *arguments, "--config", str(config.path)])


@pytest.mark.parametrize("address", ["10.0.0.5:7480", "0.0.0.0:7480", "127.0.0.1", "127.0.0.1:0"])
def test_dashboard_refuses_an_unprotected_or_invalid_address(tmp_path: Path, address: str) -> None:
    refused = ui(write_config(tmp_path), address)
    assert refused.exit_code == 2, refused.output
    assert address.partition(":")[0] in refused.stderr


def test_non_loopback_dashboard_in_cluster_ini_requires_keys(tmp_path: Path) -> None:
    write_config(tmp_path, settings="keys = keys\nui = 10.0.0.5:7480")
    path = tmp_path / "cluster.ini"
    path.write_text(path.read_text().replace("keys = keys", "trusted_network = yes"))
    with pytest.raises(ConfigError, match=r"cluster.ini:3: .*10\.0\.0\.5"):
        load(path)


def test_ui_command_names_the_packages_to_install(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ui_command, "PACKAGES", ("no_such_package",))
    refused = ui(write_config(tmp_path))
    assert refused.exit_code == 2
    assert "pip install no_such_package" in refused.stderr


@pytest.mark.slow
def test_up_starts_a_dashboard_whose_links_work_once(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    settings = f"keys = keys\nui = {address}"
    config = write_config(tmp_path, nodes=1, workers=0, settings=settings)
    assert [server.label for server in servers(config)] == ["node-n1", "master-m1", f"ui-{address}"]
    with running(config):
        links = []
        for _ in range(2):
            links.append(ui(config).output.split()[-1])
            assert get(links[-1]) == 303
            assert get(links[-1]) == 403
        assert links[0] != links[1]
        status = CliRunner().invoke(main, ["status", "--config", str(config.path)])
        assert re.search(rf"^ui .*{address}", status.output, re.MULTILINE)
        file = ui_command.link_file(config, address)
        assert stat.S_IMODE(file.stat().st_mode) == 0o600
    assert not file.exists()
    assert ClusterProcesses(config).running() == {}


@pytest.mark.slow
def test_the_cluster_runs_if_the_port_of_its_dashboard_is_in_use(tmp_path: Path) -> None:
    with socket.create_server(("127.0.0.1", 0)) as other:
        address = f"127.0.0.1:{other.getsockname()[1]}"
        config = write_config(tmp_path, nodes=1, masters=0, workers=0, settings=f"ui = {address}")
        processes = ClusterProcesses(config)
        try:
            up = CliRunner().invoke(main, ["up", "--config", str(config.path)])
            assert up.exit_code == 0, up.output
            assert f"can't listen on {address}: Address already in use; stop what uses" in up.output
            assert [server.label for server in processes.running()] == ["node-n1"]
            other.close()
            up = CliRunner().invoke(main, ["up", "--config", str(config.path)])
            assert f"the dashboard is at http://{address}/" in up.output
        finally:
            processes.down(lambda line: None)


@pytest.mark.slow
def test_behind_a_proxy_every_link_leads_to_a_page_below_the_public_url(tmp_path: Path) -> None:
    address = f"127.0.0.1:{free_ports(1)[0]}"
    settings = f"ui = {address}\nui_url = https://example.org/mr"
    config = write_config(tmp_path, nodes=1, workers=0, settings=settings)
    headers = {"Host": "example.org"}

    def links_of(path: str) -> set[str]:
        with closing(HTTPConnection(address, timeout=DEADLINE_S)) as connection:
            connection.request("GET", path, headers=headers)
            reply = connection.getresponse()
            assert reply.status < 400, path
            if cookie := reply.getheader("set-cookie"):
                headers["Cookie"] = cookie.partition(";")[0]
            links = re.findall(r'(?:href|src|action)="(/[^"]*)"', reply.read().decode())
            return {*links, *filter(None, [reply.getheader("location")])}

    with running(config):
        assert get(f"http://{address}/mr/jobs") == 403
        seen, found = set(), {ui(config).output.split()[-1].removeprefix("https://example.org")}
        while new := found - seen:
            assert all(link.startswith("/mr/") for link in new)
            seen |= new
            found = found.union(*map(links_of, new))
    assert {"/mr/cluster", "/mr/data", "/mr/static/style.css"} <= seen


def test_no_template_has_a_link_that_leaves_the_public_url() -> None:
    for template in Path(ui_command.__file__).with_name("templates").iterdir():
        assert not re.search(r'(href|src|action)="/', template.read_text()), template


def get(link: str) -> int:
    """Request a link, and return the HTTP status code."""
    address, _, path = link.removeprefix("http://").partition("/")
    connection = HTTPConnection(address, timeout=DEADLINE_S)
    try:
        connection.request("GET", f"/{path}")
        return connection.getresponse().status
    finally:
        connection.close()
