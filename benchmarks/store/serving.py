"""Measures an application's latency on a filled store, alone and during bulk work.

    python -m benchmarks.store.serving [--only load sort] [--scale 0.4] [--seconds 10] [--rounds 1]

As in the Dynamo paper, the figure is a high percentile at a fixed rate. The application sends 100
requests a second, half gets and half puts, while a bulk workload (its "neighbour") runs. Each
request is timed from when it was due. All processes share this machine, so the fair control is
`spin`, which keeps each core busy without using the store. The cluster has three nodes with fsync,
a master and a worker.

Each neighbour runs three times: alone, beside the application, and the same with yielding off. The
store is filled once, and each run begins with a copy of it. Each row of latencies also reports the
machine's CPU use and the latency of a bare fsync during the same run.
"""

import argparse
import base64
import contextlib
import os
import random
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from benchmarks.faults import failures
from benchmarks.programs.neighbours import CONFIG, LINES, SPARE
from benchmarks.support import machine
from benchmarks.support.cluster import Latencies, Running
from benchmarks.support.measured import ROOT
from dynamo import files
from dynamo.config import load
from dynamo.net.client import Client
from dynamo.system.resources import usable_cpus
from mapreduce.cluster.launch.cluster_processes import ClusterProcesses
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports

RATE = 100
KEYS, LINES_BYTES, MISSED_KEYS = 500_000, 280_000_000, 100_000
"""The default data sizes, at --scale 1."""
LEAD_S = 1.0
"""How long the application runs before the bulk work starts."""
CONTROLS = {"alone": "nothing", "spin": "busy CPUs"}
NEIGHBOURS = {
    **CONTROLS,
    "upload": "an upload",
    "backup": "a backup",
    "scan": "`list` and `multi_get`",
    "sort": "a sort",
    "job": "a job with the output `keys:`",
    "load": "`multi_put`",
    "loaders": "eight concurrent `multi_put` calls",
    "join": "a node that joins",
    "return": "a node that has missed keys",
}
AIMS = "aims: 99% at most 3 times that beside busy CPUs; the neighbour at most 4 times slower"


class Figures(NamedTuple):
    median_ms: float
    p99_ms: float
    p99_9_ms: float
    beside_s: float
    """The duration of the bulk work while the application runs."""
    busy_cores: float
    fsync_p99_ms: float
    get_median_ms: float
    get_p99_ms: float
    put_median_ms: float
    put_p99_ms: float
    """Like `put_median_ms`, this is 0 if the application only reads."""
    alone_s: float = 0.0
    unyielding_p99_ms: float = 0.0
    """The 99th percentile with `latency_target_ms = 0`. Like `alone_s`, it is 0 if not measured."""


def main(arguments: Sequence[str] = ()) -> None:
    options = _parser().parse_args(arguments)
    found: dict[str, list[Figures]] = {name: [] for name in options.only}
    with tempfile.TemporaryDirectory(prefix="benchmark-") as temporary:
        folder = (options.folder or Path(temporary)).resolve() / f"serving-{options.scale:g}"
        if not (folder / "filled").exists():
            fill(folder, options.scale)
        for _ in range(options.rounds):
            for name, rounds in found.items():
                rounds.append(measure(folder, name, options))
                print(f"  {name}:", *(f"{figure:.1f}" for figure in rounds[-1]), file=sys.stderr)
    report({name: Figures(*map(statistics.median, zip(*found[name]))) for name in found})


def _parser() -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--only", nargs="+", choices=NEIGHBOURS, default=list(NEIGHBOURS))
    parser.add_argument("--scale", type=float, default=1.0, help=f"size factor; 1 is {KEYS:,} keys")
    parser.add_argument("--missed", type=int, default=MISSED_KEYS, help="keys missed in `return`")
    parser.add_argument("--seconds", type=float, default=20.0, help="length of `alone` and `spin`")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--reads-only", action="store_true", help="the application sends no puts")
    parser.add_argument("--target-ms", help="value for latency_target_ms in cluster.ini")
    parser.add_argument("--folder", type=Path, help="where to keep the filled store for later runs")
    parser.add_argument(
        "--latency-only", action="store_true", help="skip the runs alone and with yielding off"
    )
    return parser


def report(rows: dict[str, Figures]) -> None:
    """Print the application's latencies, also by kind, and then what yielding gains and costs."""
    print(
        "| beside | median, ms | 99%, ms | 99.9%, ms | 99% ÷ busy CPUs "
        "| CPU use, cores | bare fsync, 99%, ms |"
    )
    print("|---|" + "---:|" * 6)
    for name, row in rows.items():
        ratio = f"{row.p99_ms / rows['spin'].p99_ms:.1f}" if "spin" in rows else ""
        print(
            f"| {NEIGHBOURS[name]} | {row.median_ms:,.0f} | {row.p99_ms:,.0f} "
            f"| {row.p99_9_ms:,.0f} | {ratio} | {row.busy_cores:.1f} | {row.fsync_p99_ms:,.1f} |"
        )
    print("\n| beside | gets: median, ms | gets: 99%, ms | puts: median, ms | puts: 99%, ms |")
    print("|---|" + "---:|" * 4)
    for name, row in rows.items():
        figures = row.get_median_ms, row.get_p99_ms, row.put_median_ms, row.put_p99_ms
        cells = " | ".join(f"{figure:,.1f}" if figure else "" for figure in figures)
        print(f"| {NEIGHBOURS[name]} | {cells} |")
    if bulk_rows := {name: row for name, row in rows.items() if row.alone_s}:
        print(
            "\n| bulk work | 99% with yielding, ms | 99% without, ms "
            "| beside the application, s | alone, s | beside ÷ alone |"
        )
        print("|---|" + "---:|" * 5)
        for name, row in bulk_rows.items():
            print(
                f"| {NEIGHBOURS[name]} | {row.p99_ms:,.0f} | {row.unyielding_p99_ms:,.0f} "
                f"| {row.beside_s:.1f} | {row.alone_s:.1f} | {row.beside_s / row.alone_s:.1f} |"
            )
    print(f"\n{AIMS}")


def measure(folder: Path, name: str, options: argparse.Namespace) -> Figures:
    def served(target_ms: str | None) -> Figures:
        loads: list[machine.MachineLoad] = []
        with neighbour(folder, name, options, target_ms) as (client, work):
            gets, puts, beside_s = serve(
                client,
                int(KEYS * options.scale),
                lambda: loads.append(machine.load_during(work, folder)),
                options.reads_only,
            )
        overall = quantiles_ms(gets + puts, 0.5, 0.99, 0.999)
        by_kind = quantiles_ms(gets, 0.5, 0.99) + quantiles_ms(puts, 0.5, 0.99)
        return Figures(*overall, beside_s, *loads[0], *by_kind)

    figures = served(options.target_ms)
    if name in CONTROLS or options.latency_only:
        return figures
    with neighbour(folder, name, options, options.target_ms) as (_, work):
        alone_s = timed(work)
    return figures._replace(alone_s=alone_s, unyielding_p99_ms=served("0").p99_ms)


def quantiles_ms(latencies: Latencies, *shares: float) -> list[float]:
    ordered = sorted(latencies) or [0.0]
    return [1000 * ordered[int(len(ordered) * share)] for share in shares]


def timed(work: Callable[[], object], after_s: float = 0.0) -> float:
    time.sleep(after_s)
    began = time.monotonic()
    work()
    return time.monotonic() - began


def serve(
    client: Client, keys: int, work: Callable[[], object], reads_only: bool
) -> tuple[Latencies, Latencies, float]:
    """Get stored keys and put new keys while `work` runs.

    Returns the latencies of the gets, those of the puts, and the seconds that `work` took.
    """

    def is_get(number: int) -> bool:
        return reads_only or number % 2 == 1

    def begin(number: int) -> "Future[Any]":
        if is_get(number):
            return client.get_async(f"user:{random.randrange(keys)}")
        return client.put_async(f"cart:{number}", os.urandom(500))

    latencies, work_s = _time_requests(begin, work)
    gets = [took_s for number, took_s in latencies if is_get(number)]
    puts = [took_s for number, took_s in latencies if not is_get(number)]
    return gets, puts, work_s


def at_rate(
    begin: Callable[[int], "Future[Any]"], work: Callable[[], object]
) -> tuple[Latencies, float]:
    """Return the sorted latencies of requests during `work`, and the seconds that `work` took.

    `begin` starts the request with the given number. Raises if a request fails.
    """
    latencies, work_s = _time_requests(begin, work)
    return sorted(took_s for _, took_s in latencies), work_s


def _time_requests(
    begin: Callable[[int], "Future[Any]"], work: Callable[[], object]
) -> tuple[list[tuple[int, float]], float]:
    """Work like `at_rate`, but return a (number, latency) pair for each request."""
    latencies: list[tuple[int, float]] = []
    requests: list[Future[Any]] = []

    def note(number: int, due: float, request: "Future[Any]") -> None:
        if due >= began + LEAD_S:
            latencies.append((number, time.monotonic() - due))

    with ThreadPoolExecutor(1) as thread:
        began, working = time.monotonic(), thread.submit(timed, work, LEAD_S)
        while not working.done():
            due = began + len(requests) / RATE
            time.sleep(max(due - time.monotonic(), 0.0))
            requests.append(begin(len(requests)))
            requests[-1].add_done_callback(partial(note, len(requests) - 1, due))
    for request in requests:
        request.result()
    return latencies, working.result()


# The cluster and the neighbours ------------------------------------------------------------------


def fill(folder: Path, scale: float) -> None:
    print("  filling the store", file=sys.stderr)
    shutil.rmtree(folder / "cluster", ignore_errors=True)
    (folder / "cluster").mkdir(parents=True)
    write_config(folder / "cluster", nodes=3, masters=1, workers=1, settings="compression = zstd")
    lines = folder / "cluster" / LINES
    lines.write_bytes(base64.encodebytes(os.urandom(int(LINES_BYTES * scale * 0.74))))
    with _started(folder / "cluster") as running, lines.open("rb") as file:
        running.client.multi_put({f"user:{n}": os.urandom(200) for n in range(int(KEYS * scale))})
        files.write(running.client, "/lines", file)
    (folder / "cluster").rename(folder / "filled")


@contextlib.contextmanager
def _started(folder: Path) -> Iterator[Running]:
    config = load(folder / CONFIG)
    servers = ClusterProcesses(config)
    servers.up(say=lambda line: None)
    try:
        with Client([node.address for node in config.nodes[:3]], silence_s=60.0) as client:
            client.get("warm")
            yield Running(folder, config, servers, client)
    finally:
        servers.down(say=lambda line: None)


@contextlib.contextmanager
def neighbour(
    folder: Path, name: str, options: argparse.Namespace, target_ms: str | None
) -> Iterator[tuple[Client, Callable[[], object]]]:
    """Start a copy of the filled cluster. Yield a client and a function that does the bulk work."""
    shutil.rmtree(folder / "cluster", ignore_errors=True)
    copy = shutil.copytree(folder / "filled", folder / "cluster")
    text = (copy / CONFIG).read_text()
    if target_ms:
        text = text.replace("[cluster]", f"[cluster]\nlatency_target_ms = {target_ms}")
    if name == "join":
        text += f"[node {SPARE}]\naddress = 127.0.0.1:{free_ports(1)[0]}\n"
    (copy / CONFIG).write_text(text)
    os.sync()  # otherwise the first commits would wait for the copied files to be flushed
    with _started(copy) as running:
        while not _has_hashed(running.client):
            time.sleep(0.5)
        if name == "return":
            missed = failures.miss_keys(running, options.missed)
            yield running.client, partial(failures.catch_up, running, missed)
        elif name in CONTROLS:
            yield running.client, partial(spin if name == "spin" else time.sleep, options.seconds)
        else:
            yield running.client, partial(run_program, copy, name, options.scale)


def _has_hashed(client: Client) -> bool:
    """Return whether all nodes have their hash trees. Building the trees is bulk work too."""
    return all(
        not isinstance(status, str)
        and any(peer["age_s"] is not None for peer in status["anti_entropy"]["peers"].values())
        for status in client.status().values()
    )


def spin(seconds: float) -> None:
    program = f"import time\nend = time.time() + {seconds}\nwhile time.time() < end: pass"
    for process in [
        subprocess.Popen([sys.executable, "-c", program]) for _ in range(usable_cpus())
    ]:
        process.wait()


def run_program(folder: Path, name: str, scale: float) -> None:
    command = [sys.executable, "-m", "benchmarks.programs.neighbours", name, str(scale)]
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    ended = subprocess.run(command, cwd=folder, env=environment, capture_output=True, text=True)
    if ended.returncode:
        raise SystemExit(f"{name} failed:\n{ended.stderr[-4000:]}")


if __name__ == "__main__":
    main(sys.argv[1:])
