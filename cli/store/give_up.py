"""The `dynamo give-up` command, with which an operator accepts that data is lost."""

from collections.abc import Iterator, Mapping

import click

from dynamo.cli.errors import CommandError
from dynamo.cli.options import config_option, open_store
from dynamo.cli.store.backup import warn
from dynamo.cli.store.dashed_values import DashedValues
from dynamo.cli.store.ring import copies_of, newest_ring
from dynamo.cli.views import node_view, show
from dynamo.config import ClusterConfig
from dynamo.errors import CorruptData, DynamoError, RequestError
from dynamo.net.client import admin
from dynamo.store import check_key
from dynamo.values.ring import Ring

LISTING_TIMEOUT_S = 2.0


@click.command("give-up", cls=DashedValues)
@click.argument("key", required=False)
@click.option(
    "--partitions", is_flag=True, help="Accept that the data on lost disks is gone. Takes no KEY."
)
@click.option("--yes", is_flag=True, help="Confirm that the lost disks will not come back.")
@config_option
def give_up(key: str | None, partitions: bool, yes: bool, config: ClusterConfig) -> None:
    """Accept that corrupt or missing data is lost, so that the remaining data can be used again.

    With KEY, drop its value if every copy is corrupt. Nothing is dropped if a replica does not
    answer or has an intact copy, because the corrupt copies can be repaired from an intact one.
    `dynamo explain` shows all copies.

    Use --partitions after disks are lost. If too many of a partition's owners have started without
    their data, `dynamo status` calls the partition "unknown", and reads of its keys fail.
    --partitions makes these partitions readable again, with whatever data is left. Without --yes,
    the command only says what would be lost. If a disk was merely not mounted, don't give up: mount
    it, and start its node again.

    \b
    Examples:
      dynamo give-up colour
      dynamo give-up --partitions
      dynamo give-up --partitions --yes
    """
    if partitions == (key is not None):
        raise click.UsageError("give either a KEY or --partitions")
    if key is None:
        _give_up_partitions(config, is_confirmed=yes)
    else:
        _give_up_key(config, key)


def _give_up_key(config: ClusterConfig, key: str) -> None:
    check_key(key)
    reply, _ = newest_ring(config)
    copies = copies_of(key, reply).items()
    damaged = {
        node: reply.addresses[node] for node, copy in copies if isinstance(copy, CorruptData)
    }
    if not damaged:
        raise RequestError(f"no replica that answers has a corrupt copy of {key!r}: nothing to do")
    node = admin.give_up(key, damaged)
    click.echo(f"{node} dropped its corrupt copy of {key!r}; the key has no value now")
    # Dropping a key does not remove a corrupt block, so a listing reveals a damaged database.
    try:
        with open_store(config) as store:
            list(store.list(key, limit=1, timeout_s=LISTING_TIMEOUT_S))
    except DynamoError as error:
        warn(f"keys can't be listed: {error}")


def _give_up_partitions(config: ClusterConfig, *, is_confirmed: bool) -> None:
    reply, _ = newest_ring(config)
    answers = admin.statuses(reply.addresses)
    if silent := node_view.silent(answers):
        raise CommandError(
            f"no answer from {', '.join(silent)}, which may have the missing data: start it, or if "
            f"it is lost permanently: `dynamo remove {silent[0]}`"
        )
    statuses = node_view.answered(answers)
    unknown = node_view.unknown_partitions(statuses)
    if not unknown:
        raise RequestError("no partition is unknown: there is nothing to give up")
    click.echo(node_view.describe_unknown(unknown, statuses))
    for line in _losses(unknown, reply.ring):
        click.echo(line)
    if not is_confirmed:
        raise CommandError(
            "nothing was given up; if these disks will not come back: "
            "dynamo give-up --partitions --yes"
        )
    admin.give_up_partitions(unknown, reply.addresses)
    click.echo(f"{show.number_of(len(unknown), 'partition')} given up; now run `dynamo check`")


def _losses(unknown: Mapping[int, list[str]], ring: Ring) -> Iterator[str]:
    """Yield lines that explain what is lost if the `unknown` partitions are given up."""
    owners = {partition: ring.partition_owners(partition, ring.n) for partition in unknown}
    without_replica = sum(set(owners[p]) <= set(lacking) for p, lacking in unknown.items())
    if without_replica:
        share = without_replica / len(ring.owners)
        yield (
            f"  {without_replica} with no intact replica: their data on these disks is lost, "
            f"up to {share:.0%} of all keys and of the chunks of files"
        )
    if with_replica := len(unknown) - without_replica:
        yield (
            f"  {with_replica} with an intact replica: only the writes that it had missed are "
            "lost, for example while it was down"
        )
    yield (
        "a file whose manifest is lost will vanish, and the collector deletes its chunks, so a "
        "disk that returns later may not bring it back; `dynamo check` can't list such files, "
        "only files that have lost chunks"
    )
    yield (
        "stop scheduled backups first: with --keep they would drop the older backups that "
        "contain the lost files"
    )
