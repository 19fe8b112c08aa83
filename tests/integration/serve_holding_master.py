"""A variant of `mapreduce master` whose output commits a test can pause halfway.

    python -m tests.integration.serve_holding_master NAME --config FILE --ready-fd NUMBER

While a file named `hold` exists next to cluster.ini, a commit waits before publishing its second
part file. This master also times out silent workers and retries deletions sooner than usual. If a
file named `keep` exists at startup, it keeps a failed job's finished tasks however short they were.
"""

import re
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import click

from dynamo.cli.options import say_ready
from dynamo.config import load
from dynamo.net.client import Client
from dynamo.store import Written
from mapreduce.cluster.master import dispatcher
from mapreduce.cluster.master import server as master
from mapreduce.engine.scheduling.scheduler import Policy
from mapreduce.features.reuse import reuser
from tests.support.waiting import wait_until

HELD = re.compile(r"/part-00001\Z|^/table/day=[13]/part-")
"""Matches the second part file of a job's output, or of a `table_history` write."""
POLICY = Policy(worker_timeout_s=2.0)


class HoldingClient(Client):
    """A client that delays writing an output's second part file while the file `hold` exists."""

    hold: Path

    def _write_many(self, items: Mapping[str, bytes | None], options: Any) -> dict[str, Written]:
        held = {key: items[key] for key in items if HELD.search(key) and items[key]}
        others = {key: items[key] for key in items.keys() - held.keys()}
        written = super()._write_many(others, options)
        if held:
            wait_until(lambda: not self.hold.exists(), "the end of the hold")
            written |= super()._write_many(held, options)
        return written


@click.command()
@click.argument("name")
@click.option("--config", "path", type=Path)
@click.option("--ready-fd", type=int)
def main(name: str, path: Path, ready_fd: int) -> None:
    config = load(path)
    dispatcher.PENDING_DELETIONS_S = 1.0
    if (path.parent / "keep").exists():
        reuser.WORTH_KEEPING_S = 0.0
    ready = say_ready(f"master {name} answers", ready_fd)
    addresses = list(config.node_addresses.values())
    with HoldingClient(addresses, timeout_s=config.timeout_s) as store:
        store.hold = path.parent / "hold"
        master.serve(config.master(name), config.masters, store, ready, POLICY)


if __name__ == "__main__":
    main()
