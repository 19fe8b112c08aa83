"""The option --version of `mapreduce`."""

import re
from collections.abc import Iterable

import click

from dynamo import release


def _show(context: click.Context, _: click.Parameter, is_given: bool) -> None:
    if not is_given or context.resilient_parsing:
        return
    # Imported here, as it would delay every command.
    from mapreduce.engine.shuffle.pairs.core import WHY_MISSING

    click.echo(f"{context.find_root().info_name}, version {release.VERSION}")
    click.echo(f"shuffle: python ({WHY_MISSING})" if WHY_MISSING else "shuffle: compiled")
    click.echo("protocols: " + ", ".join(f"{name} {n}" for name, n in release.PROTOCOLS.items()))
    context.exit()


def parse(lines: Iterable[str]) -> tuple[str, dict[str, int]]:
    """Parse the output of `mapreduce --version` into a version and protocol numbers.

    A protocol that the output does not mention has the number 0.

    >>> parse(["Welcome!", "mapreduce, version 1.2.3", "protocols: client 14, node 15, job 16"])
    ('1.2.3', {'client': 14, 'node': 15, 'job': 16, 'worker': 0})
    """
    version = "of an unknown version"
    numbers = dict.fromkeys(release.PROTOCOLS, 0)
    for line in lines:
        if match := re.search(r", version (\S+)$", line):
            version = match[1]
        elif line.startswith("protocols: "):
            numbers |= {name: int(number) for name, number in re.findall(r"(\w+) (\d+)", line)}
    return version, numbers


version_option = click.option(
    "--version",
    is_flag=True,
    is_eager=True,
    expose_value=False,
    callback=_show,
    help="Show the version, whether the shuffle is compiled, and the protocol numbers.",
)
