"""Deliberately broken garbage collectors and clients, which each omit one protocol step."""

from contextlib import ExitStack, contextmanager
from types import SimpleNamespace
from unittest.mock import patch

from dynamo import files
from dynamo.files.catalog import leases, moves, parts, sharing, trash
from dynamo.files.catalog.collector import GarbageCollector
from dynamo.files.catalog.scan import Scan
from dynamo.s3 import buckets, multipart
from tests.simulation.files.gateway import GatewayRun
from tests.simulation.files.run import Run, StoppedUploadsRun
from tests.simulation.files.stores import SimulatedStore


class SingleScanCollector(GarbageCollector):
    """A garbage collector that trusts a single scan.

    One scan is enough if every key has one copy. Without the second scan, the simulation detects
    misordered steps much sooner.
    """

    def _garbage(self, unnamed):
        return set(unnamed)


def nothing(*arguments):
    return set()


def swapped(first, second):
    return [(Scan, first, getattr(Scan, second)), (Scan, second, getattr(Scan, first))]


def scan_of_one_replica(self):
    scan = Scan(self._store)
    scan._r = 1
    return scan.run()


def connect_later(store, is_needed, *, wait, connect=SimulatedStore._stay_connected):
    return connect(store, is_needed, wait=False)


def publish_once(writer, path, **options):
    files.publish_upload(writer._store, path, writer.manifest, **options)


def is_connected(store, process):
    return not process.is_killed


def drop_and_free(store, records):
    store.multi_delete(records)
    sharing.free(store, (key for one in records.values() for key in one.manifest.chunk_keys))


# CI runs every sixth row (see the test's `max_cases` mark), so many seeds must expose those bugs.
BROKEN = {
    "the scan reads no leases": [(Scan, "_read_leases", nothing)],
    "the scan reads no jobs": [(Scan, "_read_runs", nothing)],
    "an unsettled record frees chunks": [(trash, "drop", drop_and_free)],
    "the scan reads no deleted files": [(Scan, "_read_deleted", nothing)],
    "the scan compares no marks": [(Scan, "_compare_marks", nothing)],
    "the scan reads leases after files": swapped("_read_leases", "_read_files"),
    "the scan reads deleted files first": swapped("_read_files", "_read_deleted"),
    "the scan reads one replica": [(GarbageCollector, "_scan", scan_of_one_replica)],
    "no lease ever ends": [(GarbageCollector, "_end_silent_leases", nothing)],
    "a stopped process loses its lease": [(GarbageCollector, "_is_stopped", nothing)],
    "a witness that has restarted is believed": [(SimulatedStore, "_witnesses", lambda _: ())],
    "no upload waits for its connections": [(SimulatedStore, "_stay_connected", connect_later)],
    "an upload has no heartbeat": [(leases, "beat", nothing)],
    "a connection keeps all leases": [(SimulatedStore, "_seems_stopped", is_connected)],
    "a small upload is not repeated": [(files.Writer, "publish", publish_once)],
    "an upload does not confirm its lease": [(leases, "ended", nothing)],
    "a copy does not confirm its source": [(moves, "_is_named", lambda *_: True)],
    "a purge reads no marks": [(sharing, "_marked", nothing)],
    "the scan reads no backups": [(Scan, "_read_backups", nothing)],
}


def join_later(store, file, sources):
    return SimpleNamespace(manifest=file, sources=sources)


def join_at_the_target(store, joined, target, condition):
    moves.join(store, target, joined.manifest, joined.sources)


BROKEN_GATEWAYS = {
    "only the parts name a joined file": [
        (parts, "join", join_later),
        (parts, "publish", join_at_the_target),
    ],
    "a part does not confirm its upload": [(multipart, "_confirm", nothing)],
    "a delete gives its bucket no marker": [(buckets, "has_marker", buckets.exists)],
}


@contextmanager
def patched(changes):
    with ExitStack() as stack:
        for owner, attribute, value in changes:
            stack.enter_context(patch.object(owner, attribute, value))
        yield


NEED_STOPPED_UPLOADS = {
    "a stopped process loses its lease",
    "a witness that has restarted is believed",
    "no upload waits for its connections",
    "an upload does not confirm its lease",
}
"""The bugs that ordinary runs expose only once in hundreds of seeds."""


def run_for(name, seed):
    """Return the violations of the kind of run that exposes the bug `name`, without planting it."""
    run_type = StoppedUploadsRun if name in NEED_STOPPED_UPLOADS else Run
    return run_type(seed, SingleScanCollector, on_nodes="replica" in name).run()


def broken_run(name, seed):
    with patched(BROKEN[name]):
        return run_for(name, seed)


def broken_gateway_run(name, seed):
    with patched(BROKEN_GATEWAYS[name]):
        return GatewayRun(seed, collector_type=SingleScanCollector).run()
