"""Compares the installed and running protocol numbers to decide how servers can restart.

all are equal                  any server can be restarted alone
`job` or `worker` has risen    nodes and gateways can; masters and workers must change together
anything else                  the cluster must stop
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from dynamo import release
from dynamo.cli.cluster.restart.health import Health
from dynamo.cli.cluster.restart.hosts import Inventory
from dynamo.cli.errors import CommandError

MANUAL = "docs/operating/upgrading.md"
PROTOCOLS_OF = {"node": release.NODE_TO_NODE, "master": tuple(release.PROTOCOLS)}
"""The protocols to check for each kind of server. Workers always match their masters."""


class Change(NamedTuple):
    """A protocol whose number differs between a running server and the installed release."""

    protocol: str
    running: int
    installed: int

    def __str__(self) -> str:
        return f"{self.protocol} {self.running or 'none'} -> {self.installed}"

    @property
    def needs_stop(self) -> bool:
        """Whether the change requires stopping the whole cluster.

        That is the case for the store's protocols, and for a downgrade, because a release
        can't continue the jobs of a later release.
        """
        return self.protocol not in release.SERVER_TO_MASTER or self.installed < self.running


def check_protocols(installed: Mapping[str, Inventory], health: Health) -> list[Change]:
    """Return the protocol changes that require restarting masters and workers together.

    Raises `CommandError` if the upgrade needs a full stop, or if the hosts' installed
    releases have different protocol numbers.
    """
    changes = (_check_host(host, inventory, health) for host, inventory in installed.items())
    needed = sorted({change for of_host in changes for change in of_host})
    if len({frozenset(inventory.protocols.items()) for inventory in installed.values()}) > 1:
        listed = ", ".join(f"{there.version} on {host}" for host, there in installed.items())
        raise CommandError(
            f"the installed releases have different protocol numbers ({listed}), so their masters "
            "and workers would refuse each other: install the new release on every host first"
        )
    return needed


def _check_host(host: str, inventory: Inventory, health: Health) -> Iterator[Change]:
    def refusal(reason: str) -> CommandError:
        return CommandError(
            f"this upgrade needs a stop: release {inventory.version} on {host} {reason}. "
            f"Use `mapreduce down` and `mapreduce up`, as {MANUAL} describes"
        )

    for kind, protocols in PROTOCOLS_OF.items():
        for name, status in health.of_kind(kind).items():
            server = f"{kind} {name}"
            if kind == "master" and (reason := release.too_old(server, status.get("version", ""))):
                raise CommandError(reason)
            running = status["protocols"]
            changes = [
                Change(protocol, running.get(protocol, 0), number)
                for protocol, number in inventory.protocols.items()
                if protocol in protocols and running.get(protocol) != number
            ]
            if any(change.needs_stop for change in changes):
                listed = ", ".join(map(str, changes))
                raise refusal(f"has other protocol numbers than the running {server} ({listed})")
            yield from changes
