"""Runs a job that was described for the local runner on the cluster of `mapreduce cluster`.

Its inputs, outputs and modules stay on the shared disk. Only side files, pieces and the data
between steps are in the store.
"""

import contextlib
import functools
import hashlib
import os
import secrets
import sys
import tempfile
import time
from collections.abc import Iterator, Mapping
from pathlib import Path

from msgspec.structs import replace

from dynamo.interrupts import OneLineInterrupt
from dynamo.store import MemoryStore
from mapreduce.cluster.allocation import leftovers
from mapreduce.cluster.allocation.meeting import SILENCE_S, Meeting
from mapreduce.cluster.launch.processes import start_time, wait_for
from mapreduce.data import inputs, outputs
from mapreduce.data.inputs.naming import split_glob
from mapreduce.data.locations import KEYS, anchored, is_url, source_of
from mapreduce.data.outputs import turns
from mapreduce.engine.plan.specs import Caller, JobSpec
from mapreduce.engine.processes import inheritance
from mapreduce.engine.runs import tables
from mapreduce.errors import JobError
from mapreduce.executor import launching
from mapreduce.features.checks import check_spec
from mapreduce.runners.cluster import unnamed
from mapreduce.runners.cluster.client import Cluster
from mapreduce.runners.cluster.submission import Submission
from mapreduce.runners.result import Progress, RunResult

_FILE = "file://"
_shared: set[Path] = set()
"""Inputs and folders that all hosts are known to see."""


def can_run(spec: JobSpec) -> bool:
    """False, with a warning, for a job that names another store: our servers know only theirs."""
    for path in (spec.output, *(given.path for given in spec.inputs)):
        if "dynamo://" in path or path.startswith(KEYS):
            _warn_once(f"jobs that use {path} run on this host alone")
            return False
    return True


@OneLineInterrupt()
def run(folder: str, spec: JobSpec, code: bytes, progress: Progress | None) -> RunResult:
    """Like `mapreduce.runners.local.runner.run`. `folder` is that of the meeting."""
    meeting = Meeting(Path(folder))
    if (start := meeting.read("stages", "command")) is None:
        raise JobError(f"the cluster of {folder} has ended: unset {inheritance.ALLOCATION}")
    if spec.reuses and not start["is_kept"]:
        _warn_once("the cache for reuse ends with this cluster: give it --keep FOLDER")
    check_spec(spec)
    sent = _for_cluster(spec, _caller(meeting, start["variables"]))
    leftovers.remove(meeting)
    output = _checked_output(spec, sent.name)
    _check_shared(meeting, sent)
    cluster = _cluster(folder, os.getpid())
    with output.claimed(), _waiting_for(meeting, sent.name):
        try:
            Submission(cluster._to, sent, code, local=()).start()
            result = cluster._result_of(sent, progress or False)
        except BaseException:
            if sent.output.startswith(_FILE):
                leftovers.note(meeting, sent.name, sent.output, output.update)
            raise
        finally:
            output.abandon()
    result.output = spec.output
    return result


@functools.cache
def _cluster(folder: str, pid: int) -> Cluster:
    """A fork needs connections of its own."""
    meeting = Meeting(Path(folder))
    return Cluster(meeting.config, key=meeting.key)


def _caller(meeting: Meeting, at_start: Mapping[str, str]) -> Caller:
    # Jobs with the same file share the workers' templates.
    name = hashlib.sha256(ascii(launching.here()).encode()).hexdigest()
    if not (file := meeting.folder / "inheritances" / name).exists():
        meeting.post("inheritances", name, inheritance.for_other_hosts(at_start))
    return Caller(str(Path.cwd()), str(file), time.time_ns())


def _for_cluster(spec: JobSpec, caller: Caller) -> JobSpec:
    def located(given: inputs.InputSpec) -> inputs.InputSpec:
        if source_of("local", given.path) == "local":  # the path stays, as tasks can see it
            return replace(given, folder=caller.folder)
        path = anchored(given.path, caller.folder) if is_url(given.path) else given.path
        return replace(given, path=path)

    output = anchored(spec.output, caller.folder)
    return replace(
        spec,
        name=unnamed.new_name(spec.name),
        series=spec.name,
        caller=caller,
        inputs=tuple(map(located, spec.inputs)),
        output=output if is_url(output) else _FILE + output,
        accepts_inline_output=False,
        backups=bool(spec.backups),  # a script for one machine expects no task to run twice
    )


def _checked_output(spec: JobSpec, name: str) -> outputs.Output:
    """Raises the errors of a local run, which a script may catch."""
    store, update = MemoryStore(), name if spec.updates_table else ""
    output = outputs.open_output("local", spec.output, store, update=update, writer=name)
    if spec.changes_output:
        turns.settle_dead(output)
    inputs.check("local", spec.inputs, store)
    tables.check_output(spec, output)
    return output


@contextlib.contextmanager
def _waiting_for(meeting: Meeting, job: str) -> Iterator[None]:
    meeting.post("programs", job, (os.getpid(), start_time(os.getpid())))
    try:
        yield
    finally:
        meeting.remove("programs", job)


def _check_shared(meeting: Meeting, spec: JobSpec) -> None:
    """Raise `JobError` unless all hosts see the job's folders. All have a /tmp, so for the output
    they look for a new file."""
    if (members := len(meeting.names("hosts"))) == 1:
        return
    needed = {Path.cwd(): f"the current folder {Path.cwd()}"}
    for given in (one for one in spec.inputs if one.folder):
        root = Path(split_glob(given.path, os.path.lexists)[0]).absolute()
        needed[root] = f"the input {given.path}"
    with contextlib.ExitStack() as stack:
        if spec.output.startswith(_FILE):
            output = Path(spec.output.removeprefix(_FILE))
            above = next(path for path in (output, *output.parents) if path.exists())
            marker = stack.enter_context(tempfile.NamedTemporaryFile(dir=above, prefix=".marker-"))
            needed[Path(marker.name)] = f"the output {output}"
        unknown = [one for one in needed.keys() - _shared if meeting.folder not in one.parents]
        for rank, missing in enumerate(_ask(meeting, members, unknown) if unknown else []):
            if missing:
                raise JobError(
                    f"{meeting.read('hosts', rank)} does not see {needed[Path(missing[0])]}: use a "
                    'disk that all hosts share, or run this job here with runner="local"'
                )
        _shared.update(unknown)


def _ask(meeting: Meeting, members: int, paths: list[Path]) -> list[list[str]]:
    """For each member those of the paths that it does not see."""
    question = secrets.token_hex(8)
    answers = [f"{question}-{rank}" for rank in range(members)]
    meeting.post("questions", question, list(map(str, paths)))
    try:
        if not wait_for(lambda: set(answers) <= set(meeting.names("answers")), SILENCE_S):
            raise JobError(f"not all hosts have answered in {meeting.folder} in {SILENCE_S:.0f} s")
        return [meeting.read("answers", name) for name in answers]
    finally:
        meeting.remove("questions", question)
        for name in answers:
            meeting.remove("answers", name)


@functools.cache
def _warn_once(text: str) -> None:
    print(f"warning: {text}", file=sys.stderr)
