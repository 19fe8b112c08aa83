"""A private SSH server for tests: sshd on a free loopback port, with its own keys."""

import getpass
import os
import shlex
import shutil
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from mapreduce.cluster.launch.ports import free_ports
from tests.support.paths import ROOT
from tests.support.waiting import wait_until

SSHD = shutil.which("sshd", path="/usr/sbin:/usr/local/sbin:/usr/bin")

CONFIG = """\
ListenAddress 127.0.0.1:{port}
HostKey {folder}/host_key
AuthorizedKeysFile {folder}/user_key.pub
PidFile none
StrictModes no
UsePAM no
PasswordAuthentication no
PermitRootLogin prohibit-password
SetEnv XDG_STATE_HOME={folder}/state
Subsystem sftp internal-sftp
"""


class SshServer:
    """A running sshd, through which tests reach their simulated hosts."""

    def __init__(self, folder: Path, port: int, pid: int) -> None:
        self._folder = folder
        self.port = port
        self.pid = pid

    def section(self, host: str, place: Path, **others: str) -> str:
        """Return a [host HOST] section that runs this checkout in the folder `place`."""
        keys = {
            "ssh": f"{getpass.getuser()}@127.0.0.1",
            "ssh_options": shlex.join(self._options()),
            "folder": str(place),
            "python": str(self._python()),
            **others,
        }
        return "".join([f"[host {host}]\n", *(f"{key} = {text}\n" for key, text in keys.items())])

    def _options(self) -> list[str]:
        known = f"UserKnownHostsFile={self._folder}/known_hosts"
        key = str(self._folder / "user_key")
        return ["-F", "none", "-p", str(self.port), "-i", key, "-o", known, "-q"]

    def _python(self) -> Path:
        script = self._folder / "python"
        script.write_text(f'#!/bin/sh\nPYTHONPATH="{ROOT}" exec "{sys.executable}" "$@"\n')
        script.chmod(0o755)
        return script


@contextmanager
def ssh_server(folder: Path, bashrc: str = "") -> Iterator[SshServer]:
    """Start sshd, or skip the test if sshd can't run here.

    The commands in `bashrc` run before each remote command, as a ~/.bashrc would.
    """
    if SSHD is None or shutil.which("ssh") is None:
        pytest.skip("needs ssh and sshd: apt-get install openssh-client openssh-server")
    folder.mkdir()
    for name in ("host_key", "user_key"):
        subprocess.run(
            ["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", folder / name], check=True
        )
    (port,) = free_ports(1)
    host_key = (folder / "host_key.pub").read_text()
    (folder / "known_hosts").write_text(f"[127.0.0.1]:{port} {host_key}")
    config = CONFIG.format(folder=folder, port=port)
    if bashrc:
        config += f'ForceCommand {bashrc}; eval "$SSH_ORIGINAL_COMMAND"\n'
    (folder / "sshd_config").write_text(config)
    log = folder / "sshd.log"
    command = [*sshd_command_prefix(), SSHD, "-D", "-f", folder / "sshd_config", "-E", log]
    with subprocess.Popen(command, stderr=subprocess.DEVNULL) as server:
        try:
            wait_until(lambda: _listens(port) or server.poll() is not None, "sshd")
            if server.poll() is not None:
                pytest.skip(
                    f"sshd does not start here: {log.read_text() if log.exists() else 'no right'}"
                )
            if os.geteuid() and _is_locked_out(port, folder, log):
                pytest.skip("does not apply: sshd lets no user in whose account is locked")
            yield SshServer(folder, port, server.pid)
        finally:
            server.terminate()


def sshd_command_prefix() -> list[str]:
    """Return a command prefix that provides /run/sshd, which sshd requires when run as root.

    The sshd service normally creates this folder. If the folder is missing, the prefix creates it
    in a private mount namespace.
    """
    if os.geteuid() or Path("/run/sshd").is_dir():
        return []
    script = 'mount -t tmpfs tmpfs /run && mkdir -m 755 /run/sshd && exec "$@"'
    return ["unshare", "--mount", "sh", "-c", script, "sh"]


def _is_locked_out(port: int, folder: Path, log: Path) -> bool:
    """Return whether the current account is locked, as some service and container accounts are.

    Only sshd's log of a login attempt reveals this.
    """
    options = f"-oUserKnownHostsFile={folder}/known_hosts", "-oPreferredAuthentications=none"
    subprocess.run(["ssh", "-nqT", "-Fnone", f"-p{port}", *options, "127.0.0.1"], check=False)
    return "account is locked" in log.read_text()


def _listens(port: int) -> bool:
    try:
        socket.create_connection(("127.0.0.1", port), timeout=1.0).close()
    except OSError:
        return False
    return True
