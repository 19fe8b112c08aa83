"""The command `mapreduce ui`: shows the cluster in a browser."""

import importlib.util
from pathlib import Path

import click

from dynamo.cli.options import config_file_option, ready_option, say_ready
from dynamo.config import ClusterConfig
from dynamo.config.keys import address as checked
from dynamo.config.keys import check_open, check_reach, public_url
from dynamo.errors import RequestError
from dynamo.system import atomic, shutdown
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses

ADDRESS = "127.0.0.1:7480"
PACKAGES = ("jinja2", "starlette", "uvicorn")


@click.command()
@click.argument("address", required=False)
@click.option(
    "--url",
    metavar="URL",
    help="The dashboard's public URL behind a proxy; default: `ui_url` in cluster.ini.",
)
@ready_option
@config_file_option
def ui(address: str | None, url: str | None, ready_fd: int | None, config: ClusterConfig) -> None:
    """Show the cluster, its jobs and its data in a browser, until Ctrl-C.

    ADDRESS is the host:port where the browser reaches it, by default that in cluster.ini, or
    127.0.0.1:7480. The command prints a link to open. With keys or a proxy, a link works once, in
    one browser, and then the next one is printed. The pages can do what your key permits.

    With `ui = 127.0.0.1:7480` in the section [cluster], `mapreduce up` starts the dashboard in the
    background. Then this command only prints a link.

    \b
    Examples:
      mapreduce ui
      mapreduce ui 127.0.0.1:8000
      mapreduce ui --url https://example.org/mapreduce
    """
    address, url = _checked(address or config.ui or ADDRESS, url or config.ui_url or "", config)
    file = link_file(config, address)
    if ready_fd is None and (link := running_link(config, address)):
        click.echo(f"the dashboard is running: {link}")
        return
    if not is_installed():
        raise RequestError(f"the dashboard needs more packages: pip install {' '.join(PACKAGES)}")
    from dynamo.cli.ui import server

    shutdown.prepare_server()
    if ready_fd is None:
        server.serve(config, address, url, lambda link: click.echo(f"the dashboard is at {link}"))
        return
    ready = say_ready(f"the dashboard answers on {address}", ready_fd)
    try:
        server.serve(
            config, address, url, lambda link: atomic.write(file, link.encode(), 0o600), ready
        )
    finally:
        file.unlink(missing_ok=True)


def is_installed() -> bool:
    """Return whether the packages of the `ui` extra are installed."""
    return all(map(importlib.util.find_spec, PACKAGES))


def _checked(text: str, url: str, config: ClusterConfig) -> tuple[str, str]:
    """Validate the address and URL, refusing to expose a dashboard that has no login."""
    try:
        address = checked(text)
        check = check_open if url else check_reach
        check(address, config.keys is not None)
        return address, url and public_url(url)
    except ValueError as error:
        raise RequestError(str(error)) from None


# Started by `mapreduce up` -----------------------------------------------------------------------


def link_file(config: ClusterConfig, address: str) -> Path:
    """Return the private file in which a background dashboard stores its next login link."""
    return config.data / "run" / f"ui-{address}.link"


def running_link(config: ClusterConfig, address: str) -> str:
    """Return the link to the dashboard that `mapreduce up` started, or "" if none is running."""
    running = [server.name for server in ClusterProcesses(config).running() if server.kind == "ui"]
    return link_file(config, address).read_text() if address in running else ""
