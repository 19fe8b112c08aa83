"""Compares the throughput and latency of puts and gets with a zerorpc echo and with etcd.

Three nodes run on this machine (N=3, W=2, R=2, fsync on), and values are 100 bytes. etcd also has
three nodes and syncs its log, with the same disk, number of callers and value size. Each caller
starts its next operation when the previous operation ends. The systems are measured within seconds
of each other, so the ratios are more reliable than the absolute figures.
"""

import contextlib
from collections.abc import Iterator
from pathlib import Path

from benchmarks.baselines.echo import EchoServer
from benchmarks.baselines.etcd import Etcd, installed
from benchmarks.support.cluster import Latencies, Running, closed_loops, cluster, median_and_tail

CALLERS = (1, 20, 100, 500)
SECONDS = 3.0
VALUE = b"x" * 100
KEYS = 8
"""The number of distinct keys that each caller reads."""


def main() -> None:
    if not installed():
        print("etcd is not installed (apt-get install etcd-server): its columns are empty\n")
    with cluster() as running, EchoServer() as echo, _etcd(running.folder) as etcd:
        _head("puts")
        for callers in CALLERS:
            ours = puts(running, callers)
            theirs = etcd.puts(callers, SECONDS, VALUE) if etcd else []
            _row(callers, ours, echo.calls(callers, SECONDS, VALUE), theirs)
        _head("gets")
        for callers in CALLERS:
            ours = gets(running, callers)
            theirs = etcd.gets(callers, SECONDS, KEYS) if etcd else []
            _row(callers, ours, echo.calls(callers, SECONDS, VALUE), theirs)
        # etcd's own benchmark runs last, because etcd is slow for a while afterwards.
        if etcd and (counted := etcd.check_perf()):
            print(f"etcd by its own `etcdctl check perf --load=l`: {counted:,} writes a second\n")


def puts(running: Running, callers: int) -> Latencies:
    return closed_loops(
        callers,
        SECONDS,
        lambda caller, turn: running.client.put_async(f"{callers}/{caller}/{turn}", VALUE),
    )


def gets(running: Running, callers: int) -> Latencies:
    """Read the keys that `puts` has written, and return the latencies."""
    return closed_loops(
        callers,
        SECONDS,
        lambda caller, turn: running.client.get_async(f"{callers}/{caller}/{turn % KEYS}"),
    )


@contextlib.contextmanager
def _etcd(folder: Path) -> Iterator[Etcd | None]:
    if not installed():
        yield None
        return
    with Etcd(folder) as etcd:
        yield etcd


def _head(what: str) -> None:
    print(f"{what} a second; latency in ms (median, 99.9%); ratios of time per request")
    print(
        f"{'callers':>8} {what:>8} {'median':>7} {'99.9%':>7} {'echo':>8} {'÷ echo':>7} "
        f"{'etcd':>7} {'median':>7} {'99.9%':>7} {'÷ etcd':>7}"
    )


def _row(callers: int, ours: Latencies, echo: Latencies, etcd: Latencies) -> None:
    rate, echo_rate, etcd_rate = (len(each) / SECONDS for each in (ours, echo, etcd))
    row = f"{callers:8} {rate:8,.0f} {_times(ours)} {echo_rate:8,.0f} {echo_rate / rate:7.2f}"
    if etcd:
        row += f" {etcd_rate:7,.0f} {_times(etcd)} {etcd_rate / rate:7.2f}"
    print(row, flush=True)


def _times(latencies: Latencies) -> str:
    median, tail = median_and_tail(latencies)
    return f"{median:7.1f} {tail:7.1f}"


if __name__ == "__main__":
    main()
