"""The version of the rules by which a `Dataset` is compiled to steps.

Each task compiles its job file again, and finds its step by number. So a stored job must be
compiled by the rules with which it was created, and `Code.pipeline` records their version.
Every kind of job records the version, because it also decides how inputs are listed and parsed,
how tasks are seeded, and which part file of a sort receives a row.

If a change would alter the steps or the results of a stored job, keep the old behaviour for
versions below `LATEST`, and raise `LATEST` first if it has been released. Release 0.9.0 wrote
version 5, and a job that records no version has version 1.

To find what a version changed, search for `plan_version`. The package `mapreduce.data` can't import
this module, so it receives flags instead: `InputSpec.has_old_rules` and `Slice.is_literal` below
version 5, and `predates_version_6`.

The version is a context variable because a job file may call `Dataset.to_job` itself.
"""

import contextlib
from collections.abc import Iterator, Mapping
from contextvars import ContextVar
from typing import Any

KEY = "_plan_version"
"""The version's key in `Code.pipeline`."""
LATEST = 6
_version = ContextVar("plan_version", default=LATEST)


def current() -> int:
    """Return the version by which datasets must be compiled now."""
    return _version.get()


def record() -> dict[str, Any]:
    """Return the initial `Code.pipeline` of a new job."""
    return {KEY: str(LATEST)}


def of(pipeline: Mapping[str, Any]) -> int:
    """Return the version in a job's `Code.pipeline`."""
    return int(pipeline.get(KEY, 1))


@contextlib.contextmanager
def recorded_in(pipeline: Mapping[str, Any]) -> Iterator[None]:
    """Compile datasets by the version in a job's `Code.pipeline` during the block."""
    token = _version.set(of(pipeline))
    try:
        yield
    finally:
        _version.reset(token)
