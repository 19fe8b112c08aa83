"""Waits until the temporary cluster is ready, and runs the user's command. Rank 0 does this."""

import contextlib
import os
import signal
import subprocess
import sys
from collections.abc import Callable, Sequence
from pathlib import Path

from dynamo.config import load
from dynamo.errors import DynamoError, RequestError
from dynamo.system import shutdown
from mapreduce.cluster.allocation import servers, signals
from mapreduce.cluster.allocation.rendezvous import Rendezvous
from mapreduce.cluster.allocation.watch import Watch
from mapreduce.cluster.connection import Connection
from mapreduce.cluster.launch.processes import Process
from mapreduce.engine.processes import inheritance


class Command:
    def __init__(self, meeting: Rendezvous, watch: Watch) -> None:
        self._meeting = meeting
        self._watch = watch
        addresses = load(meeting.config).master_addresses.values()
        self._master = Connection(addresses, key=meeting.key, timeout_s=2.0)

    def close(self) -> None:
        self._master.close()

    def await_store(self) -> None:
        """Wait until the master can list jobs, and kill any left by an earlier allocation.

        This happens before the workers start, so that those jobs don't resume.
        """

        def is_idle() -> bool:
            running = [job["name"] for job in self._master.jobs(states=["running"])]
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
        """Run the user's command line `words`, forward signals to it, and return its exit code."""
        variables = os.environ | inheritance.allocation_variables(self._meeting.folder)
        start = {"variables": inheritance.digests(variables), "is_kept": is_kept}
        self._meeting.post("stages", "command", start)
        process = subprocess.Popen(words, env=variables, preexec_fn=servers.end_with_parent)

        def forward(number: int, _: object) -> None:
            """Pass a signal to the command, because by default Slurm signals only this process."""
            if number != signal.SIGINT or not _is_in_foreground():
                process.send_signal(number)

        def has_ended() -> bool:
            self._kill_orphans()
            return process.poll() is not None

        try:
            with shutdown.handled(forward, signals.FORWARDED):
                self._watch.until(has_ended)
        finally:
            servers.stop(process)
        return servers.exit_code(process)

    def _kill_orphans(self) -> None:
        """Kill the jobs whose submitting program has exited, as would happen in a local run.

        The user's command may be a shell script that goes on and starts that program again.
        """
        for job in self._meeting.names("programs"):
            if (program := self._meeting.read("programs", job)) and not Process(*program).alive:
                with contextlib.suppress(DynamoError):  # the next poll tries again
                    with contextlib.suppress(RequestError):  # the job is not running
                        self._master.kill_job(job)
                    self._meeting.remove("programs", job)


def _is_in_foreground() -> bool:
    """Return whether a terminal sends Ctrl-C to this process group, which includes the command."""
    try:
        with Path("/dev/tty").open("rb", buffering=0) as terminal:
            return os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
    except OSError:
        return False
