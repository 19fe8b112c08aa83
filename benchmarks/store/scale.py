"""Measures the internal traffic and convergence time of 10, 100 and 1,000 nodes.

The real node code runs on the simulation's network and clock. Times are virtual seconds: an
envelope takes 0.5 to 4.5 ms, and a commit up to 10 ms, or occasionally 300 ms. Sizes are those of
the wire encoding. No keys are stored, so the figures show only the cluster's own overhead.

    founding   from a simultaneous start until all nodes answer requests, and until they agree
    at rest    an idle cluster's traffic: gossip, and comparisons of empty partitions
    a join     from the commit until all nodes reach each phase, and finally use the new ring
    a death    until all nodes that share a partition with a dead node consider it down
"""

import resource
import time
from collections import Counter
from collections.abc import Callable, Iterable
from functools import partial

from dynamo.net import wire
from dynamo.protocol.messages import Envelope, Rumour
from dynamo.simulation.large_cluster import LargeCluster
from dynamo.values.cluster import Phase, RingState
from dynamo.values.moves import moves

SIZES = ((10, 64), (100, 1024), (1000, 8192))
"""The (nodes, partitions) pairs to measure."""
REST_S = 20.0
CALM_S = 5.0
"""The pause that lets the traffic of a membership change subside."""
KILLED, CUT_OFF = "n5", "n7"
COLUMNS = "{:44} {:>9} {:>12} {:>14}"


def main() -> None:
    for nodes, partitions in SIZES:
        began, cpu = time.perf_counter(), time.process_time()
        print(f"{nodes:,} nodes, {partitions:,} partitions, N=3")
        print(COLUMNS.format("", "virtual s", "messages", "bytes"), flush=True)
        measure(LargeCluster(nodes, partitions, size_of=_Sizes().of))
        _print_cost(time.perf_counter() - began, time.process_time() - cpu)


def measure(cluster: LargeCluster) -> None:
    """Measure and print a cluster's founding, its idle traffic, a join and two node failures."""
    measure_founding(cluster)
    cluster.traffic.clear()
    cluster.rest(REST_S)
    _row("at rest, each second", REST_S, cluster, REST_S)
    before = cluster.table
    join(cluster)
    _print_ownership(before, cluster.table)
    cluster.rest(CALM_S)
    measure_failure(cluster, "killed, connections refused", KILLED, cluster.kill)
    cluster.rest(CALM_S)
    measure_failure(cluster, "cut off, nothing arrives", CUT_OFF, cluster.cut_off)


def measure_founding(cluster: LargeCluster) -> None:
    settled_s = cluster.until(cluster.has_settled)
    _row("founding: all answer requests", settled_s, cluster)
    _row("  and know the same", settled_s + cluster.until(cluster.agrees), cluster)
    cluster.rest(CALM_S)


def join(cluster: LargeCluster) -> None:
    cluster.stage_join()
    cluster.rest(CALM_S)
    cluster.traffic.clear()
    phases, total_s = (Phase.BOOTSTRAPPING, Phase.SWITCHING, Phase.STABLE), 0.0
    first = cluster.table.ring_version.epoch + 1
    cluster.commit()
    for epoch, phase in enumerate(phases, start=first):
        total_s += cluster.until(partial(cluster.has_come_to, phase, epoch))
        print(f"  all are in phase {phase:28} {total_s:8.2f}", flush=True)
    _row("a join, until all go by the new table", total_s, cluster)
    _row("  and know the same", total_s + cluster.until(cluster.agrees), cluster)


def measure_failure(
    cluster: LargeCluster, how: str, victim: str, cause_failure: Callable[[str], None]
) -> None:
    running = {machine.name for machine in cluster.members}
    sharers = set(cluster.sharers(victim)) & running
    cause_failure(victim)
    cluster.traffic.clear()
    took_s = cluster.until(lambda: sharers <= cluster.mark_down(victim))
    _row(how, took_s, cluster)
    knowing = cluster.mark_down(victim) - sharers
    others = len(running) - len(sharers) - 1
    print(f"  all {len(sharers)} who share a partition know, and {len(knowing)} of {others} others")


class _Sizes:
    """Computes the wire size of envelopes, encoding consecutive identical rumours only once."""

    def __init__(self) -> None:
        self._news: object = None
        self._news_bytes = 0

    def of(self, envelope: Envelope) -> int:
        message = envelope.message
        if isinstance(message, Rumour) and message.news is self._news:
            return self._news_bytes
        size_bytes = len(wire.encode(wire.Frame(envelope.sender, 0, [envelope])))
        if isinstance(message, Rumour):
            self._news, self._news_bytes = message.news, size_bytes
        return size_bytes


def _row(what: str, virtual_s: float, cluster: LargeCluster, over_s: float = 1.0) -> None:
    """Print the elapsed time, and the mean traffic per node divided by `over_s`."""
    traffic, nodes = cluster.traffic, len(cluster.members)
    messages = traffic.messages.total() / nodes / over_s
    size_bytes = traffic.size_bytes.total() / nodes / over_s
    print(COLUMNS.format(what, f"{virtual_s:.2f}", f"{messages:,.1f}", f"{size_bytes:,.0f}"))
    for kind, count in traffic.messages.most_common(3):
        share = traffic.size_bytes[kind] / nodes / over_s
        each = f"{count / nodes / over_s:,.1f}"
        print(COLUMNS.format(f"    {kind}", "", each, f"{share:,.0f}"), flush=True)
    traffic.clear()


def _print_ownership(before: RingState, after: RingState) -> None:
    least = len(after.owners) // len(after.members)
    moved = sum(one != other for one, other in zip(before.owners, after.owners))
    moving = moves(before.reading, after.reading)
    takers = Counter(node for move in moving for node in move.takers)
    joined = (set(after.members) - set(before.members)).pop()
    print(f"  partitions of a node: {_least_and_most(before.owners)} before, ", end="")
    print(f"{_least_and_most(after.owners)} after the join; {moved} moved, the least is {least}")
    print(f"  copies: {takers.total()} moved, {takers[joined]} of them to the new node")


def _least_and_most(owners: Iterable[str]) -> str:
    counts = Counter(owners).values()
    return f"{min(counts)} to {max(counts)}"


def _print_cost(wall_s: float, cpu_s: float) -> None:
    peak_mib = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / 1024
    print(f"  (took {wall_s:.0f} s, {cpu_s:.0f} of CPU; memory up to {peak_mib:,.0f} MiB)\n")


if __name__ == "__main__":
    main()
