"""The program that each Slurm task (member) of `mapreduce cluster` runs.

It finds the other members, starts its servers, waits for the user's command, and cleans up.
"""

import contextlib
import re
import shutil
import signal
import socket
import sys
import tempfile
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from dynamo.errors import NodeFailed, RequestError
from dynamo.system import shutdown
from dynamo.system.resources import granted_memory_bytes, usable_cpus
from mapreduce.cluster.allocation import leftovers, servers, signals, slurm
from mapreduce.cluster.allocation.command import Command
from mapreduce.cluster.allocation.keep_folder import Kept
from mapreduce.cluster.allocation.layout import MASTER, Card, ServerLayout, Share
from mapreduce.cluster.allocation.rendezvous import Rendezvous, Topic, is_visible, make_private
from mapreduce.cluster.allocation.servers import Server
from mapreduce.cluster.allocation.watch import POLL_S, Ended, Watch
from mapreduce.cluster.launch import cluster_keys
from mapreduce.cluster.launch.processes import wait_for

LEAVE_S = 12.0
"""How long members wait for each other at the end."""


def run(command: Sequence[str], keep: Path | None, interface: str | None) -> int:
    """Run this process as one member of the temporary cluster, and return its exit code.

    Rank 0 returns the command's exit code and the others return 0, as srun reports the highest.
    """
    step = slurm.own_step()
    slurm.complete_variables()
    meeting = Rendezvous(Path(f".mapreduce-{step.name}").absolute())
    try:
        with shutdown.handled(lambda *_: None, signals.WARNINGS), contextlib.ExitStack() as stack:
            member = Member(meeting, step, Kept(keep.absolute()) if keep else None, stack)
            stack.enter_context(member.attending())
            return member.follow(interface) if step.rank else member.lead(command, interface)
    except Ended:
        return 0 if step.rank else 1
    except KeyboardInterrupt as interrupt:
        hint = f"; jobs with reuse continue from {keep}" if keep and not step.rank else ""
        interrupt.add_note(f"the cluster has ended on {socket.gethostname()}{hint}")
        raise
    except OSError as error:
        raise NodeFailed(f"the cluster ends on {socket.gethostname()}: {error}") from error


class Member:
    """One Slurm task of a temporary cluster. Rank 0 calls `lead`, and the others call `follow`.

    Its ports, locks and scratch folder are registered with `stack`, so that they are held until
    the servers of all members have stopped.
    """

    def __init__(
        self,
        meeting: Rendezvous,
        step: slurm.SlurmStep,
        kept: Kept | None,
        stack: contextlib.ExitStack,
    ) -> None:
        self._meeting = meeting
        self._step = step
        self._kept = kept
        self._stack = stack.enter_context(contextlib.ExitStack())
        self._watch = Watch(meeting, step)
        self._scratch = self._stack.enter_context(
            tempfile.TemporaryDirectory(prefix="mapreduce-", ignore_cleanup_errors=True)
        )

    def lead(self, words: Sequence[str], interface: str | None) -> int:
        meeting = self._meeting
        kept = self._kept
        shares = self._shares()
        if not shutil.which(words[0]):
            raise RequestError(
                f"{words[0]!r} is not an executable program: to run a script, put its interpreter "
                "first, as in `python job.py`"
            )
        if kept:
            self._stack.enter_context(kept.locked())
        kept_nodes = kept.node_count() if kept else 0
        layout = ServerLayout(shares, kept_nodes)
        meeting.post("stages", "layout", len(layout.ranks))
        ip = slurm.own_ip(layout.hosts, interface)
        cards = self._gather("cards", self._card(layout, ip))
        cache_mb = kept.cache_mb() if kept else None
        config = layout.config([Card(*card) for card in cards], cache_mb, is_new=not kept_nodes)
        meeting.config.write_text(config)
        cluster_keys.create(meeting.key.parent, "dynamo")
        if kept:
            kept.move_to(config)
        meeting.post("stages", "servers")
        self._start_servers(layout)
        with contextlib.closing(Command(meeting, self._watch)) as command:
            command.await_store()
            if kept:
                kept.note_formed(len(layout.ranks))
            meeting.post("stages", "workers")
            self._start_worker(layout, ip)
            command.await_workers(layout.hosts)
            return command.run(words, is_kept=bool(kept))

    def follow(self, interface: str | None) -> int:
        slurm.discard_input()
        layout = ServerLayout(self._shares(), self._stage("layout"))
        if self._kept and not is_visible(self._kept.lock):
            raise RequestError(
                f"{socket.gethostname()} does not see {self._kept.lock.parent}: give --keep a "
                "folder on a disk that all hosts share"
            )
        ip = slurm.own_ip(layout.hosts, interface)
        self._meeting.post("cards", self._step.rank, self._card(layout, ip))
        self._stage("servers")
        self._start_servers(layout)
        self._stage("workers")
        self._start_worker(layout, ip)
        # Ignore Ctrl-C, because the user's command decides whether that ends the cluster.
        with shutdown.handled(lambda *_: None, [signal.SIGINT]):
            self._stage("end")
        return 0

    def _shares(self) -> list[Share]:
        own_share = Share(socket.gethostname(), usable_cpus(), granted_memory_bytes())
        self._meeting.post("hosts", self._step.rank, own_share.host)
        return [Share(*share) for share in self._gather("shares", own_share)]

    def _gather(self, topic: Topic, message: object) -> list[Any]:
        """Post a message, wait for the messages of all members, and return them in rank order."""
        meeting = self._meeting
        size = self._step.size
        meeting.post(topic, self._step.rank, message)
        self._watch.until(
            lambda: len(meeting.names(topic)) == size,
            f"all {size} tasks of srun: check that each task runs `mapreduce cluster`, and that "
            f"all hosts share {meeting.folder.parent}",
        )
        return [meeting.read(topic, rank) for rank in range(size)]

    def _stage(self, name: str) -> Any:
        """Wait until the startup or shutdown stage `name` is announced, and return its message."""
        self._watch.until(lambda: name in self._meeting.names("stages"))
        return self._meeting.read("stages", name)

    def _card(self, layout: ServerLayout, ip: str) -> Card:
        """Reserve ports for this member's servers, and return their addresses and data folder."""
        hold = self._stack.enter_context
        data = str(self._kept.data if self._kept else self._scratch)
        if re.search(r"\s[#;]|[\r\n]", data):
            raise RequestError(
                f"the cluster can't store its data in {data!r}: set `--keep` or TMPDIR to a path "
                "without '#', ';' or line breaks"
            )
        addresses = {
            name: f"{ip}:{hold(servers.reserved_port(ip)).getsockname()[1]}"
            for name in layout.servers_of(self._step.rank)
        }
        return Card(addresses, data)

    def _start_servers(self, layout: ServerLayout) -> None:
        for name in layout.servers_of(self._step.rank):
            kind = "master" if name == MASTER else "node"
            self._watch.servers.append(Server(kind, name, self._meeting.config, self._meeting.logs))

    def _start_worker(self, layout: ServerLayout, ip: str) -> None:
        meeting = self._meeting
        rank = self._step.rank
        config = meeting.folder / f"worker-{rank}.ini"
        config.write_text(meeting.config.read_text() + layout.worker_section(rank, ip))
        variables = {"TMPDIR": self._scratch, **slurm.gpu_variables()}
        variables |= slurm.memory_variables(layout.reserved_bytes(rank))
        worker = Server("worker", layout.worker_of(rank), config, meeting.logs, variables)
        self._watch.servers.append(worker)

    @contextlib.contextmanager
    def attending(self) -> Iterator[None]:
        """Create the rendezvous folder, and shut down the whole cluster when the block ends."""
        meeting = self._meeting
        rank = self._step.rank
        make_private(meeting.folder)
        if str(rank) in meeting.names("hosts"):
            raise RequestError(f"{meeting.folder} is left from another cluster: remove it")
        try:
            meeting.logs.mkdir(exist_ok=True)
            yield
        except NodeFailed:
            meeting.post("failures", rank)
            raise
        finally:
            with shutdown.held_back():
                self._leave()

    def _leave(self) -> None:
        meeting = self._meeting
        rank = self._step.rank
        with contextlib.suppress(OSError):  # the disk may be full
            meeting.post("stages", "end")
        servers.stop(*(server.process for server in self._watch.servers))
        with contextlib.suppress(OSError):
            meeting.post("left", rank)
        # Wait until rank 0 has removed the rendezvous folder, because a later cluster in the same
        # Slurm step would use the same folder.
        if rank and wait_for(lambda: str(rank) not in meeting.names("hosts"), 2 * LEAVE_S, POLL_S):
            return
        if not rank:
            wait_for(lambda: len(meeting.names("left")) == self._step.size, LEAVE_S, POLL_S / 4)
        with contextlib.suppress(OSError):  # if rank 0 has died, the others race to clean up
            leftovers.remove(meeting)
            leftovers.remove_of_dead_programs(meeting)
            if meeting.names("failures") and any(meeting.logs.iterdir()):
                logs = meeting.folder.with_name(f"mapreduce-logs-{self._step.name}")
                meeting.logs.chmod(0o700)
                print(f"the servers' logs are in {meeting.logs.rename(logs)}", file=sys.stderr)
        with contextlib.suppress(OSError):
            shutil.rmtree(meeting.folder.rename(f"{meeting.folder}-ended"), ignore_errors=True)
