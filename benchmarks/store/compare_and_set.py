"""Compares compare-and-set with put, and measures 16 clients that contend for one key.

Three nodes run on this machine (N=3, W=2, fsync on), and values are 100 bytes. First, one caller
creates keys alternately with put and with compare-and-set. Then all contenders increment a shared
counter, each with its own client.
"""

import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from functools import partial
from statistics import median

from benchmarks.store.store import VALUE
from benchmarks.support.cluster import Running, cluster
from dynamo.errors import Conflict
from dynamo.net.client import Client

TURNS = 500
AIM = 3
CONTENDERS = 16
INCREMENTS = 10


def main() -> None:
    with cluster() as running:
        put_ms, set_ms = _without_contention(running.client)
        print(
            f"without contention: {set_ms:.1f} ms, a put {put_ms:.1f} ms; "
            f"ratio {set_ms / put_ms:.1f} (aim {AIM})"
        )
        with ThreadPoolExecutor(CONTENDERS) as threads:
            began_at = time.perf_counter()
            tries = sum(threads.map(_contend, [running] * CONTENDERS))
            took_s = time.perf_counter() - began_at
        total = int(running.client.get_current("counter").value or 0)
        if total != CONTENDERS * INCREMENTS:
            raise SystemExit(f"the counter is {total}, not {CONTENDERS * INCREMENTS}")
        print(
            f"{CONTENDERS} contenders: all {total} increments in {took_s:.1f} s, "
            f"{total / took_s:.0f} a second, with {tries / total:.1f} tries each"
        )


def _without_contention(store: Client) -> tuple[float, float]:
    """Return the median latencies of a put and of a compare-and-set, in milliseconds."""
    puts, sets = [], []
    for turn in range(TURNS):
        puts.append(_milliseconds(partial(store.put, f"put/{turn}", VALUE)))
        sets.append(_milliseconds(partial(store.compare_and_set, f"set/{turn}", None, VALUE)))
    return median(puts), median(sets)


def _milliseconds(call: Callable[[], object]) -> float:
    began_at = time.perf_counter()
    call()
    return (time.perf_counter() - began_at) * 1000


def _contend(running: Running) -> int:
    """Increment the counter, retrying conflicts immediately, and return the number of tries."""
    done = tries = 0
    with Client(running.config.node_addresses.values()) as store:
        while done < INCREMENTS:
            current = store.get_current("counter")
            tries += 1
            with suppress(Conflict):
                value = b"%d" % (int(current.value or 0) + 1)
                store.compare_and_set("counter", current.version, value)
                done += 1
    return tries


if __name__ == "__main__":
    main()
