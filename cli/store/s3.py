"""The command `dynamo s3`: serves the files of the store to S3 clients."""

import importlib.util
import logging

import click

from dynamo.cli.options import become_server, config_file_option, ready_option, say_ready
from dynamo.config import ClusterConfig, GatewayConfig
from dynamo.errors import RequestError

DEFAULT = GatewayConfig("gateway", "127.0.0.1:7490")
"""The gateway to use if cluster.ini has no [s3 NAME] section."""
PACKAGES = ("anycrc", "uvicorn")


@click.command()
@click.argument("name", required=False)
@config_file_option
@ready_option
def s3(name: str | None, config: ClusterConfig, ready_fd: int | None) -> None:
    """Serve the files of the store to S3 clients, until it is stopped (Ctrl-C or SIGTERM).

    A bucket is a top-level folder. NAME is a section [s3 NAME] of cluster.ini, by default the first
    one. Without such a section, the gateway listens on 127.0.0.1:7490. `mapreduce keys s3` prints
    the settings for clients.

    \b
    Examples:
      dynamo s3
      dynamo s3 g1
    """
    me = config.gateway(name) if name else first_gateway(config)
    if not all(map(importlib.util.find_spec, PACKAGES)):
        raise RequestError(f"the gateway needs more packages: pip install {' '.join(PACKAGES)}")
    logging.basicConfig(level=logging.WARNING, format="%(asctime)s %(levelname)s %(message)s")
    from dynamo.s3 import server

    become_server(config)
    server.serve(config, me, say_ready(f"s3 {me.name} answers on {me.url}", ready_fd))


def first_gateway(config: ClusterConfig) -> GatewayConfig:
    return config.gateways[0] if config.gateways else DEFAULT
