"""Sets up the limits of a worker's tasks, and the store access of tasks in a sandbox."""

import dataclasses
import os
import secrets
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any

import msgspec

from dynamo import keyfiles
from dynamo.config import WorkerConfig
from dynamo.store import Store
from mapreduce.cluster.launch.worker_resources import declared
from mapreduce.engine.processes import machine, sandbox
from mapreduce.engine.processes.worker_limits import WorkerLimits
from mapreduce.errors import SandboxFailed
from mapreduce.executor.process import OpenEndpoint


@contextmanager
def task_environment(
    worker: WorkerConfig, open_store: "partial[Any]", workers: Sequence[WorkerConfig] = ()
) -> Iterator[tuple[WorkerLimits, Callable[[], Store], OpenEndpoint | None]]:
    """Prepare the limits and the store access for the tasks of `worker`.

    `workers` are all workers of the cluster, some of which may share this machine.

    Yields:
        The worker's limits, the function with which tasks open the store, and a function that
        opens a store proxy endpoint for one sandboxed process (None without a sandbox).

    Raises:
        SandboxFailed: This machine can't enforce the limits.
    """
    limits = dataclasses.asdict(worker.limits)
    restriction = machine.gpu_restriction()
    whole = machine.whole(memory_bytes=int(os.environ.get(machine.WORKER_MEMORY, 0)))
    resources = declared(worker, workers or [worker], whole, gpu_restriction=restriction)
    fields = {"worker": worker.name, "slots": worker.slots, **limits, **resources}
    worker_limits = msgspec.convert(fields, WorkerLimits)
    sandbox.check(worker_limits)
    if not worker_limits.is_sandboxed:
        # Read the variable now, because in a task it may name the key of another cluster.
        key = os.environ.get(keyfiles.ENVIRONMENT, "")
        yield worker_limits, partial(open_store, key=key), None
        return
    from dynamo.net.server.proxy import Proxy, ProxyEndpoint  # slow to import

    (addresses,) = open_store.args
    with sandbox.home() as home, Proxy(addresses, open_store.keywords.get("cluster", "")) as relay:
        worker_limits = msgspec.structs.replace(worker_limits, scratch_root=home)

        def open_endpoint() -> ProxyEndpoint:
            return relay.endpoint(Path(home, f"store-{secrets.token_hex(4)}"))

        try:
            open_endpoint().close()
        except OSError as error:
            reason = f"{error.strerror}; set TMPDIR to a folder with a short name"
            raise SandboxFailed(sandbox.refused(worker_limits, reason)) from error
        yield worker_limits, partial(open_store, relay=sandbox.STORE), open_endpoint
