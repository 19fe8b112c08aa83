"""Starts a temporary cluster and demonstrates a put, hinted handoff, a job and a killed job.

    python demo.py

`make demo` runs it in a checkout. Each step prints the commands that a user would type, runs them,
and checks what it claims. Five store nodes, a master and five workers run on loopback, in a
temporary folder. With the extra `ui`, a dashboard shows them in a browser. Everything is stopped at
the end, also after an error or Ctrl-C.
"""

import contextlib
import json
import os
import re
import shutil
import subprocess
import sys
import sysconfig
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

from dynamo import config
from dynamo.cli.ui import command as ui_command
from dynamo.system import shutdown
from mapreduce.cluster.launch import processes
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.ports import free_ports

DEADLINE_S = 180.0
"""The timeout of each command and each wait. It is generous because the machine may be busy."""
POLL_S = 1.0
REDUCERS = 2


class Failed(Exception):
    """A command has failed, or a claim is false."""


class Shell:
    """Runs command lines in `folder`, with the cluster.ini there and never the user's own."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self._env = {name: v for name, v in os.environ.items() if not name.startswith("DYNAMO_")}
        self._env["PATH"] = os.pathsep.join([sysconfig.get_path("scripts"), *os.get_exec_path()])
        self._env["XDG_STATE_HOME"] = str(folder.absolute())  # leave nothing in the home folder

    def show(self, command: str, only: str = ".", limit: int | None = None) -> str:
        """Print and run a command, showing the first `limit` output lines that match `only`."""
        print(f"$ {command}", flush=True)
        output = self.run(command)
        for line in [line for line in output.splitlines() if re.search(only, line)][:limit]:
            print(line, flush=True)
        return output

    def run(self, command: str) -> str:
        """Run a command and return its standard output. Raises `Failed` if it fails."""
        # Defer Ctrl-C, because the cluster can't be stopped while `mapreduce up` is running.
        with shutdown.held_back():
            done = subprocess.run(
                command, shell=True, cwd=self.folder, env=self._env, stdin=subprocess.DEVNULL,
                capture_output=True, encoding="utf-8", timeout=DEADLINE_S, check=False,
            )  # fmt: skip
        if done.returncode:
            raise Failed(f"`{command}` failed:\n{done.stdout}{done.stderr}")
        return done.stdout

    def ask(self, command: str) -> Any:
        return json.loads(self.run(f"{command} --json"))


def main() -> int:
    """Run the demo. Return 0 if all its checks pass, and 1 otherwise."""
    try:
        with shutdown.by_signal(), temporary_shell() as shell:
            print("# Five store nodes, each with a worker beside it. Long outputs are shortened.")
            link = start_cluster(shell, nodes=5)
            owners = put_and_get(shell)
            hand_off_a_hint(shell, owners[1])
            count_words(shell)
            kill_a_job(shell)
            if link and is_in_the_foreground():
                with contextlib.suppress(KeyboardInterrupt, EOFError):
                    input(f"\nThe dashboard runs until you press Enter: {link}\n")
    except (KeyboardInterrupt, Failed, OSError, subprocess.TimeoutExpired) as error:
        print(f"demo: {str(error) or 'stopped by Ctrl-C'}", file=sys.stderr)
        return 1
    print("\nAll servers are stopped. To type this yourself: docs/guides/getting-started.md")
    return 0


# The steps ---------------------------------------------------------------------------------------


def put_and_get(shell: Shell) -> list[str]:
    """Write a key, read it back, and return the nodes that store it."""
    print("\n# 1. A key is stored on the three nodes of its preference list.")
    shell.show("dynamo put colour green")
    value = shell.show("dynamo get colour")
    owners = shell.show("dynamo locate colour").split()
    check(value == "green" and len(set(owners)) == 3, "the value is back, and has three owners")
    return owners


def hand_off_a_hint(shell: Shell, owner: str) -> None:
    def has_hint() -> bool:
        hints = shell.ask("dynamo explain colour")["hints"]
        return any(hint["for"] == owner and is_red(hint) for hint in hints)

    def is_delivered() -> bool:
        key = shell.ask("dynamo explain colour")
        return key["agree"] and is_red(key["merged"]) and not key["hints"]

    def is_red(copy: dict[str, Any]) -> bool:
        return [version["size_bytes"] for version in copy["versions"]] == [len("red")]

    print(f"\n# 2. Hinted handoff: while {owner} is dead, another node takes its writes.")
    shell.show(f"kill -9 {process_of(shell, owner).pid}    # {owner}")
    shell.show("dynamo put colour red")
    wait_until(has_hint, f"a hint for {owner}")
    shell.show("dynamo explain colour", only=r"^replica|^n\d  |hint")
    shell.show("mapreduce up", only="answers")
    wait_until(is_delivered, "the delivery of the hint")
    shell.show("dynamo explain colour", only=f"^{owner} |agree")
    print(f"RIGHT: the hint is delivered: {owner} has the new value, and no get has repaired it")


def count_words(shell: Shell) -> None:
    print("\n# 3. A job counts the words of Python's library. Its code and data are in the store.")
    expected = copy_library(shell.folder / "python")
    shell.show("mapreduce examples held_wordcount > words.py")
    shell.show("dynamo put words.py /src/words.py")
    shell.show("dynamo put -r python/ /python")
    start_held_job(shell, "wc", "/python")
    shell.show("dynamo ls job:wc:")
    code = shell.run("dynamo get job:wc:code")
    pieces = shell.show("dynamo ls piece:", limit=3).split()
    check(
        code == (shell.folder / "words.py").read_text() and bool(pieces),
        f"the code is a key, and so are {len(pieces)} blocks of pieces from maps to reducers",
    )
    shell.show("rm hold")
    shell.show("mapreduce status wc --wait --details", only=r"^job|^  (map|reduce|output) ")
    maps = shell.ask("mapreduce status wc")["map"]
    local = maps["localities"].get("node", 0)
    print(f"# {local} of {maps['total']} maps ran node-local: beside a replica of their input.")
    compare(shell.show("mapreduce output wc", only=r"^(def|class|self)\t"), expected)


def kill_a_job(shell: Shell) -> None:
    print("\n# 4. A second job would never end, as nobody removes its file.")
    pids = start_held_job(shell, "stuck", "/python/typing.py")
    shell.show("mapreduce status stuck", only="^job|held")
    pieces = shell.run("dynamo ls 'piece:{stuck'").split()
    shell.show("mapreduce kill_job stuck")
    wait_until(lambda: shell.ask("mapreduce status stuck")["state"] == "killed", "the job's end")
    wait_until(lambda: not any(map(processes.start_time, pids)), "the end of its processes")
    wait_until(lambda: not shell.run("dynamo ls piece:"), "the deletion of its pieces")
    left = shell.show("dynamo ls piece:") + shell.show("dynamo ls /out/stuck")
    check(bool(pieces) and not left, "its processes and pieces are gone, and it has no output")
    print("# Its history stays. Maps prefer workers beside their input: w1 is beside n1.")
    shell.show("dynamo locate /python/typing.py", only="^bytes")
    shell.show("mapreduce history stuck", only="^attempt|^map", limit=3)


def start_held_job(shell: Shell, name: str, path: str) -> list[int]:
    """Start a job whose reducers block, and return their process ids once they do.

    Blocking lets the demo show the job's intermediate data, which exists only during a run.
    """

    def held() -> list[int]:
        status = shell.run(f"mapreduce status {name}")
        if not status.startswith(f"job {name}: running"):
            raise Failed(status)
        return [int(pid) for pid in re.findall(r"held in process (\d+)", status)]

    shell.show("touch hold    # the reducers wait while this file exists")
    shell.show(
        f"mapreduce new_job {name} /src/words.py --input {path} -o /out/{name} \\\n"
        f'    --reducers {REDUCERS} --set hold="$PWD/hold"'
    )
    shell.show(f"mapreduce run_job {name}")
    wait_until(lambda: len(held()) >= REDUCERS, "the reducers")
    return held()


# The cluster -------------------------------------------------------------------------------------


@contextlib.contextmanager
def temporary_shell() -> Iterator[Shell]:
    """Yield a shell in a temporary folder, and afterwards stop any cluster that it started."""
    with tempfile.TemporaryDirectory(prefix="dynamo-demo-") as folder:
        try:
            yield Shell(Path(folder))
        finally:
            with shutdown.held_back():
                if (path := Path(folder, "cluster.ini")).exists():
                    ClusterProcesses(config.load(path)).down(lambda line: None)


def start_cluster(shell: Shell, nodes: int) -> str:
    """Start a cluster and return the link to its dashboard, or "" without the `ui` extra."""
    [port] = free_ports(1)  # reserved first, so that `init` chooses other ports
    shell.show(f"mapreduce init --nodes {nodes}", limit=1)
    if ui_command.is_installed():
        path = shell.folder / "cluster.ini"
        setting = f"ui = 127.0.0.1:{port}"
        path.write_text(path.read_text().replace("[cluster]\n", f"[cluster]\n{setting}\n"))
    return shell.show("mapreduce up", only="dashboard").partition("dashboard is at ")[2].strip()


def process_of(shell: Shell, name: str) -> processes.Process:
    running = ClusterProcesses(config.load(shell.folder / "cluster.ini")).running()
    return next(process for server, process in running.items() if server.name == name)


def is_in_the_foreground() -> bool:
    """Return whether the demo can read from a terminal. A background job would be suspended."""
    try:
        return os.tcgetpgrp(0) == os.getpgrp()
    except OSError:
        return False


# The checks --------------------------------------------------------------------------------------


def copy_library(folder: Path) -> Counter[str]:
    """Copy the top-level modules of Python's library, about 4 MiB, and count their words."""
    folder.mkdir()
    counts: Counter[str] = Counter()
    for path in Path(sysconfig.get_path("stdlib")).glob("[a-z]*.py"):
        shutil.copyfile(path, folder / path.name)
        counts.update(path.read_bytes().decode().split())
    return counts


def compare(output: str, expected: Counter[str]) -> None:
    wanted = sorted(f"{word}\t{count}" for word, count in expected.items())
    words = f"all {len(expected):,} words and their {expected.total():,} occurrences"
    check(sorted(output.splitlines()) == wanted, f"{words} are as in a sequential count")


def check(is_true: bool, claim: str) -> None:
    if not is_true:
        raise Failed(f"WRONG: it is not true that {claim}")
    print(f"RIGHT: {claim}", flush=True)


def wait_until(condition: Callable[[], bool], what: str) -> None:
    if not processes.wait_for(condition, DEADLINE_S, POLL_S):
        raise Failed(f"waited {DEADLINE_S:g} s in vain for {what}")


if __name__ == "__main__":
    sys.exit(main())
