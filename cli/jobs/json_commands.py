"""The `mapreduce json` commands: a master and workers that exchange JSON messages.

docs/origins/json-protocol.md specifies the protocol. The commands need neither a store nor a
cluster.ini, and don't import the modules for them.
"""

import asyncio
import socket
from functools import partial
from typing import Any

import click

from dynamo.cli.common_options import CONTEXT_SETTINGS
from dynamo.cli.errors import CommandError, CommandGroup
from dynamo.system.shutdown import prepare_server
from mapreduce.jsonwire.messages import NewMasterJob, Shutdown, encode
from mapreduce.jsonwire.processes import serve_master, serve_worker

PORT = click.IntRange(1, 65535)
MASTER_PORT = click.IntRange(2, 65535)
"""A master's port is at least 2, because heartbeats use the port below it."""
COUNT = click.IntRange(1, 100_000)


def not_empty(_context: click.Context, _parameter: click.Parameter, value: str) -> str:
    if not value:
        raise click.BadParameter("must not be empty")
    return value


heartbeat_option = click.option(
    "--heartbeat",
    "heartbeat_s",
    type=click.FloatRange(0.01, 3600),
    default=2.0,
    show_default=True,
    metavar="SECONDS",
    help="Time between heartbeats; must be the same for the master and all workers.",
)


@click.group("json", cls=CommandGroup, context_settings=CONTEXT_SETTINGS)
def json_group() -> None:
    """Run a master and workers that exchange JSON over TCP and UDP.

    Mappers and reducers are executables in any language that read stdin and write stdout. Start all
    processes in the same folder: paths are relative to it. No cluster is needed. See
    docs/origins/json-protocol.md.

    \b
    Example:
      mapreduce json master 6000 &
      mapreduce json worker 6000 6001 &
      mapreduce json worker 6000 6002 &
      mapreduce json submit 6000 --mapper ./map.py --reducer ./reduce.py input/ output/
      mapreduce json shutdown 6000

    Exit codes: 0 after `shutdown`, Ctrl-C, SIGTERM or SIGHUP, 1 if no master listens, 2 if a port
    is in use.
    """


@json_group.command(short_help="Run a master.")
@click.argument("port", type=MASTER_PORT)
@heartbeat_option
@click.option(
    "--missed",
    type=click.IntRange(1),
    default=5,
    show_default=True,
    help="Consecutive heartbeats that a worker may miss before it is considered dead.",
)
def master(port: int, heartbeat_s: float, missed: int) -> None:
    """Run a master that listens at PORT, and at PORT - 1 for heartbeats, on this machine.

    It deletes and recreates the folder `var` in the current folder, but refuses to start if `var`
    contains a cluster's data. It runs until `mapreduce json shutdown`, Ctrl-C or SIGTERM.

    \b
    Example:
      mapreduce json master 6000
    """
    prepare_server()
    asyncio.run(serve_master(port, heartbeat_s, missed, partial(click.echo, err=True)))


@json_group.command(short_help="Run a worker.")
@click.argument("master_port", type=MASTER_PORT)
@click.argument("worker_port", type=PORT)
@heartbeat_option
def worker(master_port: int, worker_port: int, heartbeat_s: float) -> None:
    """Run a worker that listens at WORKER_PORT and runs tasks for the master at MASTER_PORT.

    You may start it before the master. It runs until `mapreduce json shutdown`, Ctrl-C or SIGTERM,
    and reports errors of mappers and reducers on stderr.

    \b
    Example:
      mapreduce json worker 6000 6001
    """
    prepare_server()
    asyncio.run(serve_worker(master_port, worker_port, heartbeat_s, partial(click.echo, err=True)))


@json_group.command(short_help="Submit a job to a master.")
@click.argument("master_port", type=MASTER_PORT)
@click.argument("input_directory", callback=not_empty)
@click.argument("output_directory", callback=not_empty)
@click.option("--mapper", required=True, callback=not_empty, metavar="FILE", help="An executable.")
@click.option("--reducer", required=True, callback=not_empty, metavar="FILE", help="An executable.")
@click.option(
    "--mappers", type=COUNT, default=2, show_default=True, metavar="N", help="Number of map tasks."
)
@click.option(
    "--reducers",
    type=COUNT,
    default=1,
    show_default=True,
    metavar="N",
    help="Number of reduce tasks.",
)
def submit(
    master_port: int,
    input_directory: str,
    output_directory: str,
    mapper: str,
    reducer: str,
    mappers: int,
    reducers: int,
) -> None:
    """Submit a job over the files in INPUT_DIRECTORY to the master at MASTER_PORT.

    Paths are relative to the folder in which the master runs. The master does not reply: it reports
    the result of the job in its own terminal.

    \b
    Example:
      mapreduce json submit 6000 input/ output/ --mapper ./map.py --reducer ./reduce.py --mappers 4
    """
    job = NewMasterJob(
        input_directory=input_directory,
        output_directory=output_directory,
        mapper_executable=mapper,
        reducer_executable=reducer,
        num_mappers=mappers,
        num_reducers=reducers,
    )
    _send(master_port, job)


@json_group.command(short_help="Stop a master and its workers.")
@click.argument("master_port", type=MASTER_PORT)
def shutdown(master_port: int) -> None:
    """Stop the master at MASTER_PORT and all workers that registered with it, immediately.

    \b
    Example:
      mapreduce json shutdown 6000
    """
    _send(master_port, Shutdown())


def _send(master_port: int, message: Any) -> None:
    try:
        with socket.create_connection(("127.0.0.1", master_port), timeout=10) as connection:
            connection.sendall(encode(message))
    except OSError as error:
        raise CommandError(
            f"no master listens at port {master_port} of this machine ({error.strerror or error}); "
            f"start one with `mapreduce json master {master_port}`"
        ) from error
