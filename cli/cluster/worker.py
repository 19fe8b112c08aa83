"""The command `mapreduce worker`: a worker of cluster.ini, or one that joins by an address."""

import functools
from collections.abc import Callable
from functools import partial

import click
from click.core import ParameterSource

from dynamo import addresses, keyfiles
from dynamo.cli import log_times
from dynamo.cli.options import (
    become_server,
    check_listening,
    load_config,
    ready_option,
    say_ready,
    unread_config_option,
)
from dynamo.config import ClusterConfig
from dynamo.config.keys import WORKER_KEYS, name_of, seconds
from dynamo.errors import RequestError

SETTINGS = tuple(key.name for key in WORKER_KEYS if key.name not in ("node", "host"))


def _explained(convert: Callable[[str], object]) -> Callable[[str], object]:
    """Wrap a converter to show the message of its `ValueError`, which click < 8.4 drops."""

    @functools.wraps(convert)
    def converted(text: str) -> object:
        try:
            return convert(text)
        except ValueError as error:
            raise click.BadParameter(str(error)) from None

    return converted


@click.command(short_help="Run a worker.")
@click.argument("name", required=False, type=_explained(name_of))
@click.option(
    "--join",
    "masters",
    metavar="ADDRESS[,...]",
    help="Join the master at this host:port, without a cluster.ini.",
)
@click.option(
    "--slots",
    type=click.IntRange(1),
    help="With --join: how many tasks run at once; default: one per CPU.",
)
@click.option("--cpus", type=click.IntRange(1), help="With --join: CPUs for tasks; default: all.")
@click.option(
    "--memory", metavar="SIZE", help="With --join: memory for tasks, such as 64GiB; default: all."
)
@click.option("--gpus", type=click.IntRange(0), help="With --join: GPUs; default: all visible.")
@click.option(
    "--set",
    "settings",
    metavar="KEY=VALUE",
    multiple=True,
    help=f"With --join: a worker setting, as in cluster.ini: {', '.join(SETTINGS)}.",
)
@click.option(
    "--idle-exit",
    "idle_exit_s",
    metavar="SECONDS",
    type=_explained(seconds),
    help="Exit after being idle for this long.",
)
@unread_config_option
@ready_option
@click.pass_context
def worker(
    ctx: click.Context,
    /,
    name: str | None,
    masters: str | None,
    settings: tuple[str, ...],
    idle_exit_s: float | None,
    config: str,
    ready_fd: int | None,
    **resources: object,
) -> None:
    """Run the worker NAME of cluster.ini until it is stopped (Ctrl-C or SIGTERM).

    When the worker stops, its unfinished tasks run elsewhere.

    With --join it needs no cluster.ini, no NAME and no store node on its machine. If the cluster
    has keys, DYNAMO_KEY must name a copy of keys/server.key.

    \b
    Examples:
      mapreduce worker w1
      DYNAMO_KEY=server.key mapreduce worker --join 10.0.0.5:7403 --idle-exit 300
      CUDA_VISIBLE_DEVICES=2,3 mapreduce worker --join 10.0.0.5:7403 --cpus 8 --memory 64GiB
    """
    flags = {key: str(value) for key, value in resources.items() if value is not None}
    if masters is None:
        if name is None:
            raise click.UsageError("name a worker of cluster.ini, or give --join ADDRESS")
        if flags or settings:
            options = f"--{next(iter(flags), 'slots')} and --set"
            raise click.UsageError(
                f"{options} need --join; for a worker of cluster.ini, edit its section "
                f"[worker {name}] instead"
            )
        _serve(load_config(ctx, config, needs_file=True), name, idle_exit_s, ready_fd)
        return
    if ctx.get_parameter_source("config") is ParameterSource.COMMANDLINE:
        raise click.UsageError("--join needs no cluster.ini; give either --join or --config")
    overrides = dict(
        map(_setting, (*settings, *(f"{key}={value}" for key, value in flags.items())))
    )
    key = keyfiles.chosen()
    if key and key.role is not keyfiles.Role.SERVER:
        raise RequestError(
            f"{key.path} is the key of {key.name}; a worker needs the servers' key: name a copy of "
            "keys/server.key in DYNAMO_KEY"
        )
    from mapreduce.cluster.worker import joining  # slow to import

    name = name or joining.new_name()
    with joining.joined(masters.split(","), name, overrides, key) as cluster:
        check_listening(cluster)
        _serve(cluster, name, idle_exit_s, ready_fd, joined_from=joining.own_host(cluster))


def _setting(text: str) -> tuple[str, str]:
    key, equals, value = text.partition("=")
    if not equals or key not in SETTINGS or not value.isprintable():
        raise RequestError(f"--set {text!r}: expected KEY=VALUE, with {', '.join(SETTINGS)} as KEY")
    return key, value


def _serve(
    config: ClusterConfig,
    name: str,
    idle_exit_s: float | None,
    ready_fd: int | None,
    joined_from: str | None = None,
) -> None:
    """Run a worker until it stops. With --join, `joined_from` is the worker's own host."""
    me = config.worker(name)
    from dynamo.net.client import Client  # slow to import
    from mapreduce.cluster.launch import worker_sandbox
    from mapreduce.cluster.worker import server

    home_node = config.node(me.node)
    if joined_from is not None:
        node = ""
        host = joined_from
    elif home_node.host == me.host:
        node = me.node
        host = addresses.host_of(home_node.address)
    else:
        node = ""
        host = me.host
    on_host = (name for name, at in config.node_addresses.items() if addresses.host_of(at) == host)
    open_store = partial(
        Client,
        list(config.node_addresses.values()),
        prefer=node or next(on_host, None),
        silence_s=config.timeout_s,
        cluster=config.name,
    )
    log_times.add_to_output()
    become_server(config)
    place = f" next to node {me.node}" if joined_from is None else ""
    ready = say_ready(f"worker {name}{place} is connected to the master", ready_fd)
    with worker_sandbox.task_environment(me, open_store, config.workers) as inside:
        server.serve(
            name,
            node,
            me.slots,
            list(config.master_addresses.values()),
            open_store,
            ready,
            host,
            *inside,
            metrics=me.metrics,
            cluster=config.name,
            has_joined=joined_from is not None,
            idle_exit_s=idle_exit_s,
        )
