"""Runs a job that was described for the local runner on the cluster of `mapreduce cluster`.

Its inputs, outputs and modules stay on the shared disk. Only side files, pieces and the data
between steps are in the store.
"""

import contextlib
import functools
import hashlib
import os
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from msgspec.structs import replace

from dynamo.store import MemoryStore
from dynamo.system import lookup
from dynamo.system.interrupts import OneLineInterrupt
from mapreduce.cluster import unnamed
from mapreduce.cluster.allocation import leftovers
from mapreduce.cluster.allocation.rendezvous import Rendezvous
from mapreduce.cluster.launch.processes import start_time
from mapreduce.data import inputs, outputs
from mapreduce.data.locations import KEYS, anchored, is_url, source_of
from mapreduce.data.outputs import commit_locking
from mapreduce.engine.plan.specs import Caller, JobSpec
from mapreduce.engine.processes import inheritance
from mapreduce.engine.runs import tables
from mapreduce.errors import JobError
from mapreduce.executor import launching
from mapreduce.executor.thread_counts import thread_warnings
from mapreduce.features.checks import check_spec
from mapreduce.runners.cluster import attended, call_site, shared_paths
from mapreduce.runners.cluster.client import Cluster
from mapreduce.runners.cluster.submission import Submission
from mapreduce.runners.result import Progress, RunResult
from mapreduce.runners.start_warnings import warn_once

_FILE = "file://"


def can_run(spec: JobSpec) -> bool:
    """Return whether the allocation's cluster can run the job, and warn if it can't.

    Its servers know only their own store, so they can't run a job that names another store.
    """
    for path in (spec.output, *(source.path for source in spec.inputs)):
        if "dynamo://" in path or path.startswith(KEYS):
            warn_once(f"jobs that use {path} run on this host alone")
            return False
    return True


@OneLineInterrupt()
def run(folder: str, spec: JobSpec, code: bytes, progress: Progress | None) -> RunResult:
    """Run a job over local files on the cluster whose rendezvous folder is `folder`."""
    meeting = Rendezvous(Path(folder))
    if (start := meeting.read("stages", "command")) is None:
        raise JobError(f"the cluster of {folder} has ended: unset {inheritance.ALLOCATION}")
    if spec.reuses and not start["is_kept"]:
        warn_once(
            "the cache for reuse ends with this cluster: to keep the cache, pass --keep FOLDER to "
            "`mapreduce cluster`"
        )
    check_spec(spec)
    sent = _for_cluster(spec, _caller(meeting, start["variables"], start["is_kept"]))
    leftovers.remove(meeting)
    output = _checked_output(spec, sent.name)
    for warning in (
        *shared_paths.check(meeting, sent),
        *thread_warnings(spec),
        *output.leftover_warnings(),
    ):
        warn_once(warning)
    cluster = _cluster(folder, os.getpid())
    with output.claimed(), _waiting_for(meeting, sent):
        try:
            submission = Submission(cluster._to, sent, code, local=())
            result = attended.run(cluster._to, submission, progress or False)
        except BaseException:
            if sent.output.startswith(_FILE):
                leftovers.note(meeting, sent.name, sent.output, output.update)
            raise
        finally:
            output.abandon()
    result._set_output(spec.output)
    return result


@functools.cache
def _cluster(folder: str, pid: int) -> Cluster:
    """Return a cached client. `pid` is in the cache key, as a fork needs its own connections."""
    meeting = Rendezvous(Path(folder))
    return Cluster(meeting.config, key=meeting.key)


def _caller(meeting: Rendezvous, at_start: Mapping[str, str], is_kept: bool) -> Caller:
    """Describe the calling program, so that tasks can inherit its folder and environment."""
    # The file is named by a hash, so jobs with equal environments share template processes.
    name = hashlib.sha256(ascii(launching.here()).encode()).hexdigest()
    if not lookup.exists(file := meeting.folder / "inheritances" / name):
        meeting.post("inheritances", name, inheritance.for_other_hosts(at_start))
    return Caller(str(Path.cwd()), str(file), time.time_ns(), keeps_cache=is_kept)


def _for_cluster(spec: JobSpec, caller: Caller) -> JobSpec:
    def located(source: inputs.InputSpec) -> inputs.InputSpec:
        if source_of("local", source.path) == "local":  # the path stays, as tasks can see it
            return replace(source, folder=caller.folder)
        path = anchored(source.path, caller.folder) if is_url(source.path) else source.path
        return replace(source, path=path)

    output = anchored(spec.output, caller.folder)
    return replace(
        spec,
        name=unnamed.new_name(spec.name),
        series=spec.name,
        call_site=call_site.find(),
        caller=caller,
        inputs=tuple(map(located, spec.inputs)),
        output=output if is_url(output) else _FILE + output,
        accepts_inline_output=False,
        backups=bool(spec.backups),  # a script for one machine expects no task to run twice
    )


def _checked_output(spec: JobSpec, name: str) -> outputs.Output:
    """Check the inputs and the output, and return the opened output.

    Checking here raises the same errors as a local run, which a script may rely on catching.
    """
    store = MemoryStore()
    update = name if spec.updates_table else ""
    output = outputs.open_output("local", spec.output, store, update=update, writer=name)
    if spec.changes_output:
        commit_locking.settle_dead(output)
    inputs.check("local", spec.inputs, store)
    tables.check_output(spec, output)
    return output


@contextlib.contextmanager
def _waiting_for(meeting: Rendezvous, spec: JobSpec) -> Iterator[None]:
    """Register this program as waiting for a job, for the duration of the block.

    If the program dies, the allocation's first member kills the job and cleans up.
    """
    meeting.post("programs", spec.name, (os.getpid(), start_time(os.getpid())))
    try:
        if spec.output.startswith(_FILE):
            meeting.post("outputs", spec.name, spec.output.removeprefix(_FILE))
        yield
    finally:
        meeting.remove("programs", spec.name)
        meeting.remove("outputs", spec.name)
