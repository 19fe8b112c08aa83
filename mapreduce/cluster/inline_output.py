"""Inline output: a small result, as of `collect`, that goes to the program without a folder.

A small part has its contents in its manifest, so the master gets all of it with the task's result.
The answer to `await_job` carries these parts to the program. They survive a change of leader:

- Until the final record is stored, they are in the journal and the decision to commit, and a new
  leader ends the run again.
- For `KEPT_S` after that, they are in the store, for a program whose answer was lost.

Everyone may read them, like any output. Only servers can write them, so the digests in the parts
prove who wrote the pickles (`mapreduce.engine.plan.provenance`).
"""

from collections.abc import Sequence

import msgspec

from dynamo.store import Store
from mapreduce.data.outputs import Part, is_main
from mapreduce.data.outputs.store import has_chunks
from mapreduce.engine.plan import store_keys
from mapreduce.engine.plan.specs import JobSpec
from mapreduce.errors import JobError
from mapreduce.features.report.record import JobRecord

LIMIT_BYTES = 256 << 10
"""The maximum encoded size of an inline output: enough for a `count` over a thousand tasks."""
KEPT_S = 24 * 3600.0
"""How long an inline output is stored. This is long because the client's machine may sleep."""


def is_allowed(spec: JobSpec) -> bool:
    """Return whether the job may send a small output to its waiting program, without a folder."""
    is_plain = spec.output.startswith("/") and not (spec.merged or spec.changes_output)
    return spec.accepts_inline_output and spec.is_attached and is_plain


def fits(parts: Sequence[Part]) -> bool:
    """Return whether these parts are small and simple enough to be an inline output.

    Parts with chunks don't qualify, because the collector deletes chunks that no file uses.
    """
    size_bytes = 0
    for part in parts:
        size_bytes += len(msgspec.msgpack.encode(part))
        if size_bytes > LIMIT_BYTES or not is_main(part.name) or has_chunks(part):
            return False
    return True


def encode(parts: Sequence[Part]) -> bytes:
    return msgspec.msgpack.encode(parts)


def save(store: Store, run: str, parts: Sequence[Part]) -> None:
    """Store a run's inline output. This must happen before the run's final record is stored."""
    store.put(store_keys.inline_output(run), encode(parts), ttl_s=KEPT_S)


def read(store: Store, record: JobRecord) -> list[Part]:
    """Return a job's inline output parts in partition order, or raise `JobError` if expired."""
    sent = record.inline_output if isinstance(record.inline_output, bytes) else b""
    data = sent or store.get(store_keys.inline_output(record.run)).value
    if not data:
        raise JobError(
            f"the result of job {record.name!r} is gone: small results of dataset actions are "
            f"kept for only {KEPT_S / 3600:g} hours; run the action again"
        )
    return msgspec.msgpack.decode(data, type=list[Part])
