"""Runs a real Slurm cluster in namespaces that have no route to the outside."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import psutil
import pytest

from tests.integration import namespaces
from tests.support.waiting import DEADLINE_S, wait_until

NAMESPACES = "--net", "--mount", "--uts", "--ipc", "--pid"
VARIABLES = {
    "PATH": f"{Path(sys.executable).parent}:/usr/bin:/usr/sbin",
    "SLURM_CONF": "/run/slurm/slurm.conf",
    "HOME": "/run/shared",
    "LANG": "C.UTF-8",
}


class Slurm:
    def __init__(self, folder: Path, first: psutil.Process) -> None:
        self._folder, self._first = folder, first
        self.shared = folder / "shared"

    def run(self, line: str, user: str = "root") -> "subprocess.CompletedProcess[str]":
        """Run a shell command on the login host, in the shared folder."""
        enter = ["nsenter", f"--target={self._first.pid}", *NAMESPACES]
        enter += ["setpriv", f"--reuid={user}", f"--regid={user}", "--clear-groups"]
        return subprocess.run(
            [*enter, "bash", "-c", f"cd; export TMPDIR=/var/tmp; {line}"],
            env=VARIABLES,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=5 * DEADLINE_S,
            check=False,
        )

    def output(self, line: str, user: str = "root") -> str:
        done = self.run(line, user)
        logs = "".join(path.read_text() for path in self.shared.glob("slurm-*.out"))
        assert done.returncode == 0, done.stderr + logs
        return done.stdout.strip()

    def await_idle(self) -> None:
        wait_until(lambda: not self.output("squeue -h"), "the end of all jobs", poll_s=0.3)

    def leftovers(self) -> list[str]:
        """Return the processes, rendezvous folders and scratch files that jobs left behind."""
        files = [*self.shared.rglob(".mapreduce-*"), *self._folder.glob("tmp-*/*")]
        return [*map(str, files), *self.run("pgrep -a 'python|mapreduce'").stdout.splitlines()]


@pytest.fixture
def slurm(tmp_path: Path) -> Iterator[Slurm]:
    for program in ("slurmctld", "slurmd", "srun", "munged"):
        if not shutil.which(program, path=VARIABLES["PATH"]):
            pytest.skip(f"needs {program}")
    if reason := namespaces.why_no_namespaces():
        pytest.skip(reason)
    unshare = ["unshare", *NAMESPACES, "--kill-child", "--mount-proc"]
    if subprocess.run([*unshare, "true"], check=False).returncode:
        pytest.skip("mounts are not allowed here")
    (tmp_path / "shared").mkdir()
    command = [*unshare, "bash", os.fspath(Path(__file__).with_name("site.sh"))]
    with subprocess.Popen(command, cwd=tmp_path, env=VARIABLES, stdin=subprocess.PIPE) as site:
        wait_until(lambda: (tmp_path / "started").exists() or site.poll(), "Slurm's start")
        slurm = Slurm(tmp_path, *psutil.Process(site.pid).children())
        wait_until(lambda: slurm.run("sinfo -h -t idle -o %D").stdout == "4\n", "hosts", poll_s=0.2)
        yield slurm
