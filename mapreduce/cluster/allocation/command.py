"""The first member's further duties: it waits for the cluster, and runs the user's command."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from dynamo import ending
from dynamo.config import load
from dynamo.errors import DynamoError, RequestError
from mapreduce.cluster.allocation import servers, signals
from mapreduce.cluster.allocation.meeting import Meeting
from mapreduce.cluster.allocation.watch import Watch
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.processes import Process
from mapreduce.engine.processes import inheritance


class Command:
    def __init__(self, meeting: Meeting, watch: Watch) -> None:
        self._meeting = meeting
        self._watch = watch
        addresses = load(meeting.config).master_addresses.values()
        self._master = Connection(addresses, key=meeting.key, timeout_s=2.0)

    def close(self) -> None:
        self._master.close()

    def await_store(self) -> None:
        """Also kill the jobs of an earlier allocation, before there is a worker to run them."""

        def is_idle() -> bool:
            running = [job["name"] for job in self._master.jobs() if job["state"] == "running"]
            for name in running:
                self._master.kill_job(name)
            return not running

        self._await(is_idle, "the store: if hosts can't reach each other, give --interface")

    def await_workers(self, hosts: Sequence[str]) -> None:
        self._await(lambda: len(self._master.workers()) == len(hosts), "the workers")
        slots = sum(worker["slots"] for worker in self._master.workers())
        cpus = f"{slots} CPU{'s' * (slots > 1)}"
        print(f"mapreduce cluster: {cpus} on {', '.join(dict.fromkeys(hosts))}", file=sys.stderr)

    def _await(self, condition: Callable[[], bool], what: str) -> None:
        def holds() -> bool:
            try:
                return condition()
            except DynamoError:
                return False

        self._watch.until(holds, what)

    def run(self, words: Sequence[str], *, is_kept: bool) -> int:
        """Returns the exit code."""
        variables = os.environ | inheritance.allocation_variables(self._meeting.folder)
        start = {"variables": inheritance.digests(variables), "is_kept": is_kept}
        self._meeting.post("stages", "command", start)
        process = subprocess.Popen(words, env=variables, preexec_fn=servers.end_with_parent)

        def forward(number: int, _: object) -> None:
            """By default Slurm signals only the process that srun has started."""
            if number != signal.SIGINT or not _is_in_foreground():
                process.send_signal(number)

        def has_ended() -> bool:
            self._kill_orphans()
            return process.poll() is not None

        try:
            with ending.handled(forward, signals.FORWARDED):
                self._watch.until(has_ended)
        finally:
            servers.stop(process)
        return servers.exit_code(process)

    def _kill_orphans(self) -> None:
        """A job ends with its program, as a local run does: the command may be a shell script that
        starts the program again."""
        for job in self._meeting.names("programs"):
            if (program := self._meeting.read("programs", job)) and not Process(*program).alive:
                with contextlib.suppress(DynamoError):  # we try again
                    with contextlib.suppress(RequestError):  # it is not running
                        self._master.kill_job(job)
                    self._meeting.remove("programs", job)


def _is_in_foreground() -> bool:
    """True if a terminal sends Ctrl-C to our process group, and so to the command too."""
    try:
        with Path("/dev/tty").open("rb", buffering=0) as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:
        return False
