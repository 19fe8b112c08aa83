"""The two kinds of tasks that reuse adds."""

import msgspec

from mapreduce.engine.plan.specs import Task


class Query(msgspec.Struct, frozen=True, kw_only=True):
    """What a `LookTask` examines. The first three fields correspond to those of `Reads`."""

    files: tuple[str, ...] = ()
    libraries: tuple[str, ...] = ()
    definitions: tuple[str, ...] = ()
    fingerprinted: tuple[str, ...] | None = None
    """Files that must not have changed since the run began, or None to check nothing.

    The paths of `depends_on` are checked with them. `Reads.changed` names a change.
    """


class FingerprintTask(Task, frozen=True, kw_only=True):
    """A task that reads no input, and only returns the fingerprints of the job's code."""


class LookTask(Task, frozen=True, kw_only=True):
    """A task that returns, in its `Reads`, the current state of what other tasks have used."""

    query: Query
    began_ns: int
    """When the run began."""
