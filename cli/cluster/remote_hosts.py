"""`mapreduce up --ssh` and `down --ssh`: start and stop the servers of all hosts from one.

They check cluster.ini and run `mapreduce up --host NAME` on all hosts in parallel. If one host
fails, the servers that were started on the others are stopped again. A host that loses its
connection stops its new servers on its own.
"""

import re
import shlex
import time
from collections.abc import Callable, Collection, Mapping
from concurrent.futures import ThreadPoolExecutor, wait
from pathlib import Path

from dynamo import release
from dynamo.cli import version
from dynamo.cli.cluster import ssh
from dynamo.cli.cluster.ssh import CommandResult
from dynamo.cli.errors import CommandError
from dynamo.cli.views import servers_view
from dynamo.config import ClusterConfig, HostConfig
from dynamo.config.sections import read_sections
from dynamo.keyfiles import SERVER_KEY
from dynamo.system import shutdown
from mapreduce.cluster.launch.cluster_processes import START_S, Say
from mapreduce.cluster.launch.start_deadline import StartDeadline

NOT_FOUND = (126, 127)
STOP_TRIES = 5
"""How often to try `down` on a host, since a disconnected `up` takes a moment to exit."""

# Shell fragments that prepare a host. Exit status 91 means that the folder is unusable.
ENTER = "mkdir -p {folder} && cd {folder} || exit 91\n"
PLACE = """
cat > {file}.new.$$ || exit 91
if [ ! -e {file} ]; then mv {file}.new.$$ {file} && echo copied
elif cmp -s {file}.new.$$ {file}; then rm {file}.new.$$; echo same
elif [ {copy} = yes ]; then mv {file}.new.$$ {file} && echo replaced
else rm {file}.new.$$; echo differs
fi
"""


def up(config: ClusterConfig, copy: bool, say: Say) -> None:
    """Start the servers of all hosts.

    A host's cluster.ini or server key that differs from ours is replaced if `copy` is true,
    and is an error otherwise.
    """
    on_hosts(config.hosts, lambda host: prepare(config, host, copy, say))
    started: dict[str, list[str]] = {host.name: [] for host in config.hosts}
    try:
        on_hosts(config.hosts, lambda host: _start(config, host, started[host.name], say))
    except BaseException:
        with shutdown.held_back():
            _stop_again(config, started, say)
        raise
    _wait_for_all(config, say)


def down(config: ClusterConfig, say: Say) -> None:
    """Stop the servers on all reachable hosts, then raise if any host failed."""
    on_hosts(
        config.hosts, lambda host: _checked(host, "down", command(config, host, "down", say=say))
    )


def prepare(config: ClusterConfig, host: HostConfig, copy: bool, say: Say) -> None:
    """Check that a host's release is compatible, and give it our cluster.ini and server key."""
    enter = ENTER.format(folder=ssh.shell_path(host.folder))
    script = f"{enter}{_mapreduce(host)} --version || exit $?{_place(config.path, copy)}"
    ended = ssh.run(host, script, config.path.read_bytes())
    if ended.status == 91:
        raise _unusable(host, host.folder, ended)
    if ended.status or len(ended.lines) < 2:
        what = "not found" if ended.status in NOT_FOUND else f"exit status {ended.status}"
        message = _last_error(ended)
        raise CommandError(
            f"host {host.name}: `{_mapreduce(host)} --version` there: {what}: {message}; install "
            f"this package there; if ssh does not find its `mapreduce`, add python = PATH to "
            f"[host {host.name}]"
        )
    there, numbers = version.parse(ended.lines)
    if reason := release.mismatch(f"host {host.name}", there, numbers, "this host"):
        raise CommandError(reason)
    _report_placed(host, config.path, f"{host.folder}/{config.path.name}", ended.lines[-1], say)
    if config.keys is not None:
        _place_key(config, host, copy, say)


def copy_key(config: ClusterConfig, say: Say) -> None:
    on_hosts(config.hosts, lambda host: _place_key(config, host, True, say))


def _place_key(config: ClusterConfig, host: HostConfig, copy: bool, say: Say) -> None:
    assert config.keys is not None
    enter = ENTER.format(folder=ssh.shell_path(host.folder))
    path = config.keys / SERVER_KEY
    folder = read_sections(config.path)["cluster"][0].get("keys")
    script = f"{enter}umask 077\n{ENTER.format(folder=ssh.shell_path(folder))}{_place(path, copy)}"
    ended = ssh.run(host, script, path.read_bytes())
    if ended.status or not ended.lines:
        raise _unusable(host, folder, ended)
    _report_placed(host, path, f"{folder}/{path.name}", ended.lines[0], say)


def _place(path: Path, copy: bool) -> str:
    """Return a shell script that saves its stdin under the file name of `path`."""
    return PLACE.format(file=shlex.quote(path.name), copy="yes" if copy else "no")


def _unusable(host: HostConfig, folder: str, ended: CommandResult) -> CommandError:
    return CommandError(
        f"host {host.name}: the folder {folder} can't be used: {_last_error(ended)}"
    )


def _last_error(ended: CommandResult) -> str:
    return " ".join(ended.errors[-1:]) or "no error message"


def _report_placed(host: HostConfig, here: Path, there: str, result: str, say: Say) -> None:
    """Report what `PLACE` printed; raise if the host has a different file."""
    if result == "differs":
        raise CommandError(
            f"host {host.name}: {there} differs from {here} here; make them equal, or replace it "
            "with `mapreduce up --ssh --copy`"
        )
    if result != "same":
        say(f"{host.name}: {here.name} {result}")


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
    words = [verb, "--host", host.name, *arguments, "--config", config.path.name]
    if verb == "up":
        words.append("--with-caller")
    script = f"cd {ssh.shell_path(host.folder)} && exec {_mapreduce(host)} {shlex.join(words)}"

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


def _mapreduce(host: HostConfig) -> str:
    return f"{ssh.shell_path(host.python)} -P -m mapreduce" if host.python else "mapreduce"


def on_hosts(hosts: Collection[HostConfig], work: Callable[[HostConfig], None]) -> None:
    """Call `work` for all `hosts` in parallel; then raise their `CommandError`s as one error."""
    with ThreadPoolExecutor(len(hosts)) as threads:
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
