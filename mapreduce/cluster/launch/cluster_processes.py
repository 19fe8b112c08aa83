"""Starts and stops the servers of cluster.ini on this machine, as background processes.

    <data>/run/KIND-NAME.json     a *record* of the pid, start time and host, for `down`
    <data>/log/KIND-NAME.log      output of the process; see `log_files` for its size
    <data>/run/lock               locked while a command starts or stops servers

Nodes start first, then masters, workers, gateways and the dashboard. Each server reports on a pipe
that it is ready. The pipe closes if the server exits, so a failure is detected immediately. A
server may have to wait for servers on other hosts, in which case `up` waits only briefly.
"""

import contextlib
import fcntl
import itertools
import os
import selectors
import sys
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from pathlib import Path

import msgspec

from dynamo import addresses, foreign
from dynamo.config import ClusterConfig
from dynamo.disk import outdated
from dynamo.errors import UNDECODABLE, DynamoError
from dynamo.system import atomic, lookup, shutdown
from mapreduce.cluster.launch import log_files, processes
from mapreduce.cluster.launch.processes import Process
from mapreduce.cluster.launch.start_deadline import StartDeadline

START_S = 30.0
"""How long a starting server may take to become ready."""
OTHERS_S = 5.0
"""How long `up` waits for a server that may depend on other hosts."""
POLL_S = 0.5
STOP_S = 10.0
"""How long a server may take to exit after SIGTERM before it is killed."""
LOG_LINES = 8
"""The number of log lines that are shown when a server fails to start."""
_STILL_RUNNING = "the servers keep running: see `mapreduce health`, or run `mapreduce down`"
_STOP_ORDER = ("ui", "s3", "worker", "master", "node")

Say = Callable[[str], None]


class ServerFailed(DynamoError):
    """A starting server has exited, or has not become ready in time."""


class NodesOutdated(ServerFailed):
    """Nodes have refused their outdated disks. Their remedy needs the other servers."""


class WorkersWaiting(ServerFailed):
    """Workers are running, but have found no leader. Finding out why needs the other servers."""


class Server(msgspec.Struct, frozen=True):
    """A configured server. `kind` is "node", "master", "worker", "s3" or "ui" (the dashboard)."""

    kind: str
    name: str
    host: str
    address: str = ""
    listen: str = ""
    """The address that the server binds, if it differs from `address`."""

    def __str__(self) -> str:
        return f"{self.kind} {self.name}"

    @property
    def label(self) -> str:
        """KIND-NAME, which names the server's log and record, and selects it in `down`."""
        return f"{self.kind}-{self.name}"


class Record(Process, frozen=True):
    """What run/KIND-NAME.json stores about a started server."""

    host: str = ""
    path: str = ""
    """The path at which this record was written, used to detect a copied data folder."""


def servers(config: ClusterConfig) -> list[Server]:
    """Return all servers in cluster.ini, in the order in which they must start."""
    return [
        *(Server("node", node.name, node.host, node.address, node.listen) for node in config.nodes),
        *(Server("master", m.name, m.host, m.address, m.listen) for m in config.masters),
        *(Server("worker", worker.name, worker.host) for worker in config.workers),
        *(Server("s3", s3.name, s3.host, s3.address, s3.listen) for s3 in config.gateways),
        *([_dashboard(config, config.ui)] if config.ui else ()),
    ]


def _dashboard(config: ClusterConfig, address: str) -> Server:
    """Return the dashboard server. It runs on the host in its address, or else the first host."""
    hosts = [host.name for host in config.hosts]
    host = addresses.host_of(address)
    return Server("ui", address, host if host in hosts else hosts[0])


class ClusterProcesses:
    """Starts, finds and stops the server processes of one cluster.ini on this machine."""

    def __init__(
        self, config: ClusterConfig, caller: int | None = None, dashboard_key: str = ""
    ) -> None:
        """Manage the servers of `config`.

        `caller` is the descriptor of a pipe from the calling process. `up` aborts if it closes.
        `dashboard_key` is a key file that a starting dashboard prefers to DYNAMO_KEY.
        """
        self._dashboard_key = dashboard_key
        self._config = config
        self._caller = [] if caller is None else [caller]
        self._run = config.data / "run"
        self._log = config.data / "log"

    def up(self, say: Say, host: str | None = None) -> None:
        """Start the servers that are not running, and wait until they are ready.

        `host` limits this to the servers of one host. If a server fails, all servers that this
        call started are stopped again, and `ServerFailed` shows the end of that server's log.
        If only the dashboard fails, a node refuses its outdated disk, or workers find no leader,
        the other servers keep running.
        """
        with self._locked():
            started: list[Server] = []
            try:
                self._start_missing(host, started, say)
            except (NodesOutdated, WorkersWaiting):
                raise
            except BaseException:
                self._stop(started)
                raise

    def down(self, say: Say, host: str | None = None, only: Collection[str] = ()) -> None:
        """Stop the servers that `up` started, in the reverse order of their start.

        `host` limits this to servers of one host, `only` to servers with these labels.
        """
        if not lookup.is_dir(self._run):
            return
        with self._locked():
            self._stop_recorded(host, only, say)

    def restart(self, say: Say, host: str, only: Collection[str]) -> None:
        """Stop the servers of `host` with the labels `only`, then start all its stopped servers.

        Unlike in `up`, a failure does not stop the servers that have already started, because
        the running cluster needs them.
        """
        with self._locked():
            self._stop_recorded(host, only, say)
            self._start_missing(host, [], say)

    def settled(self) -> list[Server]:
        """Return the running servers, or raise if another command is starting or stopping any."""
        if not lookup.is_dir(self._run):
            return []
        with self._locked():
            return list(self.running())

    def retire(self, say: Say, host: str, drain: Callable[[list[str]], None]) -> None:
        """Stop the workers of `host` that are no longer in the configuration.

        `drain` is called with their names first.
        """
        with self._locked():
            wanted = servers(self._config)
            surplus = [
                server
                for server in self.running()
                if (server.kind, server.host) == ("worker", host) and server not in wanted
            ]
            if surplus:
                drain([server.name for server in surplus])
                self._stop_and_say(surplus, say)

    def process(self, server: Server) -> Process | None:
        """Return the process of a server, or None if it is not running."""
        if record := _read_record(self._record(server)):
            process = Process(record.pid, record.started)
            return process if process.alive else None
        return None

    def running(self) -> dict[Server, Process]:
        """Return the process of each running server."""
        pairs = ((server, self.process(server)) for server in self._recorded())
        return {server: process for server, process in pairs if process}

    def log(self, server: Server) -> Path:
        return self._log / f"{server.label}.log"

    def command(self, server: Server) -> list[str]:
        """Return the command line that runs a server, without `--ready-fd`."""
        config = str(self._config.path.resolve())
        python = [sys.executable, "-P"]  # -P: import no modules from the current folder
        module = "dynamo" if server.kind in ("node", "s3") else "mapreduce"
        subcommand = "serve" if server.kind == "node" else server.kind
        arguments = [subcommand, server.name, "--config", config]
        if server.kind == "ui" and self._dashboard_key:
            arguments += ["--kept-key", self._dashboard_key]
        return [*python, "-m", f"dynamo.cli.{module}", *arguments]

    def _record(self, server: Server) -> Path:
        return self._run / f"{server.label}.json"

    def _recorded(self) -> list[Server]:
        """Return all servers that have a record file, even those no longer in cluster.ini."""
        known = {self._record(server): server for server in servers(self._config)}
        recorded = []
        for path in sorted(self._run.glob("*-*.json")):
            kind, _, name = path.stem.partition("-")
            record = _read_record(path)
            if path in known:
                recorded.append(known[path])
            elif kind in _STOP_ORDER and _is_record(path):
                recorded.append(Server(kind, name, record.host if record else ""))
            elif lookup.exists(path):  # another command may have just deleted the record
                foreign.report(str(self._run), path.name)
        return recorded

    def _stop_recorded(self, host: str | None, only: Collection[str], say: Say) -> None:
        recorded = [
            server
            for server in self._recorded()
            if (host is None or server.host in (host, "")) and (not only or server.label in only)
        ]
        for kind in _STOP_ORDER:
            self._stop_and_say([s for s in recorded if s.kind == kind and self.process(s)], say)
        for server in recorded:
            self._record(server).unlink(missing_ok=True)

    def _start_missing(self, host: str | None, started: list[Server], say: Say) -> None:
        try:
            for kind in ("node", "master", "worker", "s3"):
                self._start_kind(kind, host, started, say)
            self._start_dashboard(host, started, say)
        except ServerFailed as failed:
            self._raise_refusals(started, str(failed))  # the store may lack a quorum
            raise
        self._raise_refusals(started)

    def _raise_refusals(self, started: Sequence[Server], *other_failures: str) -> None:
        """Raise `NodesOutdated` if nodes among `started` have refused their disks."""
        if refused := list(filter(self._has_refused, started)):
            from dynamo.net.server import outdated_advice  # slow to import

            self._stop(refused)  # they may still be exiting
            messages = [
                outdated_advice.ask_for_message(self._config, node.name) for node in refused
            ]
            raise NodesOutdated("\n".join([*other_failures, *messages]))

    def _has_refused(self, server: Server) -> bool:
        if server.kind != "node":
            return False
        return outdated.has_refused(server.name, self._config.node(server.name).data)

    def _start_kind(self, kind: str, host: str | None, started: list[Server], say: Say) -> None:
        """Start all servers of one kind in parallel, then wait for them."""
        wanted = [s for s in servers(self._config) if s.kind == kind and host in (None, s.host)]
        pipes: dict[Server, int] = {}
        log_starts: dict[Server, int] = {}
        is_only_host = {server.host for server in servers(self._config)} <= {host}
        may_wait = host is not None and not is_only_host
        if may_wait:
            deadline = StartDeadline(OTHERS_S, None)
        else:
            deadline = StartDeadline(START_S, self._config if kind == "worker" else None)
        try:
            for server in wanted:
                if process := self.process(server):
                    say(f"{server} is already running (process {process.pid})")
                    continue
                log_files.rotate_if_full(self.log(server))
                log_starts[server] = log_files.size_bytes(self.log(server))
                started.append(server)
                # Defer signals, because `down` could not find a process without a record file.
                with shutdown.held_back():
                    pipes[server] = self._launch(server)
            waiting = dict(pipes)
            for server in self._as_they_answer(pipes, deadline, log_starts, may_wait):
                del waiting[server]
                say(f"{server} answers" + (f" on {server.address}" if server.address else ""))
            for server in itertools.filterfalse(self._has_refused, waiting):
                say(f"{server} is running, waiting for servers on other hosts")
        finally:
            for pipe in pipes.values():
                os.close(pipe)

    def _start_dashboard(self, host: str | None, started: list[Server], say: Say) -> None:
        try:
            self._start_kind("ui", host, started, say)
        except ServerFailed as failed:
            self._stop([server for server in started if server.kind == "ui"])
            say(
                f"warning: the cluster runs without its dashboard: {failed}\n"
                "when this is solved, `mapreduce up` starts the dashboard"
            )

    def _launch(self, server: Server) -> int:
        """Start a server, write its record, and return the pipe on which it reports readiness."""
        reading, writing = os.pipe()
        command = [*self.command(server), "--ready-fd", str(writing)]
        try:
            process = processes.start(command, self.log(server), pass_fds=[writing])
        except BaseException:
            os.close(reading)
            raise
        finally:
            os.close(writing)
        record = Record(process.pid, process.started, server.host, str(self._record(server)))
        atomic.write(self._record(server), msgspec.json.encode(record))
        return reading

    def _as_they_answer(
        self,
        pipes: Mapping[Server, int],
        deadline: StartDeadline,
        log_starts: Mapping[Server, int],
        may_wait: bool,
    ) -> Iterator[Server]:
        """Yield each server as soon as it reports that it is ready.

        Raise `ServerFailed` if a server exits, unless it is a node that refuses its disk. At the
        deadline, return if `may_wait` is true, and otherwise raise too.
        """
        waiting = {pipe: server for server, pipe in pipes.items()}
        while waiting:
            readable = _readable([*waiting, *self._caller], POLL_S)
            if not readable and not deadline.has_passed():
                continue
            if not waiting.keys() >= set(readable):
                raise DynamoError("stopped: the process that called `mapreduce up` is gone")
            if may_wait and not readable:
                return
            ended = [waiting[pipe] for pipe in readable if not os.read(pipe, 16)]
            failed = [server for server in ended if not self._has_refused(server)]
            if failed or not readable:
                server = failed[0] if failed else next(iter(waiting.values()))
                what = "has ended" if failed else f"does not answer after {START_S:.0f} s"
                end = _log_tail(self.log(server), log_starts[server])
                message = f"{server} {what}; its log {self.log(server)} ends with:\n{end}"
                if server.kind == "worker" and not failed:
                    raise WorkersWaiting(f"{message}\n{_STILL_RUNNING}")
                raise ServerFailed(message)
            for pipe in readable:
                if (server := waiting.pop(pipe)) not in ended:
                    yield server

    def _stop_and_say(self, running: Sequence[Server], say: Say) -> None:
        killed = self._stop(running)
        for server in running:
            say(f"{server} stopped" + (" by force (SIGKILL)" if server in killed else ""))

    def _stop(self, running: Sequence[Server]) -> list[Server]:
        """Stop servers and delete their records. Return the servers that needed SIGKILL."""
        live = {server: process for server in running if (process := self.process(server))}
        with shutdown.held_back():
            killed = processes.stop(live.values(), STOP_S)
        for server in running:
            self._record(server).unlink(missing_ok=True)
        return [server for server, process in live.items() if process in killed]

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        """Prevent two commands from starting and stopping servers at the same time."""
        self._run.mkdir(parents=True, exist_ok=True)
        self._log.mkdir(parents=True, exist_ok=True)
        with (self._run / "lock").open("w") as lock:
            try:
                fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise DynamoError(
                    "another `mapreduce up` or `down`, or a step of `mapreduce restart`, is "
                    "running on this host; wait until it has finished"
                ) from None
            yield


def _is_record(path: Path) -> bool:
    """Return whether a file is a server's record, or a copy of a record."""
    try:
        msgspec.json.decode(path.read_bytes(), type=Record)
    except (OSError, *UNDECODABLE):
        return False
    return True


def _read_record(path: Path) -> Record | None:
    """Read a server's record file, or return None if it is missing, invalid or a copy.

    A record in a copied data folder names a process that belongs to the original cluster.
    """
    try:
        data = path.read_bytes()
        record = msgspec.json.decode(data, type=Record)
        original = Path(record.path or path)
        is_copy = (
            lookup.exists(original)
            and not original.parent.samefile(path.parent)
            and original.read_bytes() == data
        )
        return None if is_copy else record
    except (OSError, *UNDECODABLE):
        return None


def _readable(pipes: Sequence[int], wait_s: float) -> list[int]:
    """Wait up to `wait_s` for any of `pipes` to become readable, and return those that are."""
    # This uses poll because select refuses descriptors above 1,023.
    with selectors.PollSelector() as selector:
        for pipe in pipes:
            selector.register(pipe, selectors.EVENT_READ)
        return [key.fd for key, _ in selector.select(wait_s)]


def _log_tail(log: Path, start: int) -> str:
    """Return the last lines of a log after the offset `start`, indented for an error message."""
    data = log.read_bytes()
    has_been_rotated = len(data) < start
    lines = data[0 if has_been_rotated else start :].decode(errors="replace").rstrip().splitlines()
    return "\n".join(f"    {line}" for line in lines[-LOG_LINES:]) or "    (nothing)"
