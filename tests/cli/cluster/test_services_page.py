"""The systemd units and container commands of docs/operating/services.md run a cluster."""

import json
import os
import re
import shlex
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from click.testing import CliRunner

from dynamo.cli.dynamo import main as dynamo
from dynamo.cli.mapreduce import main as mapreduce
from dynamo.config import load
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from tests.support.paths import ROOT
from tests.support.waiting import DEADLINE_S, wait_until

PAGE = (ROOT / "docs/operating/services.md").read_text("utf-8")
DEPLOY = ROOT / "examples/deploy"
DOCKERFILE = (DEPLOY / "Dockerfile").read_text()
BIN = Path(sys.executable).parent
DOCKER_STOPS_S = 10

Start = Callable[[list[str]], "subprocess.Popen[bytes]"]


def block(first_line: str) -> str:
    """Return the rest of the page's code block that begins with `first_line`."""
    (found,) = re.findall(rf"^```\w+\n{re.escape(first_line)}\n(.*?)^```$", PAGE, re.DOTALL | re.M)
    return found


def units() -> dict[str, str]:
    """Return the contents of the systemd unit files by name."""
    names = (f"dynamo-{kind}@.service" for kind in ("node", "master", "worker", "s3"))
    return {name: (DEPLOY / name).read_text() for name in names}


def setting(unit: str, key: str) -> str:
    (value,) = re.findall(rf"^{key}=(.*)$", unit, re.M)
    return value


def unit_commands(server_names: list[str]) -> list[list[str]]:
    """Return the systemd command lines for a node, a master, a worker and a gateway."""
    lines = [setting(unit, "ExecStart") for unit in units().values()]
    return [
        shlex.split(line.replace("/opt/dynamo/bin", str(BIN)).replace("%i", name))
        for line, name in zip(lines, server_names, strict=True)
    ]


def container_commands() -> list[list[str]]:
    """Return the commands that Docker runs, which are the arguments after the image name."""
    lines = [shlex.split(line) for line in re.findall(r"^\$ server (.*)$", PAGE, re.M)]
    return [words[words.index("dynamo") + 1 :] for words in lines]


@pytest.fixture
def start(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Start]:
    """Yield a function that starts a server with the page's cluster.ini and environment."""
    data = block("[cluster]").replace("/var/lib", str(tmp_path))
    config = write_config(tmp_path, nodes=1, workers=1, slots=1, settings=data)
    for variable in (setting(units()["dynamo-node@.service"], "Environment"),
                     *re.findall(r"^ENV (DYNAMO.*)$", DOCKERFILE, re.M)):  # fmt: skip
        name, _, path = variable.partition("=")
        assert path == "/etc/dynamo/cluster.ini"
        monkeypatch.setenv(name, str(config.path))
    monkeypatch.setenv("PATH", f"{BIN}:{os.environ['PATH']}")
    started: list[subprocess.Popen[bytes]] = []

    def start(command: list[str]) -> "subprocess.Popen[bytes]":
        started.append(subprocess.Popen(command, cwd="/", stdout=subprocess.DEVNULL))
        return started[-1]

    yield start
    for server in started:
        server.kill()
        server.wait()


def run_with_servers(start: Start, commands: list[list[str]], *request: str) -> str:
    """Start the servers, run a `dynamo` command, stop the servers, and return the output.

    The node starts last.
    """
    servers = [start(command) for command in reversed(commands)]
    wait_until(lambda: CliRunner().invoke(mapreduce, ["status"]).exit_code == 0, "all servers")
    printed = CliRunner().invoke(dynamo, request).stdout
    for server in servers:
        server.terminate()
    assert [server.wait(DOCKER_STOPS_S) for server in servers] == [0] * len(servers)
    return printed


@pytest.mark.long
def test_units_and_containers_run_a_cluster(start: Start, tmp_path: Path) -> None:
    """The containers share the units' data folder, so they read what the units stored."""
    path = tmp_path / "cluster.ini"
    without_gateway = path.read_text()
    path.write_text(f"{without_gateway}[s3 g1]\naddress = 127.0.0.1:{free_ports(1)[0]}\n")
    run_with_servers(start, unit_commands(["n1", "m1", "w1", "g1"]), "put", "colour", "green")
    path.write_text(without_gateway)
    assert run_with_servers(start, container_commands(), "get", "colour") == "green"
    assert {"n1", "m1"} <= {path.name for path in (tmp_path / "dynamo").iterdir()}
    assert json.loads(re.findall(r"^CMD (.*)$", DOCKERFILE, re.M)[0]) == container_commands()[0]


@pytest.mark.slow
def test_configuration_error_exits_with_the_status_that_prevents_a_restart(start: Start) -> None:
    for unit, command in zip(units().values(), unit_commands(["x"] * 4)):
        assert start(command).wait(DEADLINE_S) == int(setting(unit, "RestartPreventExitStatus"))


@pytest.mark.slow
@pytest.mark.skipif(not shutil.which("systemd-analyze"), reason="needs systemd-analyze")
def test_systemd_units_pass_systemd_analyze(tmp_path: Path) -> None:
    for name, unit in units().items():
        (tmp_path / name).write_text(unit.replace("/opt/dynamo/bin", str(BIN)))
    command = ["systemd-analyze", "verify", *(str(tmp_path / name) for name in units())]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stdout + done.stderr) == (0, "")


def test_keys_init_accepts_a_cluster_ini_with_non_loopback_addresses(tmp_path: Path) -> None:
    (path := tmp_path / "cluster.ini").write_text("[node n1]\naddress = 192.0.2.1:7400\n")
    assert CliRunner().invoke(mapreduce, ["keys", "init", "--config", str(path)]).exit_code == 0
    assert (load(path).keys / "server.key").is_file()


def test_service_accounts_have_a_home_folder_for_installing_job_requirements() -> None:
    users = re.findall(r"useradd .*", PAGE + DOCKERFILE)
    assert len(users) == 3
    assert all("--create-home" in user for user in users)
