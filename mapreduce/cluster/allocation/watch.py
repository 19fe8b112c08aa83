"""The wait loop of a Slurm task (member), which supervises its servers and the other members."""

import math
import socket
import sys
import time
from collections import Counter
from collections.abc import Callable
from pathlib import Path

from dynamo.errors import NodeFailed
from mapreduce.cluster.allocation.rendezvous import SILENCE_S, Rendezvous, version_of
from mapreduce.cluster.allocation.servers import Server
from mapreduce.cluster.allocation.slurm import SlurmStep

POLL_S = 0.2
HEARTBEAT_S = 5.0
TELL_AFTER_S = 15.0


class Ended(Exception):
    """Another member has ended the cluster, and has told the user why."""


class Watch:
    def __init__(self, meeting: Rendezvous, step: SlurmStep) -> None:
        self._meeting = meeting
        self._step = step
        self.servers: list[Server] = []
        self._answered: list[str] = []
        self._beat_at = -math.inf
        self._heartbeats: dict[int, object] = {}
        self._missed = Counter[int]()
        """The number of consecutive heartbeats that each rank has missed.

        Elapsed time would be misleading, because Slurm may suspend all members together.
        """

    def until(self, condition: Callable[[], object], what: str = "") -> None:
        """Wait until `condition` holds, while supervising the servers and the other members.

        If `what` names the awaited event, the wait times out after `SILENCE_S`.

        Raises:
            NodeFailed: The wait has timed out, or a server or another member has failed.
            Ended: Another member has shut down the cluster.
        """
        began_at = time.monotonic()
        has_told = False
        while not condition():
            waited_s = time.monotonic() - began_at if what else 0.0
            if waited_s > SILENCE_S:
                raise NodeFailed(f"{socket.gethostname()} has waited {SILENCE_S:.0f} s for {what}")
            if waited_s > TELL_AFTER_S and not (has_told or self._step.rank):
                print(f"waiting for {what}", file=sys.stderr)
                has_told = True
            self._supervise()
            time.sleep(POLL_S)

    def _supervise(self) -> None:
        if "end" in self._meeting.names("stages"):
            raise Ended
        for server in self.servers:
            server.revive()
        self._answer()
        if time.monotonic() >= self._beat_at + HEARTBEAT_S:
            self._beat()

    def _answer(self) -> None:
        """Answer new questions from the user's programs about which files this host sees."""
        questions = self._meeting.names("questions")
        for name in set(questions).difference(self._answered):
            paths = self._meeting.read("questions", name) or []
            versions = [version_of(Path(path)) for path in paths]
            self._meeting.post("answers", f"{name}-{self._step.rank}", versions)
        self._answered = questions

    def _beat(self) -> None:
        """Post this member's heartbeat, and raise `NodeFailed` if a watched member is silent.

        Rank 0 watches all other members, and they watch rank 0. Without this check, srun would by
        default wait for the surviving members until the Slurm job's time limit.
        """
        self._beat_at = time.monotonic()
        self._meeting.post("heartbeats", self._step.rank, self._beat_at)
        for rank in [0] if self._step.rank else range(1, self._step.size):
            beat = self._meeting.read("heartbeats", rank)
            self._missed[rank] = self._missed[rank] + 1 if beat == self._heartbeats.get(rank) else 0
            self._heartbeats[rank] = beat
            if beat and self._missed[rank] * HEARTBEAT_S > SILENCE_S:
                host = self._meeting.read("hosts", rank)
                raise NodeFailed(
                    f"Slurm's task {rank} on {host} has been silent for {SILENCE_S:.0f} s: it was "
                    "killed, or has lost the shared disk"
                )
