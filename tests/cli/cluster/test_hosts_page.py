"""Run the commands of docs/operating/hosts.md in a shell, and compare their output."""

import doctest
import os
import re
import shutil
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from mapreduce.cluster.launch.ports import free_ports
from tests.cli.cluster.sshd import SSHD, sshd_command_prefix
from tests.support.paths import ROOT

PAGE = (ROOT / "docs/operating/hosts.md").read_text("utf-8")
PORTS = ("7400", "7401", "7402", "7410", "7411", "2222")
END = "end of command"

HOST_SECTION = """
[host {host}]
ssh = 127.0.0.1
ssh_options = -p 2222 -i user_key -o UserKnownHostsFile=known_hosts \
-o StrictHostKeyChecking=accept-new
folder = {folder}
python = /srv/mapreduce/.venv/bin/python
"""
HOST_FOLDERS = {"127.0.0.2": "/tmp/first", "127.0.0.3": "/tmp/second"}

OVER_SSH = """
```console
$ ssh-keygen -q -t ed25519 -N '' -f host_key
$ ssh-keygen -q -t ed25519 -N '' -f user_key
$ /usr/sbin/sshd -f /dev/null -p 2222 -h $PWD/host_key -o ListenAddress=127.0.0.1 \
-o SetEnv=XDG_STATE_HOME=$PWD/state \
-o StrictModes=no -o AuthorizedKeysFile=$PWD/user_key.pub -o PidFile=$PWD/sshd.pid
$ mapreduce up --ssh | sort
127.0.0.2: cluster.ini copied
...
all servers answer
$ seq 1 1000 | dynamo put - /numbers
...
$ mapreduce examples wordcount > wc.py
$ mapreduce submit wc.py /numbers -o /out --reducers 1
...
$ dynamo ls /out
/out/_SUCCESS
/out/part-00000
$ mapreduce down --ssh
...
$ kill $(cat sshd.pid)
```
"""
"""Commands that run the page's cluster through a local ssh server, after the page's commands."""

pytestmark = pytest.mark.systems


def blocks(page: str) -> Iterator[tuple[str, str]]:
    """Yield the language and the text of each console or ini block in a page."""
    for found in re.finditer(r"^```(console|ini)\n(.*?)^```$", page, re.DOTALL | re.MULTILINE):
        yield found[1], found[2]


def commands(block: str) -> Iterator[tuple[str, str]]:
    """Yield each command with its expected output. A line with `> ` continues the command."""
    for example in re.split(r"^\$ ", block, flags=re.MULTILINE)[1:]:
        lines = example.splitlines()
        more = [line[2:] for line in lines[1:] if line.startswith("> ")]
        printed = [line for line in lines[1:] if not line.startswith("> ")]
        yield "\n".join([lines[0], *more]), "\n".join(printed) + "\n"


def with_test_ports_and_paths(page: str, folder: Path) -> str:
    """Return the page with free ports and the test's paths in place of the documented ones."""
    for port, free in zip(PORTS, free_ports(len(PORTS))):
        page = re.sub(rf"\b{port}\b", str(free), page)
    page = re.sub("/tmp/(first|second)", rf"{folder}/\1", page)
    return page.replace("/srv/mapreduce/.venv/bin/python", str(folder / "bin" / "python"))


class Shell:
    """A shell process that keeps its state between commands."""

    def __init__(self, folder: Path) -> None:
        bin_folder = folder / "bin"
        bin_folder.mkdir()
        for name, module in (("python", ""), ("mapreduce", "-m mapreduce"),
                             ("dynamo", "-m dynamo.cli.dynamo")):  # fmt: skip
            script = bin_folder / name
            script.write_text(
                f'#!/bin/sh\nPYTHONPATH="{ROOT}" exec "{sys.executable}" {module} "$@"\n'
            )
            script.chmod(0o755)
        self._process = subprocess.Popen(
            [*sshd_command_prefix(), "sh"], cwd=folder, text=True, start_new_session=True,
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
            env={**os.environ, "PATH": f"{bin_folder}:{os.environ['PATH']}"},
        )  # fmt: skip

    def run(self, command: str) -> str:
        """Run a command, and return its output."""
        assert self._process.stdin and self._process.stdout
        self._process.stdin.write(f"{command}\necho '{END}'\n")
        self._process.stdin.flush()
        printed = ""
        for line in self._process.stdout:
            if line == f"{END}\n":
                return printed
            printed += line
        raise AssertionError(f"the shell has ended: {printed}")

    def close(self) -> None:
        self.run("mapreduce down --config cluster.ini")
        self.run("for there in first second; do (cd $there && mapreduce down); done")
        self.run("test ! -e sshd.pid || kill $(cat sshd.pid)")
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.communicate()


@pytest.mark.long
@pytest.mark.skipif(SSHD is None or not shutil.which("ssh"), reason="needs ssh and sshd")
def test_commands_of_the_hosts_page_print_the_documented_output(tmp_path: Path) -> None:
    hosts = "".join(
        HOST_SECTION.format(host=host, folder=folder) for host, folder in HOST_FOLDERS.items()
    )
    page = PAGE.replace("# cluster.ini\n", f"# cluster.ini\n{hosts}")
    assert hosts in page
    page = with_test_ports_and_paths(page + OVER_SSH, tmp_path)
    checker = doctest.OutputChecker()
    flags = doctest.ELLIPSIS | doctest.NORMALIZE_WHITESPACE
    shell = Shell(tmp_path)
    try:
        for language, text in blocks(page):
            if language == "ini":
                if name := re.match(r"# (\w+\.ini)\n", text):
                    (tmp_path / name[1]).write_text(text)
                continue
            for command, expected in commands(text):
                printed = shell.run(command)
                assert checker.check_output(expected, printed, flags), f"$ {command}\n{printed}"
    finally:
        shell.close()
