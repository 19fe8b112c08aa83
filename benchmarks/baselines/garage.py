"""A three-node Garage cluster on loopback. Garage is available from conda-forge.

Like our nodes, each node stores a replica of all data and waits for fsync. All other settings are
Garage's defaults.
"""

import os
import secrets
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

from benchmarks.support.s3_clients import REGION, Endpoint
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.cluster.launch.processes import wait_for

NODES = 3
READY_S = 30.0
SETTINGS = """
metadata_dir = "{folder}/metadata"
data_dir = "{folder}/data"
metadata_fsync = true
data_fsync = true
replication_factor = {nodes}
rpc_bind_addr = "127.0.0.1:{rpc_port}"
rpc_public_addr = "127.0.0.1:{rpc_port}"
rpc_secret = "{secret}"

[s3_api]
s3_region = "{region}"
api_bind_addr = "127.0.0.1:{s3_port}"
"""


def installed() -> bool:
    return shutil.which("garage") is not None


@contextmanager
def running(folder: Path) -> Iterator[Endpoint]:
    """Run a new Garage cluster during the `with` block, and yield its first node's endpoint."""
    ports, secret = free_ports(2 * NODES), secrets.token_hex(32)
    homes = [folder / f"garage{number}" for number in range(NODES)]
    with ExitStack() as stack:
        pids = [
            _start(stack, home, secret, rpc_port, s3_port)
            for home, s3_port, rpc_port in zip(homes, ports, ports[NODES:])
        ]
        _connect(homes)
        keys = f"GK{secrets.token_hex(12)}", secrets.token_hex(32)
        _ask(homes[0], "key", "import", "--yes", *keys)
        _ask(homes[0], "key", "allow", "--create-bucket", keys[0])
        yield Endpoint(f"127.0.0.1:{ports[0]}", *keys, pids)


def _start(stack: ExitStack, home: Path, secret: str, rpc_port: int, s3_port: int) -> int:
    home.mkdir()
    ports = {"rpc_port": rpc_port, "s3_port": s3_port}
    settings = SETTINGS.format(folder=home, nodes=NODES, secret=secret, region=REGION, **ports)
    (home / "garage.toml").write_text(settings)
    with (home / "log").open("wb") as log:
        quiet = os.environ | {"RUST_LOG": "warn"}  # our gateway does not log requests either
        node = subprocess.Popen(_command(home, "server"), stdout=log, stderr=log, env=quiet)
    stack.enter_context(node)
    stack.callback(node.kill)
    return node.pid


def _connect(homes: list[Path]) -> None:
    def answers(home: Path) -> bool:
        return not subprocess.run(_command(home, "status"), capture_output=True).returncode

    wait_for(lambda: all(map(answers, homes)), READY_S, 0.2)
    names = [_ask(home, "node", "id", "--quiet") for home in homes]
    for home, name in zip(homes, [*names[1:], names[0]]):
        _ask(home, "node", "connect", name)
    for zone, name in enumerate(names):
        _ask(homes[0], "layout", "assign", "-z", str(zone), "-c", "1G", name.partition("@")[0])
    _ask(homes[0], "layout", "apply", "--version", "1")


def _ask(home: Path, *words: str) -> str:
    done = subprocess.run(_command(home, *words), capture_output=True, text=True)
    if done.returncode:
        raise SystemExit(f"garage {words[0]} {words[1]} has failed: {done.stderr}")
    return done.stdout.strip()


def _command(home: Path, *words: str) -> list[str]:
    return ["garage", "--config", str(home / "garage.toml"), *words]
