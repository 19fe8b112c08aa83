"""The commands `mapreduce up` and `down`: start and stop servers, here or on all hosts."""

import socket
import time
from pathlib import Path

import click
import msgspec

from dynamo import addresses, keyfiles
from dynamo.cli.cluster import init as init_command
from dynamo.cli.cluster import known_folders, remote_hosts, survey
from dynamo.cli.options import config_file_option, open_master, ssh_option, use_key
from dynamo.cli.ui import command as ui_command
from dynamo.cli.ui import identity
from dynamo.config import ENVIRONMENT, ClusterConfig, load
from dynamo.disk import engines
from dynamo.errors import DynamoError, RequestError
from dynamo.system import lookup
from mapreduce.cluster.launch import cluster_keys, worker_counts
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses, Server, servers

DRAIN_S = 30.0
"""How long tasks may take to end on a worker that is removed; then they run again elsewhere."""
POLL_S = 0.2


@click.command()
@click.option(
    "--host", metavar="NAME", help="Start only the servers of host NAME, on this machine."
)
@click.option("--workers", type=click.IntRange(1), metavar="N",
              help="Run N workers on this machine, instead of those in cluster.ini.")  # fmt: skip
@ssh_option
@click.option(
    "--copy",
    is_flag=True,
    help="With --ssh: overwrite a host's cluster.ini if it differs, and its key if it is older.",
)
@click.option(
    "--replace-key",
    is_flag=True,
    help="With --ssh: also overwrite a host's key if the files don't show which key is newer.",
)
@click.option("--init", is_flag=True, help="Write a cluster.ini for this machine if there is none.")
@click.option("--with-caller", is_flag=True, hidden=True, help="Stop when stdin ends.")
@click.option("--survey", "surveyed", hidden=True, help="See `survey.survey_here`.")
# This is like `config_option`, but the file may be missing.
@click.option("--config", "path", type=click.Path(path_type=Path), metavar="FILE",
              default="cluster.ini", show_default=True, envvar=ENVIRONMENT, show_envvar=True,
              help="The cluster's configuration file.")  # fmt: skip
def up(
    host: str | None,
    workers: int | None,
    over_ssh: bool,
    copy: bool,
    replace_key: bool,
    init: bool,
    with_caller: bool,
    surveyed: str | None,
    path: Path,
) -> None:
    """Start the store nodes, masters and workers of cluster.ini in the background.

    Returns when all of them answer. Servers that already run are not touched. Logs are in the
    folder `log` in the cluster's data folder. If a cluster on one host has no key yet, the key is
    written to the folder `keys`.

    Without a cluster.ini it offers to write one, as `mapreduce init` does; --init writes it without
    asking.

    --workers N runs N workers on this machine until `mapreduce down`, distributed over its nodes.
    Call it again with another N to add workers, or to drain and stop some.

    If cluster.ini has servers on several hosts, run --host NAME on each host, or --ssh once from
    any of them: it copies cluster.ini and the servers' key to hosts that have none, and runs
    `mapreduce up --host NAME` on each. Hosts that ssh can't reach are skipped, and the command then
    fails with their names. If a host fails in another way, the servers started on the others are
    stopped again.

    \b
    Examples:
      mapreduce up
      mapreduce up --init
      mapreduce up --workers 8
      mapreduce up --host 10.0.0.5
      mapreduce up --ssh
    """
    if host and surveyed:
        click.echo(msgspec.json.encode(survey.survey_here(load(path), host, surveyed)))
        return
    if replace_key and not over_ssh:
        raise RequestError("--replace-key needs --ssh")
    if host is None and not over_ssh:
        init_command.write_if_missing(path, init)
    config = worker_counts.applied(load(path))
    if config.keys is not None and not (over_ssh or with_caller):
        _create_first_key(config, host)
    cluster_keys.check(config)
    use_key(click.get_current_context(), config)
    if config.keys is None:  # the servers will run without keys, so ignore DYNAMO_KEY
        keyfiles.use("")
    if not with_caller:  # the calling `up --ssh` has already warned
        _warn_of_open_servers(config)
    if over_ssh:
        if host is not None or workers is not None or init:
            raise RequestError(
                "--ssh starts the servers of all hosts; don't combine it with --host, --workers "
                "or --init"
            )
        identity.warn_before_ssh(config, _warn)
        remote_hosts.up(config, click.echo, copy=copy, replace_key=replace_key)
        return
    here = this_host(config, host, "up")
    _check_engines(config, here)
    warn = click.echo if with_caller else _warn  # the calling `up --ssh` shows only stdout
    with identity.watched(config, warn):
        if workers is None:
            ClusterProcesses(config, 0 if with_caller else None).up(click.echo, here)
        else:
            _up_with_workers(config, here, workers)
    known_folders.remember(config, here, warn)
    if workers is None:
        ui_command.announce(config, warn)


def _create_first_key(config: ClusterConfig, host: str | None) -> None:
    """Create the missing key of a cluster that runs only on this machine."""
    this_host(config, host, "up")
    # Running servers would refuse the new key.
    if not ClusterProcesses(config).running() and (path := cluster_keys.create_if_missing(config)):
        click.echo(f"{path} written: only clients with a key can use the cluster")


def _check_engines(config: ClusterConfig, host: str) -> None:
    """Raise if the storage engine of a node that has to start on `host` is not installed."""
    processes = ClusterProcesses(config)
    for server in servers(config):
        if (server.kind, server.host) == ("node", host) and not processes.process(server):
            node = config.node(server.name)
            engines.check_installed(node.data, node.engine)


def _up_with_workers(config: ClusterConfig, host: str, count: int) -> None:
    with worker_counts.chosen(config, host, count) as counted:
        processes = ClusterProcesses(counted)
        processes.up(click.echo, host)
    processes.retire(click.echo, host, lambda names: _drain(config, names))


def _warn(line: str) -> None:
    click.echo(line, err=True)


@click.command()
@click.argument("labels", nargs=-1, metavar="[SERVER]...")
@click.option("--host", metavar="NAME", help="Stop only the servers of host NAME, on this machine.")
@ssh_option
@config_file_option
def down(labels: tuple[str, ...], host: str | None, over_ssh: bool, config: ClusterConfig) -> None:
    """Stop the servers that `mapreduce up` started on this machine, or only SERVER. Data is kept.

    SERVER is a name in cluster.ini, such as n1. If two servers have that name, add the kind:
    node-n1, master-m1, worker-w1. An unknown name is only a warning, and so is a server of another
    host, which needs --ssh. `mapreduce up` starts all stopped servers again.

    \b
    Examples:
      mapreduce down
      mapreduce down n2 worker-w2
      mapreduce down --host 10.0.0.5
      mapreduce down --ssh
      mapreduce down --ssh n2
    """
    if over_ssh:
        if host is not None:
            raise RequestError("--ssh finds the servers' hosts; don't combine it with --host")
        if labels:
            _down_over_ssh(config, labels)
        else:
            remote_hosts.down(config, click.echo)
        return
    if host is not None:
        config.host(host)
    processes = ClusterProcesses(config)
    known = list(dict.fromkeys([*servers(config), *processes.running()]))
    only = []
    for name in labels:
        matches = _matching(name, known)
        if len(matches) != 1:
            _warn_of_ignored(name, known)
        elif _runs_elsewhere(config, processes, matches[0], host):
            _warn(
                f"warning: {matches[0]} was not started here, and belongs to the host "
                f"{matches[0].host}; stop it there, or with `mapreduce down --ssh {name}`"
            )
        only.append(matches[0].label if len(matches) == 1 else name)
    processes.down(click.echo, host, only)
    if not labels:
        worker_counts.forget(config, host)


def _down_over_ssh(config: ClusterConfig, names: tuple[str, ...]) -> None:
    """Stop the named servers, each on its own host."""
    known = servers(config)
    only: dict[str, list[str]] = {host.name: [] for host in config.hosts}
    unknown = []
    for name in names:
        match _matching(name, known):
            case [server]:
                only[server.host].append(server.label)
            case []:  # ask all hosts, because only a host knows its workers from `up --workers`
                unknown.append(name)
            case _:
                _warn_of_ignored(name, known)
    stopped = remote_hosts.down(config, click.echo, {h: [*only[h], *unknown] for h in only})
    for name in unknown:
        if name not in stopped:
            _warn_of_ignored(name, known)


def _matching(name: str, known: list[Server]) -> list[Server]:
    """Return the server with a label like "node-n1", or else all servers with a name like "n1"."""
    labelled = [server for server in known if server.label == name]
    return labelled[:1] or [server for server in known if server.name == name]


def _warn_of_ignored(name: str, known: list[Server]) -> None:
    labels = [server.label for server in _matching(name, known)]
    problem = "several servers are" if labels else "no server is"
    # A dashboard's name is only an address, so show its label.
    names = [server.label if server.kind == "ui" else server.name for server in known]
    choices = ", ".join(labels or names)
    _warn(f"warning: {problem} called {name!r}, so it is ignored; choose from {choices}")


def _runs_elsewhere(
    config: ClusterConfig, processes: ClusterProcesses, server: Server, host: str | None
) -> bool:
    """Return whether a server is out of reach of `down`, or of `down --host` with `host`."""
    if host is not None:
        return server.host not in (host, "")
    if processes.process(server):
        return False
    try:
        _check_is_here(config, server.host)
    except RequestError:
        return True
    # The addresses prove nothing if the host has only workers, or listens on 0.0.0.0. A server
    # that belongs here has usually left a log.
    is_local = [entry.folder for entry in config.hosts] == [str(config.path.parent.resolve())]
    return not is_local and not lookup.exists(processes.log(server))


def _warn_of_open_servers(config: ClusterConfig) -> None:
    """Warn if servers without keys have addresses that other machines reach."""
    places = [server.listen or server.address for server in servers(config) if server.address]
    if config.keys is None and not all(map(addresses.is_loopback, places)):
        click.echo(
            "warning: everyone who reaches these servers can read and change all data, and run "
            "programs; `mapreduce keys init` protects them",
            err=True,
        )


def this_host(config: ClusterConfig, name: str | None, verb: str) -> str:
    """Return the host `name`, or the only host, after checking that it is this machine.

    `verb` is the subcommand to suggest in an error message.
    """
    if name is None and len(config.hosts) > 1:
        listed = "\n".join(
            f"  {host.name}: {_servers_of(config, host.name)}" for host in config.hosts
        )
        raise RequestError(
            f"{config.path} has servers on {len(config.hosts)} hosts:\n{listed}\n"
            f"run `mapreduce {verb} --host NAME` on each host, or `mapreduce {verb} --ssh` here "
            "for all"
        )
    host = config.hosts[0] if name is None else config.host(name)
    _check_is_here(config, host.name)
    return host.name


def _servers_of(config: ClusterConfig, host: str) -> str:
    return ", ".join(str(server) for server in servers(config) if server.host == host)


def _check_is_here(config: ClusterConfig, host: str) -> None:
    """Raise if servers of `host` can't listen on this machine, before any is started."""
    for server in servers(config):
        if server.host == host and server.address:
            place = server.listen or server.address
            ip = addresses.host_of(place)
            try:
                with socket.socket(addresses.family(place)) as probe:
                    probe.bind((ip, 0))
            except OSError as error:
                raise RequestError(
                    f"{ip}, the address of {server}, is not an address of this machine "
                    f"({error.strerror}); run this on the host {host}"
                ) from None


def _drain(config: ClusterConfig, workers: list[str]) -> None:
    """Stop assigning tasks to workers, and wait up to `DRAIN_S` for their running tasks to end."""
    from dynamo.cli.jobs.control import still_busy  # slow to import

    master = open_master(config)
    deadline = time.monotonic() + DRAIN_S
    try:
        for worker in workers:
            master.drain_worker(worker, True)
        while busy := still_busy(master, workers):
            if time.monotonic() > deadline:
                tasks = sum(worker["running"] for worker in busy)
                click.echo(
                    f"{tasks} tasks did not end within {DRAIN_S:g} s and run again elsewhere"
                )
                return
            time.sleep(POLL_S)
    except DynamoError as error:
        click.echo(
            f"the workers were not drained, so their running tasks run again elsewhere: {error}",
            err=True,
        )
