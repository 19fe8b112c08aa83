"""Sends a job and its side files to a cluster, so that a lost reply does no harm.

The job carries a random `JobSpec.submission`. A master that gets it again answers as it did the
first time, so the call can be repeated until there is an answer.
"""

import contextlib
import secrets
import tempfile
from collections.abc import Callable
from pathlib import Path

import msgspec

from dynamo.errors import DynamoError, Unreachable
from dynamo.store import Store
from mapreduce.cluster.connection import Unanswered
from mapreduce.jobs.specs import JobSpec
from mapreduce.runners.cluster import outages
from mapreduce.usercode.shipping import modules, sidefiles


def send(
    store: Store,
    spec: JobSpec,
    create: Callable[[JobSpec], object],
    gives_up: outages.GivesUp = outages.never,
) -> None:
    """Upload the side files and modules of a job, and `create` it on the master. They are deleted
    again only if it is certain that the job was not created."""
    sent = msgspec.structs.replace(uploaded(store, spec), submission=secrets.token_hex(16))
    try:
        create(sent)
    except Unanswered:
        _repeat(sent, create, gives_up)
    except DynamoError:
        with contextlib.suppress(DynamoError):  # it would hide the first error
            sidefiles.remove(store, sent)
        raise


def uploaded(store: Store, spec: JobSpec) -> JobSpec:
    """Upload the side files and modules of a job. Returns `spec` with their paths in the store."""
    if not (spec.files or spec.modules):
        return spec
    sidefiles.check_files(spec)
    with tempfile.TemporaryDirectory() as folder:
        return sidefiles.uploaded(modules.zipped(spec, Path(folder)), store)


def _repeat(spec: JobSpec, create: Callable[[JobSpec], object], gives_up: outages.GivesUp) -> None:
    """The side files stay whatever the answer is: the first call may still be on its way."""
    doubt = f"job {spec.name} may have been accepted"
    try:
        outages.outlasted(lambda: create(spec), doubt, gives_up)
    except (Unreachable, KeyboardInterrupt) as error:
        error.add_note(f"{doubt}: see `mapreduce status {spec.name}` before you submit it again")
        raise
