"""The commands `mapreduce up` and `down`: start and stop servers, here or on all hosts."""

import socket
import time
from pathlib import Path

import click

from dynamo import addresses, keyfiles
from dynamo.cli.cluster import init as init_command
from dynamo.cli.cluster import remote_hosts
from dynamo.cli.options import config_file_option, open_master, ssh_option, use_key
from dynamo.cli.ui import command as ui_command
from dynamo.config import ENVIRONMENT, ClusterConfig, load
from dynamo.errors import DynamoError, RequestError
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
    help="With --ssh: overwrite the hosts' cluster.ini and key if they differ from those here.",
)
@click.option("--init", is_flag=True, help="Write a cluster.ini for this machine if there is none.")
@click.option("--with-caller", is_flag=True, hidden=True, help="Stop when stdin ends.")
# This is like `config_option`, but the file may be missing.
@click.option("--config", "path", type=click.Path(path_type=Path), metavar="FILE",
              default="cluster.ini", show_default=True, envvar=ENVIRONMENT, show_envvar=True,
              help="The cluster's configuration file.")  # fmt: skip
def up(
    host: str | None,
    workers: int | None,
    over_ssh: bool,
    copy: bool,
    init: bool,
    with_caller: bool,
    path: Path,
) -> None:
    """Start the store nodes, masters and workers of cluster.ini in the background.

    Returns when all of them answer. Servers that already run are not touched. Logs are in the
    folder `log` in the cluster's data folder.

    Without a cluster.ini it offers to write one, as `mapreduce init` does; --init writes it without
    asking.

    --workers N runs N workers on this machine until `mapreduce down`, distributed over its nodes.
    Call it again with another N to add workers, or to drain and stop some.

    If cluster.ini has servers on several hosts, run --host NAME on each host, or --ssh once from
    any of them: it copies cluster.ini and the servers' key to hosts that have none, and runs
    `mapreduce up --host NAME` on each. If one host fails, the servers started on the others are
    stopped again.

    \b
    Examples:
      mapreduce up
      mapreduce up --init
      mapreduce up --workers 8
      mapreduce up --host 10.0.0.5
      mapreduce up --ssh
    """
    if host is None and not over_ssh:
        init_command.write_if_missing(path, init)
    config = worker_counts.applied(load(path))
    cluster_keys.check(config)
    use_key(click.get_current_context(), config)
    if config.keys is None:  # the servers will run without keys, so ignore DYNAMO_KEY
        keyfiles.use("")
    if not with_caller:  # the calling `up --ssh` has already warned
        _warn_of_open_servers(config)
    if over_ssh:
        _refuse_beside_ssh(host, workers, init or None)
        remote_hosts.up(config, copy, click.echo)
        return
    here = this_host(config, host, "up")
    if workers is None:
        ClusterProcesses(config, 0 if with_caller else None).up(click.echo, here)
        if config.ui and (link := ui_command.running_link(config, config.ui)):
            click.echo(f"the dashboard is at {link}")
        return
    with worker_counts.chosen(config, here, workers) as counted:
        processes = ClusterProcesses(counted)
        processes.up(click.echo, here)
    processes.retire(click.echo, here, lambda names: _drain(config, names))


@click.command()
@click.argument("labels", nargs=-1, metavar="[SERVER]...")
@click.option("--host", metavar="NAME", help="Stop only the servers of host NAME, on this machine.")
@ssh_option
@config_file_option
def down(labels: tuple[str, ...], host: str | None, over_ssh: bool, config: ClusterConfig) -> None:
    """Stop the servers that `mapreduce up` started on this machine, or only SERVER. Data is kept.

    SERVER is a name in cluster.ini, such as n1. If two servers have that name, add the kind:
    node-n1, master-m1, worker-w1. An unknown name is only a warning. `mapreduce up` starts all
    stopped servers again.

    \b
    Examples:
      mapreduce down
      mapreduce down n2 worker-w2
      mapreduce down --host 10.0.0.5
      mapreduce down --ssh
    """
    if over_ssh:
        _refuse_beside_ssh(host, *labels)
        remote_hosts.down(config, click.echo)
        return
    if host is not None:
        config.host(host)
    processes = ClusterProcesses(config)
    known = list(dict.fromkeys([*servers(config), *processes.running()]))
    processes.down(click.echo, host, [_label(name, known) for name in labels])
    if not labels:
        worker_counts.forget(config, host)


def _label(name: str, known: list[Server]) -> str:
    """Resolve a name like "n1" to "node-n1". If that fails, warn and return it unchanged."""
    labels = [server.label for server in known]
    matches = [name] if name in labels else [s.label for s in known if s.name == name]
    if len(matches) == 1:
        return matches[0]
    problem = "several servers are" if matches else "no server is"
    choices = ", ".join(matches or [server.name for server in known])
    click.echo(
        f"warning: {problem} called {name!r}, so it is ignored; choose from {choices}", err=True
    )
    return name


def _warn_of_open_servers(config: ClusterConfig) -> None:
    """Warn if servers without keys have addresses that other machines reach."""
    places = [server.listen or server.address for server in servers(config) if server.address]
    if config.keys is None and not all(map(addresses.is_loopback, places)):
        click.echo(
            "warning: everyone who reaches these servers can read and change all data, and run "
            "programs; `mapreduce keys init` protects them",
            err=True,
        )


def _refuse_beside_ssh(*others: object) -> None:
    if any(other is not None for other in others):
        raise RequestError(
            "--ssh starts or stops all servers of all hosts; don't combine it with other options"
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
