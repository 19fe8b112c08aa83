"""Options of the commands that use a cluster, and how they open its store and masters."""

import contextlib
import os
import resource
import socket
from collections.abc import Callable, Iterator
from concurrent.futures import as_completed
from contextlib import contextmanager
from functools import partial
from typing import TYPE_CHECKING

import click

from dynamo import addresses, host_names, keyfiles
from dynamo.cli.common_options import local_files
from dynamo.config import ENVIRONMENT as CONFIG
from dynamo.config import ClusterConfig, load
from dynamo.config.from_key import check_environment_path, load_for_client
from dynamo.errors import ConfigError, Unreachable
from dynamo.store import Store
from dynamo.system import shutdown
from mapreduce.cluster.launch import cluster_keys, log_files, worker_counts

if TYPE_CHECKING:
    from mapreduce.cluster.connection import Connection
    from mapreduce.runners.cluster.connections import Connections


def load_config(ctx: click.Context, path: str, *, needs_file: bool = False) -> ClusterConfig:
    """Read cluster.ini and select the key with which the command authenticates.

    Unless `needs_file` is true, the addresses in a key file can replace a missing cluster.ini.
    """
    try:
        config = worker_counts.applied(load(path) if needs_file else load_for_client(path))
    except ConfigError:
        if os.environ.get(CONFIG) == path:
            check_environment_path()
        raise
    use_key(ctx, config)
    return config


def use_key(ctx: click.Context, config: ClusterConfig) -> None:
    """Select the key in DYNAMO_KEY, or else the servers' key, until the command ends."""
    keyfiles.use(config.client_key)
    ctx.call_on_close(lambda: keyfiles.use(None))


def become_server(config: ClusterConfig) -> None:
    """Prepare this process to run a server.

    DYNAMO_KEY and DYNAMO_CONFIG are overridden, so that the server and its tasks use the
    servers' key and this cluster.ini. Raises `ConfigError` if that key is missing.
    """
    cluster_keys.check(config)
    shutdown.prepare_server()
    before = {name: os.environ.pop(name, None) for name in (keyfiles.ENVIRONMENT, CONFIG)}
    os.environ[CONFIG] = str(config.path.absolute())
    if config.keys is not None:
        os.environ[keyfiles.ENVIRONMENT] = str(config.keys / keyfiles.SERVER_KEY)
        # A core file would contain the key. Tasks inherit the limit.
        resource.setrlimit(resource.RLIMIT_CORE, (0, resource.getrlimit(resource.RLIMIT_CORE)[1]))
    keyfiles.use(None)

    def restore() -> None:
        for name, value in before.items():
            os.environ.pop(name, None)
            if value is not None:
                os.environ[name] = value

    click.get_current_context().call_on_close(restore)


def _limit_log_under_up(_ctx: click.Context, _option: object, ready_fd: int | None) -> int | None:
    if ready_fd is not None:
        log_files.rotate_in_background()
    return ready_fd


_config_option = partial(
    click.option,
    "--config",
    metavar="FILE",
    default="cluster.ini",
    show_default=True,
    envvar=CONFIG,
    show_envvar=True,
    shell_complete=local_files,
    help="The cluster's configuration file.",
)
config_option = _config_option(callback=lambda ctx, _, path: load_config(ctx, path))
"""--config, passed as a `ClusterConfig`. Without the file, a key file supplies the addresses."""
config_file_option = _config_option(
    callback=lambda ctx, _, path: load_config(ctx, path, needs_file=True)
)
"""--config for commands that require cluster.ini itself, such as those that run servers."""
unread_config_option = _config_option()
"""--config, passed as a path. The command calls `load_config` if it needs the file."""
ready_option = click.option(
    "--ready-fd", type=int, default=None, hidden=True, callback=_limit_log_under_up
)
"""The pipe on which a server reports to `mapreduce up` that it is ready.

A server that receives this option also limits the size of the log file that `up` has opened.
"""
ssh_option = click.option(
    "--ssh", "over_ssh", is_flag=True, help="Do this on all hosts of cluster.ini, over ssh."
)


@contextmanager
def open_store(config: ClusterConfig, *, may_be_down: bool = False) -> Iterator[Store]:
    """Open a client of the cluster's store for the duration of a `with` block.

    Raises `Unreachable` if no node is listening, unless `may_be_down` is true.

    Tests pass their own function that opens a store as click's `obj`.
    """
    context = click.get_current_context(silent=True)
    if context and callable(context.obj):
        yield context.obj(config)
        return
    if not may_be_down:
        check_listening(config)
    from dynamo.net.client import Client  # slow to import: not before it is needed

    client = Client(
        config.node_addresses.values(), silence_s=config.timeout_s, cluster=config.required_name
    )
    try:
        yield client
    finally:
        client.close()


def open_master(config: ClusterConfig) -> "Connection":
    if not config.masters:
        raise ConfigError(f"{config.path}: jobs need a master; add a section [master NAME]")
    from mapreduce.cluster.connection import Connection  # slow to import

    return Connection(config.master_addresses.values(), cluster=config.required_name)


def open_cluster(config: ClusterConfig, *, may_be_down: bool = False) -> "Connections":
    """Return connections to the masters and the store, which close when the command ends.

    Raises `Unreachable` if no node is listening, unless `may_be_down` is true.
    """
    from mapreduce.runners.cluster.connections import Connections  # slow to import

    cluster = Connections(config)
    if context := click.get_current_context(silent=True):
        context.call_on_close(cluster.close)
    if not may_be_down:
        check_listening(config)
    return cluster


def check_listening(config: ClusterConfig) -> None:
    """Raise `Unreachable` immediately if no node of the cluster listens at its address."""
    ips = {address: host_names.look_up(address) for address in config.node_addresses.values()}
    for done in as_completed(ips.values()):  # a slow DNS lookup must not delay the others
        resolved = (address for address, ip in ips.items() if ip is done and ip.result())
        if any(_listens(addresses.with_host(address, done.result())) for address in resolved):
            return
    remedy = host_names.problems(ips) or "start them with `mapreduce up`"
    raise Unreachable(f"no store node listens at {', '.join(ips)}; {remedy}")


def _listens(address: str) -> bool:
    """Return whether an address accepts TCP connections.

    This fails fast, whereas a store client waits for its whole timeout in case a node starts.
    """
    try:
        socket.create_connection(addresses.split(address), timeout=1.0).close()
    except OSError:
        return False
    return True


def say_ready(what: str, ready_fd: int | None) -> Callable[[], None]:
    """Return a callback that tells the user and `mapreduce up` that a server is ready."""

    def ready() -> None:
        click.echo(f"{what}; Ctrl-C stops it")
        if ready_fd is not None:
            # `up` does not wait for servers that need other hosts: the pipe may be closed.
            with contextlib.suppress(BrokenPipeError), open(ready_fd, "wb") as pipe:  # noqa: PTH123
                pipe.write(b"ready")

    return ready
