"""Measures the dashboard's page load times on a large cluster, and their cost to the master.

A real master runs a half-finished job of 100,000 map tasks on 100 model workers, which report like
real workers. Three real nodes store the job's data. The Cluster page comes from a second dashboard,
whose cluster.ini lists the same master and 100 model nodes. A client reloads each page repeatedly,
as `static/live.js` does. Then the client kills the job, and loads the pages of the ended run.

CPU times cover a whole process (proc(5)), so the dashboard's time per page includes its queries to
the servers. The master's CPU time is measured alternately with and without a browser that shows the
job.
"""

import contextlib
import statistics
import subprocess
import sys
import time
from collections.abc import Iterator, Sequence
from contextlib import AbstractContextManager
from typing import NamedTuple
from urllib.request import HTTPCookieProcessor, build_opener

from benchmarks.cluster_jobs.tasks import Nothing, processor_s
from benchmarks.programs.model_nodes import PARTITIONS
from benchmarks.support.cluster import Running, cluster
from benchmarks.support.measured import ROOT
from dynamo.config import ClusterConfig, load
from mapreduce import Job, Reducer
from mapreduce.cluster import history
from mapreduce.cluster.launch.cluster_processes import servers
from mapreduce.cluster.launch.loopback import write_config
from mapreduce.cluster.launch.ports import free_ports
from mapreduce.runners.cluster.client import Cluster
from mapreduce.runners.cluster.handle import JobHandle

TASKS = 100_000
SERVERS = 100
"""The number of model nodes, and also of model workers."""
TASK_S = 20.0
LOADS = 6
"""How often each page is loaded."""
TURNS = 4
TURN_S = 8.0
PAUSE_S = 1.0
"""The pause between two loads of a page. It matches `data-refresh-s` in the templates."""
MASTER_AIM = 1.0
COLUMNS = "{:34} {:>9} {:>9} {:>12} {:>9}"


class Loaded(NamedTuple):
    """The latency of each load of a page, the dashboard's CPU time per load, and the page size."""

    latencies_ms: list[float]
    processor_ms: float
    size_bytes: int


class Dashboard:
    """A process of `mapreduce ui`, and a browser that has opened its link."""

    def __init__(self, pid: int, link: str) -> None:
        self.pid = pid
        self._address = link.rstrip("/")
        self._browser = build_opener(HTTPCookieProcessor())
        self.get("/")

    def get(self, path: str) -> int:
        """Load a page; return its size."""
        with self._browser.open(f"{self._address}{path}", timeout=60) as response:
            return len(response.read())

    def load(self, path: str, times: int) -> Loaded:
        """Reload a page periodically as a browser does, and measure the loads.

        The first loads are not measured, because they wait for the servers' first answers.
        """
        for _ in range(3):
            self.get(path)
            time.sleep(PAUSE_S)
        latencies_ms, size_bytes, before_s = [], 0, processor_s(self.pid)
        for _ in range(times):
            began = time.perf_counter()
            size_bytes = self.get(path)
            latencies_ms.append(1000 * (time.perf_counter() - began))
            time.sleep(PAUSE_S)
        used_ms = 1000 * (processor_s(self.pid) - before_s)
        return Loaded(latencies_ms, used_ms / times, size_bytes)


def main() -> None:
    measure(TASKS, SERVERS, LOADS, TURNS, TURN_S)


def measure(tasks: int, size: int, loads: int, turns: int, turn_s: float) -> None:
    """Print the tables for a job of `tasks` tasks, and `size` nodes and workers."""
    with (
        cluster(masters=1) as running,
        model_workers(running.config, size, tasks // 2),
        dashboard(running.config) as ours,
    ):
        job = start_job(running.config, tasks)
        print(COLUMNS.format("", "median ms", "slowest", "processor ms", "KiB"))
        report("the list of jobs", ours.load("/jobs", loads))
        report("the running job", ours.load("/jobs/many", loads))
        report("the same, with a task's log", ours.load("/jobs/many?task=map-00003", loads))
        with model_cluster(running, size) as model, dashboard(model) as theirs:
            report(f"{size} nodes and workers", theirs.load("/cluster", loads))
        shares = master_shares(running, ours, turns, turn_s)
        job.kill()
        while not history.runs(running.client, "many"):  # the run is stored after its cleanup
            time.sleep(PAUSE_S)
        report("the killed job", ours.load("/jobs/many", loads))
        report("its past runs", ours.load("/jobs/many/runs", loads))
        report_master(shares)


def start_job(config: ClusterConfig, tasks: int) -> JobHandle:
    """Submit a job with `tasks` map tasks, and wait until half of them are done."""
    job = Job("many", mapper=Nothing, reducer=Reducer, slow_start=1.0)
    running = Cluster(config.path).submit(job, f"range:{tasks}", output="/out", name="many")
    while running.status().map.done < tasks // 2:
        time.sleep(PAUSE_S)
    return running


def master_shares(
    running: Running, pages: Dashboard, turns: int, turn_s: float
) -> list[tuple[float, float]]:
    """Return the master's CPU use in percent for each turn, without and with a browser."""
    [master] = [server for server in servers(running.config) if server.kind == "master"]
    process = running.processes.process(master)
    assert process
    shares = []
    for _ in range(turns):
        turn = []
        for path in ("", "/jobs/many"):
            began, before_s = time.perf_counter(), processor_s(process.pid)
            while time.perf_counter() - began < turn_s:
                if path:
                    pages.get(path)
                time.sleep(PAUSE_S)
            used_s = processor_s(process.pid) - before_s
            turn.append(100 * used_s / (time.perf_counter() - began))
        shares.append((turn[0], turn[1]))
    return shares


def report(name: str, loaded: Loaded) -> None:
    middle, slowest = statistics.median(loaded.latencies_ms), max(loaded.latencies_ms)
    kib = loaded.size_bytes / 1024
    figures = f"{middle:.0f}", f"{slowest:.0f}", f"{loaded.processor_ms:.0f}", f"{kib:.0f}"
    print(COLUMNS.format(name, *figures), flush=True)


def report_master(shares: Sequence[tuple[float, float]]) -> None:
    alone, watched = (statistics.mean(turn) for turn in zip(*shares))
    more = ", ".join(f"{with_one - without:+.1f}" for without, with_one in shares)
    print(
        f"\nthe master's CPU time: {alone:.1f} %, with a browser that shows the job "
        f"{watched:.1f} % (in turns: {more}; aim: +{MASTER_AIM:g})"
    )


# The model cluster -------------------------------------------------------------------------------


@contextlib.contextmanager
def model_workers(config: ClusterConfig, number: int, quick_tasks: int) -> Iterator[None]:
    """Run model workers for the duration of the `with` block."""
    [master] = config.master_addresses.values()
    with program("model_workers", master, str(number), str(quick_tasks), str(TASK_S)):
        yield


@contextlib.contextmanager
def model_cluster(running: Running, nodes: int) -> Iterator[ClusterConfig]:
    """Start model nodes, and yield a configuration that lists them and the real master."""
    folder = running.folder / "model"
    folder.mkdir()
    settings = f"partitions = {PARTITIONS}"
    path = write_config(folder, nodes=nodes, masters=0, workers=0, settings=settings).path
    [master] = running.config.master_addresses.values()
    path.write_text(f"{path.read_text()}[master m1]\naddress = {master}\n")
    real_node = running.config.nodes[0].address
    with program("model_nodes", str(path), real_node) as process:
        assert process.stdout
        process.stdout.readline()
        yield load(path)


@contextlib.contextmanager
def dashboard(config: ClusterConfig) -> Iterator[Dashboard]:
    """Run `mapreduce ui` for the duration of the `with` block."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    options = ("ui", address, "--config", str(config.path))
    with started("dynamo.cli.mapreduce", *options) as process:
        assert process.stdout
        link = process.stdout.readline().split()[-1]
        yield Dashboard(process.pid, link)


def program(name: str, *arguments: str) -> AbstractContextManager["subprocess.Popen[str]"]:
    return started(f"benchmarks.programs.{name}", *arguments)


@contextlib.contextmanager
def started(module: str, *arguments: str) -> Iterator["subprocess.Popen[str]"]:
    """Run a module in a subprocess for the duration of the `with` block."""
    command = [sys.executable, "-m", module, *arguments]
    with subprocess.Popen(command, stdout=subprocess.PIPE, text=True, cwd=ROOT) as process:
        try:
            yield process
        finally:
            process.terminate()


if __name__ == "__main__":
    main()
