"""The command `mapreduce ui`: shows the cluster in a browser."""

import importlib.util
import os
from pathlib import Path

import click

from dynamo import keyfiles
from dynamo.cli.options import config_file_option, ready_option, say_ready
from dynamo.cli.ui import identity
from dynamo.config import ClusterConfig
from dynamo.config.keys import address as checked
from dynamo.config.keys import check_dashboard, public_url
from dynamo.errors import RequestError
from dynamo.keyfiles import KeyFile
from dynamo.system import atomic, shutdown
from mapreduce.cluster.launch.cluster_processes import Say

ADDRESS = "127.0.0.1:7480"
PACKAGES = ("jinja2", "starlette", "uvicorn")


@click.command()
@click.argument("address", required=False)
@click.option(
    "--url",
    metavar="URL",
    help="The dashboard's public URL behind a proxy; default: `ui_url` in cluster.ini.",
)
@click.option("--kept-key", hidden=True, help="The key file that a restarted dashboard keeps.")
@ready_option
@config_file_option
def ui(
    address: str | None,
    url: str | None,
    kept_key: str | None,
    ready_fd: int | None,
    config: ClusterConfig,
) -> None:
    """Show the cluster, its jobs and its data in a browser, until Ctrl-C.

    ADDRESS is the host:port where the browser reaches it, by default that in cluster.ini, or
    127.0.0.1:7480. The command prints a link to open. With keys or a proxy, a link works once, in
    one browser, and then the next one is printed. The pages can do what the dashboard's key
    permits: `ui_key` in cluster.ini, or else your key. The command prints no link that gives more
    rights than DYNAMO_KEY.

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
    if ready_fd is None and (running := identity.of_running(config, address)):
        _refuse_wider_link(config, running)
        click.echo(f"the dashboard is running: {file.read_text()}")
        return
    key = _select_key(config, address, kept_key)
    if not is_installed():
        raise RequestError(f"the dashboard needs more packages: pip install {' '.join(PACKAGES)}")
    from dynamo.cli.ui import server

    shutdown.prepare_server()
    if ready_fd is None:
        if key:
            _refuse_wider_link(config, identity.Identity.of(key))
        server.serve(config, address, url, _print_link, prints_links=True)
        return
    if key:
        identity.record(config, address, key)
    ready = say_ready(f"the dashboard answers on {address}", ready_fd)
    try:
        server.serve(
            config, address, url, lambda link: atomic.write(file, link.encode(), 0o600), ready
        )
    finally:
        file.unlink(missing_ok=True)


def _print_link(link: str) -> None:
    click.echo(f"the dashboard is at {link}")


def _select_key(config: ClusterConfig, address: str, kept_key: str | None) -> KeyFile | None:
    """Make the dashboard's key this process's default key, and return it.

    DYNAMO_KEY overrides `ui_key` only for a further dashboard, on another address.
    """
    is_further = address != (config.ui or ADDRESS) and os.environ.get(keyfiles.ENVIRONMENT)
    if not is_further and (configured := identity.configured_key(config)):
        keyfiles.use(configured.path)
    elif kept_key:
        keyfiles.use(kept_key)
    return keyfiles.chosen()


def _refuse_wider_link(config: ClusterConfig, dashboard: identity.Identity) -> None:
    if reason := identity.why_no_link(config, dashboard):
        raise RequestError(reason)


def is_installed() -> bool:
    """Return whether the packages of the `ui` extra are installed."""
    return all(map(importlib.util.find_spec, PACKAGES))


def _checked(text: str, url: str, config: ClusterConfig) -> tuple[str, str]:
    """Validate the address and URL, refusing to expose a dashboard that has no login."""
    try:
        address = checked(text)
        check_dashboard(address, has_keys=config.keys is not None, has_proxy=bool(url))
        return address, url and public_url(url)
    except ValueError as error:
        raise RequestError(str(error)) from None


# Started by `mapreduce up` -----------------------------------------------------------------------


def link_file(config: ClusterConfig, address: str) -> Path:
    """Return the private file in which a background dashboard stores its next login link."""
    return config.data / "run" / f"ui-{address}.link"


def announce(config: ClusterConfig, warn: Say) -> None:
    """Print a link to the dashboard of cluster.ini if it runs here, or say why there is none."""
    if not (config.ui and (running := identity.of_running(config, config.ui))):
        return
    if config.ui_key and Path(running.path).resolve() != config.ui_key.resolve():
        warn(
            "warning: the dashboard does not use `ui_key` before its next start; stop it with "
            f"`mapreduce down ui-{config.ui}`, and run `mapreduce up` again"
        )
    if reason := identity.why_no_link(config, running):
        warn(f"warning: {reason}")
    else:
        _print_link(link_file(config, config.ui).read_text())
