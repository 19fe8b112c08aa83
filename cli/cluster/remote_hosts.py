"""`mapreduce up --ssh` and `down --ssh`: start and stop the servers of all hosts from one.

They prepare the hosts (`host_files`) and run `mapreduce up --host NAME` on all hosts in parallel.
Hosts that ssh can't reach are skipped. If a host fails in another way, the servers that were
started on the others are stopped again. A host that loses its connection stops its new servers on
its own.
"""

import re
import shlex
import time
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import wait

from dynamo.cli.cluster import ssh
from dynamo.cli.cluster.host_files import HostFiles
from dynamo.cli.cluster.ssh import CommandResult, HostUnreachable
from dynamo.cli.errors import CommandError
from dynamo.cli.views import servers_view
from dynamo.config import ClusterConfig, HostConfig
from dynamo.system import shutdown
from dynamo.system.threads import ThreadPool
from mapreduce.cluster.launch.cluster_processes import START_S, Say
from mapreduce.cluster.launch.start_deadline import StartDeadline

STOP_TRIES = 5
"""How often to try `down` on a host, since a disconnected `up` takes a moment to exit."""


def up(config: ClusterConfig, say: Say, *, copy: bool, replace_key: bool) -> None:
    """Start the servers of all hosts that ssh can reach, then raise if any host was skipped.

    See `HostFiles.prepare` for `copy` and `replace_key`.
    """
    skipped: dict[str, str] = {}
    started: dict[str, list[str]] = {host.name: [] for host in config.hosts}

    def on_reachable_hosts(work: Callable[[HostConfig], None]) -> None:
        def work_or_skip(host: HostConfig) -> None:
            try:
                if host.name not in skipped:
                    work(host)
            except HostUnreachable as error:
                skipped[host.name] = error.message

        on_hosts(config.hosts, work_or_skip)

    try:
        on_reachable_hosts(
            lambda host: HostFiles(config, host, say).prepare(copy=copy, replace_key=replace_key)
        )
        on_reachable_hosts(lambda host: _start(config, host, started[host.name], say))
    except BaseException as error:
        with shutdown.held_back():
            _stop_again(config, started, say)
        if isinstance(error, CommandError):
            raise CommandError("\n".join([*sorted(skipped.values()), error.message])) from error
        raise
    if skipped:
        # Don't wait for answers, because the started servers may depend on the skipped ones.
        raise CommandError(_skipped_message(config, skipped))
    _wait_for_all(config, say)


def _skipped_message(config: ClusterConfig, reasons: Mapping[str, str]) -> str:
    names = [host.name for host in config.hosts if host.name in reasons]
    lines = [reasons[name] for name in names]
    if len(names) < len(config.hosts):
        lines.append(
            f"skipped {', '.join(names)}; the servers of the other hosts are running. Run this "
            "command again when ssh reaches all hosts"
        )
    return "\n".join(lines)


def down(config: ClusterConfig, say: Say, only: Mapping[str, list[str]] | None = None) -> set[str]:
    """Stop the servers on all reachable hosts, then raise if any host failed.

    `only` limits this to some hosts, and to the servers that it names for each host. Returns the
    names and labels of the servers that were stopped.
    """
    stopped: set[str] = set()

    def note(line: str) -> None:
        if match := re.match(r"(\w+) (\S+) stopped", line):
            stopped.update([match[2], f"{match[1]}-{match[2]}"])

    def stop(host: HostConfig) -> None:
        if only is None or only.get(host.name):
            names = ["--", *only[host.name]] if only else []
            _checked(host, "down", command(config, host, "down", *names, say=say, note=note))

    on_hosts(config.hosts, stop)
    return stopped


def copy_key(config: ClusterConfig, say: Say) -> None:
    on_hosts(config.hosts, lambda host: HostFiles(config, host, say).update_key())


def _start(config: ClusterConfig, host: HostConfig, started: list[str], say: Say) -> None:
    """Start a host's servers, and append the label of each newly started one to `started`."""

    def note(line: str) -> None:
        if match := re.match(r"(node|master|worker) (\S+) (answers|is running, waiting)", line):
            started.append(f"{match[1]}-{match[2]}")

    _checked(host, "up", command(config, host, "up", say=say, note=note))


def _stop_again(config: ClusterConfig, started: Mapping[str, list[str]], say: Say) -> None:
    """Stop the servers that were started, after another host failed."""

    def stop(host: HostConfig) -> None:
        if not started[host.name]:
            return
        for again in reversed(range(STOP_TRIES)):
            ended = command(config, host, "down", *started[host.name], say=say)
            if not ended.status or not again:
                break
            time.sleep(1.0)
        _checked(host, "down", ended)

    try:
        on_hosts(config.hosts, stop)
    except CommandError as failure:
        say(f"some of the started servers could not be stopped again:\n{failure.message}")


def _wait_for_all(config: ClusterConfig, say: Say) -> None:
    """Wait until all servers answer calls from this host, or raise after `START_S`."""
    deadline = StartDeadline(START_S, config)
    while silent := servers_view.silent(config):
        if deadline.has_passed():
            raise CommandError(
                f"all servers were started, but there is no answer from {', '.join(silent)}"
            )
    say("all servers answer")


def command(
    config: ClusterConfig,
    host: HostConfig,
    verb: str,
    *arguments: str,
    say: Say = lambda line: None,
    note: Callable[[str], None] = lambda line: None,
) -> CommandResult:
    """Run `mapreduce VERB --host NAME` on a host, and print its output."""
    words = [verb, "--host", host.name, "--config", config.path.name, *arguments]
    if verb == "up":
        words.append("--with-caller")
    mapreduce = ssh.mapreduce_on(host)
    script = f"cd {ssh.shell_path(host.folder)} && exec {mapreduce} {shlex.join(words)}"

    def echo(line: str) -> None:
        note(line)
        say(f"{host.name}: {line}")

    return ssh.run(host, script, None, echo)


def _checked(host: HostConfig, verb: str, ended: CommandResult) -> None:
    if ended.status:
        message = "\n".join(ended.errors).removeprefix("Error: ") or "no error message"
        raise CommandError(
            f"host {host.name}: `mapreduce {verb}`, exit status {ended.status}: {message}"
        )


def on_hosts(hosts: Collection[HostConfig], work: Callable[[HostConfig], None]) -> None:
    """Call `work` for all `hosts` in parallel; then raise their `CommandError`s as one error."""
    with ThreadPool(len(hosts), "host") as threads:
        futures = [threads.submit(work, host) for host in hosts]
        try:
            wait(futures)
        except KeyboardInterrupt:
            ssh.hang_up()
            raise
    failures = [failure for future in futures if (failure := future.exception())]
    if not failures:
        return
    if unexpected := [failure for failure in failures if not isinstance(failure, CommandError)]:
        raise unexpected[0]
    raise CommandError("\n".join(map(str, failures)))
