"""Runs the plan of a large sort on a real cluster, but with tiny splits.

The sort has as many tasks and pieces as the default sizes would produce, but almost no data. Tiny
jobs run concurrently.

A real split of 256 MiB spills about three runs, and so has three times as many pieces.
"""

import io
import statistics
import time
from collections import Counter

from benchmarks.support.cluster import Running
from benchmarks.support.measured import peak_bytes, process_tree
from dynamo import files
from mapreduce import Cluster, Job, Reducer
from mapreduce.cluster import records
from mapreduce.cluster.launch.cluster_processes import servers
from mapreduce.data.inputs import split_sizes
from mapreduce.engine.plan import auto_reducers, store_keys

MASTER_AIM_MIB, TASK_AIM_MIB = 500, 150
LINE_BYTES = 16
SWEEP_S = 600.0
PAUSE_S = 2.0
"""The pause between the tiny jobs that run during the sort."""


def report(running: Running, size_bytes: int) -> None:
    maps = -(-size_bytes // split_sizes.max_split_bytes(size_bytes))
    reducers = min(auto_reducers.for_size(size_bytes), auto_reducers.max_for_size(size_bytes))
    lines = 2 * reducers  # per split, so that each split has a key for every partition
    text = "".join(f"{line:06}{index:06}\tab\n" for index in range(maps) for line in range(lines))
    files.write(running.client, "/plan/in", io.BytesIO(text.encode()))
    files.write(running.client, "/plan/tiny", io.BytesIO(b"a\tb\n"))
    options = {"input_format": "pairs", "reducer": Reducer, "total_order": True}
    sort = Job("plan", reducers=reducers, split_bytes=lines * LINE_BYTES, **options)
    peaks, others_s, sorted_s = Counter[str](), [], 0.0
    with Cluster(running.config.path) as ours:
        began = time.perf_counter()
        job = ours.submit(sort, "/plan/in", output="/plan/out", name="plan")
        # The stored record says that the job has ended only after its cleanup.
        while not (record := records.read(running.client, "plan")) or not record.state.ended:
            if not sorted_s and job.status().state.ended:
                sorted_s = time.perf_counter() - began
            others_s.append(_tiny_job_s(ours, len(others_s)))
            peaks |= _peaks(running)
            time.sleep(PAUSE_S)
        # The cleanup does not wait for an unresponsive node, which may still be deleting pieces.
        pieces, replicas = store_keys.pieces(record.run), running.config.replicas
        deadline = time.perf_counter() + SWEEP_S
        while any(running.client.list(pieces, limit=1, r=replicas)):
            if time.perf_counter() > deadline:
                raise SystemExit(f"pieces are left {SWEEP_S:.0f} s after the cleanup")
            time.sleep(PAUSE_S)
        all_s = time.perf_counter() - began
    if record.counters.get("reduce_output_records") != maps * lines:
        raise SystemExit(f"the sort has not written all its lines: {record.error}")
    print(f"the plan of {size_bytes / 1e9:,g} GB: {maps:,} x {reducers:,} tasks")
    print(f"sorted after {sorted_s or all_s:,.0f} s, cleaned up after {all_s:,.0f} s")
    print(f"the master: {peaks['master'] >> 20} MiB (aim: below {MASTER_AIM_MIB})")
    print(f"the largest task: {peaks['task'] >> 20} MiB (aim: below {TASK_AIM_MIB})")
    print(f"the largest node: {peaks['node'] >> 20} MiB")
    middle_s, longest_s = statistics.median(others_s), max(others_s)
    print(f"{len(others_s)} other jobs: median {middle_s:.1f} s, longest {longest_s:.1f} s")


def _tiny_job_s(ours: Cluster, number: int) -> float:
    began = time.perf_counter()
    ours.run(Job("other", reducer=Reducer), "/plan/tiny", output=f"/plan/other/{number}")
    return time.perf_counter() - began


def _peaks(running: Running) -> Counter[str]:
    """Return the highest peak memory among the running processes of each kind."""
    peaks = Counter[str]()
    for server in servers(running.config):
        if process := running.processes.process(server):
            own, *children = map(peak_bytes, process_tree(process.pid))
            peaks |= Counter({server.kind: own})
            if server.kind == "worker":
                peaks |= Counter(task=max(children, default=0))
    return peaks
